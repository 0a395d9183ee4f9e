#include "programs/daemon/candidate_daemon.h"

#include <absl/strings/str_cat.h>

#include "node/serve/store_options.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"

namespace plumeria::daemon {
namespace {

using Role = serve::Candidate::Role;

constexpr Duration role_look_again = 20ms;
constexpr Duration blocklist_look_again = 3s, address_look_again = 500ms;
// A coordinator that cannot record its resignation in this time leaves as if it had crashed.
constexpr Duration resign_timeout = 10s;

const char* role_name(Role role) {
  return role == Role::coordinator ? "coordinator" : role == Role::member ? "member" : "waiting";
}

}  // namespace

Task<Status> CandidateDaemon::run() {
  // A provisional candidate leaves this to the mounts.
  if (!is_provisional()) space_watch_.emplace(world_, seat_.disk(), options_.store);
  if (!is_provisional()) scrub_watch_.start(seat_.disk());
  admin_.answer<admin::AskStatus>([this](auto) { return status(); });
  admin_.answer<admin::AskHandOver>([this](const auto& asked) { return hand_over(asked.to); });
  observe::answer_about_cluster(admin_, world_, [this] { return lock_server_role(); });
  if (space_watch_ && process_.has_metrics()) space_watch_->follow_snapshots();
  if (process_.has_metrics()) quota_watch_.follow();
  process_.offer_metrics([this] { return metrics_sample(); });
  tasks_.spawn(announce());
  tasks_.spawn(guard_blocklist());
  tasks_.spawn(follow_address());
  if (!is_provisional()) tasks_.spawn(follow_rights());
  const Status ended = co_await candidate_.run();
  is_ending_ = true;
  if (space_watch_) space_watch_->stop();
  scrub_watch_.stop();
  quota_watch_.stop();
  process_.stop_metrics();
  if (ended) log_info("ending");
  (void)co_await seat_.close();
  if (has_moved_ && !is_provisional()) {
    process_.begin_again(
        {Errc::unavailable, seat_.address() + " (this machine has another address)"});
  }
  co_return ended;
}

void CandidateDaemon::stop() {
  has_moved_ = false;
  if (std::exchange(is_ending_, true)) return;
  candidate_.stop();
  world_.executor.at(world_.clock.now() + resign_timeout, [this] {
    process_.die(
        {Errc::unavailable, options_.store + " does not answer; ending without having resigned"});
  });
}

serve::CandidateOptions CandidateDaemon::candidate_options() const {
  const serve::ServerOptions of_store = serve::options_for(seat_.superblock());
  serve::CandidateOptions options = options_.candidate;
  options.address = seat_.address();
  options.lease_duration = of_store.lease_duration;
  options.log_size = of_store.log_size;
  options.geometry = of_store.geometry;
  options.on_stuck = [this] {
    process_.die(
        {Errc::unavailable, options_.store + " does not answer, and nobody needs this process"});
  };
  return options;
}

// Lets the command return once the candidate has a role, so that what follows it finds one.
Task<void> CandidateDaemon::announce() {
  const TimePoint until = world_.clock.now() + options_.timeout;
  while (!is_provisional() && !is_ending_ && !candidate_.has_settled() &&
         world_.clock.now() < until) {
    co_await sleep_for(world_, role_look_again);
  }
  if (is_ending_) co_return;
  process_.ready(description());
}

Task<void> CandidateDaemon::guard_blocklist() {
  std::string last_problem;
  while (!is_ending_) {
    if (candidate_.role() != Role::coordinator) {
      co_await sleep_for(world_, blocklist_look_again / 10);
      continue;
    }
    const auto restored = co_await seat_.restore_blocklist();
    if (restored && !restored->empty()) {
      log_warning(absl::StrCat("somebody has removed fenced mounts of ", options_.store,
                               " from Ceph's blocklist; entries restored: ", restored->size(),
                               ", such as ", restored->back(),
                               ". If one of those mounts still ran, it may have damaged the "
                               "store: read its log, and run `plumeria fsck`"));
    }
    const std::string problem = restored ? "" : restored.error().message();
    if (std::exchange(last_problem, problem) != problem && !restored) {
      log_warning("Ceph's blocklist cannot be checked: " + problem);
    }
    co_await sleep_for(world_, blocklist_look_again);
  }
}

// Keeps this process out of elections while it lacks the right to write or to fence, because as the
// coordinator it could not recover a dead mount. The rights are checked periodically, and not at an
// election, because the check needs Ceph's monitors and an election must not wait for them.
Task<void> CandidateDaemon::follow_rights() {
  for (bool had_rights = true;;) {
    co_await sleep_for(world_, blocklist_look_again);
    if (is_ending_) co_return;
    if (candidate_.role() == Role::coordinator) continue;
    const Status rights = co_await seat_.check_rights();
    if (!rights && rights.error().code != Errc::access) continue;
    if (std::exchange(had_rights, rights.has_value()) == rights.has_value()) continue;
    candidate_.set_eligible(had_rights);
    if (rights) log_info("this process has its rights back, and stands for election again");
    if (!rights) log_error("this process does not stand for election: " + rights.error().message());
  }
}

// Nobody reaches a candidate at an address that its machine has lost.
Task<void> CandidateDaemon::follow_address() {
  while (!is_ending_ && !seat_.has_moved()) {
    co_await sleep_for(world_, address_look_again);
  }
  if (is_ending_) co_return;
  has_moved_ = true;
  candidate_.stop();
}

Result<admin::Nothing> CandidateDaemon::hand_over(const std::string& to) {
  if (candidate_.role() != Role::coordinator)
    return fail(Errc::invalid, "it is not the coordinator");
  const Status begun = candidate_.hand_over(to);
  if (!begun) return fail(Errc::invalid, begun.error().what);
  return {};
}

std::string CandidateDaemon::description() const {
  const Role role = candidate_.role();
  return absl::StrCat(is_provisional() ? "provisional " : "",
                      role == Role::waiting ? "candidate" : role_name(role), " at ",
                      seat_.address(), " for ", options_.store);
}

admin::StatusReport CandidateDaemon::status() {
  admin::StatusReport report{.what = description(),
                             .pid = process_.id(),
                             .address = seat_.address(),
                             .role = role_name(candidate_.role())};
  observe::report_role(lock_server_role(), report);
  if (space_watch_) report.space = space_watch_->space();
  report.scrub = scrub_watch_.last();
  return report;
}

observe::DaemonSample CandidateDaemon::metrics_sample() {
  observe::DaemonSample sample = observe::sample_of(lock_server_role());
  if (space_watch_) sample.last_snapshot_age = space_watch_->last_snapshot_age();
  if (space_watch_) sample.space = space_watch_->space();
  sample.scrub = scrub_watch_.last();
  return sample;
}

observe::LockServerRole CandidateDaemon::lock_server_role() {
  const Role role = candidate_.role();
  if (role == Role::member) return {.member = &candidate_.member()};
  if (role != Role::coordinator) return {};
  return {.coordinator = &candidate_.locks(),
          .status = [this] { return candidate_.status(); },
          .quotas = &quota_watch_};
}

}  // namespace plumeria::daemon
