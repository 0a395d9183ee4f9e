#include "programs/observe/dashboard/overview.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <span>

#include "programs/admin/stats_json.h"
#include "runtime/base/number.h"
#include "runtime/json/json.h"
#include "schema/stats/activity.h"
#include "schema/stats/death.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/outage.h"

namespace plumeria::observe {
namespace {

using json::Coder;

constexpr std::size_t rows_max = 6;  // of the lists that have the worst or the newest entries

double exact_ms(Duration duration) {
  return std::chrono::duration<double, std::milli>(duration).count();
}

// Without a call there is no latency.
void put_latencies(Coder to, Duration median, Duration p99) {
  to.put("median_ms", median > 0s ? std::optional(exact_ms(median)) : std::nullopt);
  to.put("p99_ms", p99 > 0s ? std::optional(exact_ms(p99)) : std::nullopt);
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

void put_activity(Coder to, const stats::Summary& summary) {
  const stats::Histogram latencies = summary.recent.of_all().latency;
  to.put("operations_per_second", summary.all_per_second);
  to.put("read_per_second", summary.bytes_read_per_second);
  to.put("written_per_second", summary.bytes_written_per_second);
  to.put("waiting", summary.waiting_count);
  put_latencies(to, latencies.quantile(0.5), latencies.quantile(0.99));
}

void put_mount(Coder to, const stats::ClientView& client) {
  to.put("label", client.label);
  to.put("lease", client.lease);
  to.put("state", client.state);
  to.put("version", client.version);
  to.put("left_ms", whole_milliseconds(client.lease_left));
  if (!client.figures) return;
  const stats::MountState& state = client.figures->state;
  put_activity(to.member("activity"), stats::summarize(std::span(&client, 1)));
  to.put("locks", state.locks);
  to.put("cache_used", state.cache_used);
  to.put("dirty_data", state.dirty_data);
  to.put("lost_paths", client.figures->lost_paths);
}

void put_contended(Coder to, const stats::ContendedPath& one) {
  to.put("path", one.path);
  to.put("conflicts", one.conflicts);
  to.put("waited_ms", exact_ms(one.waited));
}

void put_waiting(Coder to, const stats::Summary::Waiting& one) {
  to.put("mount", one.mount);
  to.put("operation", stats::operation_name(one.call.operation));
  to.put("path", one.call.path);
  to.put("pid", one.call.process.pid);
  to.put("command", one.call.process.command);
  to.put("holder", one.call.holder);
  to.put("waited_ms", exact_ms(one.call.waited));
}

void put_death(Coder to, const stats::Death& death) {
  to.put("label", death.label);
  to.put("lease", death.lease);
  to.put("why", death.why);
  to.put("ended_at", death.ended_at);
  to.put("recovered_at", death.recovered_at);
}

void put_snapshot(Coder to, const disk::Snapshot& one) {
  to.put("name", one.name);
  to.put("created_at", one.created);
  to.put("kept", one.bytes);
}

void put_view(Coder to, stats::ClusterView view) {
  stats::Summary summary = stats::summarize(view.clients);
  // A shorter wait has probably ended by now.
  std::erase_if(summary.waiting,
                [](const auto& one) { return one.call.waited < stats::report_interval; });
  const auto is_program = [](const auto& one) { return !one.is_mount; };
  std::erase_if(view.clients, is_program);
  std::erase_if(view.deaths, is_program);
  std::ranges::reverse(view.deaths);
  std::ranges::stable_sort(view.quotas, std::greater(), &stats::Quota::fraction_used);
  to.put("quotas", view.quotas);
  to.put("coordinator", view.coordinator);
  to.put("lock_servers", view.lock_servers);
  put_activity(to.member("activity"), summary);
  to.member("mounts").put_each(view.clients, put_mount);
  to.member("contended").put_each(first_rows(summary.contended), put_contended);
  to.member("waiting").put_each(first_rows(summary.waiting), put_waiting);
  to.member("deaths").put_each(first_rows(view.deaths), put_death);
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

std::optional<std::uint64_t> Overview::used_by_store() const {
  if (!allocated_ || !snapshots_) return std::nullopt;
  std::uint64_t bytes = *allocated_;
  for (const disk::Snapshot& one : *snapshots_) bytes += one.bytes;
  return bytes;
}

Overview Overview::without_names() const {
  Overview copy = *this;
  copy.has_names_ = false;
  for (stats::Quota& quota : copy.view_.quotas) quota.path.clear();
  for (stats::ClientView& client : copy.view_.clients) {
    if (!client.figures) continue;
    client.figures->lost_paths.clear();
    for (auto& one : client.figures->contended) one.path = absl::StrCat("inode ", one.inode);
    for (stats::WaitingCall& call : client.figures->waiting) {
      call.path = absl::StrCat("inode ", call.inode);
      call.process = {};
      call.holder.clear();
    }
  }
  return copy;
}

Health Overview::health(TimePoint now) const {
  if (!is_stale(now)) return assess(view_, space_, scrub_);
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
  const auto put_point = [now, wall](Coder to, const Point& point) {
    to.put("at", whole_milliseconds(Duration(raw(wall))) - whole_milliseconds(now - point.at));
    to.put("operations_per_second", point.operations_per_second);
    put_latencies(to, point.median, point.p99);
  };
  const auto describe = [&](Coder to) {
    put_view(to, view_);
    to.put("store", store_);
    to.put("label", label_);
    to.put("names", has_names_);
    to.put("now", wall);
    to.put("stale", is_stale(now));
    to.put("space_error", space_error_);
    to.put("snapshots_error", snapshots_error_);
    to.put("scrub", scrub_);
    to.member("health").put("level", level_name(present.level));
    to.member("health").put("text", present.text);
    to.member("history").put_each(history_, put_point);
    const Coder space = to.member("space"), snapshots = to.member("snapshots");  // null if unknown
    if (space_) {
      space.put("size", space_->total);
      space.put("available", space_->available);
      space.put("used_by_store", used_by_store());
      space.put("nearly_full", space_->is_nearly_full());
    }
    if (snapshots_) {
      snapshots.put_each(std::vector(snapshots_->rbegin(), snapshots_->rend()), put_snapshot);
    }
  };
  const std::string text = json::write(describe, json::Layout::for_page);
  return absl::StrReplaceAll(text, {{"<", "\\u003c"}});  // In JSON it occurs only within strings.
}

}  // namespace plumeria::observe
