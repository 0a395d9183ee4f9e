#include "fs/file_system.h"

#include <algorithm>

#include "base/check.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/rare.h"
#include "base/run_all.h"
#include "fs/data/data.h"

namespace plumeria::fs {
namespace {

// How many files' data go to the disk side by side in the background: their flushes are shared.
constexpr std::size_t commits_in_flight = 256;
// Before the barrier of a snapshot is taken: all at once, and again until little is left.
constexpr std::size_t commits_before_freeze = 512;
constexpr int preparations_max = 8;
constexpr Duration preparation_is_short = 20ms;
// From then on, this long, only so much may be dirty as is written within the pause.
constexpr Duration careful_for = 2s;
constexpr std::uint64_t dirty_data_careful = 8u << 20;
// What a mount that ends has not freed after so long is left to other mounts, or to the next.
constexpr Duration reclaim_at_end_max = 10s;

}  // namespace

FileSystem::FileSystem(World world, disk::VirtualDisk& disk, wal::Log& log,
                       cache::BlockCache& cache, clerk::Clerk& clerk, format::Superblock superblock,
                       FileSystemOptions options)
    : options_(options),
      core_{world,
            disk,
            log,
            cache,
            clerk,
            std::move(superblock),
            clerk.membership().lease,
            clerk.membership().slot},
      allocator_(core_, [this](InodeNumber inode) { return generation_told(inode) != 0; }),
      orphans_(core_),
      logged_data_(core_),
      new_blocks_(core_),
      look_ahead_(core_),
      clean_(world.executor),
      wake_(world.executor),
      wake_trimmer_(world.executor),
      locks_changed_(world.executor),
      under_revoke_changed_(world.executor) {
  core_.allocator = &allocator_;
  core_.orphans = &orphans_;
  core_.logged_data = &logged_data_;
  core_.new_blocks = &new_blocks_;
}

FileSystem::~FileSystem() = default;

Task<Status> FileSystem::start() {
  CO_TRY_STATUS(co_await orphans_.start());
  // Granted to the only mount, until another comes: docs/protocol.md, "Alone".
  (void)co_await core_.clerk.try_acquire(owners_lock, Mode::exclusive);
  core_.log.on_pressure([this] { wake_trimmer_.notify_all(); });
  core_.cache.on_pressure([this] { wake_trimmer_.notify_all(); });
  tasks_.spawn(orphans_.run());
  tasks_.spawn(background());
  tasks_.spawn(log_syncer());
  tasks_.spawn(trimmer());
  tasks_.spawn(fetch(preparation_lock));
  tasks_.spawn(fetch(owners_lock));
  co_return Status();
}

Task<Status> FileSystem::stop() {
  Status status = co_await commit_everything();
  const TimePoint enough = core_.world.clock.now() + reclaim_at_end_max;
  while (status && !is_lost_ && orphans_.is_busy() && core_.world.clock.now() < enough) {
    co_await sleep_for(core_.world, 1ms);
  }
  stopping_ = true;
  orphans_.stop();
  look_ahead_.stop();
  wake_syncer_.notify_all();
  clean_.notify_all();  // The trimmer may end before it has made room for who waits for it.
  wake_.notify_all();
  wake_trimmer_.notify_all();
  while (tasks_.running() > 0) {
    // One of them may wait for room in the log.
    if (core_.log.is_scarce()) (void)co_await core_.cache.checkpoint();
    co_await sleep_for(core_.world, 1ms);
  }
  while (status) {
    status = co_await commit_everything();
    // Who gives up a lock after this must not find anything to log.
    if (status) status = co_await logged_data_.settle();
    if (status) status = co_await core_.cache.checkpoint();
    if (!status || core_.log.trimmed() == core_.log.end()) break;
    // A lock is being given up meanwhile: what that writes is not all in place yet.
    rarely<"fs: a lock is given up while the mount ends">();
    co_await sleep_for(core_.world, 1ms);
  }
  co_return status;
}

void FileSystem::lose() {
  is_lost_ = true;
  stopping_ = true;
  // Nobody trims it any more. Not Errc::lost: some are in the middle of what must not be repeated.
  core_.log.fail_pending_reservations(Error{Errc::io, "the log is full, and its lease is lost"});
  orphans_.stop();
  clean_.notify_all();
  wake_.notify_all();
  wake_trimmer_.notify_all();
  wake_syncer_.notify_all();
  locks_changed();
}

// The tasks end by themselves at the next thing they wait for.
Task<void> FileSystem::wait_for_tasks() {
  while (tasks_.running() > 0) co_await sleep_for(core_.world, 1ms);
}

bool FileSystem::has_writer(InodeNumber inode) const {
  if (planted(Fault::fuse_pages_under_shared_with_writer)) return false;
  const auto entry = core_.files.find(inode);
  return entry != core_.files.end() && entry->second->writers > 0;
}

bool FileSystem::may_reclaim(InodeNumber inode) {
  FileState* file = core_.find_file(inode);
  if (file == nullptr || file->handles == 0) return true;
  file->reclaim_on_close = true;
  return false;
}

// Writes changes out after the write-back interval, or at once when too much is dirty.
Task<void> FileSystem::background() {
  while (!stopping_) {
    // What is dirty now, not what becomes dirty meanwhile: else this would go on for ever.
    const TimePoint begun = core_.world.clock.now();
    while (!stopping_ && co_await commit_oldest(begun)) {
    }
    if (stopping_) break;
    // What was changed without data becomes durable within the interval as well.
    if (core_.log.end() > core_.log.durable()) {
      const Status synced = co_await core_.log.sync_all();
      if (!synced) break;
      if (core_.dirty_bytes > dirty_data_max()) continue;  // Writers have called meanwhile.
    }
    if (stopping_) break;
    // What kept writers waiting may have been removed instead of written.
    if (core_.dirty_bytes <= dirty_data_max()) clean_.notify_all();
    tasks_.spawn(mind_freed_space());
    allocator_.give_idle_locks_back();
    const TimePoint next = core_.world.clock.now() + options_.write_back_interval / 2;
    const TimerId timer = core_.world.executor.at(next, [this] { wake_.notify_all(); });
    do {
      co_await wake_.next();
    } while (!stopping_ && core_.world.clock.now() < next && !is_half_dirty());
    core_.world.executor.cancel(timer);
  }
}

// For when a round of background() takes long.
Task<void> FileSystem::log_syncer() {
  while (!stopping_) {
    const LogPosition due = core_.log.end();
    const TimePoint next = core_.world.clock.now() + options_.write_back_interval * 3 / 4;
    const TimerId timer = core_.world.executor.at(next, [this] { wake_syncer_.notify_all(); });
    co_await wake_syncer_.next();
    core_.world.executor.cancel(timer);
    if (!stopping_ && core_.log.durable() < due) (void)co_await core_.log.sync_all();
  }
}

// Commits some of the files that are due: dirty for the write-back interval, or, when too much is
// dirty, the oldest that became dirty before `begun`. False if none is.
Task<bool> FileSystem::commit_oldest(TimePoint begun) {
  co_await wait_for_cache();
  const auto is_due = [&](const Core::DirtySince& entry) {
    if (is_half_dirty()) return entry.since < begun;
    return entry.since <= begun - options_.write_back_interval;
  };
  std::vector<Task<Status>> commits;
  auto& order = core_.dirty_order;
  while (!order.empty() && is_due(order.front()) &&
         committing_ + commits.size() < commits_in_flight) {
    const Core::DirtySince entry = order.front();
    order.pop_front();
    const FileState* file = core_.find_file(entry.inode);
    if (file == nullptr || !file->is_dirty() || file->dirty_since != entry.since) continue;
    if (allocator_.is_alloc_group_away() && commit_needs_alloc_group(core_, *file)) {
      without_alloc_group_.push_back(entry.inode);
    } else {
      commits.push_back(commit_one(entry.inode));
    }
  }
  if (!without_alloc_group_.empty() && !std::exchange(awaits_alloc_group_, true)) {
    tasks_.spawn(commit_when_alloc_group_is_back());
  }
  if (commits.empty()) co_return false;
  // One may still come to wait for an allocation group that a dead mount has, which the next ones do not need.
  const auto left = std::make_shared<std::size_t>(commits.size());
  for (Task<Status>& commit : commits) tasks_.spawn(count_commit(std::move(commit), left));
  const TimePoint end = core_.world.clock.now() + options_.write_back_interval / 2;
  const TimerId timer = core_.world.executor.at(end, [this] { committed_.notify_all(); });
  while (*left > 0 && (core_.world.clock.now() < end || committing_ >= commits_in_flight / 2)) {
    co_await committed_.next();
  }
  core_.world.executor.cancel(timer);
  co_return true;
}

// A commit that waited for it would keep its room in the log, and its place among those in flight.
Task<void> FileSystem::commit_when_alloc_group_is_back() {
  rarely<"fs: write-back waits for its allocation group">();
  while (!without_alloc_group_.empty() && !stopping_) {
    (void)co_await allocator_.pin({});  // The commits meet an error again.
    std::vector<Task<Status>> commits;
    while (!without_alloc_group_.empty() && !stopping_ && commits.size() < commits_in_flight) {
      commits.push_back(commit_one(without_alloc_group_.front()));
      without_alloc_group_.pop_front();
    }
    (void)co_await run_all(core_.world.executor, std::move(commits));
    if (core_.dirty_bytes <= dirty_data_max()) clean_.notify_all();
  }
  awaits_alloc_group_ = false;
}

Task<void> FileSystem::count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left) {
  ++committing_;
  (void)co_await commit;
  --committing_;
  --*left;
  committed_.notify_all();
  // Else those who wait would call again at once, and nobody rest while all is pinned.
  if (core_.dirty_bytes <= dirty_data_max()) clean_.notify_all();
}

// Waits for no lock: whoever takes it away sees to the data as well, and one that is pinned is left
// to a task of its own.
Task<Status> FileSystem::commit_one(InodeNumber inode) {
  if (auto pin = core_.clerk.try_local(inode_lock(inode), Mode::exclusive)) {
    (void)co_await commit_or_lose(inode);
  }
  FileState* file = core_.find_file(inode);
  if (file != nullptr && file->is_dirty() && !is_lost_) {
    core_.becomes_dirty(*file);
    const bool may_wait = !stopping_ && core_.clerk.usable();
    if (may_wait && !std::exchange(file->is_overdue, true)) tasks_.spawn(commit_overdue(inode));
  }
  core_.forget_if_idle(inode);
  co_return Status();
}

// The lock of a file that is read or written without a pause is never free. What the disk refuses
// stays dirty, for a write or an fsync that tells of it.
Task<void> FileSystem::commit_overdue(InodeNumber inode) {
  rarely<"fs: write-back queues for a lock that is in use">();
  const auto pin = co_await core_.clerk.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
  if (pin) (void)co_await commit_data(core_, inode, SmallData::flushed);
  if (FileState* file = core_.find_file(inode)) file->is_overdue = false;
  core_.forget_if_idle(inode);
  clean_.notify_all();
}

// A file whose data cannot be written (a full or broken disk) says so at its next fsync; memory is
// not kept for it for ever. An error means that the lease is over.
Task<Status> FileSystem::commit_or_lose(InodeNumber inode) {
  const Status status = co_await commit_data(core_, inode, SmallData::flushed);
  if (status) co_return status;
  const Errc code = status.error().code;
  if (is_lost_ || code == Errc::fenced || code == Errc::lost || code == Errc::shut_down) {
    co_return status;
  }
  log_error(absl::StrCat("data of inode ", raw(inode),
                         " could not be written and are lost: ", status.error().message()));
  if (FileState* file = core_.find_file(inode)) {
    file->forget_changes();
    core_.account(*file);
    core_.clean_tails.erase(inode);  // Some may have been written.
    if (file->segment != 0) orphans_.abandon(std::exchange(file->segment, 0));
  }
  note_lost(inode);
  if (options_.lost_data) options_.lost_data(inode);
  // What did go out must not be sent again when the lock is somebody else's.
  co_return co_await core_.disk.flush_retained();
}

// Until not all of the cache is taken by changed blocks.
Task<void> FileSystem::wait_for_cache() {
  while (!is_lost_ && !stopping_ && core_.cache.pressure() >= 1.0) {
    wake_trimmer_.notify_all();
    co_await clean_.next();
  }
}

// Before anything is pinned or changed, so the call can be repeated under another lease.
Task<Result<wal::Reservation>> FileSystem::wait_for_log_space() {
  auto reservation = co_await core_.log.reserve(operation_log_bytes);
  if (!reservation && is_lost_) co_return fail(Errc::lost);
  co_return reservation;
}

// What every operation on names and attributes does first: waits until there is room in the cache
// and in the log, and until no snapshot is being made. The last of these is the barrier, so that
// nobody who has it waits for room.
Task<Result<FileSystem::Change>> FileSystem::begin_change() {
  if (core_.cache.pressure() >= 1.0) co_await wait_for_cache();
  std::optional<wal::Reservation> reservation = core_.log.try_reserve(operation_log_bytes);
  if (!reservation) {
    CO_TRY(reservation, co_await wait_for_log_space());
  }
  Change change{*std::move(reservation), {}};
  if (auto pin = core_.clerk.try_local(freeze_lock, Mode::shared)) {
    change.barrier = std::move(*pin);
    co_return change;
  }
  CO_TRY(change.barrier, co_await core_.clerk.acquire(freeze_lock, Mode::shared));
  co_return change;
}

// Under a revoke nobody waits for the barrier: whoever takes it may wait for one who waits for that
// revoke. What such requests bring (pages that mappings have changed, and what blocks them) may
// therefore be in a snapshot or not, as it may be found after a crash or not. The others are sent
// back when the revoke of their inode begins, since it may wait for them.
Task<Result<Pin>> FileSystem::hold_freeze_lock(InodeNumber inode, Access access) {
  if (access == Access::under_revoke) co_return Pin();
  for (;;) {
    if (auto pin = core_.clerk.try_local(freeze_lock, Mode::shared)) co_return std::move(*pin);
    if (is_lost_) co_return fail(Errc::lost);
    if (core_.clerk.revoking(inode_lock(inode))) {
      rarely<"fs: a request is sent back while a snapshot is made">();
      co_return fail(Errc::again);
    }
    if (!std::exchange(fetching_freeze_lock_, true)) tasks_.spawn(fetch(freeze_lock));
    co_await locks_changed_.next();
  }
}

// Locks are kept until somebody else wants them.
Task<void> FileSystem::fetch(LockName name) {
  const auto pin = co_await core_.clerk.acquire(name, Mode::shared);
  if (name != freeze_lock) co_return;
  fetching_freeze_lock_ = false;
  if (pin) locks_changed();  // Else the lease is lost, which is told to all.
}

bool FileSystem::awaits_snapshot() const {
  return careful_until_ != TimePoint{} && core_.world.clock.now() < careful_until_;
}

std::uint64_t FileSystem::dirty_data_max() const {
  if (!awaits_snapshot()) return options_.dirty_data_max;
  return std::min(options_.dirty_data_max, dirty_data_careful);
}

// All that is dirty now, and that `commit` gets at, is in the log or on the disk, and durable, when
// this returns. A file that fails does not keep the others from becoming durable.
Task<Status> FileSystem::commit_all_dirty(Commit commit) {
  Status status;
  const std::vector<InodeNumber> dirty = core_.dirty_files();
  for (auto next = dirty.begin(); next != dirty.end();) {
    std::vector<Task<Status>> commits;
    for (; next != dirty.end() && commits.size() < commits_before_freeze; ++next) {
      commits.push_back((this->*commit)(*next));
    }
    const Status committed = co_await run_all(core_.world.executor, std::move(commits));
    clean_.notify_all();
    if (!committed && is_lost_) co_return committed;
    if (status) status = committed;
  }
  const Status synced = co_await core_.log.sync_all();
  co_return status ? synced : status;
}

Task<Status> FileSystem::commit_dirty(InodeNumber inode) {
  for (;;) {
    const FileState* file = core_.find_file(inode);
    if (file == nullptr || !file->is_dirty()) co_return Status();
    auto pin = co_await core_.clerk.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
    if (pin) {
      CO_TRY_STATUS(co_await commit_or_lose(inode));
      core_.forget_if_idle(inode);
      co_return Status();
    }
    if (pin.error().code != Errc::again) co_return fail(std::move(pin).error());
    // It is committed as its lock goes.
    if (core_.clerk.revoking(inode_lock(inode))) co_await locks_changed_.next();
  }
}

// Work goes on, so something is always left; the barrier waits for that alone.
Task<Status> FileSystem::prepare_for_snapshot() {
  careful_until_ = core_.world.clock.now() + careful_for;
  for (int round = 0; round < preparations_max; ++round) {
    const TimePoint begun = core_.world.clock.now();
    CO_TRY_STATUS(co_await commit_all_dirty());
    if (core_.world.clock.now() - begun < preparation_is_short) break;
  }
  careful_until_ = core_.world.clock.now() + careful_for;
  co_return Status();
}

// Keeps the log and the cache from filling up: writes blocks to their places and trims.
Task<void> FileSystem::trimmer() {
  while (!stopping_) {
    if (core_.log.is_scarce() || core_.cache.pressure() > 0.5) {
      const Status status = co_await core_.cache.checkpoint();
      if (!status) {
        log_error(absl::StrCat("cannot write metadata back: ", status.error().message()));
        co_await sleep_for(core_.world, 1s);
      } else if (co_await core_.log.sync_all(); core_.log.is_scarce()) {
        // What remains belongs to operations that are under way.
        co_await sleep_for(core_.world, 10ms);
      }
      clean_.notify_all();
      continue;
    }
    co_await wake_trimmer_.next();
  }
}

// Until nothing is dirty under the inode's lock and no operation runs under it without a pin.
Task<Status> FileSystem::write_back_inode(InodeNumber inode, Mode keep) {
  for (;;) {
    while (under_revoke_.contains(inode)) co_await under_revoke_changed_.next();
    writing_back_.insert(inode);
    Status committed = co_await commit_or_lose(inode);
    writing_back_.erase(inode);
    under_revoke_changed_.notify_all();
    if (!committed) co_return committed;
    clean_.notify_all();
    core_.sole.erase(inode);
    // From here on the inode may lose its last link elsewhere: what is open here is protected by
    // the open lock.
    FileState* file = core_.find_file(inode);
    if (keep == Mode::none && file != nullptr && file->handles > 0 && !file->open_pin) {
      auto pin = co_await core_.clerk.acquire(open_lock(inode), Mode::shared);
      FileState* now = core_.find_file(inode);
      rarely<"fs: an open file's inode is given up">();
      if (pin && now != nullptr && now->handles > 0) now->open_pin = std::move(*pin);
    }
    core_.forget_if_idle(inode);
    if (!planted(Fault::release_before_flush)) {
      CO_TRY_STATUS(co_await core_.cache.write_back(inode_lock(inode)));
    }
    if (keep == Mode::none) CO_TRY_STATUS(co_await settle_data(inode));
    file = core_.find_file(inode);
    // A synchronous write under the revoke may have begun and ended meanwhile.
    const bool dirty =
        (file != nullptr && file->is_dirty()) ||
        (core_.cache.is_dirty(inode_lock(inode)) && !planted(Fault::release_before_flush));
    if (under_revoke_.contains(inode) || dirty) continue;
    if (keep == Mode::none) core_.clean_tails.erase(inode);
    co_return Status();
  }
}

// Before another mount may change the file's data.
Task<Status> FileSystem::settle_data(InodeNumber inode) {
  const BlockRef block = core_.cache.find(format::inode_block(raw(inode)));
  const bool has_any = block ? logged_data_.holds_any_of(format::InodeView(block.bytes()))
                             : logged_data_.holds_any();
  if (has_any) CO_TRY_STATUS(co_await logged_data_.settle());
  co_return Status();
}

Task<void> FileSystem::prepare_release(LockName name, Mode keep) {
  for (;;) {
    Status status;
    if (name.lock_class == LockClass::inode) {
      status = co_await write_back_inode(InodeNumber{name.number}, keep);
    } else if (name == preparation_lock) {
      status = co_await prepare_for_snapshot();
    } else if (name == freeze_lock) {
      status = co_await commit_all_dirty();
    } else {
      status = co_await core_.cache.write_back(name);
      // The next owner of an allocation group may use small blocks that are free in it by now.
      const bool has_blocks = name.lock_class == LockClass::alloc_group && logged_data_.holds_any();
      if (status && has_blocks) status = co_await logged_data_.settle();
    }
    if (status) break;
    if (is_lost_) co_return;
    log_error(absl::StrCat("cannot write back ", lock::to_string(name),
                           " to give it up: ", status.error().message()));
    co_await sleep_for(core_.world, 1s);
    if (is_lost_) co_return;
  }
  if (name.lock_class == LockClass::alloc_group) allocator_.released(name.number);
  // For the next snapshot: it comes back when this one is made.
  if (name == preparation_lock && keep == Mode::none && !stopping_) {
    tasks_.spawn(fetch(preparation_lock));
  }
  // Nobody waits for it: without it names are only looked up again at each use.
  if (name == owners_lock && keep == Mode::none && !stopping_) tasks_.spawn(fetch(owners_lock));
  if (name == freeze_lock) careful_until_ = TimePoint{};
  if (keep == Mode::none) core_.cache.drop(name);
}

}  // namespace plumeria::fs
