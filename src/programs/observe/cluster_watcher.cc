#include "programs/observe/cluster_watcher.h"

#include <algorithm>

#include "programs/admin/questions.h"
#include "schema/lock/view.h"

namespace plumeria::observe {
namespace {

// Longer than a mount takes to give up on the coordinator, whose answer it passes on.
constexpr Duration view_timeout = 4s;
constexpr Duration election_timeout = 10s, election_look_again = 200ms;

}  // namespace

Status ClusterWatcher::find_coordinator() {
  TRY(found_, inquiry_.find_coordinator());
  const bool is_unused = std::ranges::all_of(found_.view.leases, &lock::LeaseRecord::is_server);
  if (!found_.coordinator.empty() || is_unused) return {};
  const std::string why =
      found_.outage ? ": " + found_.outage->text : " has leases, but no coordinator that answers";
  return fail_because(Errc::again, inquiry_.store() + why);
}

Result<std::string> ClusterWatcher::exchange(const admin::Request& request) {
  const bool is_new_connection = found_.coordinator.empty();
  if (is_new_connection) TRY_STATUS(find_coordinator());
  if (found_.coordinator.empty()) return "{}";
  Result<std::string> answer = inquiry_.exchange(found_.coordinator, request, view_timeout);
  if (!answer) found_ = {};
  if (answer || answer.error().code != Errc::unavailable) return answer;
  // The old connection may have led to a process that has been replaced.
  if (!is_new_connection) return exchange(request);
  return fail(inquiry_.explain_silence(answer.error()));
}

Result<stats::ClusterView> ClusterWatcher::fetch(bool refresh) {
  TRY(stats::ClusterView view,
      ask(admin::AskCluster{.refresh = refresh, .with_quotas = with_quotas_}));
  view.store = inquiry_.store();
  if (!found_.is_local) view.coordinator = found_.coordinator;
  stats::inherit_deaths(view, deaths_);
  deaths_ = view.deaths;
  return admin::with_figures(std::move(view));
}

Result<stats::ClusterView> ClusterWatcher::fetch_after_election(bool refresh) {
  for (const TimePoint last = inquiry_.now() + election_timeout;;) {
    Result<stats::ClusterView> view = fetch(refresh);
    if (view || view.error().code != Errc::again) return view;
    if (inquiry_.now() >= last) return fail(Errc::unavailable, view.error().message());
    inquiry_.pause(election_look_again);
  }
}

}  // namespace plumeria::observe
