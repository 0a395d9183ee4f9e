#include "programs/daemon/mount_daemon.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/log/log.h"
#include "schema/lock/lease_clock.h"
#include "schema/stats/mount_figures.h"

namespace plumeria::daemon {
namespace {

// If files are open, a signal detaches the mount. They remain usable for this long.
constexpr Duration grace_for_open_files = 5s;
// How long a mount that was told to stop waits for a server that is away, once all is durable.
constexpr Duration leave_timeout = 2s;

Task<Result<admin::Nothing>> as_answer(Task<Status> work) {
  CO_TRY_STATUS(co_await work);
  co_return admin::Nothing();
}

// Only root and the daemon's user can ask the daemon, and both may learn the losses of all users.
Status check_acknowledged(const mount::MountOptions& options) {
  return options.unacknowledged != nullptr ? options.unacknowledged->report({.uid = 0}) : Status();
}

}  // namespace

MountDaemon::MountDaemon(Process& process, MountHost& host, access::Link& link,
                         MountDaemonOptions options)
    : process_(process), host_(host), link_(link), options_(std::move(options)) {
  mount::MountOptions of_mount = options_.mount;
  of_mount.seen_position = link.seen_position();
  of_mount.monitor = &observer_;
  mount_.emplace(world_, link.disk(), link.transport(), link.lock_server(), host.kernel_cache(),
                 std::move(of_mount));
}

Task<Status> MountDaemon::run() {
  CO_TRY_STATUS(co_await start());
  process_.offer_metrics([this] { return metrics_sample(); });
  co_await host_.finish_start();
  process_.ready("");
  log_info(absl::StrCat("mounted ", what(), " at ", options_.directory));
  tasks_.spawn(unmount_when_asked());
  while (phase_ < Phase::unmounted) co_await changed_.next();
  const Status written = co_await write_back();
  if (written) log_info("all is written");
  co_await admin_.ended(written ? check_acknowledged(options_.mount) : written);
  co_return written;
}

// ---- Start ----

Task<Status> MountDaemon::start() {
  CO_TRY_STATUS(co_await mount_->start());
  const Duration lease = mount_->status().clerk.join_result.lease_duration;
  const Duration margin = lock::lease_margin({.duration = lease});
  if (link_.traits().is_shared) host_.arm_watchdog(lease);
  Task<Status> checking = Task<Status>::ready(host_.check_options());
  CO_TRY_STATUS(co_await leave_unless(std::move(checking)));
  if (options_.takes_over) {
    CO_TRY_STATUS(co_await leave_unless(host_.take_device(margin)));
  } else if (!options_.subdirectory.empty()) {
    Task<Status> entering = host_.show_only(mount_->operations(), options_.subdirectory);
    CO_TRY_STATUS(co_await leave_unless(std::move(entering)));
  }
  space_watch_.emplace(world_, link_.disk(), options_.store);
  scrub_watch_.start(link_.disk());
  if (process_.has_metrics()) space_watch_->follow_snapshots();
  if (process_.has_metrics()) quota_watch_.follow();
  link_.on_store_gone([this](const Error& error) { mount_->store_is_gone(error.what); });
  host_.listen();  // before the first reply, so that whoever can use the mount finds its socket
  host_.start(mount_->operations(), margin, [this] {
    log_info("unmounted; writing everything back");
    has_no_kernel();
  });
  observer_.start(*mount_, admin_);
  answer_questions();
  co_return Status();
}

// After a mistyped path or a refused take-over the mount leaves in good order, so that nobody waits
// for its lease.
Task<Status> MountDaemon::leave_unless(Task<Status> step) {
  const Status done = co_await step;
  if (done) co_return done;
  link_.ending();
  const Status left = co_await mount_->stop();
  if (!left) co_return done;
  host_.arm_watchdog({});
  host_.leave_link();
  (void)co_await link_.stop();
  co_return done;
}

// ---- Questions ----

void MountDaemon::answer_questions() {
  admin_.answer<admin::AskStatus>([this](auto) { return status(); });
  admin_.answer<admin::AskCeph>([this](auto) { return options_.ceph; });
  admin_.answer_later<admin::AskSync>([this](auto) { return answer_sync(); });
  admin_.answer_later<admin::AskSyncfs>(
      [this](auto asked) { return as_answer(host_.sync(asked.is_root)); });
  admin_.answer<admin::AskLosses>([this](const admin::AskLosses& asked) {
    const Status losses = check_acknowledged(options_.mount);
    if (!losses && asked.acknowledges) options_.mount.unacknowledged->acknowledge(0);
    return admin::AskLosses::Answer{losses ? "" : losses.error().message()};
  });
  quota_answers_.emplace(*mount_, admin_);
  if (!link_.traits().holds_store) return;
  admin_.answer_later<admin::AskUpgrade>(
      [this](auto asked) { return link_.upgrade(asked.release); });
  // The process that holds the store also creates, deletes and serves its snapshots.
  admin_.answer_later<admin::AskCreateSnapshot>(
      [this](const auto& asked) { return create_snapshot(asked.name); });
  admin_.answer_later<admin::AskDeleteSnapshot>(
      [this](const auto& asked) { return as_answer(link_.delete_snapshot(asked.name)); });
  const auto record = [this](const admin::ScrubResult& result) {
    return scrub_watch_.record(result, link_.server_lease());
  };
  admin_.answer_later<admin::AskRecordScrub>(record);
  admin_.answer_later<admin::AskRecordScrubPosition>(record);
  link_.share_snapshots(host_.admin_transport());
}

Task<admin::AnswerTo<admin::AskSync>> MountDaemon::answer_sync() {
  Status synced;
  if (host_.is_connected()) synced = co_await mount_->make_durable();
  const admin::AskSync::Answer answer{.is_ending = !host_.is_connected()};
  if (!answer.is_ending) CO_TRY_STATUS(synced);
  co_return answer;
}

Task<Result<admin::NewSnapshot>> MountDaemon::create_snapshot(std::string name) {
  CO_TRY(const mount::SnapshotMade made, co_await mount_->create_snapshot(name));
  co_return admin::NewSnapshot::of(made, name);
}

admin::StatusReport MountDaemon::status() {
  admin::StatusReport report{.what = absl::StrCat("mount of ", what(), " at ", options_.directory),
                             .pid = process_.id(),
                             .space = space_watch_->space(),
                             .outage = observer_.outage(),
                             .source = options_.store,
                             .subdirectory = options_.subdirectory,
                             .mount = mount_->status(),
                             .survives = options_.survives,
                             .daemon_deaths = options_.deaths};
  report.mount->lost_open_paths = mount_->lost_open_paths();
  host_.report_to(report);
  link_.report_to(report);
  report.scrub = scrub_watch_.last();
  return report;
}

observe::DaemonSample MountDaemon::metrics_sample() {
  const stats::MountFigures figures = observer_.figures();
  return {.mount = observe::MountSample{.status = mount_->status(),
                                        .activity = figures.total,
                                        .waiting_calls = figures.waiting_count,
                                        .slow_calls = figures.state.slow_calls,
                                        .outage = observer_.outage(),
                                        .daemon_deaths = options_.deaths},
          .last_snapshot_age = space_watch_->last_snapshot_age(),
          .space = space_watch_->space(),
          .scrub = scrub_watch_.last(),
          .quotas = quota_watch_.follow()};
}

std::string MountDaemon::what() const {
  if (options_.snapshot.empty()) return options_.store;
  return absl::StrCat("snapshot ", options_.snapshot, " of ", options_.store);
}

// ---- End ----

void MountDaemon::stop() {
  is_stop_asked_ = true;
  changed_.notify_all();
}

void MountDaemon::insist_on_stop() {
  stop();
  if (++demands_ >= 2) is_grace_over_ = true;
  if (phase_ == Phase::mounted) return;
  // Write-back waits for as long as the server is down.
  if (++demands_in_write_back_ < 2) {
    return log_warning("still writing back; another signal abandons what is not written");
  }
  give_up(
      fail_because(Errc::io, options_.directory + ": gave up; not everything was written").error());
}

void MountDaemon::give_up(const Error& error) {
  host_.arm_watchdog({});
  process_.die(error);
}

void MountDaemon::begins_to_end() {
  if (!losses_before_end_) losses_before_end_ = mount_->status().losses_of_changes;
}

void MountDaemon::has_no_kernel() {
  begins_to_end();
  phase_ = Phase::unmounted;
  changed_.notify_all();
}

Task<void> MountDaemon::unmount_when_asked() {
  while (!is_stop_asked_) co_await changed_.next();
  begins_to_end();
  if (!host_.is_connected()) co_return;  // Its number may be another mount's by now.
  const Status unmounted = co_await host_.unmount(/*lazily=*/false);
  if (!host_.is_connected()) co_return;
  log_warning(absl::StrCat(options_.directory, ": ",
                           unmounted ? "still in use" : unmounted.error().message(),
                           "; detached, it ends in 5 s or at the next signal"));
  const Status detached = co_await host_.unmount(/*lazily=*/true);
  if (!detached) log_error(detached.error().message());
  world_.executor.at(world_.clock.now() + grace_for_open_files, [this] {
    is_grace_over_ = true;
    changed_.notify_all();
  });
  while (!is_grace_over_ && phase_ < Phase::unmounted) co_await changed_.next();
  if (phase_ >= Phase::unmounted) co_return;
  phase_ = Phase::flushing_mappings;
  co_await host_.flush_mappings();
  if (phase_ >= Phase::unmounted) co_return;
  host_.abort();
}

// Runs while the mount ends. Each step of ending can wait for the server, for ever if that is away.
// So once it has been asked to stop, before or after the unmount, the daemon exits if the server is
// away and no change would be lost by exiting. The other mounts then treat this one as dead, and
// have to wait until its lease expires. To spare them that wait, the daemon does not exit early
// while the server answers.
Task<void> MountDaemon::exit_if_server_is_away() {
  while (!is_stop_asked_) co_await changed_.next();
  TimePoint deadline = world_.clock.now() + leave_timeout;
  while (phase_ != Phase::left) {
    // A server that has just taken the last changes is back, and gets the time to see the rest.
    if (!has_synced_at_end_ && mount_->has_changes_at_risk()) {
      deadline = world_.clock.now() + leave_timeout;
    }
    const bool is_away = !link_.is_connected() || mount_->status().clerk.suspended;
    if (is_away && world_.clock.now() >= deadline) {
      if (const Status kept = check_nothing_lost(); !kept) co_return give_up(kept.error());
      const char* const why = " does not answer; all is durable, and the lease is left to expire";
      co_return give_up(Error(Errc::unavailable, what() + why));
    }
    co_await sleep_for(world_, 100ms);
  }
}

Task<Status> MountDaemon::write_back() {
  link_.ending();
  space_watch_->stop();
  scrub_watch_.stop();
  quota_watch_.stop();
  process_.stop_metrics();
  const bool has_deadline = is_stop_asked_ && link_.traits().is_shared;
  if (link_.traits().is_shared) tasks_.spawn(exit_if_server_is_away());
  while (host_.running() > 0) co_await sleep_for(world_, 1ms);
  if (has_deadline) {
    const Status synced = co_await mount_->operations().sync_everything();
    has_synced_at_end_ = synced.has_value();
  }
  const Status left = co_await mount_->stop();
  phase_ = Phase::left;
  host_.arm_watchdog({});
  observer_.mount_has_left();
  CO_TRY_STATUS(left);
  const Status kept = check_nothing_lost();
  host_.leave_link();
  CO_TRY_STATUS(co_await link_.stop());
  co_return kept;
}

Status MountDaemon::check_nothing_lost() const {
  const std::uint64_t losses = mount_->status().losses_of_changes;
  if (losses <= losses_before_end_.value_or(losses)) return {};
  return fail_because(Errc::io, "changes were lost while the mount ended; its log names the files");
}

}  // namespace plumeria::daemon
