// A MountDaemon under the real kernel.
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdlib>

#include "file_system/fsck/scan/superblocks.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/hook/lock_hook.h"
#include "node/fuse/mounting/mount_flags.h"
#include "node/fuse/protocol/wire.h"
#include "node/fuse/session.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/watchdog.h"
#include "node/mount/kernel_cache.h"
#include "node/snapdir/in_process_snapshots.h"
#include "programs/access/local/journal_file.h"
#include "programs/access/local/mount_note.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "programs/access/pool/ceph_access.h"
#include "programs/daemon/dead_daemon.h"
#include "programs/daemon/mount_daemon.h"
#include "programs/daemon/shell/launch.h"
#include "programs/daemon/shell/predecessor.h"
#include "programs/daemon/shell/second_mount.h"
#include "programs/daemon/shell/stand_in.h"
#include "programs/daemon/shell/successor.h"
#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/transfer_meter.h"
#include "runtime/os/process/life_note.h"
#include "schema/stats/meters.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/pending_calls.h"

namespace plumeria::daemon {
namespace {

using As = access::JoinOptions::As;

// A dead daemon's lease is abandoned after this time, even if its open files are not protected yet.
constexpr Duration protection_timeout = 2s;

// For the watchdog of a daemon that has ended, which also bounds the time.
[[noreturn]] void abandon_leases_and_exit(access::Store& store, const DaemonName& dead) {
  store.context().tell = [](std::string_view) {};
  store.context().set_timeout(abandon_timeout);
  access::Runtime runtime;
  const TimePoint dead_since = runtime.executor.now();
  const auto link = store.join(runtime, {.as = As::watchdog});
  if (link) runtime.run(abandon_leases(runtime.world(), **link, dead, dead_since));
  std::_Exit(EXIT_SUCCESS);
}

std::string port_in(const std::string& address) { return address.substr(address.rfind(':') + 1); }

class MountShell final : public MountHost {
 public:
  // `offer` is that of the daemon whose mount this one takes over, if any.
  MountShell(Launch& launch, fuse::Watchdog& watchdog, access::Store& store,
             const MountSettings& settings, const std::optional<take_over::Offer>& offer)
      : launch_(launch), watchdog_(watchdog), store_(store), settings_(settings), offer_(offer) {}
  // Make the watchdog close the FUSE device first. Destroying the session may unmount, and that can
  // wait for as long as the watchdog has the device open.
  ~MountShell() override { watchdog_.release(); }

  Status run() {
    const Status has_port = process_.listen_for_metrics();
    awaits_metrics_port_ =
        !has_port && offer_ && port_in(offer_->metrics) == port_in(launch_.metrics_address());
    if (!awaits_metrics_port_) TRY_STATUS(has_port);
    // logind sends SIGHUP along with SIGTERM, and they arrive in either order: that is one request.
    process_.on_stop([this](int signal) {
      watchdog_.set_offer({});
      signal == SIGHUP ? daemon_->stop() : daemon_->insist_on_stop();
    });
    const TimePoint began = runtime_.executor.now();
    TRY(link_, join());
    const Result<std::optional<fuse::MountEntry>> first = find_first_mount();
    if (!first) (void)runtime_.run(link_->stop());
    if (!first) return fail(first.error());
    if (*first) return share(**first);
    if (!offer_) succeed_dead_daemon();
    if (offer_ && offer_->death && link_->traits().is_shared) tasks_.spawn(succeed_stand_in(began));
    if (offer_ && !may_be_same_store()) {
      (void)runtime_.run(link_->stop());
      return fail_because(Errc::mismatch,
                          settings_.point.directory + " is a mount of another store or snapshot");
    }
    const Status has_journal = take_journal();
    if (!has_journal) {
      launch_.still_waits(absl::StrCat(
          "warning: this mount works as with -o syncclose,nosurvive, because it has no journal: ",
          has_journal.error().message()));
    }
    TRY(session_,
        fuse::Session::open(runtime_.executor, watchdog_.cache_register(), session_options()));
    if (!offer_) watchdog_.watch(session_->device());
    if (!offer_) publish_note();
    if (link_->traits().is_shared && settings_.wants_local_locks != true) hook_locks();
    MountDaemonOptions options{.store = store_.name(),
                               .directory = settings_.point.directory,
                               .snapshot = settings_.snapshot,
                               .subdirectory = settings_.subdirectory,
                               .mount = settings_.mount,
                               .ceph = access::describe_ceph_access(store_.context().ceph),
                               .takes_over = offer_.has_value(),
                               .survives = survives(),
                               .deaths = offer_ ? offer_->deaths : 0};
    options.mount.journal = journal_ != nullptr ? &journal_->journal() : nullptr;
    syncs_close_ = options.mount.syncs_close = !has_journal || wants_syncclose();
    options.mount.takes_over = offer_.has_value();
    options.mount.callers = &session_->callers();
    options.mount.lock_holders = &session_->lock_holders();
    options.mount.unacknowledged = &session_->unacknowledged();
    if (offer_ && offer_->death) options.mount.inherited_files = offer_->death->open_files;
    options.mount.on_protected = [this] { are_open_files_protected_ = true; };
    options.mount.is_transferring = [meter = os::TransferMeter()](TimePoint now) mutable {
      return meter.is_transferring(now);
    };
    return runtime_.run(daemon_.emplace(process_, *this, *link_, std::move(options)).run());
  }

  bool has_failed_start() const { return session_ != nullptr && !offer_ && !has_started_; }

 private:
  Result<std::unique_ptr<access::Link>> join() {
    if (!settings_.snapshot.empty()) return store_.join_snapshot(runtime_, settings_.snapshot);
    const As as = fuse::is_read_only(settings_.point.flags) ? As::read_only_mount : As::mount;
    return store_.join(runtime_, {as, settings_.mount.label, settings_.coordinator_listen,
                                  launch_.log_for_another()});
  }

  bool may_write() const { return settings_.snapshot.empty() && !settings_.mount.is_read_only; }

  // A store that is only mounted read-only can be remounted, so it still needs syncfs.
  bool wants_syncfs() const {
    const access::Link::Traits traits = link_->traits();
    return settings_.point.wants_syncfs && !settings_.mount.is_read_only &&
           (traits.holds_store || traits.is_shared);
  }

  // Where sync(2) does not reach the daemon, closed files must be durable before it is called.
  bool wants_syncclose() const {
    return settings_.syncs_close.value_or(may_write() && wants_syncfs() &&
                                          !session_->receives_syncfs());
  }

  void tell_of_default_syncclose() {
    if (settings_.syncs_close || !wants_syncclose()) return;
    if (fuse::is_read_only(settings_.point.flags)) return;
    const char* const note =
        "sync(2) cannot reach this mount, so it has -o syncclose, which slows the making of small "
        "files; -o nosyncclose turns that off";
    log_info(note);
    launch_.send_note(note);
  }

  // An embedded mount is the only one of its store, and nothing can destroy a file of a snapshot.
  bool may_be_shared() const { return !settings_.is_separate && link_->traits().is_shared; }

  Result<std::optional<fuse::MountEntry>> find_first_mount() {
    if (!may_be_shared()) return std::nullopt;
    TRY(const format::Superblock superblock, runtime_.run(fsck::read_superblock(link_->disk())));
    store_mark_ = access::store_mark(superblock.uuid, os::user_id());
    if (offer_) return std::nullopt;
    second_.emplace(SecondMountUses{process_, launch_, *link_, settings_, superblock.uuid});
    return second_->find_first();
  }

  Status share(const fuse::MountEntry& first) {
    const Status shared = second_->share(first);
    link_->ending();
    (void)runtime_.run(link_->stop());
    TRY_STATUS(shared);
    process_.ready("");
    return launch_.is_supervised() ? second_->attend(first) : Status();
  }

  void publish_note() {
    mount_note_ = access::publish_note(session_->connection(),
                                       {store_mark_, journal_ != nullptr ? journal_->name() : ""});
  }

  // If the superblock cannot be read, the start of the mount says why.
  Status take_journal() {
    if (offer_ && !offer_->journal.empty()) {
      journal_ = access::JournalFile::share(offer_->journal).value_or(nullptr);
      lacks_journal_ = journal_ == nullptr;
    }
    if (journal_ != nullptr || !may_write()) return {};
    const auto superblock = runtime_.run(fsck::read_superblock(link_->disk()));
    if (!superblock) return {};
    TRY(journal_, access::JournalFile::take(settings_.point.directory, superblock->uuid,
                                            /*is_new=*/offer_.has_value(), may_be_shared()));
    return {};
  }

  // Ends the lease of the former daemon of this store and directory, whose watchdog may have died
  // with it, as in a container. The note tells the next daemon of this one's death. Its name lacks
  // that of the host, which may change with the container.
  void succeed_dead_daemon() {
    if (!link_->traits().is_shared) return;
    os::make_socket_directory();
    if (!os::is_socket_directory_trusted()) return;
    const std::string place = store_.name() + ":" + settings_.point.directory;
    life_note_.emplace(
        absl::StrCat(os::socket_directory(), "/", absl::Hex(checksum(as_bytes(place))), ".life"),
        absl::StrCat(settings_.mount.daemon_id, " ", settings_.mount.label));
    const std::string& left = life_note_->of_predecessor();
    const std::size_t space = left.find(' ');
    DaemonName dead;
    if (space == std::string::npos || !absl::SimpleAtoi(left.substr(0, space), &dead.id)) return;
    dead.label = left.substr(space + 1);
    tasks_.spawn(abandon_after_purge(dead));
  }

  // Abandons the leases of the previous daemon, which has died. It first waits for that daemon's
  // watchdog to end, which may still be invalidating the kernel's caches.
  Task<void> abandon_after_purge(DaemonName dead) {
    const TimePoint dead_since = runtime_.executor.now();
    while (fuse::has_watchdog(dead.id))
      co_await sleep_for(runtime_.world(), fuse::watchdog_interval);
    co_await abandon_leases(runtime_.world(), *link_, dead, dead_since, &is_link_stopped_);
  }

  // Abandons the leases of the daemon for which a watchdog stands in. The watchdog has purged
  // before it made its offer, which had arrived by `offered`. This cannot wait until the mount has
  // started, because the dead daemon may hold the lock of the root. An old death counts as one of a
  // few seconds ago, so that abandon_timeout has not passed yet.
  Task<void> succeed_stand_in(TimePoint offered) {
    const take_over::Death& death = *offer_->death;
    const TimePoint began = runtime_.executor.now();
    while (!are_open_files_protected_ && runtime_.executor.now() < began + protection_timeout) {
      co_await sleep_for(runtime_.world(), 5ms);
    }
    const DaemonName dead{death.label, death.daemon_id};
    const TimePoint dead_since = std::max(offered - death.age, began - 5s);
    co_await abandon_leases(runtime_.world(), *link_, dead, dead_since, &is_link_stopped_);
  }

  bool can_survive() const {
    return fuse::kernel_resends_requests() && watchdog_.cache_register().is_complete();
  }
  bool survives() const {
    if (journal_ == nullptr && may_write()) return false;
    return settings_.survives != false && can_survive();
  }

  // A mount that is alone, or is that of a snapshot, has no other mount's changes to hear of. An
  // inherited option never fails a take-over, because the former daemon may be dead.
  Status check_options() override {
    raises_events_ = settings_.raises_events.value_or(false) && link_->traits().is_shared;
    if (!raises_events_) return {};
    Status usable = session_->check_events();
    if (usable && (settings_.mount.is_read_only || fuse::is_read_only(settings_.point.flags))) {
      usable = fail_because(Errc::read_only, "-o events needs a mount that is not read-only");
    }
    if (!offer_ || !offer_->raises_events) return usable;
    if (!usable) launch_.still_waits("warning: " + usable.error().message());
    raises_events_ = usable.has_value();
    return {};
  }

  // The watchdog's copy stays attached while it stands in, until a successor has its own.
  void hook_locks() {
    Result<fuse::LockHook> hook = fuse::attach_lock_hook(session_->connection());
    if (!hook) {
      return log_debug("locks on directories are local, because " + hook.error().message());
    }
    lock_hook_ = *std::move(hook);
    for (const os::FileDescriptor& one : lock_hook_) watchdog_.hold(one.get());
  }

  void prepare_for_death() {
    session_->keep_register(daemon_->mount());
    if (survives()) watchdog_.set_offer(codec::encode_sections(make_offer()));
  }

  // Keeps moving the watchdog's deadline, after which the watchdog takes the daemon for stopped and
  // invalidates the kernel's caches. The deadline is the time at which the mount would be
  // suspended. If that time is near or past, the deadline is still kept in the future, because a
  // daemon that runs invalidates the caches itself.
  Task<void> feed_watchdog(Duration lease_margin) {
    fuse::CacheRegister& shared = watchdog_.cache_register();
    for (;;) {
      const TimePoint now = runtime_.executor.now();
      const Duration usable_for = daemon_->mount().lease_left() - lease_margin;
      const bool was_stalled = shared.deadline() <= now;
      shared.set_deadline(now + std::max(usable_for, lease_margin / 2));
      if (was_stalled && usable_for > Duration()) tasks_.spawn(repeat_purge(now + lease_margin));
      co_await sleep_for(runtime_.world(), lease_margin / 4);
    }
  }

  // Invalidates the kernel's caches again after the watchdog has done so, to bring the daemon's
  // records of those caches up to date. A suspension would do that too, but a short stall causes
  // none.
  Task<void> repeat_purge(TimePoint deadline) {
    (void)co_await kernel_cache().invalidate_all(deadline);
  }

  fuse::SessionOptions session_options() {
    const access::Link::Traits traits = link_->traits();
    fuse::SessionOptions options{.mount_point = settings_.point,
                                 .is_alone = !traits.is_shared,
                                 .is_snapshot = !settings_.snapshot.empty(),
                                 .poll_before_sleeping = true,
                                 .reads_far_ahead = link_->disk().traits().is_write_through};
    options.mount_point.wants_syncfs = wants_syncfs();
    if (offer_) options.inherited = offer_->device;
    options.status = [this] {
      admin::StatusReport status = daemon_->status();
      status.hides_lost_paths = true;
      return json::encode(status, json::Layout::indented);
    };
    disk::VirtualDisk* const disk = link_->disk_with_snapshots();
    if (disk == nullptr || !settings_.has_snapshot_directory) return options;
    const snapdir::InProcessSnapshots::Options each{
        .label = settings_.mount.label,
        .cache_size = std::max(settings_.mount.cache_size / 8, cache_size_min)};
    options.snapshots = &snapshots_.emplace(runtime_.world(), *disk, each);
    return options;
  }

  // ---- Take-over ----

  disk::SnapshotId snapshot_id() {
    admin::StatusReport report;
    link_->report_to(report);
    return report.snapshot ? report.snapshot->id : disk::SnapshotId::none;
  }

  // The old daemon of a shared store checks that itself.
  bool may_be_same_store() {
    if (settings_.snapshot.empty()) return link_->traits().is_shared;
    return store_.name() == offer_->store && snapshot_id() == offer_->snapshot_id;
  }

  take_over::Offer make_offer() {
    return {.pid = os::process_id(),
            .device = session_->device().save(),
            .store = store_.name(),
            .directory = settings_.point.directory,
            .snapshot = settings_.snapshot,
            .snapshot_id = snapshot_id(),
            .allows_others = settings_.point.allows_others,
            .wants_idmap = settings_.point.wants_idmap,
            .has_snapshot_directory = settings_.has_snapshot_directory,
            .syncs_names = settings_.mount.syncs_names,
            .transfers = settings_.mount.transfers,
            .cache_size = settings_.mount.cache_size,
            .coordinator_listen = settings_.coordinator_listen,
            .log = launch_.log_for_another(),
            .pid_file = launch_.pid_file(),
            .metrics = launch_.metrics_address(),
            .nice = launch_.nice(),
            .fails_after_loss = settings_.mount.fails_after_loss,
            .survives = survives(),
            .deaths = offer_ ? offer_->deaths : 0,
            .failures = offer_ ? offer_->failures : std::vector<TimePoint>(),
            .raises_events = raises_events_,
            .syncs_close = wants_syncclose(),
            .server_user = server_user_,
            .journal = journal_ != nullptr ? journal_->path() : "",
            .declines_survival = settings_.survives == false,
            .declines_syncclose = settings_.syncs_close == false || !settings_.point.wants_syncfs,
            .wants_local_locks = settings_.wants_local_locks == true,
            .metrics_have_paths = launch_.metrics_have_paths()};
  }

  Task<Status> take_device(Duration lease_margin) override {
    successor_.emplace(take_over::SuccessorUses{runtime_.executor, launch_, *session_, watchdog_,
                                                settings_, *offer_, [this] { prepare_for_death(); },
                                                lacks_journal_});
    return successor_->take_device(daemon_->mount(), lease_margin);
  }

  Task<void> finish_start() override {
    if (!successor_) co_return listen_for_successor();
    log_info(absl::StrCat("took over from process ", offer_->pid));
    succeed_dead_daemon();
    if (journal_ != nullptr) journal_->keep(false);
    const Status has_port = awaits_metrics_port_ ? process_.listen_for_metrics() : Status();
    if (!has_port) {
      launch_.still_waits("warning: " + has_port.error().message());
      tasks_.spawn(wait_for_metrics_port());
    }
    co_await daemon_->mount().protect_inherited();
    listen_for_successor();
    co_await successor_->relieve();
  }

  // A daemon that has crashed keeps the port for as long as it dumps core.
  Task<void> wait_for_metrics_port() {
    do {
      co_await sleep_for(runtime_.world(), 1s);
    } while (session_->is_connected() && !process_.listen_for_metrics());
  }

  void listen_for_successor() {
    if (!session_->is_connected()) return;  // Its number may be another mount's by now.
    const auto free_resources = [this] {
      process_.stop_metrics();
      life_note_.reset();
      if (journal_ != nullptr) journal_->keep(true);
    };
    predecessor_.emplace(take_over::PredecessorUses{runtime_, *link_, *session_, watchdog_,
                                                    *daemon_, [this] { return make_offer(); },
                                                    free_resources});
    if (second_) second_->let_others_start();
  }

  // ---- observe::CallSource ----

  stats::Meters& meters() override { return session_->meters(); }
  std::vector<stats::PendingCall> pending_calls() override { return session_->pending_calls(); }
  mount::KernelCache& kernel_cache() override { return session_->kernel_cache(); }
  fs::InodeNumber root() const override { return session_->root(); }
  stats::Process daemon_process() const override {
    return process_with(static_cast<std::uint32_t>(os::process_id()), os::user_id(), 0);
  }
  stats::Process process_with(std::uint32_t thread, std::uint32_t uid,
                              std::size_t ancestors) const override {
    stats::Process process{.pid = thread};
    if (uid != fuse::unknown_id) process.uid = uid;
    std::optional<fuse::ProcessState> state = fuse::process_of(thread);
    if (!state) return process;
    process.pid = state->pid;
    process.command = state->command;
    if (!process.uid) process.uid = state->uid;
    while (state && state->parent > 1 && process.ancestors.size() < ancestors) {
      process.ancestors.push_back(state->parent);
      state = fuse::process_of(state->parent);
    }
    return process;
  }

  // ---- MountHost ----

  Task<Status> show_only(fs::Operations& operations, std::string path) override {
    return session_->show_only(operations, std::move(path));
  }
  void start(fs::Operations& operations, Duration lease_margin, Callback ended) override {
    has_started_ = true;
    session_->start(operations, lease_margin, std::move(ended));
    session_->set_events(raises_events_, daemon_->mount());
    if (!offer_) prepare_for_death();
    tell_of_default_syncclose();
    if (settings_.survives == true && !can_survive()) {
      launch_.still_waits(absl::StrCat("warning: -o survive has no effect",
                                       fuse::kernel_resends_requests()
                                           ? " on a store that is mounted directly; use `plumeria "
                                             "serve`"
                                           : ", because it needs Linux 6.9"));
    }
    if (link_->traits().is_shared) tasks_.spawn(feed_watchdog(lease_margin));
    const std::string warning = fuse::request_timeout_warning();
    if (!warning.empty()) launch_.still_waits(warning);
    if (settings_.point.wants_idmap && !session_->allows_idmap()) {
      launch_.still_waits("warning: -o idmap has no effect, because it needs Linux 6.12");
    }
  }
  Task<Status> sync(bool is_for_root) override {
    return session_->sync(is_for_root ? 0 : os::user_id());
  }
  Task<Status> unmount(bool lazily) override { return session_->unmount(lazily); }
  Task<void> flush_mappings() override { return session_->flush_mappings(); }
  void abort() override { session_->abort(); }
  bool is_connected() override { return session_->is_connected(); }
  std::size_t running() const override { return session_->running(); }
  void leave_link() override { is_link_stopped_ = true; }
  void arm_watchdog(Duration timeout) override {
    if (timeout == Duration()) watchdog_.set_offer({});
    watchdog_.arm(std::chrono::ceil<std::chrono::seconds>(timeout));
  }
  net::Transport& admin_transport() override { return transport_; }
  void listen() override {
    const std::string address = access::admin_address(session_->connection());
    access::listen_for(transport_, settings_.point.directory, address);
    certificate_note_ = store_.context().identity.publish(address);
    id_note_ = access::publish_daemon_id(address, settings_.mount.daemon_id);
    if (offer_) publish_note();
    if (!link_->traits().holds_store) return;
    access::listen_for(transport_, store_.name(), access::admin_address(store_.name()));
  }
  void report_to(admin::StatusReport& report) override {
    const fuse::SessionStatistics all = session_->statistics();
    report.receives_syncfs = session_->receives_syncfs();
    report.syncs_close = syncs_close_;
    if (link_->traits().is_shared) report.has_local_locks = lock_hook_.empty();
    report.server_user = server_user_;
    report.open_snapshots = all.open_snapshots;
    report.kernel =
        admin::StatusReport::Kernel{all.cache.failed_invalidations, all.cache.expired_waits};
    if (!all.events) return;
    report.events = {all.events->raised, all.events->weakened, all.events->gaps};
  }

  Launch& launch_;
  fuse::Watchdog& watchdog_;
  access::Store& store_;
  const MountSettings& settings_;
  const std::optional<take_over::Offer>& offer_;
  const std::optional<std::uint32_t> server_user_ = os::named_server_user();
  bool awaits_metrics_port_ = false;  // The old daemon has it.
  bool raises_events_ = false, syncs_close_ = false, has_started_ = false;
  bool is_link_stopped_ = false, are_open_files_protected_ = false;
  RealProcess process_{launch_};
  access::Runtime& runtime_ = process_.runtime();
  os::AsioTransport transport_{runtime_.executor, runtime_.random, {}};
  std::unique_ptr<os::SocketNote> certificate_note_, id_note_, mount_note_;
  std::uint64_t store_mark_ = 0;  // as in access::MountNote
  std::optional<os::LifeNote> life_note_;
  std::unique_ptr<access::JournalFile> journal_;
  bool lacks_journal_ = false;  // that the offer names
  std::unique_ptr<access::Link> link_;
  std::optional<SecondMount> second_;
  std::optional<snapdir::InProcessSnapshots> snapshots_;
  std::unique_ptr<fuse::Session> session_;
  fuse::LockHook lock_hook_;
  std::optional<MountDaemon> daemon_;
  // This daemon in each of the two roles.
  std::optional<take_over::Successor> successor_;
  std::optional<take_over::Predecessor> predecessor_;
  TaskScope tasks_;
};

// Also completes the mount point.
Status check_place(const std::string& target, access::Store& store, MountSettings& settings) {
  fuse::MountPoint& point = settings.point;
  TRY_STATUS(fuse::check_proc());
  const std::string named = access::directory_path(target).value_or(store.name());
  TRY_STATUS(access::check_coordinator_address(settings.coordinator_listen));
  TRY(point.directory, access::directory_path(point.directory));
  const std::string one = point.directory + "/", other = named + "/";
  if (one.starts_with(other) || other.starts_with(one)) {
    return fail(Errc::invalid, "store and mount point are inside one another");
  }
  point.source = store.name() + (settings.snapshot.empty() ? "" : "@" + settings.snapshot);
  if (settings.takes_over) return {};
  return access::check_mount_point(point.directory, settings.over_files);
}

}  // namespace

Result<int> become_mount(std::string target, access::Context context, MountSettings settings,
                         LaunchOptions options) {
  fuse::abort_abandoned_connections();
  std::optional<take_over::Offer> offer;
  if (settings.takes_over) {
    TRY(offer, take_over::inherit_settings(!target.empty(), settings, options, context));
    if (target.empty()) target = offer->store;
  }
  const auto naming = settings.snapshot.empty() ? access::Naming::server : access::Naming::mount;
  TRY(const auto store, access::find_store(target, naming, std::move(context)));
  if (store->location().is_named_by_part && settings.subdirectory.empty()) {
    options.complain("warning: " + target +
                     " is only a part of its store, but the whole snapshot is "
                     "mounted; -o subdir=PATH mounts one directory");
  }
  TRY_STATUS(check_place(target, *store, settings));
  mount::MountOptions& mount = settings.mount;
  mount.cache_size = settings.cache_size.value_or(mount.cache_size);
  mount.fails_after_loss = settings.fails_after_loss.value_or(mount.fails_after_loss);
  mount.label = absl::StrCat(os::host_name(), ":", settings.point.directory);
  mount.daemon_id = static_cast<std::uint32_t>(os::RealRandom().next() | 1);
  mount.is_read_only = settings.snapshot.empty() && store->traits().is_read_only;
  if (mount.is_read_only && !offer && !fuse::is_read_only(settings.point.flags)) {
    options.complain("warning: the certificate is read-only, so the store is mounted read-only");
    fuse::apply_flag("ro", settings.point.flags);
  }
  Launch launch(options, "mount " + settings.point.directory, store->context());
  const fuse::Watchdog::StandIn stand_in = [&](fuse::KeptConnection* kept, Bytes its_offer) {
    const std::string ceph = json::encode(access::describe_ceph_access(store->context().ceph));
    return take_over::stand_in(&launch, kept, std::move(its_offer),
                               {.label = mount.label, .daemon_id = mount.daemon_id, .ceph = ceph});
  };
  const auto clean_up = [&] { abandon_leases_and_exit(*store, {mount.label, mount.daemon_id}); };
  // An embedded mount holds its store alone, so it cannot be taken over. Any other has the complete
  // register even with -o nosurvive, because its watchdog needs the holders of file locks.
  const bool is_embedded =
      settings.snapshot.empty() && store->location().kind == access::Location::Kind::directory;
  auto watchdog = [&] {
    auto first = fuse::Watchdog::start(mount.daemon_id, clean_up, is_embedded ? nullptr : stand_in);
    if (first || is_embedded || settings.survives == true) return first;
    // The complete register needs gigabytes of address space.
    log_warning("the mount will not outlive its daemon: " + first.error().message());
    return fuse::Watchdog::start(mount.daemon_id, clean_up);
  }();
  if (!watchdog) return launch.finish(fail(watchdog.error()));
  auto shell = std::make_unique<MountShell>(launch, *watchdog, *store, settings, offer);
  const Status ended = shell->run();
  // The command that reports a failure must not leave a mount behind.
  if (shell->has_failed_start()) shell.reset();
  return launch.finish(ended ? ended : fail(access::with_hint(ended.error(), store->location())));
}

}  // namespace plumeria::daemon
