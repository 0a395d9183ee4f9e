#include "observe/dashboard/overview.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <span>
#include <utility>

#include "base/number.h"

namespace plumeria::cli {
namespace {

using nlohmann::json;

constexpr std::size_t rows_max = 6;  // of the lists that have the worst or the newest entries

double exact_ms(Duration duration) {
  return std::chrono::duration<double, std::milli>(duration).count();
}

// Without a call there is no latency.
json latency_json(Duration latency) { return latency > 0s ? json(exact_ms(latency)) : json(); }

std::int64_t unix_ms(WallTime time) {
  return whole_milliseconds(Duration(static_cast<std::int64_t>(time)));
}

template <class T>
std::span<const T> first_rows(const std::vector<T>& all) {
  return std::span(all).first(std::min(all.size(), rows_max));
}

const char* level_name(Health::Level level) {
  return level == Health::Level::ok        ? "ok"
         : level == Health::Level::warning ? "warning"
                                           : "critical";
}

json activity_json(const stats::Summary& summary) {
  const stats::Histogram latencies = summary.recent.of_all().latency;
  return {{"operations_per_second", summary.all_per_second},
          {"read_per_second", summary.bytes_read_per_second},
          {"written_per_second", summary.bytes_written_per_second},
          {"median_ms", latency_json(latencies.quantile(0.5))},
          {"p99_ms", latency_json(latencies.quantile(0.99))},
          {"waiting", summary.waiting_count}};
}

json mount_json(const stats::ClientView& client) {
  json mount = {{"label", client.label},
                {"lease", raw(client.lease)},
                {"state", client.state},
                {"left_ms", whole_milliseconds(client.lease_left)}};
  if (!client.figures) return mount;
  const stats::MountState& state = client.figures->state;
  mount["activity"] = activity_json(stats::summarize(std::span(&client, 1)));
  mount["locks"] = state.locks;
  mount["cache_used"] = state.cache_used;
  mount["dirty_data"] = state.dirty_data;
  mount["lost_paths"] = client.figures->lost_paths;
  return mount;
}

json mounts_json(const stats::ClusterView& view) {
  json mounts = json::array();
  for (const stats::ClientView& client : view.clients) {
    if (client.is_mount) mounts.push_back(mount_json(client));
  }
  return mounts;
}

json contended_json(const stats::Summary& summary) {
  json paths = json::array();
  for (const stats::ContendedPath& one : first_rows(summary.contended)) {
    paths.push_back(
        {{"path", one.path}, {"conflicts", one.conflicts}, {"waited_ms", exact_ms(one.waited)}});
  }
  return paths;
}

json waiting_json(const stats::Summary& summary) {
  json calls = json::array();
  for (const stats::Summary::Waiting& one : first_rows(summary.waiting)) {
    if (one.call.waited < stats::report_interval) break;  // It has probably been answered by now.
    calls.push_back({{"mount", one.mount},
                     {"operation", stats::operation_name(one.call.operation)},
                     {"path", one.call.path},
                     {"pid", one.call.process.pid},
                     {"command", one.call.process.command},
                     {"holder", one.call.holder},
                     {"waited_ms", exact_ms(one.call.waited)}});
  }
  return calls;
}

json deaths_json(const std::vector<stats::Death>& all) {
  json deaths = json::array();
  for (auto death = all.rbegin(); death != all.rend() && deaths.size() < rows_max; ++death) {
    if (!death->is_mount) continue;
    const json recovered = death->recovered_at ? json(unix_ms(*death->recovered_at)) : json();
    deaths.push_back({{"label", death->label},
                      {"lease", raw(death->lease)},
                      {"why", death->why},
                      {"ended_at", unix_ms(death->ended_at)},
                      {"recovered_at", recovered}});
  }
  return deaths;
}

json space_json(const disk::Space& space) {
  return {{"size", space.total},
          {"available", space.available},
          {"nearly_full", space.is_nearly_full()}};
}

json snapshots_json(const std::vector<disk::Snapshot>& all) {
  json snapshots = json::array();
  for (auto one = all.rbegin(); one != all.rend(); ++one) {
    snapshots.push_back(
        {{"name", one->name}, {"created_at", unix_ms(one->created)}, {"kept", one->bytes}});
  }
  return snapshots;
}

}  // namespace

Overview::Overview(std::string store, TimePoint now, stats::ClusterView first_view)
    : store_(std::move(store)) {
  saw_view(now, std::move(first_view));
}

void Overview::saw_view(TimePoint now, Result<stats::ClusterView> view) {
  while (!history_.empty() && now - history_.front().at > history_length) history_.pop_front();
  view_error_ = view ? "" : view.error().message();
  if (!view) return;
  view_ = *std::move(view);
  view_seen_at_ = now;
  const stats::Summary summary = stats::summarize(view_.clients);
  const stats::Histogram latencies = summary.recent.of_all().latency;
  history_.push_back(
      {now, summary.all_per_second, latencies.quantile(0.5), latencies.quantile(0.99)});
}

void Overview::saw_space(Result<disk::Usage> usage) {
  space_.reset();
  space_error_ = usage ? "" : usage.error().message();
  if (usage) space_ = disk::space_of(*usage);
}

void Overview::saw_snapshots(Result<std::vector<disk::Snapshot>> snapshots) {
  snapshots_.reset();
  snapshots_error_ = snapshots ? "" : snapshots.error().message();
  if (snapshots) snapshots_ = *std::move(snapshots);
}

bool Overview::is_pool_silent(TimePoint now) const {
  return pool_seen_at_ && now - *pool_seen_at_ > view_fresh_for;
}

bool Overview::is_stale(TimePoint now) const {
  return !view_error_.empty() || now - view_seen_at_ > view_fresh_for || is_pool_silent(now);
}

Health Overview::health(TimePoint now) const {
  if (!is_stale(now)) return assess(view_, space_);
  if (is_pool_silent(now)) {
    static_assert(view_fresh_for >= stats::outage_from);
    const bool has_view =
        view_error_.empty() && now - view_seen_at_ <= view_fresh_for && !view_.coordinator.empty();
    const auto outage = stats::diagnose({.is_on_pool = true,
                                         .store_silence = now - *pool_seen_at_,
                                         .view = has_view ? &view_ : nullptr});
    return {Health::Level::critical, "The pool has not answered: " + outage->text};
  }
  return {Health::Level::critical,
          absl::StrCat("The store has not answered for ", (now - view_seen_at_) / 1s, " s",
                       view_error_.empty() ? "" : ": ", view_error_)};
}

std::string Overview::to_json_text(TimePoint now, WallTime wall) const {
  const Health present = health(now);
  const stats::Summary summary = stats::summarize(view_.clients);
  json history = json::array();
  for (const Point& point : history_) {
    history.push_back({{"at", unix_ms(wall) - whole_milliseconds(now - point.at)},
                       {"operations_per_second", point.operations_per_second},
                       {"median_ms", latency_json(point.median)},
                       {"p99_ms", latency_json(point.p99)}});
  }
  const json all = {
      {"store", store_},
      {"label", label_},
      {"coordinator", view_.coordinator},
      {"now", unix_ms(wall)},
      {"stale", is_stale(now)},
      {"health", {{"level", level_name(present.level)}, {"text", present.text}}},
      {"space", space_ ? space_json(*space_) : json()},
      {"space_error", space_error_},
      {"activity", activity_json(summary)},
      {"history", std::move(history)},
      {"mounts", mounts_json(view_)},
      {"contended", contended_json(summary)},
      {"waiting", waiting_json(summary)},
      {"deaths", deaths_json(view_.deaths)},
      {"snapshots", snapshots_ ? snapshots_json(*snapshots_) : json()},
      {"snapshots_error", snapshots_error_},
  };
  const std::string text = all.dump(-1, ' ', false, json::error_handler_t::replace);
  return absl::StrReplaceAll(text, {{"<", "\\u003c"}});  // In JSON it occurs only within strings.
}

}  // namespace plumeria::cli
