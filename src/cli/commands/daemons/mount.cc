// plumeria mount TARGET DIR, and plumeria snapshot mount TARGET NAME DIR
#include "cli/commands/daemons/mount.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include <csignal>
#include <cstdlib>
#include <memory>
#include <optional>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "access/served/discovery.h"
#include "admin/server.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/admin/snapshot_place.h"
#include "cli/command.h"
#include "snapdir/in_process_snapshots.h"
#include "cli/mount_source.h"
#include "cli/output/snapshot_report.h"
#include "cli/output/status_report.h"
#include "daemon/candidate_daemon.h"
#include "daemon/dead_daemon.h"
#include "daemon/shell/http/metrics_endpoint.h"
#include "daemon/shell/launch.h"
#include "fuse/connection/mount_flags.h"
#include "fuse/connection/mount_table.h"
#include "fuse/connection/thread_state.h"
#include "fuse/connection/watchdog.h"
#include "fuse/session.h"
#include "mount/subdirectory.h"
#include "lock/lease_clock.h"
#include "mount/mount.h"
#include "observe/mount/mount_observer.h"
#include "observe/space_watch.h"
#include "os/file/host_path.h"
#include "os/net/asio_transport.h"
#include "os/net/transfer_meter.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

// If files are open, a signal detaches the mount. They remain usable for this long.
constexpr Duration grace_for_open_files = 5s;
constexpr Duration status_reply_timeout = 2s;
constexpr Duration remount_sync_timeout = 24h;  // A server may be away.

constexpr std::uint64_t cache_size_min = 8u << 20, cache_size_max = 1ull << 50;

struct MountArguments {
  std::string target, directory;
  std::string snapshot;  // empty: the store itself
  std::vector<std::string> options;
  std::uint64_t cache_size = 256u << 20;
  bool no_transfer = false;
  double timeout_seconds = 30;
  // A word that is no directory and no host is mostly a mistake, so by default that shows soon.
  Duration label_timeout = discovery_timeout;
  std::string coordinator_listen, metrics;
  LaunchOptions launch;
};

// What -o asks for.
struct Wanted {
  fuse::MountPoint point;
  bool over_files = false;   // the directory need not be empty
  bool remount = false;      // change the flags of the existing mount
  bool syncfs = true;        // sync(2) and syncfs(2) are to reach the daemon
  bool dirsync = false;      // changes of directories are durable when they return
  bool snapdir = true;       // the root has the directory .snapshots
  std::string snapshot;      // its name; empty: the store itself
  std::string subdirectory;  // empty: the whole tree
};

// Applies one -o option to `wanted`. Returns an error message, or an empty string.
std::string apply_option(std::string_view option, Wanted& wanted) {
  if (fuse::apply_flag(option, wanted.point.flags) || apply_ceph_mount_option(option)) return {};
  if (option == "remount") {
    wanted.remount = true;
  } else if (option.starts_with("snapshot=")) {
    wanted.snapshot = std::string(option.substr(option.find('=') + 1));
    if (wanted.snapshot.empty()) return "-o: snapshot= needs the name of a snapshot";
  } else if (option.starts_with("subdir=")) {
    const std::string path(option.substr(option.find('=') + 1));
    if (path.empty()) return "-o: subdir= needs the path of a directory in the store";
    const Result<std::string> normal = mount::normal_subdirectory(path);
    if (!normal) return "-o: " + normal.error().message();
    wanted.subdirectory = *normal;
  } else if (option == "dirsync") {
    wanted.dirsync = true;
  } else if (option == "syncfs" || option == "nosyncfs") {
    wanted.syncfs = option == "syncfs";
  } else if (option == "snapdir" || option == "nosnapdir") {
    wanted.snapdir = option == "snapdir";
  } else if (option == "idmap") {
    wanted.point.wants_idmap = true;
  } else if (option == "allow_other") {
    wanted.point.allows_others = true;
  } else if (option == "nonempty") {
    wanted.over_files = true;
  } else if (option != "defaults" && option != "_netdev" && option != "nofail" && !option.empty()) {
    return absl::StrCat("-o: unknown mount option \"", std::string(option), "\"");
  }
  return {};
}
std::string apply_options(const std::vector<std::string>& lists, Wanted& wanted) {
  for (const std::string& list : lists) {
    for (const std::string& option : std::vector<std::string>(absl::StrSplit(list, ','))) {
      const std::string wrong = apply_option(option, wanted);
      if (!wrong.empty()) return wrong;
    }
  }
  return {};
}

// Everything that runs while the file system is mounted, in the order in which it is built.
struct Mounted {
  Mounted(Runtime& r, fuse::Watchdog& w, Target t, SnapshotPlace place, std::string name,
          fuse::MountPoint p)
      : runtime(r),
        watchdog(w),
        target(std::move(t)),
        snapshot_place(std::move(place)),
        snapshot(std::move(name)),
        point(std::move(p)),
        transport(r.executor, r.random, secured({.retry_max = reconnect_pause_max})),
        admin(r.executor, transport, [this] { return status(); }),
        changed(r.executor) {}

  nlohmann::json status() {
    nlohmann::json status{{"what", absl::StrCat("mount of ", what(), " at ", point.directory)},
                          {"pid", os::process_id()},
                          {"source", target.text}};
    if (!subdirectory.empty()) status["subdir"] = subdirectory;
    if (mount) status["mount"] = report(mount->status());
    if (session) {
      const fuse::CacheStatistics cache = session->statistics().cache;
      status["syncfs"] = session->receives_syncfs();
      status["open_snapshots"] = session->statistics().open_snapshots;
      status["kernel"] = {{"failed_invalidations", cache.failed_invalidations},
                          {"expired_waits", cache.expired_waits}};
    }
    if (source) source->report_to(status);
    if (observer) observer->report_to(status);
    report_space(space_watch, status);
    if (target.kind == Target::Kind::server) report_own_certificate(status);
    return status;
  }
  DaemonSample metrics_sample() const {
    const stats::MountFigures figures = observer->figures();
    return {.mount = MountSample{.status = mount->status(),
                                 .activity = figures.total,
                                 .waiting_calls = figures.waiting_count,
                                 .slow_calls = figures.state.slow_calls,
                                 .outage = observer->outage()},
            .space = space_watch->space()};
  }
  void begins_to_end() {
    if (!losses_before_end) losses_before_end = mount->status().losses_of_changes;
  }
  bool shares_locks() const { return target.is_shared() && snapshot.empty(); }
  std::string what() const {
    return snapshot.empty() ? target.text
                            : absl::StrCat("snapshot ", snapshot, " of ", target.text);
  }

  Runtime& runtime;
  fuse::Watchdog& watchdog;
  const Target target;
  const SnapshotPlace snapshot_place;
  const std::string snapshot;  // its name; empty: the store itself
  const fuse::MountPoint point;
  StarterOptions starter;
  std::string subdirectory;  // empty: the whole tree
  bool wants_snapshot_directory = true;
  os::AsioTransport transport;
  AdminServer admin;
  std::unique_ptr<os::SocketNote> certificate_note, id_note;
  std::unique_ptr<os::LifeNote> life_note;
  std::unique_ptr<MountSource> source;
  std::unique_ptr<snapdir::InProcessSnapshots> snapshots;
  std::unique_ptr<fuse::Session> session;
  std::unique_ptr<mount::Mount> mount;
  std::optional<SpaceWatch> space_watch;
  MetricsEndpoint metrics{runtime.executor};
  std::unique_ptr<MountObserver> observer;
  Event changed;
  bool end_asked = false;
  bool grace_is_over = false;
  int signals = 0;  // without SIGHUP
  bool ended = false;
  bool has_left = false;                           // Mount::stop() has returned
  bool writes_back = false;                        // set when the grace period is over
  std::optional<std::uint64_t> losses_before_end;  // MountStatus::losses_of_changes
  int signals_after_end = 0;
  TaskScope tasks;
};

Task<nlohmann::json> answer_sync(Mounted& mounted) {
  Status synced;
  if (mounted.session->is_connected()) synced = co_await mounted.mount->make_durable();
  nlohmann::json answer = nlohmann::json::object();
  if (!mounted.session->is_connected()) {
    answer["ending"] = true;
  } else if (!synced) {
    answer["error"] = synced.error().message();
  }
  co_return answer;
}

// Only root and the daemon's user can use the socket, so the question is trusted to say who asks.
Task<nlohmann::json> answer_syncfs(Mounted& mounted, nlohmann::json question) {
  const std::uint32_t uid = question["is_root"] == true ? 0 : os::user_id();
  const Status synced = co_await mounted.session->sync(uid);
  nlohmann::json answer = nlohmann::json::object();
  if (!synced) answer["error"] = synced.error().message();
  co_return answer;
}

// Sets mounted.source. Returns whether the mount holds a local store, as an embedded mount does.
Result<bool> open_source(Mounted& mounted) {
  SnapshotPlace place = mounted.snapshot_place;
  if (mounted.snapshot.empty()) {
    auto source = make_source(mounted.runtime, mounted.transport, mounted.target, mounted.starter);
    if (source) {
      mounted.source = std::move(*source);
      return !mounted.target.is_shared();
    }
    if (source.error().code != Errc::read_only) return fail(std::move(source).error());
    if (!fuse::is_read_only(mounted.point.flags)) {
      return fail(Errc::read_only, source.error().what + " (-o ro mounts it as it is)");
    }
    place = {SnapshotPlace::Kind::unused_store, mounted.target.text, ""};
  }
  TRY(mounted.source, make_snapshot_source(mounted.runtime, place, mounted.snapshot));
  return false;
}

// Returns null if the mount has no snapshot directory. Requires: the source has started.
std::unique_ptr<snapdir::InProcessSnapshots> snapshots_of(Mounted& mounted,
                                                 const mount::MountOptions& options) {
  disk::VirtualDisk* const disk = mounted.source->disk_with_snapshots();
  if (disk == nullptr || !mounted.wants_snapshot_directory) return nullptr;
  const snapdir::InProcessSnapshots::Options each{
      .label = options.label, .cache_size = std::max(options.cache_size / 8, cache_size_min)};
  return std::make_unique<snapdir::InProcessSnapshots>(mounted.runtime.world(), *disk, each);
}

// After a mistyped path the mount leaves in good order, so that nobody waits for its lease.
Task<Status> enter_subdirectory(Mounted& mounted) {
  const Status entered =
      co_await mounted.session->show_only(mounted.mount->operations(), mounted.subdirectory);
  if (entered) co_return entered;
  mounted.source->ending();
  const Status left = co_await mounted.mount->stop();
  if (left) (void)co_await mounted.source->stop();
  co_return entered;
}

Task<Status> start(Mounted& mounted, mount::MountOptions options, const Tell& tell) {
  CO_TRY(const bool holds_store, open_source(mounted));
  CO_TRY_STATUS(co_await mounted.source->start(options.join_timeout, tell));
  const DaemonName name{options.label, options.daemon_id};
  if (mounted.shares_locks()) {
    mounted.life_note = succeed_dead_daemon(mounted.runtime.world(), *mounted.source,
                                            mounted.target, name, mounted.tasks);
  }
  fuse::SessionOptions session;
  session.mount_point = mounted.point;
  // A store that is only mounted read-only can be remounted, so it still needs syncfs.
  const bool can_change = mounted.snapshot.empty() && !options.is_read_only &&
                          (holds_store || mounted.target.is_shared());
  session.mount_point.wants_syncfs &= can_change;
  session.reads_far_ahead = mounted.source->disk().traits().is_write_through;
  session.status = [&mounted] {
    nlohmann::json status = mounted.status();
    status["mount"]["files"].erase("lost_paths");  // Every user of the mount can read this.
    return to_json_text(status);
  };
  session.poll_before_sleeping = true;
  session.is_alone = !mounted.shares_locks();
  mounted.snapshots = snapshots_of(mounted, options);
  session.snapshots = mounted.snapshots.get();
  CO_TRY(mounted.session, fuse::Session::open(mounted.runtime.executor, std::move(session)));
  mounted.watchdog.watch(mounted.session->connection());
  options.seen_position = mounted.source->seen_position();
  options.is_transferring = [meter = os::TransferMeter()](TimePoint now) mutable {
    return meter.is_transferring(now);
  };
  mounted.observer =
      std::make_unique<MountObserver>(mounted.runtime, *mounted.session, *mounted.source);
  options.monitor = mounted.observer.get();
  mounted.mount = std::make_unique<mount::Mount>(
      mounted.runtime.world(), mounted.source->disk(), mounted.source->transport(),
      mounted.source->lock_server(), mounted.session->kernel_cache(), std::move(options));
  CO_TRY_STATUS(co_await mounted.mount->start());
  if (!mounted.subdirectory.empty()) CO_TRY_STATUS(co_await enter_subdirectory(mounted));
  mounted.space_watch.emplace(mounted.runtime.world(), mounted.source->disk(), mounted.target.text);
  mounted.source->on_store_gone(
      [&mounted](const Error& error) { mounted.mount->store_is_gone(error.what); });
  const Duration lease = mounted.mount->status().clerk.join_result.lease_duration;
  if (mounted.shares_locks()) {
    mounted.watchdog.arm(std::chrono::ceil<std::chrono::seconds>(lease));
  }
  const Duration margin = lock::lease_margin({.duration = lease});
  mounted.session->start(mounted.mount->operations(), margin, [&mounted] {
    mounted.begins_to_end();
    mounted.ended = true;
    mounted.changed.notify_all();
  });
  if (const std::string warning = fuse::request_timeout_warning(); !warning.empty()) tell(warning);
  if (mounted.point.wants_idmap && !mounted.session->allows_idmap()) {
    tell("warning: -o idmap has no effect, because it needs Linux 6.12");
  }
  mounted.observer->start(*mounted.mount, mounted.admin);
  const std::string address = admin_address_of_connection(mounted.session->connection());
  take_over(address);
  AdminServer::listen_for(mounted.transport, mounted.point.directory, address);
  mounted.certificate_note = publish_own_certificate(address);
  mounted.id_note = publish_daemon_id(address, name.id);
  mounted.admin.answer_with("sync", Right::read,
                            [&mounted](nlohmann::json) { return answer_sync(mounted); });
  mounted.admin.answer_with("syncfs", Right::read, [&mounted](nlohmann::json question) {
    return answer_syncfs(mounted, std::move(question));
  });
  mounted.admin.answer_with("ceph", Right::read, [](nlohmann::json) {
    return Task<nlohmann::json>::ready(describe_ceph_access());
  });
  if (!holds_store) co_return Status{};
  // The process that holds the store also creates, deletes and serves its snapshots.
  mount::Mount* const mount = mounted.mount.get();
  mounted.admin.answer_with("snapshot create", Right::write, [mount](nlohmann::json question) {
    return answer_create(*mount, std::move(question));
  });
  MountSource* const source = mounted.source.get();
  mounted.admin.answer_with(
      "snapshot delete", Right::administer,
      [source](nlohmann::json question) { return answer_delete(*source, std::move(question)); });
  mounted.source->share_snapshots(mounted.transport);
  const std::string& store = mounted.target.text;
  take_over(admin_address(store));
  AdminServer::listen_for(mounted.transport, store, admin_address(store));
  co_return Status{};
}

// Unmounts after the first signal: at once if nothing is open, else after the grace period.
Task<void> unmount_when_asked(Mounted& mounted) {
  while (!mounted.end_asked) co_await mounted.changed.next();
  mounted.begins_to_end();
  if (!mounted.session->is_connected()) co_return;  // Its number may be another mount's by now.
  const Status unmounted = co_await mounted.session->unmount(/*lazily=*/false);
  if (!mounted.session->is_connected()) co_return;
  log_warning(absl::StrCat(mounted.point.directory, ": ",
                           unmounted ? "still in use" : unmounted.error().message(),
                           "; detached, it ends in 5 s or at the next signal"));
  const Status detached = co_await mounted.session->unmount(/*lazily=*/true);
  if (!detached) log_error(detached.error().message());
  mounted.runtime.executor.at(mounted.runtime.executor.now() + grace_for_open_files, [&mounted] {
    mounted.grace_is_over = true;
    mounted.changed.notify_all();
  });
  while (!mounted.grace_is_over && !mounted.ended) co_await mounted.changed.next();
  if (mounted.ended) co_return;
  mounted.writes_back = true;
  co_await mounted.session->flush_mappings();
  if (mounted.ended) co_return;
  const Status aborted = mounted.session->abort();
  if (!aborted) log_error(aborted.error().message());
}

// Write-back waits for as long as the server is down. A second signal during it abandons it.
void exit_at_second_signal(Mounted& mounted) {
  if (++mounted.signals_after_end < 2) {
    log_warning("still writing back; another signal abandons what is not written");
    return;
  }
  log_error(absl::StrCat(mounted.point.directory, ": gave up; not everything was written"));
  mounted.watchdog.disarm();
  std::_Exit(static_cast<int>(Exit::failed));
}

// Requires: everything is durable, so that exiting loses nothing. The others then treat the mount
// as dead, and wait for its lease to expire. So it stays for as long as the server answers.
Task<void> exit_if_server_is_away(Mounted& mounted, Launch& launch) {
  co_await sleep_for(mounted.runtime.world(), wind_up_time);
  while (!mounted.has_left) {
    if (!mounted.source->is_connected() || mounted.mount->status().clerk.suspended) {
      const char* const why = " does not answer; all is durable, and the lease is left to expire";
      mounted.watchdog.disarm();
      launch.die(Error(Errc::unavailable, mounted.what() + why));
    }
    co_await sleep_for(mounted.runtime.world(), 100ms);
  }
}

Task<Status> stop(Mounted& mounted, Launch& launch) {
  mounted.space_watch->stop();
  mounted.metrics.stop();
  while (mounted.session->running() > 0) co_await sleep_for(mounted.runtime.world(), 1ms);
  if (mounted.end_asked && mounted.target.is_shared()) {
    const Status synced = co_await mounted.mount->operations().sync_everything();
    if (synced) mounted.tasks.spawn(exit_if_server_is_away(mounted, launch));
  }
  const Status left = co_await mounted.mount->stop();
  mounted.has_left = true;
  mounted.watchdog.disarm();
  mounted.observer->mount_has_left();
  CO_TRY_STATUS(left);
  const std::uint64_t losses = mounted.mount->status().losses_of_changes;
  CO_TRY_STATUS(co_await mounted.source->stop());
  if (losses <= mounted.losses_before_end.value_or(losses)) co_return Status();
  co_return fail_because(Errc::io,
                         "changes were lost while the mount ended; its log names the files");
}

Task<Status> mount_until_ended(Mounted& mounted, mount::MountOptions options, Launch& launch) {
  const Tell tell = [&launch](std::string_view text) { launch.still_waits(text); };
  CO_TRY_STATUS(co_await start(mounted, std::move(options), tell));
  mounted.metrics.offer([&mounted] { return mounted.metrics_sample(); });
  launch.ready("");
  log_info(absl::StrCat("mounted ", mounted.what(), " at ", mounted.point.directory));
  mounted.tasks.spawn(unmount_when_asked(mounted));
  while (!mounted.ended) co_await mounted.changed.next();
  log_info("unmounted; writing everything back");
  mounted.source->ending();
  const Status stopped = co_await stop(mounted, launch);
  co_await mounted.admin.ended(mounted.runtime.world(), stopped);
  if (stopped) log_info("all is written");
  co_return stopped;
}

// Fails if something is mounted at `directory`. The mount of a dead daemon is removed instead.
Status check_mount_point(const std::string& directory, bool over_files) {
  if (fuse::is_mounted(directory)) {
    // Ask the daemon first, because touching the mount may block on a server that is down.
    if (ask(admin_address_of_mount(directory), "status", status_reply_timeout) ||
        !fuse::is_dead_mount(directory)) {
      return fail_because(Errc::busy,
                          absl::StrCat(directory, ": something is mounted here already"));
    }
    if (fuse::unmount(directory, /*lazily=*/true) != 0) {
      return fail_because(
          Errc::busy, absl::StrCat(directory, ": the mount of a daemon that died is still here"));
    }
    log_warning(absl::StrCat(directory, ": the mount of a daemon that died was still here"));
  }
  if (!over_files && os::has_entries(directory)) {
    return fail(Errc::not_empty,
                absl::StrCat(directory, " (a mount hides what is in it; -o nonempty allows that)"));
  }
  return {};
}

// Checks the arguments before the daemon starts, and resolves the target.
Result<Target> check(const MountArguments& arguments, Wanted& wanted) {
  fuse::MountPoint& point = wanted.point;
  TRY_STATUS(fuse::check_proc());
  TRY(Target target, resolve(arguments.target));
  TRY_STATUS(check_coordinator_address(arguments.coordinator_listen));
  TRY(point.directory, directory_path(arguments.directory));
  if (!target.is_shared() && (absl::StartsWith(point.directory + "/", target.text + "/") ||
                              absl::StartsWith(target.text + "/", point.directory + "/"))) {
    return fail(Errc::invalid, "store and mount point are inside one another");
  }
  TRY_STATUS(check_mount_point(point.directory, wanted.over_files));
  point.source = target.text;
  return target;
}

// Whether the mount can never be written, as a snapshot cannot. A snapshot's source ends with
// @NAME, but so may the path of a store, so the daemon is asked first.
bool is_unchangeable(const fuse::MountEntry& mount) {
  const auto status =
      ask(admin_address_of_connection(mount.connection), "status", status_reply_timeout);
  if (!status) return absl::StrContains(mount.source, '@');
  return status->contains("unchangeable") || status->value("/mount/read_only"_json_pointer, false);
}

// Changes the flags of a mount. mount(8) repeats the snapshot option in a remount, so `snapshot`
// must be empty or name the one that is mounted there.
Status remount_at(const MountArguments& arguments, const std::string& snapshot) {
  TRY(const std::string directory, directory_path(arguments.directory));
  const auto present = fuse::find_mount(directory);
  const bool is_past = present && is_unchangeable(*present);
  if (present && !snapshot.empty() && !(is_past && present->source.ends_with("@" + snapshot))) {
    return fail(Errc::invalid, absl::StrCat(directory, " is not snapshot ", snapshot,
                                            ", and a remount changes only flags"));
  }
  TRY_STATUS(fuse::remount(directory, absl::StrJoin(arguments.options, ","), is_past));
  const auto now = fuse::find_mount(directory);
  if (is_past || !now || !now->options.starts_with("ro")) return {};
  // A read-only remount often precedes a power-off, and the kernel does not notify every daemon of
  // it. So sync explicitly.
  const auto synced = ask(admin_address_of_mount(directory), "sync", remount_sync_timeout);
  if (synced && !synced->contains("error")) return {};
  const std::string why = synced ? synced->value("error", "") : synced.error().message();
  return fail_because(Errc::io,
                      absl::StrCat(directory, " is read-only, but not all is written (", why, ")"));
}

Exit run_mount(MountArguments arguments) {
  Wanted wanted;
  wanted.snapshot = arguments.snapshot;
  const std::string wrong = apply_options(arguments.options, wanted);
  if (!wrong.empty()) {
    complain(wrong);
    return Exit::usage;
  }
  if (wanted.remount) {
    const Status done = remount_at(arguments, wanted.snapshot);
    return done ? Exit::ok : complain(done.error());
  }
  const Result<std::string> named = resolve_label(arguments.target, arguments.label_timeout);
  if (!named) return complain(named.error());
  arguments.target = *named;
  fuse::MountPoint& point = wanted.point;
  point.wants_syncfs = wanted.syncfs;
  Result<SnapshotPlace> place = SnapshotPlace();
  if (!wanted.snapshot.empty()) place = find_snapshot_place(arguments.target);
  if (!place) return complain(place.error());
  auto target = check(arguments, wanted);
  if (!target) return complain(target.error());
  if (!wanted.snapshot.empty()) {
    target->kind = place->target().kind;
    target->text = place->text;
    point.source = absl::StrCat(place->text, "@", wanted.snapshot);
    // A snapshot may hold set-id programs that have since been replaced for security reasons.
    for (const char* flag : {"nosuid", "nodev"}) fuse::apply_flag(flag, point.flags);
    (void)apply_options(arguments.options, wanted);
    fuse::apply_flag("ro", point.flags);
  }
  const bool is_read_only = wanted.snapshot.empty() && target->kind == Target::Kind::server &&
                            is_read_only_at(target->text);
  if (is_read_only && !fuse::is_read_only(point.flags)) {
    complain("warning: the certificate is read-only, so the store is mounted read-only");
    fuse::apply_flag("ro", point.flags);
  }
  LaunchOptions launch_options = arguments.launch;
  launch_options.name = absl::StrCat("mount ", point.directory);
  Launch launch(launch_options);

  mount::MountOptions options;
  options.label = absl::StrCat(os::host_name(), ":", point.directory);
  options.is_read_only = is_read_only;
  options.syncs_names = wanted.dirsync;
  options.cache_size = arguments.cache_size;
  options.transfers = !arguments.no_transfer;
  options.join_timeout = duration_of(arguments.timeout_seconds);
  options.daemon_id = static_cast<std::uint32_t>(os::RealRandom().next() | 1);
  auto watchdog = fuse::Watchdog::start([&] {
    abandon_leases_and_exit(*target, {options.label, options.daemon_id});
  });
  if (!watchdog) return launch.failed(watchdog.error());
  Runtime runtime;
  Mounted mounted(runtime, *watchdog, std::move(*target), *std::move(place),
                  std::move(wanted.snapshot), std::move(point));
  mounted.subdirectory = wanted.subdirectory;
  const Status listening = mounted.metrics.listen(arguments.metrics);
  if (!listening) return launch.failed(listening.error());
  mounted.starter = {.listen = arguments.coordinator_listen,
                     .log = launch.log_for_another(),
                     .label = options.label};
  mounted.wants_snapshot_directory = wanted.snapdir;
  runtime.on_signal([&launch, &mounted](int signal) {
    if (!launch.take_signal(signal)) return;
    launch.end_if_starting(signal);
    mounted.end_asked = true;
    // logind sends SIGHUP along with SIGTERM, and they arrive in either order: that is one request.
    if (signal != SIGHUP) {
      if (mounted.ended || mounted.writes_back) exit_at_second_signal(mounted);
      if (++mounted.signals >= 2) mounted.grace_is_over = true;
    }
    mounted.changed.notify_all();
  });
  const Status ended =
      runtime.executor.run_until_done(mount_until_ended(mounted, std::move(options), launch));
  if (!ended) return launch.failed(with_hint(ended.error(), mounted.target));
  return Exit::ok;
}

// Adds the arguments that `mount` and `snapshot mount` take after the thing to mount.
void add_arguments(CLI::App* command, const std::shared_ptr<MountArguments>& arguments) {
  command->add_option("DIR", arguments->directory, "the mount point, an existing directory")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("-o", arguments->options, "mount options, separated by commas")
      ->allow_extra_args(false)
      ->type_name("OPTIONS");
  command
      ->add_option("--cache-size", arguments->cache_size,
                   "memory for cached metadata and file data, at least 8M, e.g. 512M")
      ->transform(size_between(cache_size_min, cache_size_max, 1))
      ->type_name("SIZE")
      ->default_str("256M");
  command
      ->add_option("--timeout", arguments->timeout_seconds,
                   "how long to try to reach the server, or the Ceph cluster")
      ->transform(seconds_between(0.1, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
  add_launch_options(*command, arguments->launch);
  add_ceph_options(*command);
}

}  // namespace

void add_mount(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<MountArguments>();
  CLI::App* command = app.add_subcommand(
      "mount", "Mount a store of this machine or on a pool, or what a server shares");
  command->footer(
      "Returns when the mount can be used; the daemon stays until it is unmounted. Options of -o:\n"
      "ro, rw, suid, nosuid, dev, nodev, exec, noexec and others that mount(8) has for all file\n"
      "systems (default: rw,suid,dev,exec); remount to change them while it is mounted,\n"
      "nonempty to mount over a directory that is not empty, nosyncfs to keep sync(2) from\n"
      "reaching the daemon and waiting for it, idmap to allow idmapped mounts of it, allow_other\n"
      "to open a user's mount to other users, and snapshot=NAME to mount a snapshot, read-only.\n"
      "subdir=PATH mounts only that directory of the store. With dirsync, a change of a directory\n"
      "is durable when its call returns.\n"
      "Snapshots appear in the hidden directory DIR/.snapshots, unless nosnapdir is given.\n"
      "  plumeria mount /srv/store /mnt\n"
      "  plumeria mount 192.0.2.1:7411 /mnt -o ro\n"
      "  plumeria mount rados://plumeria/home /home\n" +
      exit_codes());
  command
      ->add_option("TARGET", arguments->target,
                   "a store (an existing directory, or rados://POOL/NAME), HOST[:PORT] of "
                   "`plumeria serve` (port 7411), or a LABEL that `plumeria discover` lists")
      ->required()
      ->check(not_empty())
      ->type_name("");
  add_arguments(command, arguments);
  command
      ->add_option("--coordinator-listen", arguments->coordinator_listen,
                   "for rados://: where a coordinator that this mount starts listens; "
                   "0.0.0.0:PORT fixes only the port")
      ->type_name("HOST:PORT");
  command->add_flag("--no-transfer", arguments->no_transfer,
                    "write a file back before another mount gets it, however little has changed");
  add_metrics_option(*command, arguments->metrics);
  command->callback([arguments, command, &exit] {
    if (command->count("--timeout") > 0) {
      arguments->label_timeout = duration_of(arguments->timeout_seconds);
    }
    exit = run_mount(*arguments);
  });
}

void add_mount_of_snapshot(CLI::App& snapshots, Exit& exit) {
  auto arguments = std::make_shared<MountArguments>();
  CLI::App* command =
      snapshots.add_subcommand("mount", "Mount a snapshot, read-only, beside the store in use");
  command->footer(
      "As `plumeria mount TARGET DIR -o snapshot=NAME`. It is unmounted like any mount. While a\n"
      "snapshot of a store that nobody uses is mounted, the store cannot be.\n"
      "  plumeria snapshot mount /mnt monday /mnt.monday\n" +
      exit_codes());
  command
      ->add_option("TARGET", arguments->target,
                   "a store, the mount point of one, or HOST[:PORT] of `plumeria serve`")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("NAME", arguments->snapshot, "of the snapshot")
      ->required()
      ->check(not_empty())
      ->type_name("");
  add_arguments(command, arguments);
  command->callback([arguments, &exit] { exit = run_mount(*arguments); });
}

}  // namespace plumeria::cli
