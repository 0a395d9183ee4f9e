#include "programs/cli/output/top_report.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <chrono>
#include <numeric>
#include <span>
#include <utility>

#include "programs/admin/stats_json.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/number.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

using stats::ClientView;
using stats::ClusterView;
using stats::Summary;

constexpr std::size_t top_paths_max = 10, top_deaths_max = 3;
constexpr std::size_t elided_width_min = 16;

// The clients whose figures are added up.
std::span<const ClientView> clients_summed(const ClusterView& view) {
  if (!view.own_lease) return view.clients;
  const ClientView* own = view.find(*view.own_lease);
  return {own, own == nullptr ? 0u : 1u};
}

std::string short_time(Duration duration) {
  const double seconds = std::chrono::duration<double>(duration).count();
  if (duration == Duration::zero()) return "-";
  if (duration < 1ms) return absl::StrFormat("%.0f us", seconds * 1e6);
  return duration < 1s ? absl::StrFormat("%.1f ms", seconds * 1e3)
                       : absl::StrFormat("%.1f s", seconds);
}

std::string whole(double number) { return absl::StrFormat("%.0f", number); }

// Replaces the middle of a longer text by dots, without splitting a character of UTF-8.
std::string elided(const std::string& text, std::size_t width) {
  if (text.size() <= width) return text;
  const auto is_inside = [&text](std::size_t at) { return (text[at] & 0xc0) == 0x80; };
  std::size_t head = (width - 3) / 2, tail = text.size() - (width - 3 - head);
  while (head > 0 && is_inside(head)) --head;
  while (is_inside(tail)) ++tail;
  return text.substr(0, head) + "..." + text.substr(tail);
}

// Breaks a sentence between its words, and begins each line with `indent`.
std::string wrapped(const std::string& sentence, std::size_t columns, const std::string& indent) {
  const std::size_t width = columns - indent.size();
  std::string text, line;
  for (const auto& part : absl::StrSplit(sentence, ' ')) {
    const std::string word = elided(std::string(part), width);
    if (!line.empty() && line.size() + 1 + word.size() > width) {
      absl::StrAppend(&text, indent, std::exchange(line, {}), "\n");
    }
    absl::StrAppend(&line, line.empty() ? "" : " ", word);
  }
  return line.empty() ? text : absl::StrCat(text, indent, line, "\n");
}

// The first row is the heading. `layout` has an l or an r for each column. The last may be an s,
// for a sentence, which moves below its row if the table is too wide.
class TopTable {
 public:
  TopTable(std::string layout, std::vector<std::string> heading) : layout_(std::move(layout)) {
    add(std::move(heading));
  }
  void add(std::vector<std::string> row) {
    for (std::string& cell : row) cell = visible(cell);
    rows_.push_back(std::move(row));
  }

  // Begins with an empty line. A table without entries is left out.
  void append_to(std::string& text, std::size_t entries_max, std::size_t columns) const {
    const std::size_t entries = rows_.size() - 1, shown = std::min(entries, entries_max);
    if (entries == 0) return;
    const std::vector<std::size_t> widths = widths_for(shown, columns);
    const bool is_below = widths.size() < layout_.size();
    text += "\n";
    for (std::size_t r = 0; r <= shown; ++r) {
      std::string line;
      for (std::size_t i = 0; i < widths.size(); ++i) {
        const std::string cell = elided(rows_[r][i], widths[i]);
        const std::string fill(widths[i] - cell.size(), ' ');
        absl::StrAppend(&line, layout_[i] == 'r' ? fill + cell : cell + fill, "  ");
      }
      absl::StripTrailingAsciiWhitespace(&line);
      if (r == 0 && shown < entries) absl::StrAppend(&line, "  (", shown, " of ", entries, ")");
      absl::StrAppend(&text, line, "\n");
      if (r > 0 && is_below) text += wrapped(rows_[r].back(), columns, "    ");
    }
  }

 private:
  // Has no width for a sentence that moves below its row.
  std::vector<std::size_t> widths_for(std::size_t entries, std::size_t columns) const {
    std::vector<std::size_t> widths(layout_.size());
    for (const std::vector<std::string>& row : std::span(rows_).first(entries + 1)) {
      for (std::size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
    }
    const auto fits = [&] {
      return std::accumulate(widths.begin(), widths.end(), 2 * (widths.size() - 1)) <= columns;
    };
    if (!fits() && layout_.back() == 's') widths.pop_back();
    while (!fits() && std::ranges::max(widths) > elided_width_min) {
      --*std::ranges::max_element(widths);
    }
    return widths;
  }

  std::string layout_;
  std::vector<std::vector<std::string>> rows_;
};

TopTable operations_table(const Summary& summary) {
  std::vector<std::size_t> used;
  for (std::size_t i = 0; i < stats::operation_count; ++i) {
    if (summary.total.operations[i].latency.count() > 0) used.push_back(i);
  }
  std::ranges::stable_sort(used, std::ranges::greater(), [&summary](std::size_t i) {
    return std::pair(summary.operations_per_second[i], summary.total.operations[i].latency.count());
  });
  TopTable table("lrrrrrr", {"OPERATION", "OPS/S", "MEAN", "MEDIAN", "99 %", "TOTAL", "ERRORS"});
  for (const std::size_t i : used) {
    const stats::Histogram& latency = summary.recent.operations[i].latency;
    const stats::OperationStats& total = summary.total.operations[i];
    table.add({stats::operation_name(static_cast<stats::Operation>(i)),
               whole(summary.operations_per_second[i]), short_time(latency.mean()),
               short_time(latency.quantile(0.5)), short_time(latency.quantile(0.99)),
               absl::StrCat(total.latency.count()), absl::StrCat(total.errors)});
  }
  return table;
}

// Those in trouble come first, and then the busiest.
TopTable mounts_table(const ClusterView& view) {
  std::vector<std::pair<std::pair<bool, double>, std::vector<std::string>>> rows;
  for (const ClientView& client : view.clients) {
    if (!client.is_mount) continue;
    const Summary own = stats::summarize({&client, 1});
    // The coordinator of a silent pool lets no lease run out, but cannot renew any either.
    const Duration silence = std::max(client.store_silence, view.store_silence);
    const std::string state =
        client.state == "live" && silence >= stats::outage_from ? "stalled" : client.state;
    rows.push_back(
        {{state != "live", own.all_per_second},
         {absl::StrCat(raw(client.lease)), state, whole(own.all_per_second),
          short_time(own.recent.of_all().latency.quantile(0.99)),
          short_bytes(own.bytes_read_per_second), short_bytes(own.bytes_written_per_second),
          absl::StrCat(own.waiting_count), client.label}});
  }
  std::ranges::stable_sort(rows, [](const auto& a, const auto& b) { return a.first > b.first; });
  TopTable table("rlrrrrrl",
                 {"LEASE", "STATE", "OPS/S", "99 %", "READ/S", "WRITTEN/S", "WAITING", "MOUNT"});
  for (auto& row : rows) table.add(std::move(row.second));
  return table;
}

TopTable waiting_table(const Summary& summary) {
  TopTable table("rlllls", {"WAITING", "CALL", "PATH", "PROCESS", "MOUNT", "FOR"});
  for (const auto& [mount, call] : summary.waiting) {
    table.add({short_time(call.waited), stats::operation_name(call.operation), call.path,
               absl::StrCat(call.process.pid, " ", call.process.command), mount, call.holder});
  }
  return table;
}

TopTable contended_table(const Summary& summary) {
  TopTable table("rrl", {"WAITED", "CONFLICTS", "CONTENDED PATH"});
  for (const stats::ContendedPath& one : summary.contended) {
    table.add({short_time(one.waited), absl::StrCat(one.conflicts), one.path});
  }
  return table;
}

TopTable losses_table(const ClusterView& view) {
  TopTable table("ll", {"LOST CHANGES", "MOUNT"});
  for (const ClientView& client : clients_summed(view)) {
    if (!client.figures) continue;
    for (const std::string& path : client.figures->lost_paths) table.add({path, client.label});
  }
  return table;
}

TopTable deaths_table(const ClusterView& view) {
  TopTable table("rlls", {"ENDED LEASE", "RECOVERED", "CLIENT", "WHY"});
  const auto last = std::span(view.deaths).last(std::min(view.deaths.size(), top_deaths_max));
  for (const stats::Death& death : last) {
    table.add({absl::StrCat(raw(death.lease)), death.recovered_at ? "yes" : "not yet", death.label,
               death.why});
  }
  return table;
}

std::string top_heading(const ClusterView& view, const Summary& summary) {
  const auto mounts = std::ranges::count_if(view.clients, &ClientView::is_mount);
  std::string first = absl::StrCat(view.store, ": ", mounts, mounts == 1 ? " mount" : " mounts");
  if (!view.coordinator.empty() && view.coordinator != view.store) {
    absl::StrAppend(&first, ", coordinator at ", view.coordinator);
  }
  if (view.is_rebuilding) first += ", which has not heard from every mount yet";
  std::string text = visible(first) + "\n";
  if (view.outage) {
    absl::StrAppend(&text, "OUTAGE: ", visible(view.outage->text), "\n");
  } else {
    for (const std::string& warning : stats::outage_warnings(view)) {
      absl::StrAppend(&text, "WARNING: ", visible(warning), "\n");
    }
  }
  for (const std::string& error : {view.trouble, view.replay_error}) {
    if (!error.empty()) absl::StrAppend(&text, "ERROR: ", visible(error), "\n");
  }
  absl::StrAppend(&text,
                  view.own_lease ? "this mount: " : "all mounts: ", whole(summary.all_per_second),
                  " ops/s, ", short_bytes(summary.bytes_read_per_second), "/s read, ",
                  short_bytes(summary.bytes_written_per_second), "/s written, ",
                  summary.waiting_count, " waiting\n");
  return text;
}

Summary summary_for_top(const ClusterView& view) {
  Summary summary = stats::summarize(clients_summed(view));
  summary.contended.resize(std::min(summary.contended.size(), top_paths_max));
  return summary;
}

void put_operation(json::Coder to, double per_second, const stats::Histogram& recent,
                   const stats::OperationStats& total) {
  to.put("per_second", per_second);
  to.put("mean_ms", recent.mean());
  to.put("median_ms", recent.quantile(0.5));
  to.put("p99_ms", recent.quantile(0.99));
  to.put("total", total.latency.count());
  to.put("errors", total.errors);
}

void put_sums(json::Coder to, const Summary& summary) {
  put_operation(to.member("all"), summary.all_per_second, summary.recent.of_all().latency,
                summary.total.of_all());
  to.put("bytes_read_per_second", summary.bytes_read_per_second);
  to.put("bytes_written_per_second", summary.bytes_written_per_second);
  to.put("bytes_read", summary.total.bytes_read);
  to.put("bytes_written", summary.total.bytes_written);
  to.put("waiting_count", summary.waiting_count);
}

void put_mount(json::Coder to, const ClientView& client) {
  put_sums(to, stats::summarize({&client, 1}));
  if (client.figures) {
    to.put(client.figures->state);
    to.put("pid", client.figures->daemon.pid);
    to.put("lost_paths", client.figures->lost_paths);
    to.put("figures_age_ms", client.figures_age);
  }
  to.put("lease", client.lease);
  to.put("label", client.label);
  to.put("state", client.state);
  to.put("left_ms", client.lease_left);
  to.put("silence_ms", client.silence);
}

void put_waiting(json::Coder to, const Summary::Waiting& one) {
  to.put(one.call);
  to.put("mount", one.mount);
}

void put_top(json::Coder to, ClusterView view) {
  const Summary summary = summary_for_top(view);
  put_sums(to, summary);
  for (std::size_t i = 0; i < stats::operation_count; ++i) {
    const char* const name = stats::operation_name(static_cast<stats::Operation>(i));
    put_operation(to.member("operations").member(name), summary.operations_per_second[i],
                  summary.recent.operations[i].latency, summary.total.operations[i]);
  }
  to.put("store", view.store);
  to.put("coordinator", view.coordinator);
  to.put("epoch", view.epoch);
  to.put("rebuilding", view.is_rebuilding);
  to.put("own_lease", view.own_lease);
  to.put("trouble", view.trouble);
  to.put("outage", view.outage);
  to.put("warnings", stats::outage_warnings(view));
  to.put("replay_error", view.replay_error);
  to.put("contended", summary.contended);
  to.put("deaths", view.deaths);
  to.member("waiting").put_each(summary.waiting, put_waiting);
  std::erase_if(view.clients, [](const ClientView& client) { return !client.is_mount; });
  to.member("mounts").put_each(view.clients, put_mount);
}

}  // namespace

std::string top_text(const ClusterView& view, std::size_t lines_max, std::size_t columns) {
  columns = std::max(columns, elided_width_min);
  const Summary summary = summary_for_top(view);
  std::string heading;
  for (const auto& line : absl::StrSplit(top_heading(view, summary), '\n')) {
    heading += wrapped(std::string(line), columns, "");
  }
  const TopTable tables[] = {mounts_table(view),     operations_table(summary),
                             waiting_table(summary), contended_table(summary),
                             losses_table(view),     deaths_table(view)};
  const auto text_with = [&](std::size_t entries) {
    std::string all = heading;
    for (const TopTable& table : tables) table.append_to(all, entries, columns);
    return all;
  };
  const auto fits = [lines_max](const std::string& all) {
    return static_cast<std::size_t>(std::ranges::count(all, '\n')) <= lines_max;
  };
  std::size_t entries = lines_max;
  std::string text = text_with(entries);
  while (!fits(text) && entries > 1) text = text_with(--entries);
  while (!fits(text)) text.erase(text.rfind('\n', text.size() - 2) + 1);
  return text;
}

std::string top_json(const ClusterView& view, json::Layout layout) {
  return json::write([&view](json::Coder to) { put_top(to, view); }, layout);
}

}  // namespace plumeria::cli
