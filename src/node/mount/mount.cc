#include "node/mount/mount.h"

#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <set>

#include "file_system/cache/block_cache.h"
#include "file_system/fs/file_system.h"
#include "file_system/fs/locks.h"
#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/clerk/changes/change_feed.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "node/mount/changes/change_queue.h"
#include "node/mount/counting_disk.h"
#include "node/mount/losses/lost_paths.h"
#include "node/mount/reconnecting_proxy.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/inode.h"
#include "schema/lock/messages.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::mount {

using lock::LockClass;
using lock::LockName;
using lock::Mode;

namespace {

// Everything that belongs to one lease.
struct LeaseScope {
  // The clerk is destroyed last, because the other parts hold its pins. Its calls of the revoke
  // handler use those parts, so they are abandoned first.
  ~LeaseScope() {
    if (clerk) clerk->abandon_calls();
  }

  std::unique_ptr<clerk::Clerk> clerk;
  std::unique_ptr<wal::Log> log;
  std::unique_ptr<cache::BlockCache> cache;
  std::unique_ptr<fs::FileSystem> file_system;
  std::vector<clerk::Pin> inherited_pins;  // of MountOptions::inherited_files
};

Task<void> pin_open_locks(LeaseScope* scope, std::vector<fs::InodeNumber> inodes) {
  std::vector<LockName> names(inodes.size());
  std::ranges::transform(inodes, names.begin(), fs::open_lock);
  if (!names.empty())
    (void)co_await scope->clerk->prefetch(names, Mode::shared, clerk::Take::always);
  for (const LockName name : names) {
    Result<clerk::Pin> pin = co_await scope->clerk->acquire(name, Mode::shared);
    if (pin) scope->inherited_pins.push_back(*std::move(pin));
  }
}

// How long the kernel is given to invalidate its caches once the lease is lost.
constexpr Duration invalidation_timeout = 2s;
// The timeout of one attempt to join again while the disk is broken. It is short because an unmount
// waits for the attempt.
constexpr Duration join_on_broken_disk = 1s;
constexpr Duration join_pause_max = 16s;     // between two attempts
constexpr Duration abandon_interval = 50ms;  // until a lease is gone
constexpr std::size_t reclaims_together = 256;

}  // namespace

struct Mount::State : clerk::RevokeHandler {
  State(World w, disk::VirtualDisk& d, net::Transport& t, net::PeerId server, KernelCache& k,
        MountOptions o)
      : world(w),
        disk(w, d),
        transport(t),
        lock_server(server),
        kernel(k),
        options(std::move(o)),
        lost_paths(k, options.label),
        proxy(w.executor, k, lost_paths, holders, options.callers, options.syncs_close,
              std::bind_front(&State::changes_lost, this)) {
    disk.on_fenced([this](lock::LeaseNumber lease) { fenced(lease); });
    disk.on_failure([this](const Error& error) { cannot_write(error); });
    if (options.seen_position != nullptr) {
      options.seen_position->on_rolled_back([this] { rolled_back(); });
    }
  }
  // Destroying a part releases its pins, which could begin a revoke, and a revoke uses all parts.
  ~State() override {
    if (options.seen_position != nullptr) options.seen_position->on_rolled_back({});
    if (scope) scope->clerk->abandon_calls();
  }

  World world;
  CountingDisk disk;
  net::Transport& transport;
  net::PeerId lock_server;
  KernelCache& kernel;
  MountOptions options;
  LostPaths lost_paths;
  LockHolders no_holders;
  LockHolders& holders = options.lock_holders != nullptr ? *options.lock_holders : no_holders;
  // The ended lease from which the locks of `holders` have yet to be reclaimed, if any.
  lock::LeaseNumber former_lease{};
  format::Superblock superblock;
  std::unique_ptr<LeaseScope> scope;
  // Declared after `scope`, because its writes of mapped pages use the file system until they are
  // destroyed.
  ReconnectingProxy proxy;
  std::uint64_t rejoins = 0, losses = 0;
  std::uint64_t earlier_losses_of_changes = 0;  // under earlier leases
  bool serving = false;                         // calls go to the file system of `scope`
  bool rejoining = false;  // until the kernel has invalidated what it cached under the lost lease
  bool stopping = false, leaving = false;
  std::optional<Error> disk_error;  // why the lease was abandoned or denied; until one serves
  bool is_store_gone = false;
  bool has_failed = false;              // see MountOptions::fails_after_loss
  std::uint64_t restore_version = 0;    // of disk::restore_register, when the mount started
  bool was_restored = false;            // since then
  std::optional<std::string> eviction;  // why the present lease was evicted
  std::uint64_t scope_calls = 0;        // in progress; they use `scope` past the proxy
  Event scope_call_ended{world.executor};
  std::optional<Inheritance> bequest;  // from bequeath() until resume()
  std::uint64_t resumptions = 0;
  ChangeQueue* change_queue = nullptr;  // from subscribe() on
  std::shared_ptr<bool> alive = std::make_shared<bool>(true);
  TaskScope tasks, page_writers;

  Task<Result<std::unique_ptr<LeaseScope>>> new_scope(Duration timeout);
  void begin_to_serve();
  Task<void> write_pages_back(fs::InodeNumber inode, std::function<void()> done);
  void fenced(lock::LeaseNumber lease);
  void cannot_write(const Error& error);
  Task<Status> check_not_restored(lock::LeaseNumber lease);
  void rolled_back();
  void evicted(const std::string& why);
  Task<void> end_evicted_lease();
  void give_up(std::string why);
  void changes_lost(const std::vector<fs::Author>& authors);
  void report_losses(const std::vector<fs::Loss>& lost_files,
                     const std::vector<fs::Author>& authors, const std::string& why);
  Task<void> end_failed_lease();
  bool has_given_up() const { return is_store_gone || is_rolled_back() || has_failed; }
  bool is_rolled_back() const {
    if (was_restored) return true;
    return options.seen_position != nullptr && options.seen_position->is_rolled_back();
  }
  void abandon(lock::LeaseNumber lease, const Error& why);
  Task<void> end_scope();
  Task<void> rejoin();
  Task<void> invalidate_rest(bool invalidated_all);
  Task<void> reclaim_file_locks();
  Task<Status> reclaim(LockHolder holder);
  void lose_file_locks(const LockHolder& holder);
  void give_up_locks_of_lost_stores();
  Task<void> drop_file_locks(lock::FileLock owner);
  Task<void> until_no_scope_calls();
  template <class R>
  Task<R> in_scope(Task<R> call);

  Status check_usable() const;
  Inheritance inheritance_for(lock::LeaseNumber successor) const;
  Task<void> abandon_until_gone(lock::LeaseNumber lease, const char* why);
  Task<void> remove_successor(lock::LeaseNumber successor, std::vector<lock::FileLock> offered);

  bool knows_file_system() const { return scope != nullptr && scope->file_system != nullptr; }
  bool is_needed(LockName name) const;
  absl::btree_set<fs::InodeNumber> files_with_losses() const;
  Invalidation what_to_invalidate(fs::InodeNumber inode, Mode keep) const;

  void granted(LockName name, bool is_intact) override;
  void revoke_begins(LockName name, Mode keep) override;
  Task<void> prepare_release(LockName name, Mode keep) override;
  void revoke_ended(LockName name, Mode keep) override;
  bool may_take(LockName name) override;
  Task<void> suspended(TimePoint deadline) override;
  void resumed() override;
  void lost(std::string_view reason) override;
};

Task<Result<std::unique_ptr<LeaseScope>>> Mount::State::new_scope(Duration timeout) {
  auto fresh = std::make_unique<LeaseScope>();
  clerk::ClerkOptions clerk_options;
  clerk_options.label = options.label;
  clerk_options.daemon_id = options.daemon_id;
  clerk_options.is_read_only = options.is_read_only;
  clerk_options.observer = options.lock_observer;
  clerk_options.is_needed = [this](LockName name) { return is_needed(name); };
  clerk_options.seen_position = options.seen_position;
  clerk_options.progress = [this] { return disk.discard_progress(); };
  clerk_options.store_silence = [this] { return disk.watch().silence(); };
  clerk_options.presence = fs::presence_lock;
  clerk_options.monitor = options.monitor;
  clerk_options.on_evicted = [this](const std::string& why) { evicted(why); };
  clerk_options.on_fence = [this] { disk.note_fence(); };
  fresh->clerk =
      std::make_unique<clerk::Clerk>(world, transport, lock_server, std::move(clerk_options));
  fresh->clerk->set_handler(this);
  CO_TRY(const auto member, co_await fresh->clerk->join(timeout));
  const lock::LeaseNumber lease = member.lease;
  disk.set_silence_max(member.lease_duration / 4);
  if (disk.is_remote()) disk.watch().start(member.lease_duration, options.is_transferring);
  fresh->log = std::make_unique<wal::Log>(world, disk, member.slot, superblock.log_size, lease,
                                          options.trim_log_above);
  Status begun = co_await check_not_restored(lease);
  if (begun && options.is_read_only) {
    fresh->log->start_read_only();
  } else if (begun) {
    disk.log_is(disk::Segment{format::log_segment(member.slot)});
    begun = co_await fresh->log->start();
    if (!begun) abandon(lease, begun.error());  // Else its slot is taken until it runs out.
  }
  if (!begun) {
    disk.forget(lease);
    co_await fresh->clerk->wait_for_handler();  // The lease may have been suspended meanwhile.
    co_return fail(begun.error());
  }
  // Metadata may take three quarters of the cache, and dirty data one. Clean file data get what
  // these two leave.
  const std::uint64_t blocks = options.cache_size * 3 / 4 / cache::block_memory;
  fresh->cache = std::make_unique<cache::BlockCache>(world, disk, *fresh->log, *fresh->clerk,
                                                     blocks, superblock.geometry);
  fs::FileSystemOptions fs_options;
  fs_options.cache_size = options.cache_size;
  fs_options.dirty_data_max = std::max<std::uint64_t>(options.cache_size / 4, 4u << 20);
  fs_options.write_back_interval = options.write_back_interval;
  fs_options.discards_eagerly = options.discards_eagerly;
  fs_options.syncs_names = options.syncs_names || options.syncs_close;
  fs_options.syncs_close = options.syncs_close;
  fs_options.transfers = options.transfers;
  fs_options.disk_is_remote = disk.is_remote();
  fs_options.on_loss = [this](fs::InodeNumber inode, const Error& why) {
    lost_paths.report(inode, "its data could not be written and are lost: " + why.message());
  };
  fs_options.on_authors_loss = std::bind_front(&State::changes_lost, this);
  fs_options.write_pages_back = [this](fs::InodeNumber inode, std::function<void()> done) {
    page_writers.spawn(write_pages_back(inode, std::move(done)));
  };
  fresh->file_system = std::make_unique<fs::FileSystem>(
      world, disk, *fresh->log, *fresh->cache, *fresh->clerk, superblock, kernel, fs_options);
  co_return fresh;
}

void Mount::State::begin_to_serve() {
  serving = true;
  proxy.recorder().set_feed(&scope->clerk->changes());
  proxy.serve_from(scope->file_system.get());
  if (change_queue != nullptr) scope->clerk->changes().subscribe(*change_queue);
}

Task<void> Mount::State::write_pages_back(fs::InodeNumber inode, std::function<void()> done) {
  co_await kernel.write_pages_back(inode);
  co_await proxy.mapped_writes().wait_for_late(inode);
  done();
}

// Whether a lock that looks idle should be kept. The kernel uses the inodes that it caches without
// telling the mount, and the other locks named here would be requested again at once.
bool Mount::State::is_needed(LockName name) const {
  if (name.lock_class == LockClass::snapshot || name.lock_class == LockClass::space) return true;
  // If it were released, another mount would begin to use the allocation group too, and the lock
  // would bounce between the two.
  if (name.lock_class == LockClass::alloc_group) {
    return knows_file_system() && scope->file_system->allocates_from(name.number);
  }
  if (name.lock_class == LockClass::open) {
    return knows_file_system() && scope->file_system->is_held(fs::inode_of(name));
  }
  if (name.lock_class != LockClass::inode) return false;
  const fs::InodeNumber inode{name.number};
  return name == fs::presence_lock || inode == fs::root_inode ||
         kernel.cached_generation(inode) != 0;
}

Invalidation Mount::State::what_to_invalidate(fs::InodeNumber inode, Mode keep) const {
  Invalidation what;
  if (!knows_file_system()) return what;
  what.is_exclusive =
      scope->clerk->held({lock::LockClass::inode, raw(inode)}) == lock::Mode::exclusive;
  const cache::BlockRef block = scope->cache->find(format::inode_block(raw(inode)));
  const bool directory = block && format::InodeView(block.bytes()).is_directory();
  if (keep == Mode::none) {
    what.attributes = true;
    what.names = !block || directory;
    // Under a shared lock, a file that may be mapped here has no cached pages: they were
    // invalidated at the downgrade, and reading takes the lock exclusively. Invalidating pages
    // anyway would deadlock: the kernel would wait for a WRITE, which must not be answered before
    // the lock is exclusive.
    const bool has_pages = what.is_exclusive || !scope->file_system->may_be_mapped(inode);
    what.pages = (!block || !directory) && has_pages;
    what.may_retain = what.pages && scope->file_system->has_same_data(inode);
  } else {
    // Under a shared lock pages may stay only if nobody here can store into them. The rest of an
    // append is written during the drop, where it may have to wait for the file's READs.
    what.pages = scope->file_system->may_be_mapped(inode) || kernel.may_be_appending(inode);
  }
  return what;
}

void Mount::State::granted(LockName name, bool is_intact) {
  if (name.lock_class != LockClass::inode) return;
  const fs::InodeNumber inode{name.number};
  kernel.granted(inode, is_intact);
  if (knows_file_system()) scope->file_system->granted(inode, is_intact);
}

void Mount::State::revoke_begins(LockName name, Mode) {
  if (name.lock_class == LockClass::inode) kernel.hold(fs::InodeNumber{name.number});
  if (!knows_file_system()) return;
  // A write that waits for a range is sent back like one that waits for the whole lock.
  scope->clerk->ranges().refuse_writers(name);
  scope->file_system->locks_changed();
}

Task<void> Mount::State::prepare_release(LockName name, Mode keep) {
  if (name.lock_class == LockClass::inode) {
    const fs::InodeNumber inode{name.number};
    if (keep == Mode::none && knows_file_system()) scope->file_system->expect_release(inode);
    const Invalidation what = what_to_invalidate(inode, keep);
    if ((what.attributes || what.names || what.pages) &&
        !planted(Fault::kernel_invalidation_left_out)) {
      proxy.revoke_waits(inode, true);
      co_await kernel.drop(inode, what);
      proxy.revoke_waits(inode, false);
    }
    co_await proxy.mapped_writes().wait_for_late(inode);
  }
  // A mount that has lost the pool could not pause for the snapshot. It is found out here, while
  // the others still write.
  if (name == fs::preparation_lock && disk.traits().is_write_through) {
    (void)co_await disk.read_register(disk::restore_register);
  }
  if (!knows_file_system()) co_return;
  co_await scope->file_system->prepare_release(name, keep);
  if (name.lock_class == LockClass::inode) scope->clerk->changes().flush();
  if (name.lock_class == LockClass::inode && kernel.keeps_write(fs::InodeNumber{name.number})) {
    scope->clerk->will_be_missed(name);
  }
}

void Mount::State::revoke_ended(LockName name, Mode) {
  if (name.lock_class == LockClass::inode) kernel.release(fs::InodeNumber{name.number});
  if (knows_file_system()) scope->file_system->locks_changed();
}

bool Mount::State::may_take(LockName name) {
  return !knows_file_system() || scope->file_system->may_take(name);
}

Task<void> Mount::State::suspended(TimePoint deadline) {
  log_warning(absl::StrCat(options.label, ": the lease cannot be renewed; calls wait"));
  proxy.mapped_writes().set_nonblocking(true);
  if (knows_file_system()) scope->file_system->locks_changed();
  (void)co_await kernel.invalidate_all(deadline);
}

void Mount::State::resumed() {
  log_info(absl::StrCat(options.label, ": the lease is renewed"));
  proxy.mapped_writes().set_nonblocking(false);
  if (serving) kernel.catch_up();
}

void Mount::State::lost(std::string_view reason) {
  log_error(absl::StrCat(options.label, ": the lease is lost (", std::string(reason),
                         "); what was not yet durable is lost"));
  proxy.mapped_writes().set_nonblocking(false);
  if (!knows_file_system()) return;
  ++losses;
  proxy.serve_from(nullptr);
  if (disk_error) proxy.refuse_all(*disk_error);
  proxy.refuse_mapped();
  scope->file_system->lose();
  // If the lease is lost before its file system serves, start() or rejoin() deals with that.
  if (stopping || !std::exchange(serving, false)) return;
  rejoining = true;
  tasks.spawn(rejoin());
}

// The disk knows first that a lease is over if the lock server's message is lost or late.
void Mount::State::fenced(lock::LeaseNumber lease) {
  std::weak_ptr<bool> guard = alive;
  world.executor.post([this, guard, lease] {
    if (guard.expired() || !knows_file_system()) return;
    if (scope->clerk->join_result().lease != lease) return;
    if (scope->clerk->usable()) rarely<"mount: the disk's fence is noticed first">();
    scope->clerk->declare_lost("the disk refuses it");
  });
}

// A mount that cannot write abandons its lease, so that other mounts can have its locks. Calls then
// fail instead of waiting for a disk that may be broken for good.
void Mount::State::cannot_write(const Error& error) {
  if (error.code == Errc::fenced || error.code == Errc::shut_down || !knows_file_system()) return;
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  std::weak_ptr<bool> guard = alive;
  world.executor.post([this, guard, lease, error] {
    if (guard.expired() || !knows_file_system()) return;
    if (scope->clerk->join_result().lease != lease || scope->clerk->status().lost) return;
    rarely<"mount: its lease is abandoned for an error of the disk">();
    disk_error = Error{error.code == Errc::no_space ? Errc::no_space : Errc::io, error.what};
    scope->clerk->declare_lost(absl::StrCat("nothing can be written: ", error.message()));
  });
}

// A restore ends all leases first, so a look under each new lease misses none. If the look fails,
// `lease` is abandoned.
Task<Status> Mount::State::check_not_restored(lock::LeaseNumber lease) {
  const Result<disk::Register> mark = co_await disk.read_register(disk::restore_register);
  if (mark && mark->version == restore_version) co_return Status();
  if (!mark) {
    abandon(lease, mark.error());
    co_return fail(mark.error());
  }
  const std::string why = "the store has gone back in time: it was restored from a snapshot";
  const Error restored = fail_because(Errc::io, why).error();
  abandon(lease, restored);
  log_error(absl::StrCat(options.label, ": ", why, "; ", rolled_back_advice));
  was_restored = true;
  give_up(why);
  co_return fail(restored);
}

// The mount does not join again. Inode numbers and generations that the kernel knows may be given
// to other files of the copy, and open files and working directories would then lead to those.
void Mount::State::rolled_back() {
  rarely<"mount: the store has gone back in time">();
  log_error(absl::StrCat(options.label, ": ", lock::rolled_back_text, "; ", rolled_back_advice));
  give_up(lock::rolled_back_text);
}

// The coordinator repeats the notice, so a mount that does not serve yet can ignore it.
void Mount::State::evicted(const std::string& why) {
  if (!serving || stopping || eviction) return;
  log_warning(absl::StrCat(options.label, ": ", why, "; writing back, and giving the lease up"));
  eviction = why;
  tasks.spawn(end_evicted_lease());
}

// Most is written back before calls are paused. If that hangs, the lease runs out instead.
Task<void> Mount::State::end_evicted_lease() {
  const std::uint64_t loss = losses;
  (void)co_await proxy.commit_everything();
  if (loss == losses && !stopping) (void)co_await proxy.pause_and_commit();
  if (loss == losses && !stopping) scope->clerk->declare_lost(*eviction);
}

// Fails every call from now on, also those that wait for the lease. Requires: has_given_up().
void Mount::State::give_up(std::string why) {
  disk_error = Error{Errc::io, why};
  proxy.refuse_all(*disk_error);
  if (knows_file_system()) scope->clerk->declare_lost(std::move(why));
}

// Called for every loss of changes, even if `authors` is empty, because onloss=fail must not depend
// on knowing who made them.
void Mount::State::changes_lost(const std::vector<fs::Author>& authors) {
  if (options.callers != nullptr) options.callers->changes_lost(authors);
  if (!options.fails_after_loss || has_given_up()) return;
  log_error(absl::StrCat(options.label, ": ", failed_after_loss_text));
  has_failed = true;
  disk_error = fail_because(Errc::io, failed_after_loss_text).error();
  proxy.refuse_all(*disk_error);
  if (serving) tasks.spawn(end_failed_lease());
}

// Tells people and processes what the end of a lease has taken. `why` is for the log.
void Mount::State::report_losses(const std::vector<fs::Loss>& lost_files,
                                 const std::vector<fs::Author>& authors, const std::string& why) {
  for (const fs::Loss& lost : lost_files) {
    if (lost.of_changes) lost_paths.report(lost.inode, why);
  }
  if (!lost_files.empty() || !authors.empty()) changes_lost(authors);
}

// Ends the lease of a mount that has failed after a loss (onloss=fail). It first commits the
// changes of other files, which can still be saved. Ending the lease then invalidates the kernel's
// caches, so that reads fail too.
Task<void> Mount::State::end_failed_lease() {
  // The loss was reported from inside the file system, so let that call return first.
  co_await yield_to(world.executor);
  if (!stopping) (void)co_await proxy.pause_and_commit();
  if (serving && !stopping) scope->clerk->declare_lost("the mount has failed after a loss");
}

// Asks the lock server to fence the lease and replay its log now, so that other mounts need not
// wait for it to expire. If the message is lost, the lease expires as usual. Requires: nothing that
// was cached under the lease is served any more.
void Mount::State::abandon(lock::LeaseNumber lease, const Error& why) {
  if (is_store_gone || is_rolled_back()) return;
  lock::Header header{.lease = lease};
  if (options.seen_position != nullptr) header.position = options.seen_position->get();
  lock::Outbox outbox;
  outbox.add(lock::Abandon{why.message()});
  for (Bytes& bytes : outbox.take(header)) {
    transport.send(lock_server, net::Channel::lock, std::move(bytes));
  }
}

// Destroys the parts of a lease that is over. The disk must also discard the writes that it retains
// for resending under that lease, or they would fail every later flush.
Task<void> Mount::State::end_scope() {
  CHECK(knows_file_system());
  co_await scope->log->drain_writes();
  CHECK(!serving);
  CHECK(scope_calls == 0);
  earlier_losses_of_changes += scope->file_system->losses_noted();
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  proxy.recorder().set_feed(nullptr);
  scope.reset();
  disk.forget(lease);
}

// Saves the open handles and the list of lost files from the lost lease, and continues under a new
// lease.
Task<void> Mount::State::rejoin() {
  CHECK(!serving);
  CHECK(knows_file_system());
  (void)co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  // The clerk that reports the loss may still be on the stack, and this function destroys it.
  co_await yield_to(world.executor);
  co_await proxy.drained();
  co_await until_no_scope_calls();
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  if (former_lease == lock::LeaseNumber::none) former_lease = lease;
  std::vector<fs::Handle> handles = scope->file_system->handles();
  const std::vector<fs::Loss> lost_files = scope->file_system->losses();
  const std::optional<Errc> unsynced_loss = scope->file_system->unsynced_loss();
  report_losses(lost_files, scope->file_system->authors_at_risk(),
                absl::StrCat("lease ", raw(lease), " has ended"));
  co_await scope->file_system->wait_for_tasks();
  co_await scope->clerk->wait_for_handler();
  // Invalidate again: the replies to the last calls have entered the kernel's cache since.
  const bool invalidated_all =
      co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  if (disk_error && invalidated_all) abandon(lease, *disk_error);
  if (eviction && invalidated_all) abandon(lease, fail_because(Errc::lost, *eviction).error());
  eviction.reset();
  co_await end_scope();
  std::string complaint;
  Duration pause = 1s;
  while (!stopping && !has_given_up()) {
    auto fresh = co_await new_scope(disk_error ? join_on_broken_disk : options.join_timeout);
    CHECK(scope == nullptr);
    if (fresh) {
      scope = std::move(*fresh);
      Status started = co_await scope->file_system->start();
      if (started && (scope->clerk->status().lost || has_given_up()))
        started = fail(Errc::lost, "the new lease");
      if (started) break;
      log_error(absl::StrCat(options.label, ": ", started.error().message()));
      scope->file_system->lose();
      co_await scope->file_system->wait_for_tasks();
      co_await scope->clerk->wait_for_handler();
      co_await end_scope();
    } else if (const std::string why = fresh.error().message(); why != complaint) {
      log_error(absl::StrCat(options.label, ": cannot join again: ", why));
      complaint = why;
    }
    if (!fresh && fresh.error().code == Errc::not_permitted) {
      disk_error = Error{Errc::io, fresh.error().what};
      proxy.refuse_all(*disk_error);
    }
    // Each attempt may take a log slot that cannot be recovered before the disk works.
    for (Duration waited{}; waited < pause && !stopping; waited += 1s) {
      co_await sleep_for(world, 1s);
    }
    if (disk_error) pause = std::min(2 * pause, join_pause_max);
  }
  if (scope == nullptr) co_return co_await invalidate_rest(invalidated_all);
  const std::set<fs::HandleId> released = proxy.take_released();
  std::erase_if(handles, [&](const fs::Handle& handle) { return released.contains(handle.id); });
  scope->file_system->adopt(handles, lost_files, unsynced_loss);
  for (fs::InodeNumber inode : proxy.take_refused()) scope->file_system->note_lost(inode);
  ++rejoins;
  log_warning(absl::StrCat(options.label, ": joined again with a new lease; ",
                           scope->file_system->lost_files().size(), " open files lost changes"));
  disk_error.reset();
  proxy.set_reclaiming(true);
  begin_to_serve();
  tasks.spawn(reclaim_file_locks());
  kernel.catch_up();
  co_await invalidate_rest(invalidated_all);
}

// Takes the file locks of `former_lease` again, while calls wait. If this lease is lost meanwhile,
// the next one starts over.
Task<void> Mount::State::reclaim_file_locks() {
  proxy.set_reclaiming(true);
  const std::uint64_t loss = losses;
  give_up_locks_of_lost_stores();
  std::vector<LockHolder> all = holders.save();
  std::erase_if(all, [](const LockHolder& one) { return one.held.empty(); });
  while (!all.empty()) {
    std::vector<Task<Status>> reclaims;
    for (; !all.empty() && reclaims.size() < reclaims_together; all.pop_back()) {
      reclaims.push_back(reclaim(std::move(all.back())));
    }
    (void)co_await in_scope(run_all(world.executor, std::move(reclaims)));
    if (loss != losses) co_return;
  }
  former_lease = {};
  scope->file_system->adopt_file_locks();
  proxy.set_reclaiming(false);
}

Task<Status> Mount::State::reclaim(LockHolder holder) {
  Status held = fail(Errc::again);
  if (!planted(Fault::locks_not_reclaimed)) {
    held = co_await scope->clerk->reclaim_file_locks(former_lease, std::move(holder.held));
  }
  if (!held && held.error().code == Errc::again) lose_file_locks(holder);
  co_return held;
}

void Mount::State::lose_file_locks(const LockHolder& holder) {
  rarely<"mount: a file lock is lost">();
  const std::string path = kernel.path_of(fs::InodeNumber{holder.owner.inode});
  log_error(absl::StrCat(kernel.path_below(options.label, path), " lost its file locks; process ",
                         holder.author.process, " can change nothing until it closes the file"));
  holders.apply({LockHolders::lost, holder.owner});
  changes_lost({});
}

// A lock on a file that has lost stores into its mapping may tell others that the mapping is in use
// and therefore sound, as that of SQLite's index does. So it is not kept.
void Mount::State::give_up_locks_of_lost_stores() {
  const std::vector<fs::InodeNumber> lost_files = scope->file_system->lost_files();
  const std::set<fs::InodeNumber> with_lost_changes(lost_files.begin(), lost_files.end());
  for (const LockHolder& one : holders.save()) {
    const fs::InodeNumber inode{one.owner.inode};
    if (one.held.empty() || !one.has_stores || !with_lost_changes.contains(inode)) continue;
    lose_file_locks(one);
    tasks.spawn(drop_file_locks(one.owner));
  }
}

Task<void> Mount::State::drop_file_locks(lock::FileLock owner) {
  (void)co_await proxy.drop_file_locks(fs::InodeNumber{owner.inode}, owner.is_flock, owner.owner);
}

// Finishes invalidating the kernel's cache. A page may have been waiting for a request that only
// the new file system can answer, and dirty pages may be queued behind it.
Task<void> Mount::State::invalidate_rest(bool invalidated_all) {
  const std::uint64_t loss = losses;
  while (!invalidated_all && loss == losses && !stopping) {
    rarely<"mount: the kernel invalidates late after a lost lease">();
    invalidated_all = co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  }
  if (loss != losses || stopping || has_given_up()) co_return;
  give_up_locks_of_lost_stores();  // The kernel may have written pages back only now.
  proxy.accept_mapped();
  rejoining = false;
}

Mount::Mount(World world, disk::VirtualDisk& disk, net::Transport& transport,
             net::PeerId lock_server, KernelCache& kernel, MountOptions options)
    : state_(std::make_unique<State>(world, disk, transport, lock_server, kernel,
                                     std::move(options))) {}
Mount::~Mount() = default;

Task<Status> Mount::start() {
  CHECK(!state_->serving);
  CO_TRY(state_->restore_version, co_await disk::check_not_half_restored(state_->disk));
  CO_TRY(state_->superblock, co_await fsck::read_superblock(state_->disk));
  CO_TRY(state_->scope, co_await state_->new_scope(state_->options.join_timeout));
  co_await pin_open_locks(state_->scope.get(), std::move(state_->options.inherited_files));
  state_->options.on_protected();
  CO_TRY_STATUS(co_await state_->scope->file_system->start());
  if (state_->scope->clerk->status().lost || state_->has_given_up()) {
    co_return fail_because(Errc::lost, "the lease ended before the mount was up");
  }
  // Without its root directory the mount could only answer each call with EIO.
  auto root = co_await state_->scope->file_system->getattr(fs::root_inode);
  if (!root) {
    // The root is never removed, so its inode can be free only by damage.
    const Error why = root.error().code == Errc::stale
                          ? fail_because(Errc::corrupt, "inode 1 is not in use").error()
                          : root.error();
    co_return fail(why.code, "the root directory can't be read, see `plumeria fsck`: " + why.what);
  }
  state_->begin_to_serve();
  co_return Status();
}

void Mount::store_is_gone(const std::string& why) {
  if (std::exchange(state_->is_store_gone, true)) return;
  log_error(absl::StrCat(state_->options.label, ": ", why, "; every call fails; unmount it"));
  state_->give_up(why);
}

Task<Status> Mount::stop() {
  State& state = *state_;
  state.stopping = true;
  if (state.scope != nullptr) state.scope->inherited_pins.clear();
  state.proxy.end();
  if (state.knows_file_system()) state.scope->file_system->stop_walks();
  co_await state.proxy.drained();
  co_await state.until_no_scope_calls();
  // Wait for an attempt to join that is in progress, because it uses `scope`.
  while (state.rejoining && !state.serving && state.tasks.running() > 0) {
    co_await sleep_for(state.world, 1ms);
  }
  if (state.scope == nullptr && state.disk_error) co_return fail(*state.disk_error);
  if (state.scope == nullptr)
    co_return fail_because(Errc::lost, "the mount had no lease at its end");
  LeaseScope& scope = *state.scope;
  Status status = co_await scope.file_system->stop();
  if (status) status = co_await scope.log->finish();
  // Nothing more is written. If this fails, the fence of the lease merely takes longer.
  if (status) (void)co_await state.disk.unbind(scope.clerk->join_result().lease);
  state.leaving = true;
  state.disk.watch().stop();
  // Leaving cleanly tells the lock server that all of the log is in place, and nobody would replay
  // it. So after an error the lease is abandoned instead.
  if (!status && !scope.clerk->status().lost) {
    rarely<"mount: it ends without having written everything back">();
    scope.clerk->declare_lost(absl::StrCat("it ends with an error: ", status.error().message()));
    state.abandon(scope.clerk->join_result().lease, status.error());
  }
  Status left = co_await scope.clerk->leave();
  co_return status ? left : status;
}

Task<void> Mount::State::until_no_scope_calls() {
  while (scope_calls > 0) co_await scope_call_ended.next();
}

// Keeps `scope` alive during the call, and until its caller waits again.
template <class R>
Task<R> Mount::State::in_scope(Task<R> call) {
  ++scope_calls;
  R result = co_await call;
  --scope_calls;
  scope_call_ended.notify_all();
  co_return result;
}

Task<Result<SnapshotMade>> Mount::create_snapshot(std::string name) {
  State& state = *state_;
  if (!state.serving || state.stopping) co_return fail(Errc::lost, "the lease of this mount");
  CHECK(state.knows_file_system());
  fs::FileSystem* const file_system = state.scope->file_system.get();
  WriteBack write_back = [file_system](LockName lock) {
    return file_system->prepare_release(lock, Mode::shared);
  };
  auto making = make_snapshot(state.world, *state.scope->clerk, state.disk, std::move(name),
                              std::move(write_back));
  co_return co_await state.in_scope(std::move(making));
}

Task<Status> Mount::delete_snapshot(std::string name) {
  State& state = *state_;
  if (!state.serving || state.stopping) co_return fail(Errc::lost, "the lease of this mount");
  CHECK(state.knows_file_system());
  auto removing = remove_snapshot(state.world, *state.scope->clerk, state.disk, std::move(name));
  co_return co_await state.in_scope(std::move(removing));
}

Task<Result<fs::Quota>> Mount::set_quota(fs::InodeNumber directory, fs::QuotaLimits limits) {
  return state_->proxy.set_quota(directory, limits);
}

Task<Status> Mount::remove_quota(fs::InodeNumber directory) {
  return state_->proxy.remove_quota(directory);
}

std::uint64_t Mount::visited_by_walk(fs::InodeNumber directory) const {
  return state_->knows_file_system() ? state_->scope->file_system->visited_by_walk(directory) : 0;
}

void Mount::interrupt_walk(fs::InodeNumber directory) {
  if (state_->knows_file_system()) state_->scope->file_system->interrupt_walk(directory);
}

Task<Result<std::optional<fs::Quota>>> Mount::find_quota(fs::InodeNumber inode) {
  return state_->proxy.find_quota(inode);
}

Task<Result<std::vector<fs::Quota>>> Mount::list_quotas() { return state_->proxy.list_quotas(); }

bool Mount::has_changes_at_risk() const {
  if (!state_->serving || !state_->knows_file_system()) return false;
  return std::ranges::any_of(state_->scope->file_system->losses(), &fs::Loss::of_changes) ||
         state_->scope->log->durable() < state_->scope->log->end();
}

Task<Status> Mount::make_durable() { return state_->proxy.commit_everything(); }

// ---- Take-over ----

Status Mount::State::check_usable() const {
  const bool is_settled = !rejoining && !proxy.is_reclaiming();
  if (serving && is_settled && !stopping && !eviction && !has_failed && scope->clerk->usable())
    return {};
  return fail_because(Errc::unavailable, "the mount has no usable lease; see `plumeria status`");
}

Inheritance Mount::State::inheritance_for(lock::LeaseNumber successor) const {
  return {.predecessor = scope->clerk->join_result().lease,
          .successor = successor,
          .is_read_only = scope->clerk->join_result().is_read_only,
          .handles = scope->file_system->handles(),
          .losses = scope->file_system->earlier_losses(),
          .unsynced_loss = scope->file_system->unsynced_loss(),
          .file_locks = scope->clerk->file_locks(),
          .lost_paths = lost_paths.last()};
}

// Also returns when this mount leaves, or fails all calls.
Task<void> Mount::State::abandon_until_gone(lock::LeaseNumber lease, const char* why) {
  while (!leaving && !disk_error) {
    const Result<disk::Register> stored = co_await disk.read_register(lock::view_register);
    const Result<lock::View> view = stored ? lock::decode_view(stored->value) : fail(Errc::io);
    if (view && view->find(lease) == nullptr) co_return;
    abandon(lease, fail_because(Errc::lost, why).error());
    co_await sleep_for(world, abandon_interval);
  }
}

// The successor may have copies of the `offered` file locks, which would refuse their own owners.
Task<void> Mount::State::remove_successor(lock::LeaseNumber successor,
                                          std::vector<lock::FileLock> offered) {
  const char* const why = "it has failed to take a mount over";
  if (offered.empty()) co_return co_await abandon_until_gone(successor, why);
  const std::uint64_t loss = losses;
  const Mutex::Guard pause = co_await proxy.pause_file_locks();
  co_await abandon_until_gone(successor, why);
  // The coordinator drops the copies only after it has written the view. Copying the first one back
  // changes nothing here, and fails from then on.
  offered.resize(1);
  while (loss == losses && serving && !stopping) {
    Task<Status> copying = scope->clerk->copy_file_locks(successor, offered);
    const Status is_there = co_await in_scope(std::move(copying));
    if (!is_there) break;
    co_await sleep_for(world, abandon_interval);
  }
}

bool Mount::give_back(fs::InodeNumber inode) {
  if (!state_->knows_file_system()) return false;
  state_->scope->clerk->give_back(fs::inode_lock(inode));
  return state_->scope->clerk->held(fs::inode_lock(inode)) != Mode::none;
}

Task<Result<Inheritance>> Mount::bequeath(lock::LeaseNumber successor) {
  State& state = *state_;
  for (const std::uint64_t before = state.resumptions; before == state.resumptions;) {
    CO_TRY_STATUS(state.check_usable());
    if (!state.proxy.are_file_locks_paused() && state.scope->clerk->settle_file_locks()) {
      co_return state.bequest.emplace(state.inheritance_for(successor));
    }
    co_await sleep_for(state.world, 1ms);
  }
  co_return fail(Errc::interrupted, "the take-over");
}

bool Mount::may_hand_over(const Inheritance& bequeathed) const {
  return state_->check_usable() && state_->inheritance_for(bequeathed.successor) == bequeathed;
}

void Mount::resume(lock::LeaseNumber successor) {
  State& state = *state_;
  ++state.resumptions;
  Inheritance offered = std::exchange(state.bequest, std::nullopt).value_or(Inheritance());
  if (successor == lock::LeaseNumber::none) return;
  // File locks of a lost lease have no owner any more.
  if (!state.serving || state.scope->clerk->join_result().lease != offered.predecessor) {
    offered.file_locks.clear();
  }
  state.tasks.spawn(state.remove_successor(successor, std::move(offered.file_locks)));
}

Task<void> Mount::hand_over() {
  State& state = *state_;
  CHECK(state.bequest.has_value());
  state.stopping = true;
  if (state.serving) {
    state.scope->file_system->stop_reclaiming();
    const Status dropped = co_await state.in_scope(state.scope->clerk->drop_all_file_locks());
    if (dropped) co_return;
  }
  co_await state.abandon_until_gone(state.bequest->predecessor, "its mount was taken over");
}

Task<Status> Mount::inherit(Inheritance inheritance) {
  State& state = *state_;
  CO_TRY_STATUS(state.check_usable());
  const clerk::JoinResult own = state.scope->clerk->join_result();
  // The predecessor would not remove copies that were made under another lease.
  if (inheritance.successor != lock::LeaseNumber::none && inheritance.successor != own.lease) {
    co_return fail_because(Errc::lost, "the new daemon has lost its lease");
  }
  if (own.is_read_only && !inheritance.is_read_only) {
    co_return fail_because(Errc::read_only, "the new daemon may only read, unlike the old one");
  }
  Task<Status> copying =
      state.scope->clerk->copy_file_locks(inheritance.predecessor, inheritance.file_locks);
  CO_TRY_STATUS(co_await state.in_scope(std::move(copying)));
  state.scope->file_system->inherit(inheritance.handles, inheritance.losses,
                                    inheritance.unsynced_loss);
  state.scope->inherited_pins.clear();
  state.lost_paths.inherit(inheritance.lost_paths);
  co_return Status();
}

// If the lease is lost meanwhile, the next one does it again.
Task<void> Mount::protect_inherited() { (void)co_await state_->proxy.protect_held(); }

// ---- The death of a daemon ----

// A late write has been answered, but is not in the file system yet.
std::optional<Risks> Mount::risks() const {
  State& state = *state_;
  if (!state.serving || state.rejoining || state.proxy.mapped_writes().any_late()) return {};
  const fs::FileSystem& file_system = *state.scope->file_system;
  const lock::SeenPosition* const seen = state.options.seen_position;
  return Risks{.uuid = state.superblock.uuid,
               .restore_version = state.restore_version,
               .position = seen != nullptr ? seen->get() : lock::StorePosition(),
               .losses = file_system.losses(),
               .authors = file_system.authors_at_risk(),
               .unsynced_loss = file_system.unsynced_loss(),
               .lost_paths = state.lost_paths.last()};
}

std::vector<fs::Handle> Mount::handles() const { return state_->scope->file_system->handles(); }

lock::LeaseNumber Mount::lease_of_file_locks() const {
  const bool is_reclaimed = state_->former_lease == lock::LeaseNumber::none;
  return is_reclaimed ? state_->scope->clerk->join_result().lease : state_->former_lease;
}

// In another store, or in a restored one, the inode numbers and generations that the kernel knows
// may belong to other files.
Status Mount::suffer(const Risks& lost, lock::LeaseNumber lease_of_file_locks) {
  State& state = *state_;
  TRY_STATUS(state.check_usable());
  if (lost.uuid != state.superblock.uuid || lost.restore_version != state.restore_version) {
    return fail_because(Errc::mismatch,
                        "the store has been replaced or restored since the daemon died");
  }
  state.lost_paths.inherit(lost.lost_paths);
  state.scope->file_system->adopt({}, lost.losses, lost.unsynced_loss);
  state.report_losses(lost.losses, lost.authors, "the daemon has died");
  state.former_lease = lease_of_file_locks;
  state.tasks.spawn(state.reclaim_file_locks());
  return {};
}

bool Mount::has_given_up() const { return state_->has_given_up(); }

// ---- Change records ----

void Mount::subscribe(ChangeQueue& queue) {
  State& state = *state_;
  const Clock& clock = state.world.clock;
  queue.begin(state.scope ? state.scope->clerk->join_result().store_time(clock.now())
                          : clock.wall());
  state.change_queue = &queue;
  state.proxy.recorder().set_queue(&queue);
  if (state.serving) state.scope->clerk->changes().subscribe(queue);
}

// ---- Queries ----

// The open files that have lost changes or file locks. Requires: knows_file_system().
absl::btree_set<fs::InodeNumber> Mount::State::files_with_losses() const {
  absl::btree_set<fs::InodeNumber> files = holders.files_with_lost_locks();
  for (const fs::InodeNumber inode : scope->file_system->lost_files()) files.insert(inode);
  return files;
}

std::vector<std::string> Mount::lost_open_paths() const {
  constexpr std::size_t count_max = 200, path_max = 1024;
  std::vector<std::string> paths;
  if (!state_->knows_file_system()) return paths;
  for (const fs::InodeNumber inode : state_->files_with_losses()) {
    if (paths.size() == count_max) break;
    paths.push_back(state_->kernel.path_of(inode).substr(0, path_max));
  }
  return paths;
}

fs::Operations& Mount::operations() { return state_->proxy; }

Task<Result<std::optional<Entry>>> Mount::find_entry(fs::InodeNumber directory, std::string name) {
  CO_TRY(const std::optional<fs::FoundName> found,
         co_await state_->proxy.find_entry(directory, std::move(name)));
  std::optional<Entry> entry;
  if (found) entry = Entry{found->inode, found->type == (S_IFLNK >> 12)};
  co_return entry;
}

std::vector<stats::PendingLock> Mount::pending_locks() const {
  if (state_->scope == nullptr) return {};
  return state_->scope->clerk->pending_locks();
}

void Mount::send_figures(Bytes encoded) {
  if (state_->scope != nullptr) state_->scope->clerk->send_figures(std::move(encoded));
}

// Other mounts may be granted the locks of a leaving mount before its leave is confirmed.
Mode Mount::may_use(LockName name, lock::Range range) const {
  if (state_->leaving) return Mode::none;
  if (state_->scope == nullptr || !state_->scope->clerk->lasts()) return Mode::none;
  clerk::Clerk& its_clerk = *state_->scope->clerk;
  return std::max(its_clerk.held(name), its_clerk.ranges().files().held(name, range));
}

void Mount::check_invariants() {
  if (state_->scope && state_->scope->file_system) state_->scope->file_system->check_invariants();
}

Duration Mount::lease_left() const {
  return state_->scope == nullptr ? Duration() : state_->scope->clerk->status().lease_left;
}

MountStatus Mount::status() const {
  MountStatus status;
  status.label = state_->options.label;
  status.store_label = state_->superblock.label;
  status.cache_size = state_->options.cache_size;
  status.is_read_only = state_->options.is_read_only;
  status.rejoins = state_->rejoins;
  status.losses_of_changes = state_->earlier_losses_of_changes;
  status.lost_paths = state_->lost_paths.last();
  status.rejoining = state_->rejoining || state_->proxy.is_reclaiming();
  status.rolled_back = state_->is_rolled_back();
  status.failed_after_loss = state_->has_failed;
  status.store_silence = state_->disk.watch().silence();
  status.pool_answer_age = state_->disk.watch().pool_answer_age();
  status.fenced_writes = state_->disk.fenced();
  status.clerk.lost = state_->rejoining;  // Between two leases there is no clerk to ask.
  if (!state_->knows_file_system()) return status;
  const LeaseScope& scope = *state_->scope;
  status.clerk = scope.clerk->status();
  status.log = scope.log->status();
  const cache::BlockCacheStatus blocks = scope.cache->status();
  status.dirty_blocks = blocks.dirty;
  status.dirty_data = scope.file_system->dirty_bytes();
  status.clean_data = scope.file_system->clean_bytes();
  status.cache_used = blocks.blocks * format::block_size + status.dirty_data + status.clean_data;
  status.open_files = scope.file_system->open_files();
  status.pending_removals = scope.file_system->pending_removals();
  status.lost_files = state_->files_with_losses().size();
  status.losses_of_changes += scope.file_system->losses_noted();
  return status;
}

}  // namespace plumeria::mount
