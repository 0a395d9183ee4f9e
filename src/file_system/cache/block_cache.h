// Metadata blocks in memory, each under the one lock that covers it, and the Transactions that
// change them.
//
// A block is kept in its on-disk form. It enters the cache by get() (read and verified) or create()
// (known to be free). A Transaction changes it and logs the difference. It is written in place
// after its log record is durable and before its lock is released. It leaves by drop() when its
// lock is released, or by eviction when it is clean and has no BlockRef. Of such blocks only the
// most recently used stay whole. The others are packed (cache/packed_blocks.h) until needed.
//
// Images     A block's first record after it entered the cache, and after each start of a
//            write-back, is a full image (docs/design/log.md, "Versions"). Call that record
//            `first`. The records from `first` on suffice to rebuild the block, so the log can be
//            trimmed up to the lowest `first` of all blocks that are not yet in place and flushed.
// Shortcut   On a write-through disk, a block goes in place without a sync of the log if no other
//            block has changed since the last durable state (docs/design/locks.md, "Revoke").
// Invariant  A block is dirty only while this mount holds its lock exclusively.
// Ownership  Borrows the disk, the log and the clerk, which outlive it.
// Threads    The executor's. Transactions do not wait, so they are atomic for everyone else.
// Errors     Errc::corrupt from get() names a block that is damaged, has lost a write, or belongs
//            to another lock. Failed writes leave blocks dirty.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>
#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <cstring>
#include <memory>
#include <memory_resource>
#include <utility>
#include <vector>

#include "file_system/cache/packed_blocks.h"
#include "file_system/cache/recorded_versions.h"
#include "file_system/wal/log.h"
#include "lock_service/clerk/clerk.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/block.h"
#include "schema/format/geometry.h"
#include "schema/format/log_record.h"
#include "schema/lock/name.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::cache {

using format::BlockId;
using lock::LockName;
using wal::LogPosition;

class BlockCache;
class Transaction;

// The memory that a cached block takes, with its bookkeeping, in bytes.
constexpr std::uint64_t block_memory = format::block_size + 256;

// The bytes of a block, from a memory pool. (A std::pmr::vector would copy them one by one.)
class BlockBytes {
 public:
  explicit BlockBytes(std::pmr::memory_resource* memory) : BlockBytes(memory, nullptr) {}
  // Copies `from`, or is all zeros if that is null.
  BlockBytes(std::pmr::memory_resource* memory, const BlockBytes* from)
      : memory_(memory), at_(static_cast<std::byte*>(memory->allocate(format::block_size))) {
    if (from == nullptr) {
      std::memset(at_, 0, format::block_size);
    } else {
      std::memcpy(at_, from->at_, format::block_size);
    }
  }
  BlockBytes(BlockBytes&& other) noexcept
      : memory_(other.memory_), at_(std::exchange(other.at_, nullptr)) {}
  BlockBytes& operator=(BlockBytes&& other) noexcept {
    std::swap(memory_, other.memory_);
    std::swap(at_, other.at_);
    return *this;
  }
  ~BlockBytes() {
    if (at_ != nullptr) memory_->deallocate(at_, format::block_size);
  }
  operator ByteView() const { return {at_, format::block_size}; }
  operator MutableByteView() { return {at_, format::block_size}; }
  bool operator==(const BlockBytes& other) const {
    return std::memcmp(at_, other.at_, format::block_size) == 0;
  }

 private:
  std::pmr::memory_resource* memory_;
  std::byte* at_;
};

// One cached block. Only BlockCache and Transaction change it.
class Block {
 public:
  BlockId id() const { return id_; }
  LockName lock() const { return lock_; }
  explicit Block(std::pmr::memory_resource* memory) : bytes_(memory) {}
  ByteView bytes() const { return bytes_; }
  std::uint64_t version() const { return format::version_of(bytes_); }
  LogPosition last_record() const { return last_; }  // none: not changed since it entered
  bool never_written() const { return format::type_of(bytes_) == format::BlockType::none; }

 private:
  friend class BlockCache;
  friend class BlockRef;
  friend class Transaction;

  BlockId id_;
  LockName lock_;
  BlockBytes bytes_;
  std::uint32_t references_ = 0;
  bool loading_ = false;
  bool writing_ = false;         // a copy is on its way to the disk
  bool needs_image_ = true;      // the next record must be an image
  bool dropped_ = false;         // no longer in the cache; dies with its last reference
  LogPosition first_{};          // lowest record since the last write-back began; none: clean
  LogPosition first_writing_{};  // `first_` of the copy that is being written
  LogPosition last_{};           // newest record
  std::size_t index_in_lock_ = 0;
  Block* newer_ = nullptr;  // least-recently-used list of the unreferenced
  Block* older_ = nullptr;
};

// Keeps a block in memory. Not thread-safe.
class BlockRef {
 public:
  BlockRef() = default;
  BlockRef(const BlockRef& other);
  BlockRef(BlockRef&& other) noexcept
      : cache_(other.cache_), block_(std::exchange(other.block_, nullptr)) {}
  BlockRef& operator=(BlockRef other) noexcept {
    std::swap(cache_, other.cache_);
    std::swap(block_, other.block_);
    return *this;
  }
  ~BlockRef() {
    if (block_ != nullptr) release();
  }
  explicit operator bool() const { return block_ != nullptr; }
  const Block* operator->() const { return block_; }
  const Block& operator*() const { return *block_; }
  ByteView bytes() const { return block_->bytes(); }

 private:
  friend class BlockCache;
  friend class Transaction;
  BlockRef(BlockCache* cache, Block* block);
  void release();
  BlockCache* cache_ = nullptr;
  Block* block_ = nullptr;
};

// Consecutive blocks of one segment.
struct BlockRun {
  BlockId first;
  std::uint64_t count = 0;
  friend bool operator==(const BlockRun&, const BlockRun&) = default;
};

struct BlockCacheStatus {
  std::uint64_t blocks = 0;  // the memory in use, in whole blocks
  // In blocks. `dirty` includes those that are being written. The other three are running totals.
  std::uint64_t dirty = 0, reads = 0, writes = 0, evictions = 0;
};

class BlockCache {
 public:
  // `capacity` is in whole blocks. Beyond it clean ones are evicted; for dirty ones see pressure().
  BlockCache(World world, disk::VirtualDisk& disk, wal::Log& log, clerk::Clerk& clerk,
             std::uint64_t capacity, format::Geometry geometry);
  ~BlockCache();
  BlockCache(const BlockCache&) = delete;
  BlockCache& operator=(const BlockCache&) = delete;

  // Returns the block, reading and verifying it if it is not cached. A cached block costs no
  // coroutine (see Task::ready). Requires: its lock is held. Errc::lost if the lease ended during
  // the read.
  Task<Result<BlockRef>> get(BlockId id, LockName lock);
  // Reads the blocks that are not cached, consecutive ones in one read. Damage and read errors are
  // left for get() to report. Requires: their locks are held until it returns.
  struct Wanted {
    BlockId id;
    LockName lock;
  };
  Task<void> read_ahead(std::vector<Wanted> blocks);
  // Succeeds if the lease has lasted until now, so that what was read from the disk before is
  // valid. Waits while that is uncertain; Errc::lost if the lease ended. This is needed because the
  // disk fences writes, but not reads.
  Task<Status> confirm_lease();
  // The block if it is cached, else an empty reference. Never waits.
  BlockRef find(BlockId id);
  // The lock under which the block is cached or being read, if it is.
  std::optional<LockName> lock_of(BlockId id) const;
  // Returns a free block without reading it, since its old content does not matter. If it was not
  // cached it is all zeros. The transaction that takes it into use formats it with a version above
  // the version floor of its allocation group (docs/design/log.md, "Versions").
  BlockRef create(BlockId id, LockName lock);
  // Takes a block that another mount has sent, as if it had been read. `start` is the block without
  // its trailing zeros. Does nothing if it is damaged, or the block is cached. Requires: its lock
  // is held, and the disk has the same block.
  void install(BlockId id, LockName lock, ByteView start);
  // The callback gets each block that was read or installed, before anybody else does.
  using OnRead = absl::AnyInvocable<void(const Block&)>;
  void on_read(OnRead callback) { read_callback_ = std::move(callback); }
  // The callback gets each inode that a transaction has edited, as it was before and as it is now.
  // It runs at the start of the commit, and may edit further blocks.
  using OnInodeEdit = absl::AnyInvocable<void(Transaction&, ByteView before, ByteView after)>;
  void on_inode_edit(OnInodeEdit callback) { inode_callback_ = std::move(callback); }

  // Syncs the log for all dirty blocks under `lock` and writes them in place. On return the writes
  // are acknowledged, but not flushed.
  //
  // If the blocks' records are already durable, up to 128 neighbouring dirty blocks of other locks
  // go along in the same write. A mount that reads a tree which another has just unpacked asks for
  // their locks next. Otherwise the blocks of all locks that are written back in the same turn of
  // the executor go together.
  Task<Status> write_back(LockName lock);
  // Writes those of the blocks in place that are dirty now. They may be dirty again on return.
  Task<Status> write_once(const std::vector<BlockId>& ids);
  // On a write-through disk, makes the first of the round trips that write_back() would need for
  // the block: its write in place if it may take the shortcut, and otherwise the sync of the log.
  // Does nothing on other disks, or if the block is clean or its records are durable.
  Task<Status> begin_write_back(BlockId id);
  // Removes all blocks under `lock` from the cache. Requires: none of them is dirty.
  void drop(LockName lock);

  // Call after the transaction that freed `block`, with the lock of its allocation group pinned. A
  // block that is not in place yet moves under that lock and is written back like any other, unless
  // create() reuses it first. Nobody needs its content, but its records are in the log, and a
  // replay must neither miss their base nor write them over the next owner's. Writing it before it
  // is freed would cost a sync of the log for each block.
  void freed(const BlockRef& block, LockName alloc_group);

  // No crash can undo a record up to this one: it is durable, or its only block is in place.
  LogPosition committed() const { return std::max(log_.durable(), committed_in_place_); }

  // Writes everything dirty back, flushes, and trims the log as far as that allows.
  Task<Status> checkpoint();
  // Each checkpoint runs the callback, which must put the file data of all records so far in place.
  using OnCheckpoint = absl::AnyInvocable<Task<Status>()>;
  void on_checkpoint(OnCheckpoint callback) { checkpoint_callback_ = std::move(callback); }
  // Brings the version table up to date (cache/recorded_versions.h). To be called often.
  Task<void> record_versions() { return versions_.write_batch(); }
  // Makes checkpoints until no replay can see a record that was logged before the call.
  Task<Status> empty_log();
  // Discards free blocks durably. They may be taken into use meanwhile, and their writes in place
  // then wait. Requires: no log has a record of them, and their allocation group is pinned
  // (docs/design/space.md, "Discarding metadata").
  Task<Status> discard(std::vector<BlockRun> runs);

  std::size_t count(LockName lock) const;  // cached blocks under `lock`
  // Up to `max` unreferenced blocks under `lock` that were used a moment ago, the newest first.
  std::vector<BlockId> recently_used(LockName lock, std::size_t max) const;
  bool is_dirty(LockName lock) const;
  // The dirty blocks, as a fraction of how many there may be. Callers that are about to change
  // blocks wait while it is 1 or more. The callback runs when it rises while above one half, inside
  // the change, so it may only post.
  double pressure() const;
  void on_pressure(Callback callback) { pressure_callback_ = std::move(callback); }
  // The most memory that was in use, in whole blocks; it stays with the cache. The callback runs
  // whenever that number has grown, and must not call anything else of the cache.
  std::uint64_t peak_blocks() const { return peak_blocks_; }
  void on_growth(Callback callback) { growth_callback_ = std::move(callback); }
  // The locks under which something was changed whose record is not durable.
  std::vector<LockName> locks_not_durable() const;
  BlockCacheStatus status() const;

 private:
  friend class BlockRef;
  friend class Transaction;

  // The blocks of the locks that are written back together.
  struct Gathered {
    explicit Gathered(Executor& executor) : written(executor) {}
    std::vector<BlockRef> blocks;
    Event written;
    Status status;
  };

  Block* enter(BlockId id, LockName lock);
  BlockRef unpack(BlockId id);
  std::uint64_t packed_size() const { return packed_.pages() + packed_.index_pages(); }
  void note_growth();
  Task<Result<BlockRef>> fetch(BlockId id, LockName lock);
  Status check(ByteView bytes, const Block& as) const;
  Task<Status> read_run(std::vector<BlockRef> run);
  void leave(Block* block);
  void join_lock(Block* block, LockName lock);
  void leave_lock(Block* block);
  void change_lock(Block* block, LockName lock);
  void unreferenced(Block* block);
  void referenced(Block* block);
  void make_newest(Block* block);
  void evict();
  void changed(Block* block, LogPosition position);
  void add_neighbours(std::vector<BlockRef>& blocks);
  Task<Status> write_together(std::vector<BlockRef> blocks);
  Task<Status> write_blocks(std::vector<BlockRef> blocks);
  bool commits_itself(const Block& block) const;
  std::vector<disk::Write> writes_of(std::vector<std::pair<BlockId, Bytes>> copies);
  LogPosition lowest_needed() const;
  bool is_being_discarded(BlockId id) const;

  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  lock::LeaseNumber lease_;
  std::uint64_t capacity_;
  format::Geometry geometry_;
  RecordedVersions versions_{world_, disk_, lease_};
  // The pool for the blocks' bytes. On the general heap, small long-lived allocations between them
  // would keep the heap from shrinking (measured: four times the memory in use). Declared before
  // the members that hold blocks, because it must outlive them.
  std::pmr::unsynchronized_pool_resource memory_;
  PackedBlocks packed_{memory_};  // none of them is in `blocks_`
  absl::flat_hash_map<BlockId, std::unique_ptr<Block>> blocks_;
  absl::flat_hash_map<LockName, std::vector<Block*>> by_lock_;
  absl::btree_map<BlockId, Block*> dirty_;  // ordered: written back in this order
  absl::btree_map<BlockId, Block*> writing_;
  absl::btree_map<BlockId, std::uint64_t> discarding_;  // runs: first block and count
  std::vector<LogPosition> unflushed_;  // `first` of blocks in place but not flushed
  Block lru_{&memory_};                 // anchor: newer_ is the oldest, older_ the newest
  std::uint64_t lru_size_ = 0;
  Event progress_;  // a block was loaded, or a write or discard ended
  Mutex checkpointing_;
  std::shared_ptr<Gathered> gathering_;  // while further locks may join
  // The block that changed last, its newest record, and the newest record of any other block.
  BlockId newest_id_{};
  LogPosition newest_record_{}, newest_other_record_{};
  LogPosition committed_in_place_{};  // All records up to this one are durable or in place.
  BlockCacheStatus counters_;
  std::uint64_t peak_blocks_ = 0, peak_of_pool_ = 0;
  Callback pressure_callback_, growth_callback_;
  OnRead read_callback_;
  OnInodeEdit inode_callback_;
  OnCheckpoint checkpoint_callback_;
};

// An atomic change of several blocks, in memory and in the log. Undone by the destructor unless
// committed.
//
// Requires: the locks of all edited blocks are held exclusively, and nothing waits between
// construction and commit.
class Transaction {
 public:
  explicit Transaction(BlockCache& cache) : cache_(cache) { edits_.reserve(usual_edits); }
  Transaction(const Transaction&) = delete;
  Transaction& operator=(const Transaction&) = delete;
  ~Transaction();

  // The block's bytes, to be changed until commit. The version grows by itself, unless the editor
  // formats the block anew.
  MutableByteView edit(const BlockRef& block);
  // As BlockCache::create(), for a block that is free under one lock and will be used under `lock`.
  // Without a commit it returns to the former lock.
  BlockRef create(BlockId id, LockName lock);
  // These add file data to the record: the whole small block with this number, or any bytes for an
  // address of the disk (fs/data/file/logged_data.h).
  void log_data(std::uint64_t number, ByteView block) { record_.add_data(number, block); }
  void log_data(disk::Address at, ByteView data) {
    record_.add_data_range(raw(at.segment), at.offset, data);
  }
  // Says that the record exposes file data which the disk may not have yet.
  void follow_data() { follows_data_ = true; }

  // Logs all differences as one record, in the log space of `reservation`, and returns its
  // position. The record is durable only after a sync of the log. If there are no differences, logs
  // nothing and returns log.end(). Errc::corrupt if a block was formatted with a version that it
  // has had before. After an error the destructor undoes the edits.
  Result<LogPosition> commit(wal::Reservation& reservation);

 private:
  struct Edit {
    BlockRef block;
    BlockBytes before;
    std::optional<LockName> free_under;  // of create()
  };
  static constexpr std::size_t usual_edits = 8;
  BlockCache& cache_;
  std::vector<Edit> edits_;
  format::RecordBuilder record_;
  bool follows_data_ = false;
};

}  // namespace plumeria::cache
