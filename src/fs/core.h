// The lower layer that all parts of the file system share: the disk, log, cache and clerk, the
// store's parameters, the names of the locks, and the state of files that are in use on this mount.
//
// Invariant  dirty_bytes and dirty_runs are the sums over `files`, as of the last count_dirty().
// Ownership  FileSystem owns the Core, which borrows the layers below.
// Threads    The executor's.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/containers/number_set.h"
#include "base/coro/async.h"
#include "base/coro/shared_sync.h"
#include "base/number.h"
#include "cache/block_cache.h"
#include "cache/dirty_data.h"
#include "clerk/clerk.h"
#include "clerk/locks/deltas.h"
#include "disk/disk.h"
#include "format/inode.h"
#include "format/layout.h"
#include "format/log_record.h"
#include "format/superblock.h"
#include "fs/data/blocks/unflushed_overwrites.h"
#include "fs/operations.h"
#include "lock/lease_clock.h"
#include "lock/name.h"
#include "lock/open_locks.h"
#include "wal/log.h"

namespace plumeria::fs {

using cache::BlockRef;
using cache::LogPosition;
using cache::Transaction;
using clerk::Pin;
using clerk::Take;
using lock::LockClass;
using lock::LockName;
using lock::Mode;

inline LockName inode_lock(InodeNumber n) { return {LockClass::inode, raw(n)}; }
// Guards the inode's block while mounts hold byte ranges of its lock (fs/data/ranges/ranged_file.h).
inline LockName attribute_lock(InodeNumber n) { return {LockClass::attributes, raw(n)}; }
inline LockName open_lock(InodeNumber n) { return {LockClass::open, raw(n)}; }
// Held shared by a mount that is to be told when the directory is renamed (docs/protocol.md,
// "Renamed directories"). It is of the class open, because its holders answer tries.
inline LockName location_lock(InodeNumber n) {
  return {LockClass::open, lock::location_lock_bit | raw(n)};
}
// The inode of an open lock or a location lock.
inline InodeNumber inode_of(LockName name) { return InodeNumber{lock::inode_lock_of(name).number}; }
inline LockName alloc_group_lock(std::uint64_t n) { return {LockClass::alloc_group, n}; }
inline LockName slot_lock(std::uint32_t n) { return {LockClass::slot, n}; }
// Its holder looks for orphan lists that have no owner (docs/protocol.md, "Adopting orphan lists").
constexpr LockName adoption_lock{LockClass::slot, format::slot_limit};
constexpr LockName rename_lock{LockClass::rename, 0};
// Held shared by every mount, and exclusively by one that is the only mount (docs/protocol.md,
// "Alone"). No file has the inode number 0.
constexpr LockName presence_lock{LockClass::inode, 0};
// Held shared by every operation that changes what others may see, exclusively for the moment in
// which a snapshot is made (docs/protocol.md, "Snapshots").
constexpr LockName freeze_lock{LockClass::snapshot, 0};
// Held shared by every mount. A mount takes it exclusively before the freeze lock. Its revoke makes
// every mount write everything back while operations still go on, which keeps the freeze short.
constexpr LockName preparation_lock{LockClass::snapshot, 1};
// The locks of the two broadcasts (fs/broadcast.h), which have every mount free its removed files,
// and empty its log. The next number of each is its guard lock.
constexpr LockName reclaim_lock{LockClass::space, 0};
constexpr LockName trim_lock{LockClass::space, 2};

// The log space that one operation may need: the blocks of a directory's path, each split, and a
// few more.
constexpr std::uint64_t operation_log_bytes = 64u << 10;
// The log space needed to free a file. Each of its small blocks, its inode and its attributes may
// belong to a different allocation group.
constexpr std::uint64_t freeing_log_bytes = format::record_size_bound(format::small_count + 6);

// The time stamp of a change at `now` to an inode whose last stamp is `last`. A stamp that is a
// little ahead may come from another mount, and the new one must not fall below it. One that is
// further ahead comes from a clock that was wrong, and the present replaces it.
constexpr std::int64_t next_time_stamp(std::int64_t last, std::int64_t now) {
  return last >= now && last < now + lock::clock_difference_max.count() ? last + 1 : now;
}

// One exclusive pin for reads that are under way together; the last of them drops it.
struct ReadersPin {
  explicit ReadersPin(Executor& executor) : answered(executor) {}
  std::optional<Result<Pin>> pin;
  Event answered;
};

// What is known of changes that the disk has refused (fs/data/blocks/refusals.h).
struct Refusal {
  Error why;                     // of the last attempt
  TimePoint since;               // the first attempt
  TimePoint next_retry{};        // in the background
  std::uint32_t io_retries = 0;  // those after another error than Errc::no_space
};

// A regular file (or another inode) that is open here, or has data that the disk does not have yet.
struct FileState {
  InodeNumber inode{};
  cache::DirtyData dirty;
  std::uint64_t counted_bytes = 0, counted_runs = 0;  // what Core counts of `dirty`

  // Changes that the inode block does not show yet. The next commit logs them.
  std::optional<std::uint64_t> size;
  std::optional<std::int64_t> mtime, ctime;
  std::uint64_t segment = 0;   // given to the file, not in its inode yet
  bool left_inline = false;    // the inline data are in `dirty` or in the segment now
  bool cut_tail = false;       // the file shrank; the next commit frees what is past the end
  bool space_changed = false;  // holes were made or space was allocated
  bool has_holes = false;      // it may have holes that the inode does not show
  std::optional<std::uint64_t> space;  // bytes that its segment takes since, if the disk was asked
  bool data_written = false;           // data went to the segment ahead of the record
  std::uint64_t early_bytes = 0;       // the bytes of those data
  TimePoint dirty_since{};
  bool is_overdue = false;                     // a commit waits for its lock, which is in use
  bool was_read = false;                       // since the last fdatasync
  std::optional<std::uint64_t> promised_size;  // see FileSystem::promise_size()

  // For dirty transfer (fs/data/file/deltas.h).
  bool has_delta = false;        // the changes include those of a delta, which is still valid
  bool is_written_here = false;  // some of them were made on this mount
  bool has_unflushed = false;    // the disk has got changes of the file that no flush may cover
  TimePoint first_change{};      // of the oldest, on whichever mount
  LogPosition written_after{};   // the end of the log at the newest

  std::unique_ptr<Refusal> refusal;  // null unless the disk has refused the changes
  bool is_marked = false;            // the inode counts that refusal
  std::uint16_t loss_epoch = 0;      // the handles need no report of losses of earlier epochs

  // The generation of the inode that was opened. If the inode has another, it was reclaimed.
  std::uint64_t generation = 0;
  std::uint32_t handles = 0, writers = 0;
  std::uint32_t mappers = 0;  // those of the writers that can also read, and so be mapped
  std::uint32_t synchronous_writers = 0;  // those of the writers that have O_DSYNC or O_SYNC
  std::weak_ptr<ReadersPin> readers_pin;  // the newest
  bool may_be_linked = false;             // it never had a name, and may get one
  bool lost = false;   // dirty data were lost: Errc::io until the last handle is closed
  LogPosition last{};  // newest record of this inode

  // Called when the changes have been logged or lost. Core::count_dirty() must follow.
  void forget_changes() {
    dirty.clear();
    size.reset();
    mtime.reset();
    ctime.reset();
    space.reset();
    left_inline = cut_tail = space_changed = has_holes = data_written = is_overdue = false;
    has_delta = is_written_here = has_unflushed = false;
    early_bytes = 0;
    forget_refusal();
  }
  void forget_refusal() {
    refusal.reset();
    is_marked = false;
  }
  bool has_own_changes() const { return is_dirty() && (is_written_here || !has_delta); }
  // Whether a change has begun to rearrange the file on the disk, so that only a commit can end it.
  bool has_reached_disk() const {
    return segment != 0 || left_inline || cut_tail || space_changed || space || data_written;
  }
  bool is_dirty() const { return !dirty.empty() || size || mtime || ctime || data_written; }
  bool is_idle() const { return !is_dirty() && handles == 0 && !lost; }
};

class Allocator;
class DataCache;
class LoggedData;
class LostData;
class NewBlocks;
class Orphans;
class RangedFiles;

struct Core {
  World world;
  disk::VirtualDisk& disk;
  wal::Log& log;
  cache::BlockCache& cache;
  clerk::Clerk& clerk;
  format::Superblock superblock;
  lock::LeaseNumber lease{};
  std::uint32_t slot = 0;
  // Only FileSystem sets these. Every loop that waits must end when they say so.
  bool stopping = false;    // background tasks are to end
  bool lease_lost = false;  // implies `stopping`

  mutable std::int64_t last_now = 0;  // what now() has last returned

  Allocator* allocator = nullptr;
  DataCache* data_cache = nullptr;
  Orphans* orphans = nullptr;
  LoggedData* logged_data = nullptr;
  LostData* lost_data = nullptr;
  NewBlocks* new_blocks = nullptr;
  RangedFiles* ranged_files = nullptr;
  // A flush shared by files that are written back in parallel. The disk syncs many segments at once
  // faster than one by one.
  SharedSync shared_flush{world.executor, [this] { return disk.flush_retained(); }};

  absl::flat_hash_map<InodeNumber, std::unique_ptr<FileState>> files;
  // Inodes that were made here and whose lock was never released. No other mount can hold them.
  NumberSet<InodeNumber> never_shared;
  // Files for which the disk is known to hold zeros past the end (docs/format.md, "The tail"). That
  // is known only while this mount holds their lock.
  NumberSet<InodeNumber> clean_tails;
  UnflushedOverwrites unflushed_overwrites;
  std::uint64_t dirty_bytes = 0, dirty_runs = 0;
  // Files in the order in which they became dirty, for the flusher. An entry counts only while its
  // time equals the file's dirty_since.
  struct DirtySince {
    TimePoint since;
    InodeNumber inode;
  };
  std::deque<DirtySince> dirty_order;
  // Files whose contents were truncated to nothing since the flusher's last round began.
  std::vector<InodeNumber> emptied_files;
  std::uint64_t last_lock_request = 0;  // for Clerk::acquire_until_cancelled()

  // A read-only mount has no slot and gets only shared locks, so nothing ever becomes dirty.
  bool is_read_only() const { return clerk.join_result().is_read_only; }
  // The store's time. A small correction of the clock does not make it go back.
  std::int64_t now() const {
    const std::int64_t time = raw(world.clock.wall()) + clerk.join_result().wall_offset;
    return last_now = time < last_now ? next_time_stamp(last_now, time) : time;
  }
  // The time stamps of a change at `at`, by next_time_stamp().
  std::int64_t next_mtime(const format::InodeView& view, std::int64_t at) {
    const FileState* file = file_of(view);
    return next_time_stamp(file != nullptr && file->mtime ? *file->mtime : view.mtime_floor(), at);
  }
  std::int64_t next_ctime(const format::InodeView& view, std::int64_t at) {
    const FileState* file = file_of(view);
    return next_time_stamp(file != nullptr && file->ctime ? *file->ctime : view.ctime(), at);
  }
  // Sets the ctime in an inode's block. A deferred ctime follows, because write-back will log it.
  // Requires: commit_delta() has succeeded, or the new version would make the file's delta void.
  void touch_inode(MutableByteView block, std::int64_t at) {
    const format::InodeView view(block);
    const std::int64_t ctime = next_ctime(view, at);
    format::InodeEditor(block).ctime(ctime);
    FileState* file = file_of(view);
    CHECK(file == nullptr || !file->has_delta);
    if (file != nullptr && file->ctime) file->ctime = ctime;
  }
  void touch_directory(MutableByteView block, std::int64_t at) {
    format::InodeEditor(block).mtime(next_mtime(format::InodeView(block), at));
    touch_inode(block, at);
  }
  FileState* find_file(InodeNumber inode) {
    const auto entry = files.find(inode);
    return entry == files.end() ? nullptr : entry->second.get();
  }
  FileState& file(InodeNumber inode) {
    auto& state = files[inode];
    if (!state) {
      state = std::make_unique<FileState>();
      state->inode = inode;
    }
    return *state;
  }
  // Whether this mount has a copy of a delta of the file. Another mount may have the lock.
  bool keeps_delta(InodeNumber inode) const {
    return clerk.deltas().find(inode_lock(inode)) != nullptr;
  }
  // Whether changes of the file that were made or seen here may not have been committed.
  bool needs_commit(InodeNumber inode) {
    const FileState* state = find_file(inode);
    return (state != nullptr && state->is_dirty()) || keeps_delta(inode);
  }
  std::vector<InodeNumber> dirty_files() const {  // all that need a commit, in order
    std::vector<InodeNumber> dirty;
    for (const auto& [inode, state] : files) {
      if (state->is_dirty()) dirty.push_back(inode);
    }
    for (const auto& one : clerk.deltas().copies()) dirty.push_back(InodeNumber{one.first.number});
    std::ranges::sort(dirty);
    dirty.erase(std::unique(dirty.begin(), dirty.end()), dirty.end());
    return dirty;
  }
  void forget_if_idle(InodeNumber inode) {
    const auto entry = files.find(inode);
    if (entry != files.end() && entry->second->is_idle()) files.erase(entry);
  }
  // To be called before the change that makes a clean file dirty.
  void becomes_dirty(FileState& file) {
    file.dirty_since = world.clock.now();
    dirty_order.push_back({file.dirty_since, file.inode});
  }
  // To be called after each change of file.dirty.
  void count_dirty(FileState& file) {
    dirty_bytes += file.dirty.bytes() - file.counted_bytes;
    file.counted_bytes = file.dirty.bytes();
    dirty_runs += file.dirty.runs().size() - file.counted_runs;
    file.counted_runs = file.dirty.runs().size();
  }

  // The inode's block; Errc::stale if it is free. Requires: its lock is held.
  Task<Result<BlockRef>> load_inode(InodeNumber inode) {
    BlockRef here = find_inode(inode);
    return here ? Task<Result<BlockRef>>::ready(std::move(here)) : fetch_inode(inode);
  }
  // The inode's block, or an empty reference if load_inode() would wait or fail.
  BlockRef find_inode(InodeNumber inode) {
    BlockRef block = cache.find(format::inode_block(raw(inode)));
    return block && !is_gone(inode, *block) ? std::move(block) : BlockRef();
  }
  // Errc::stale if an earlier file of this number is still open here, as can happen after a lost
  // lease. Call it before touching data or adding a handle: requests come by number, and may mean
  // the earlier file.
  Status check_handles(const BlockRef& block) const {
    const format::InodeView view(block.bytes());
    const auto file = files.find(InodeNumber{view.number()});
    const std::uint64_t opened = file == files.end() ? 0 : file->second->generation;
    if (opened == 0 || opened == view.generation()) return {};
    return fail(Errc::stale, absl::StrCat("inode ", view.number()));
  }

 private:
  FileState* file_of(const format::InodeView& view) {
    return view.is_regular() ? find_file(InodeNumber{view.number()}) : nullptr;
  }
  Task<Result<BlockRef>> fetch_inode(InodeNumber inode) {
    auto block = co_await cache.get(format::inode_block(raw(inode)), inode_lock(inode));
    if (block && is_gone(inode, **block)) {
      co_return fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
    }
    co_return block;
  }
  bool is_gone(InodeNumber inode, const cache::Block& block) {
    CHECK(block.lock() == inode_lock(inode));
    return block.never_written() || format::InodeView(block.bytes()).is_free();
  }
};

// The attributes in the inode block, overlaid with the deferred changes in `file`, which may be
// null.
Attributes attributes_of(ByteView inode_block, const FileState* file);

}  // namespace plumeria::fs
