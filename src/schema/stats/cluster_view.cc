#include "schema/stats/cluster_view.h"

#include <algorithm>
#include <map>
#include <utility>

#include "schema/stats/contention.h"

namespace plumeria::stats {
namespace {

constexpr Duration figures_fresh_for = 3 * report_interval;
constexpr std::size_t inherited_deaths_max = 100;
constexpr Duration waited_max = 1'000'000h;  // No sum overflows, whatever a mount reports.

void add_recent(Summary& summary, const ClientView& client) {
  const MountFigures& figures = *client.figures;
  summary.waiting_count += figures.waiting_count;
  for (const WaitingCall& call : figures.waiting) {
    summary.waiting.push_back({client.label, call});
    summary.waiting.back().call.waited += client.figures_age;
  }
  // A mount's first report covers only microseconds, in which one call would be an enormous rate.
  const double seconds =
      std::chrono::duration<double>(std::max(figures.recent_interval, report_interval)).count();
  const auto rate = [seconds](std::uint64_t count) { return static_cast<double>(count) / seconds; };
  summary.recent += figures.recent;
  for (std::size_t i = 0; i < operation_count; ++i) {
    const double one = rate(figures.recent.operations[i].latency.count());
    summary.operations_per_second[i] += one;
    summary.all_per_second += one;
  }
  summary.bytes_read_per_second += rate(figures.recent.bytes_read);
  summary.bytes_written_per_second += rate(figures.recent.bytes_written);
}

void add_contention(std::map<std::uint64_t, ContendedPath>& sums, const ContendedPath& one) {
  ContendedPath& sum = sums[one.inode];
  sum.inode = one.inode;
  if (!sum.path.starts_with('/')) sum.path = one.path;
  sum.conflicts += one.conflicts;
  sum.waited = std::min(sum.waited + one.waited, waited_max);
}

}  // namespace

const ClientView* ClusterView::find(lock::LeaseNumber lease) const {
  const auto found = std::ranges::find(clients, lease, &ClientView::lease);
  return found == clients.end() ? nullptr : &*found;
}

Summary summarize(std::span<const ClientView> clients) {
  Summary summary;
  std::map<std::uint64_t, ContendedPath> contended;
  for (const ClientView& client : clients) {
    if (!client.figures) continue;
    summary.total += client.figures->total;
    if (client.figures_age <= figures_fresh_for) add_recent(summary, client);
    for (const ContendedPath& one : client.figures->contended) add_contention(contended, one);
  }
  // A mount counts a wait only when it has ended.
  for (const auto& [mount, call] : summary.waiting) {
    if (call.lock != lock::LockName{lock::LockClass::inode, call.inode}) continue;
    add_contention(contended, {call.inode, call.path, 0, call.waited});
  }
  for (auto& entry : contended) summary.contended.push_back(std::move(entry.second));
  std::ranges::sort(summary.contended, is_more_contended);
  std::ranges::stable_sort(
      summary.waiting, [](const auto& a, const auto& b) { return a.call.waited > b.call.waited; });
  return summary;
}

void inherit_deaths(ClusterView& view, const std::vector<Death>& earlier) {
  std::vector<Death> all;
  for (Death death : earlier) {
    const auto again = std::ranges::find(view.deaths, death.lease, &Death::lease);
    if (again != view.deaths.end()) {
      // A coordinator that only finishes a recovery knows neither when nor why the lease ended.
      again->why = death.why;
      again->ended_at = death.ended_at;
      continue;
    }
    // A server that starts replays the logs of the dead before it answers anybody.
    const bool is_gone = view.trouble.empty() && view.find(death.lease) == nullptr;
    if (is_gone && !death.recovered_at) death.recovered_at = death.ended_at;
    all.push_back(std::move(death));
  }
  if (all.size() > inherited_deaths_max) all.erase(all.begin(), all.end() - inherited_deaths_max);
  all.insert(all.end(), view.deaths.begin(), view.deaths.end());
  view.deaths = std::move(all);
}

}  // namespace plumeria::stats
