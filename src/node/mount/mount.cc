#include "node/mount/mount.h"

#include <sys/stat.h>

#include <algorithm>

#include "file_system/fs/locks.h"
#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/clerk/changes/change_feed.h"
#include "lock_service/clerk/changes/notices.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "node/mount/changes/change_queue.h"
#include "node/mount/mount_state.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::mount {

namespace {

// Which of the files run or are written is not known yet, so each gets both use locks.
Task<void> pin_open_locks(LeaseScope* scope, std::vector<fs::InodeNumber> inodes) {
  std::vector<lock::LockName> names(inodes.size());
  std::ranges::transform(inodes, names.begin(), fs::open_lock);
  for (const fs::InodeNumber inode : inodes) {
    if (!scope->clerk->notices().are_available()) break;
    names.push_back(fs::runner_lock(inode));
    if (!scope->clerk->join_result().is_read_only) names.push_back(fs::writer_lock(inode));
  }
  if (!names.empty())
    (void)co_await scope->clerk->prefetch(names, lock::Mode::shared, clerk::Take::always);
  for (const lock::LockName name : names) {
    Result<clerk::Pin> pin = co_await scope->clerk->acquire(name, lock::Mode::shared);
    if (pin) scope->inherited_pins.push_back(*std::move(pin));
  }
}

}  // namespace

Task<Result<std::unique_ptr<LeaseScope>>> Mount::State::new_scope(Duration timeout) {
  auto fresh = std::make_unique<LeaseScope>();
  clerk::ClerkOptions clerk_options;
  clerk_options.label = options.label;
  clerk_options.daemon_id = options.daemon_id;
  clerk_options.is_read_only = options.is_read_only;
  clerk_options.observer = options.lock_observer;
  clerk_options.is_needed = [this](lock::LockName name) { return is_needed(name); };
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
  fs_options.journal = options.journal;
  fs_options.author_of = [callers = options.callers](std::uint64_t request, fs::InodeNumber inode) {
    if (callers == nullptr) return fs::Author();
    const auto mappers = request == 0 ? callers->mappers_of(inode) : std::vector<fs::Author>();
    return mappers.empty() ? callers->author_of(request) : mappers.back();
  };
  fresh->file_system = std::make_unique<fs::FileSystem>(
      world, disk, *fresh->log, *fresh->cache, *fresh->clerk, superblock, kernel, fs_options);
  co_return fresh;
}

void Mount::State::begin_to_serve(Phase next) {
  enter(next);
  scope->has_served = true;
  proxy.recorder().set_feed(&scope->clerk->changes());
  proxy.serve_from(scope->file_system.get());
  if (change_queue != nullptr) scope->clerk->changes().subscribe(*change_queue);
}

Task<void> Mount::State::write_pages_back(fs::InodeNumber inode, std::function<void()> done) {
  co_await kernel.write_pages_back(inode);
  co_await proxy.mapped_writes().wait_for_late(inode);
  done();
}

Mount::Mount(World world, disk::VirtualDisk& disk, net::Transport& transport,
             net::PeerId lock_server, KernelCache& kernel, MountOptions options)
    : state_(std::make_unique<State>(world, disk, transport, lock_server, kernel,
                                     std::move(options))) {}
Mount::~Mount() = default;

Task<Status> Mount::start() {
  CHECK(state_->phase == Phase::starting);
  CO_TRY(state_->restore_version, co_await disk::check_not_half_restored(state_->disk));
  CO_TRY(state_->superblock, co_await fsck::read_superblock(state_->disk));
  if (!state_->options.takes_over) (void)state_->open_journal();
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
  if (state_->options.journal != nullptr && !state_->options.takes_over) {
    root->pins.clear();
    CO_TRY_STATUS(co_await state_->redo());
    if (state_->scope->clerk->status().lost) co_return fail(Errc::lost, "the lease of the redo");
    state_->options.journal->clear();  // Its requests are those of another connection.
  }
  state_->begin_to_serve(Phase::serving);
  co_return Status();
}

Task<Status> Mount::stop() {
  State& state = *state_;
  state.enter(Phase::stopping);
  if (state.scope != nullptr) state.scope->inherited_pins.clear();
  state.proxy.end();
  if (state.knows_file_system()) state.scope->file_system->stop_walks();
  co_await state.proxy.drained();
  co_await state.until_no_scope_calls();
  // Wait for an attempt to join that is in progress, because it uses `scope`.
  (void)co_await state.joining.lock();
  if (state.scope == nullptr && state.disk_error) co_return fail(*state.disk_error);
  if (state.scope == nullptr)
    co_return fail_because(Errc::lost, "the mount had no lease at its end");
  LeaseScope& scope = *state.scope;
  Status status = co_await scope.file_system->stop();
  if (status) status = co_await scope.log->finish();
  // Nothing more is written. If this fails, the fence of the lease merely takes longer.
  if (status) (void)co_await state.disk.unbind(scope.clerk->join_result().lease);
  state.enter(Phase::leaving);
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

Task<Result<SnapshotMade>> Mount::create_snapshot(std::string name) {
  State& state = *state_;
  if (!state.is_serving()) co_return fail(Errc::lost, "the lease of this mount");
  CHECK(state.knows_file_system());
  fs::FileSystem* const file_system = state.scope->file_system.get();
  WriteBack write_back = [file_system](lock::LockName lock) {
    return file_system->prepare_release(lock, lock::Mode::shared);
  };
  auto making = make_snapshot(state.world, *state.scope->clerk, state.disk, std::move(name),
                              std::move(write_back));
  co_return co_await state.in_scope(std::move(making));
}

Task<Status> Mount::delete_snapshot(std::string name) {
  State& state = *state_;
  if (!state.is_serving()) co_return fail(Errc::lost, "the lease of this mount");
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
  if (state_->has_calls_to_redo() && !state_->has_given_up()) return true;
  if (!state_->proxy.is_serving()) return false;
  return std::ranges::any_of(state_->scope->file_system->losses(), &fs::Loss::of_changes) ||
         state_->scope->log->durable() < state_->scope->log->end();
}

Task<Status> Mount::make_durable() { return state_->proxy.commit_everything(); }

bool Mount::has_given_up() const { return state_->has_given_up(); }

// ---- Change records ----

void Mount::subscribe(ChangeQueue& queue) {
  State& state = *state_;
  const Clock& clock = state.world.clock;
  queue.begin(state.scope ? state.scope->clerk->join_result().store_time(clock.now())
                          : clock.wall());
  state.change_queue = &queue;
  state.proxy.recorder().set_queue(&queue);
  if (state.is_serving()) state.scope->clerk->changes().subscribe(queue);
}

// ---- Queries ----

// The open files that have lost changes, but no file locks. Requires: knows_file_system().
std::vector<fs::InodeNumber> Mount::State::lost_files_without_lost_locks() const {
  std::vector<fs::InodeNumber> files = scope->file_system->lost_files();
  std::erase_if(files, [this](fs::InodeNumber one) { return holders.lost_files().contains(one); });
  return files;
}

std::vector<std::string> Mount::lost_open_paths() const {
  constexpr std::size_t count_max = 200, path_max = 1024;
  std::vector<std::string> paths;
  if (!state_->knows_file_system()) return paths;
  std::vector<fs::InodeNumber> files = state_->lost_files_without_lost_locks();
  for (const auto& [inode, holders] : state_->holders.lost_files()) {
    if (files.size() >= count_max) break;
    files.push_back(inode);
  }
  for (const fs::InodeNumber inode : files) {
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
lock::Mode Mount::may_use(lock::LockName name, lock::Range range) const {
  if (state_->phase == Phase::leaving) return lock::Mode::none;
  if (state_->scope == nullptr || !state_->scope->clerk->lasts()) return lock::Mode::none;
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
  status.rejoining = state_->is_rejoining() || state_->proxy.is_reclaiming();
  status.rolled_back = state_->is_rolled_back();
  status.failed_after_loss = state_->given_up == GivenUp::after_loss;
  status.store_silence = state_->disk.watch().silence();
  status.pool_answer_age = state_->disk.watch().pool_answer_age();
  status.fenced_writes = state_->disk.fenced();
  status.clerk.lost = state_->is_rejoining();  // Between two leases there is no clerk to ask.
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
  status.lost_files =
      state_->lost_files_without_lost_locks().size() + state_->holders.lost_files().size();
  status.losses_of_changes += scope.file_system->losses_noted();
  return status;
}

}  // namespace plumeria::mount
