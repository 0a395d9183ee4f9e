#include "node/fuse/session.h"

#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstdlib>
#include <thread>

#include "node/fuse/connection/self_calls.h"
#include "node/fuse/connection/sync_page.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/events/events.h"
#include "node/fuse/handlers/dispatcher.h"
#include "node/fuse/handlers/status_request.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/register_keeper.h"
#include "node/mount/subdirectory.h"
#include "node/snapdir/router.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/process/descriptor_table.h"

namespace plumeria::fuse {
namespace {

using KernelVersion = std::array<int, 3>;

// Returns zeros for the numbers that are not known. The version decides only what the protocol does
// not tell.
KernelVersion kernel_version() {
  utsname kernel{};
  KernelVersion version{};
  if (::uname(&kernel) == 0) {
    (void)std::sscanf(kernel.release, "%d.%d.%d", &version[0], &version[1], &version[2]);
  }
  return version;
}

// Commit c9ba789dad15 of Linux 6.19 made FUSE_NOTIFY_INVAL_ENTRY skip negative dentries, and was
// reverted before 7.3.
bool invalidates_negative_dentries() {
  const KernelVersion version = kernel_version();
  return (version != KernelVersion{} && version < KernelVersion{6, 19, 0}) ||
         version >= KernelVersion{7, 3, 0};
}

// Before commit bd5603eaae0a, Linux could evict the inode of a file that had no OPEN while its
// read-ahead was unanswered. A daemon that reclaimed memory then waited for its own reply.
bool holds_inodes_without_open() {
  const KernelVersion version = kernel_version();
  return (version >= KernelVersion{6, 12, 64} && version < KernelVersion{6, 13, 0}) ||
         version >= KernelVersion{6, 18, 3};
}

// Unmounts on a new thread that has closed all descriptors. A thread that waits in umount(2) cannot
// be killed, so it must not keep the device open. The calling thread keeps its descriptors, but it
// only waits for the new thread, and can be killed.
Status unmount_without_descriptors(const Device& device, bool lazily) {
  Status done;
  TRY(std::thread thread, os::try_thread([&] {
        os::keep_only_descriptors({});
        done = device.unmount(lazily);
      }));
  thread.join();
  return done;
}

}  // namespace

bool kernel_resends_requests() { return kernel_version() >= KernelVersion{6, 9, 0}; }

Result<std::unique_ptr<Session>> Session::open(os::RealExecutor& executor,
                                               CacheRegister& cache_register,
                                               SessionOptions options) {
  TRY(std::unique_ptr<Device> device, options.inherited
                                          ? Device::inherit(options.mount_point, *options.inherited)
                                          : Device::open(options.mount_point, options.is_snapshot));
  return std::unique_ptr<Session>(
      new Session(executor, std::move(device), cache_register, std::move(options)));
}

Session::Session(os::RealExecutor& executor, std::unique_ptr<Device> device,
                 CacheRegister& cache_register, SessionOptions options)
    : options_(std::move(options)),
      connection_(executor, std::move(device), cache_register),
      losses_(connection_,
              /*knows_users=*/(connection_.device().init().flags2 & allow_idmap_2) == 0) {
  connection_.replies().set_filter([this](const Request& request, int error, ByteView body) {
    error = losses_.replying(request, error, body);
    if (keeper_ != nullptr) keeper_->replying(request, error, body);
    return error;
  });
}

Session::~Session() { connection_.close(); }

Task<Status> Session::show_only(fs::Operations& operations, std::string path) {
  CO_TRY(subdirectory_, co_await mount::find_subdirectory(operations, path));
  connection_.device().set_root(raw(subdirectory_->value.inode), std::move(path));
  co_return Status();
}

// Unlike the root of the store, a subdirectory can be removed by another mount. A lookup that the
// kernel never forgets keeps its number from being reused, as for a working directory.
void Session::hold_subdirectory(KernelState& kernel) {
  const fs::Attributes& directory = subdirectory_->value;
  kernel.inodes.add(directory);
  connection_.cache_register().add_inode(device().root_node(), /*lookups=*/0, directory.generation,
                                         directory.mode);
  subdirectory_.reset();
}

void Session::start(fs::Operations& operations, Duration lease_margin, Callback ended) {
  if (dispatcher_ == nullptr) initialize(operations, lease_margin);
  ended_ = std::move(ended);
  losses_.forget_ended_sessions();
  Connection::Listener listener;
  listener.on_request = [this](Request request, Arguments& arguments) {
    if (options_.status && asks_for_status(request, arguments)) {
      return reply_with_status(connection_.replies(), request, arguments, options_.mount_point,
                               options_.status());
    }
    if (request.opcode == FUSE_DESTROY && sync_page_ != nullptr) sync_page_->unmounted();
    dispatcher_->dispatch(std::move(request), arguments);
  };
  listener.on_pause = [this] {
    if (CacheParts* parts = cache_.parts()) parts->pack();
    heap_.follow();
  };
  listener.on_end = [this] { end(); };
  listener.open_files = [this] { return cache_.parts()->kernel.handles.open_files(); };
  if (sync_loop()) {
    sync_page_ = std::make_unique<SyncPage>(
        connection_, [this] { return report_after(dispatcher_->sync_for_page()); });
  }
  connection_.serve(std::move(listener), options_.poll_before_sleeping);
  cache_.catch_up();  // after a take-over
}

void Session::initialize(fs::Operations& operations, Duration lease_margin) {
  if (options_.snapshots != nullptr) {
    const auto generation = [this] { return cache_.cached_generation(root()); };
    const snapdir::Directory::Options place{root(), generation, ::geteuid(), ::getegid()};
    snapshots_.emplace(connection_.executor(), connection_.executor(), *options_.snapshots, place);
    router_ = std::make_unique<snapdir::Router>(operations, *snapshots_);
  }
  operations_ = router_ != nullptr ? router_.get() : &operations;
  const Device& device = connection_.device();
  const fuse_init_out& out = device.init();
  const CacheOptions cache{
      .timeout = options_.is_alone ? for_ever : std::min(cache_timeout_max, lease_margin),
      .direct_may_map = !options_.is_snapshot && (out.flags2 & direct_io_allow_mmap_2) != 0,
      .has_async_dio = (out.flags & FUSE_ASYNC_DIO) != 0,
      .caches_absence = invalidates_negative_dentries(),
      .allows_idmap = (out.flags2 & allow_idmap_2) != 0,
      .expires_dentries = (out.flags2 & has_expire_only_2) != 0,
      .opens_by_handle = may_open_by_handle(),
      .skips_opendir = options_.is_snapshot,
      .skips_open = options_.is_snapshot && holds_inodes_without_open(),
      .notes_reads = !options_.is_snapshot,
      .waits_for_write_back = kernel_version() >= KernelVersion{6, 16, 0},
      .repeats_short_reads =
          (out.flags & FUSE_ASYNC_DIO) == 0 && kernel_version() < KernelVersion{7, 3, 0}};
  dispatcher_ =
      std::make_unique<Dispatcher>(cache_.begin(connection_, *operations_, cache), losses_, out);
  if (subdirectory_) hold_subdirectory(cache_.parts()->kernel);
  cache_.parts()->kernel.names.set_root(root(), device.root_path());
  // With two READs in flight, the disk works on one while the other is copied. Only root may set
  // this, and the daemon reads ahead by itself as well.
  const std::uint32_t reads = options_.reads_far_ahead ? 16 : 2;
  (void)device.set_read_ahead(reads * (fs::io_size_max / 1024));
}

void Session::keep_register(const mount::Mount& mount) {
  if (keeper_ != nullptr || !connection_.cache_register().is_complete()) return;
  keeper_ = std::make_unique<RegisterKeeper>(RegisterKeeperUses{*cache_.parts(), losses_, mount});
}

Status Session::check_events() { return events::check_support(device().init()); }

void Session::set_events(bool are_raised, mount::Mount& mount) {
  if (!are_raised) return connection_.cache_register().set_events_complete_until({});
  events_ = std::make_unique<events::Events>(*cache_.parts(), cache_, dispatcher_->echo_gate());
  mount.subscribe(events_->queue());
  connection_.cache_register().set_events_complete_until(events_->queue().complete_until());
}

void Session::end() {
  if (dispatcher_ != nullptr) dispatcher_->stop();
  if (sync_page_ != nullptr) sync_page_->ended();
  if (ended_) connection_.executor().post(std::move(ended_));
}

SessionStatistics Session::statistics() {
  SessionStatistics statistics{connection_.requests(), connection_.replies().errors()};
  if (const CacheParts* parts = cache_.parts()) statistics.cache = parts->kernel.statistics;
  if (snapshots_) statistics.open_snapshots = snapshots_->open_snapshots();
  if (events_ != nullptr) {
    const events::EchoCounts& counts = events_->counts();
    statistics.events = {counts.raised, counts.weakened, events_->queue().gaps_so_far()};
  }
  return statistics;
}

std::vector<stats::PendingCall> Session::pending_calls() {
  std::vector<stats::PendingCall> calls = connection_.replies().pending_calls();
  for (stats::PendingCall& one : calls) {
    if (one.name.empty()) continue;
    one.named_inode = raw(last_inode_at({fs::InodeNumber{one.call.inode}, one.name}));
  }
  return calls;
}

fs::InodeNumber Session::last_inode_at(fs::Dentry dentry) const { return cache_.inode_at(dentry); }

bool Session::allows_idmap() const {
  return cache_.parts() != nullptr && cache_.parts()->kernel.options.allows_idmap;
}

std::size_t Session::running() const {
  if (dispatcher_ == nullptr || is_handed_over_) return 0;
  return dispatcher_->running() + (sync_page_ != nullptr ? sync_page_->running() : 0);
}

// umount(2) waits for dirty pages, which the executor must take meanwhile. It may also wait for a
// sync(2) elsewhere, so the thread is not one of the pool, whose destructor would wait for it.
Task<Status> Session::unmount(bool lazily) {
  os::RealExecutor& executor = connection_.executor();
  Promise<Status> promise(executor);
  auto future = promise.future();
  auto thread = os::try_thread([&executor, &device = connection_.device(), promise, lazily] {
    Status done = unmount_without_descriptors(device, lazily);
    executor.post_from_any_thread([promise, done]() mutable { promise.set(std::move(done)); });
  });
  if (!thread) co_return fail(std::move(thread).error());
  thread->detach();
  Status done = co_await future;
  co_return done;
}

Task<void> Session::flush_mappings() {
  if (CacheParts* parts = cache_.parts()) co_await parts->flush_mappings();
}

Task<Status> Session::sync(std::uint32_t uid) {
  return report_after(dispatcher_ != nullptr ? dispatcher_->sync(uid)
                                             : operations_->sync_everything());
}

Task<Status> Session::report_after(Task<Status> syncing) {
  const Status synced = co_await syncing;
  if (keeper_ != nullptr) keeper_->renew_report();
  co_return synced;
}

bool Session::is_connected() {
  connection_.drain();
  return operations_ != nullptr && !connection_.has_ended() && !connection_.is_aborted();
}

SavedSession Session::save() {
  SavedSession saved{.requests = connection_.replies().save(), .spilled = spill().save()};
  cache_.parts()->save(saved);
  dispatcher_->save(saved);
  losses_.save(saved);
  saved.unacknowledged = losses_.unacknowledged().save();
  if (!losses_.unacknowledged().empty()) saved.sync_loss = Errc::io;
  if (events_ != nullptr) saved.events_complete_until = events_->queue().complete_until();
  saved.echo_threads = connection_.cache_register().echo_marks().all();
  std::erase_if(saved.echo_threads, std::not_fn(may_be_killed));
  if (snapshots_) saved.next_snapshot_handle = snapshots_->next_handle();
  return saved;
}

void Session::check_register(const SavedSession& exact) {
  if (keeper_ == nullptr || std::getenv("PLUMERIA_DEBUG") == nullptr) return;
  const auto registered = connection_.cache_register().save(device().save(), /*is_snapshot=*/false);
  if (!registered) return;
  const std::vector<std::string> gaps = gaps_of_register(exact, *registered);
  for (const std::string& gap : gaps) log_error("the register does not know that " + gap);
  if (gaps.empty()) log_debug("the register agrees with the state of the take-over");
}

void Session::handed_over() {
  is_handed_over_ = true;
  ended_ = nullptr;
  if (sync_page_ != nullptr) sync_page_->leave();
  cache_.handed_over();
  connection_.disown();
}

Task<void> Session::restore(fs::Operations& operations, Duration lease_margin,
                            const SavedSession* saved) {
  connection_.freeze();
  initialize(operations, lease_margin);
  connection_.cache_register().inherit(*saved, device().save());
  losses_.restore(*saved);
  dispatcher_->restore(*saved);
  if (snapshots_) snapshots_->continue_with(saved->next_snapshot_handle);
  return cache_.parts()->restore(saved);
}

}  // namespace plumeria::fuse
