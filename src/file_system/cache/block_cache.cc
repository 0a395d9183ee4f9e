#include "file_system/cache/block_cache.h"

#include <algorithm>
#include <iterator>

#include "runtime/base/check.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/contents.h"
#include "virtual_disk/disk/discard_and_flush.h"

namespace plumeria::cache {
namespace {

constexpr std::size_t blocks_per_write = 128;                 // 512 KiB in one write
constexpr std::size_t blocks_per_batch = 2048;                // 8 MiB on their way at once
constexpr std::size_t neighbours_max = blocks_per_write / 2;  // on each side
constexpr std::uint64_t capacity_min = 64;                    // blocks
// Clean blocks stay whole in a sixteenth of the capacity. Dirty ones can always have a quarter.
constexpr std::uint64_t whole_divisor = 16, dirty_divisor = 4;
// So many referenced blocks may exceed the capacity. A prefetch has them only for a moment, and
// would otherwise empty a small cache.
constexpr std::uint64_t referenced_allowance = 512;

std::unexpected<Error> not_of(BlockId id, LockName lock) {
  return fail(Errc::corrupt,
              absl::StrCat(to_string(id), " (does not belong to ", to_string(lock), ")"));
}

template <class T>
Task<Status> store_result(Task<Result<T>> task, T* to) {
  CO_TRY(*to, co_await task);
  co_return Status();
}

}  // namespace

BlockRef::BlockRef(BlockCache* cache, Block* block) : cache_(cache), block_(block) {
  if (block_->references_++ == 0) cache_->referenced(block_);
}
BlockRef::BlockRef(const BlockRef& other) : cache_(other.cache_), block_(other.block_) {
  if (block_ != nullptr && block_->references_++ == 0) cache_->referenced(block_);
}
void BlockRef::release() {
  if (--block_->references_ == 0) cache_->unreferenced(block_);
}

BlockCache::BlockCache(World world, disk::VirtualDisk& disk, wal::Log& log, clerk::Clerk& clerk,
                       std::uint64_t capacity, format::Geometry geometry)
    : world_(world),
      disk_(disk),
      log_(log),
      clerk_(clerk),
      lease_(clerk.join_result().lease),
      capacity_(std::max(capacity, capacity_min)),
      geometry_(geometry),
      memory_({.max_blocks_per_chunk = 256, .largest_required_pool_block = format::block_size}),
      progress_(world.executor),
      checkpointing_(world.executor) {
  lru_.newer_ = lru_.older_ = &lru_;
}

BlockCache::~BlockCache() = default;

Block* BlockCache::enter(BlockId id, LockName lock) {
  auto owned = std::make_unique<Block>(&memory_);
  Block* block = owned.get();
  block->id_ = id;
  join_lock(block, lock);
  blocks_[id] = std::move(owned);
  note_growth();
  return block;
}

// Returns an empty reference if the block is not among the packed ones.
BlockRef BlockCache::unpack(BlockId id) {
  const std::optional<LockName> lock = packed_.lock_of(id);
  if (!lock) return {};
  rarely<"cache: a block is unpacked">();
  Block* block = enter(id, *lock);
  packed_.take(id, block->bytes_);
  return BlockRef(this, block);
}

// The index of the packed blocks cannot use memory that the pool has once had.
void BlockCache::note_growth() {
  peak_of_pool_ = std::max(peak_of_pool_, blocks_.size() + packed_.pages());
  const std::uint64_t taken = peak_of_pool_ + packed_.index_pages();
  if (taken <= peak_blocks_) return;
  peak_blocks_ = taken;
  if (growth_callback_) growth_callback_();
}

void BlockCache::join_lock(Block* block, LockName lock) {
  block->lock_ = lock;
  auto& siblings = by_lock_[lock];
  block->index_in_lock_ = siblings.size();
  siblings.push_back(block);
}

void BlockCache::leave_lock(Block* block) {
  auto siblings = by_lock_.find(block->lock_);
  siblings->second.back()->index_in_lock_ = block->index_in_lock_;
  siblings->second[block->index_in_lock_] = siblings->second.back();
  siblings->second.pop_back();
  if (siblings->second.empty()) by_lock_.erase(siblings);
}

void BlockCache::change_lock(Block* block, LockName lock) {
  leave_lock(block);
  join_lock(block, lock);
  block->needs_image_ = true;
}

// Takes the block out of all indexes; it dies now, or with its last reference.
void BlockCache::leave(Block* block) {
  CHECK(block->first_ == LogPosition::none && !block->writing_);
  leave_lock(block);
  auto entry = blocks_.find(block->id_);
  if (block->references_ == 0) {
    referenced(block);  // out of the list of the unreferenced
    blocks_.erase(entry);
  } else {
    block->dropped_ = true;
    (void)entry->second.release();  // Its last reference deletes it.
    blocks_.erase(entry);
  }
}

void BlockCache::referenced(Block* block) {
  if (block->newer_ == nullptr) return;
  block->newer_->older_ = block->older_;
  block->older_->newer_ = block->newer_;
  block->newer_ = block->older_ = nullptr;
  --lru_size_;
}

void BlockCache::unreferenced(Block* block) {
  if (block->dropped_) {
    delete block;
    return;
  }
  make_newest(block);
  evict();
}

void BlockCache::make_newest(Block* block) {
  block->older_ = lru_.older_;
  block->newer_ = &lru_;
  lru_.older_->newer_ = block;
  lru_.older_ = block;
  ++lru_size_;
}

// Packs the least recently used clean blocks, and evicts packed ones beyond the capacity.
void BlockCache::evict() {
  const auto has_too_many = [this] {
    return lru_size_ > capacity_ / whole_divisor + dirty_.size() || blocks_.size() > capacity_;
  };
  Block* next = lru_.newer_;
  for (int looked_at = 0; next != &lru_ && has_too_many() && looked_at < 64; ++looked_at) {
    Block* block = std::exchange(next, next->newer_);
    if (block->first_ != LogPosition::none || block->writing_) {
      // Dirty: to the other end, so that the next search does not meet it again.
      referenced(block);
      make_newest(block);
      continue;
    }
    packed_.put(block->id_, block->lock_, block->bytes());
    leave(block);
    note_growth();
  }
  const std::uint64_t most = capacity_ + std::min(blocks_.size() - lru_size_, referenced_allowance);
  while (packed_.pages() > 0 && blocks_.size() + packed_size() > most) {
    rarely<"cache: a block is evicted">();
    ++counters_.evictions;
    packed_.evict();
  }
}

BlockRef BlockCache::find(BlockId id) {
  const auto entry = blocks_.find(id);
  if (entry == blocks_.end()) return unpack(id);
  if (entry->second->loading_) return {};
  return BlockRef(this, entry->second.get());
}

std::optional<LockName> BlockCache::lock_of(BlockId id) const {
  const auto entry = blocks_.find(id);
  if (entry == blocks_.end()) return packed_.lock_of(id);
  return entry->second->lock_;
}

BlockRef BlockCache::create(BlockId id, LockName lock) {
  BlockRef block = lock_of(id) ? find(id) : BlockRef(this, enter(id, lock));
  CHECK(block);                                               // Nobody reads a free block.
  if (block->lock_ != lock) change_lock(block.block_, lock);  // It was free.
  return block;
}

void BlockCache::install(BlockId id, LockName lock, ByteView start) {
  CHECK(start.size() <= format::block_size);
  if (lock_of(id)) return;
  const BlockRef block(this, enter(id, lock));
  std::ranges::copy(start, MutableByteView(block.block_->bytes_).begin());
  const bool is_possible = !block->never_written() && geometry_.fits(block.bytes(), id);
  if (!is_possible || !check(block.bytes(), *block)) return leave(block.block_);
  if (read_callback_) read_callback_(*block);
}

Status BlockCache::check(ByteView bytes, const Block& as) const {
  const BlockId id = as.id_;
  TRY_STATUS(format::verify(bytes, id));
  TRY_STATUS(geometry_.check_size(bytes, id));
  // Under a wrong lock, the block would be of no use to its true owner.
  if (id.segment == format::directory_segment && format::owner_of(bytes) != as.lock_.number) {
    return not_of(id, as.lock_);
  }
  return format::check_contents(bytes, id);
}

// A process that was stopped past its lease can read what other mounts wrote since, which would not
// match what it has in memory. So a read counts only if the lease is known to have lasted.
Task<Status> BlockCache::confirm_lease() {
  while (!clerk_.lasts()) {
    rarely<"cache: the lease may have ended during a read">();
    if (clerk_.status().lost) co_return fail(Errc::lost);
    co_await sleep_for(world_, 20ms);
  }
  co_return Status();
}

Task<Result<BlockRef>> BlockCache::get(BlockId id, LockName lock) {
  BlockRef here = find(id);
  if (!here || here->lock() != lock) return fetch(id, lock);
  return Task<Result<BlockRef>>::ready(std::move(here));
}

Task<Result<BlockRef>> BlockCache::fetch(BlockId id, LockName lock) {
  while (lock_of(id)) {
    if (BlockRef here = find(id)) {
      if (here->lock_ != lock) co_return not_of(id, lock);
      co_return here;
    }
    co_await progress_.next();
  }
  BlockRef block(this, enter(id, lock));
  block.block_->loading_ = true;
  std::vector<BlockRef> run(1, block);
  CO_TRY_STATUS(co_await read_run(std::move(run)));
  co_return block;
}

Task<void> BlockCache::read_ahead(std::vector<Wanted> wanted) {
  std::sort(wanted.begin(), wanted.end(),
            [](const Wanted& a, const Wanted& b) { return a.id < b.id; });
  std::vector<std::vector<BlockRef>> runs;
  for (const Wanted& one : wanted) {
    if (lock_of(one.id)) continue;
    const auto follows = [&one](const std::vector<BlockRef>& run) {
      const BlockId last = run.back()->id();
      return run.size() < blocks_per_write && last.segment == one.id.segment &&
             last.number + 1 == one.id.number;
    };
    if (runs.empty() || !follows(runs.back())) runs.emplace_back();
    runs.back().push_back(BlockRef(this, enter(one.id, one.lock)));
    runs.back().back().block_->loading_ = true;
  }
  std::vector<Task<Status>> reads;
  for (std::vector<BlockRef>& run : runs) reads.push_back(read_run(std::move(run)));
  co_await gather(world_.executor, std::move(reads));
}

// Reads consecutive blocks that are marked `loading_`. Those that fail leave the cache, and the
// first error is returned.
Task<Status> BlockCache::read_run(std::vector<BlockRef> run) {
  counters_.reads += run.size();
  const BlockId first = run.front()->id();
  const disk::Address from{disk::Segment{first.segment}, geometry_.offset(first)};
  Bytes bytes;
  std::vector<std::uint64_t> recorded;
  std::vector<Task<Status>> reads;
  reads.push_back(
      store_result(disk_.read(from, run.size() * geometry_.stride(first.segment)), &bytes));
  reads.push_back(store_result(versions_.read(first, run.size()), &recorded));
  const Status read = co_await run_all(world_.executor, std::move(reads));
  bytes = geometry_.unpack(first.segment, std::move(bytes));
  Status status = co_await confirm_lease();
  if (!read) status = read;
  Status result = status;
  for (std::size_t i = 0; i < run.size(); ++i) {
    Block* block = run[i].block_;
    block->loading_ = false;
    Status good = status;
    if (good) {
      const ByteView one = ByteView(bytes).subspan(i * format::block_size, format::block_size);
      good = check(one, *block);
      if (good && !planted(Fault::lost_write_ignored)) {
        good = wal::check_version(block->id_, format::version_of(one), recorded[i]);
      }
      if (good) std::memcpy(MutableByteView(block->bytes_).data(), one.data(), one.size());
    }
    if (good && read_callback_ && !block->dropped_) read_callback_(*block);
    if (good) continue;
    if (!block->dropped_) leave(block);
    if (result) result = std::move(good);
  }
  progress_.notify_all();
  co_return result;
}

void BlockCache::drop(LockName lock) {
  packed_.drop(lock);
  const auto siblings = by_lock_.find(lock);
  if (siblings == by_lock_.end()) return;
  const std::vector<Block*> blocks = siblings->second;
  for (Block* block : blocks) leave(block);
}

// A dirty block displaces dozens of packed inodes, so it is better written early.
double BlockCache::pressure() const {
  const std::uint64_t clean = std::min(capacity_, packed_size() + capacity_ / whole_divisor);
  const std::uint64_t most = std::max({capacity_ - clean, capacity_ / dirty_divisor, capacity_min});
  return static_cast<double>(dirty_.size() + writing_.size()) / static_cast<double>(most);
}

std::size_t BlockCache::count(LockName lock) const {
  const auto siblings = by_lock_.find(lock);
  return packed_.count(lock) + (siblings == by_lock_.end() ? 0 : siblings->second.size());
}

std::vector<BlockId> BlockCache::recently_used(LockName lock, std::size_t max) const {
  constexpr int looks_max = 256;
  std::vector<BlockId> ids;
  const Block* block = lru_.older_;
  for (int looks = 0; block != &lru_ && ids.size() < max && looks < looks_max; ++looks) {
    if (block->lock_ == lock) ids.push_back(block->id_);
    block = block->older_;
  }
  return ids;
}

bool BlockCache::is_dirty(LockName lock) const {
  const auto siblings = by_lock_.find(lock);
  if (siblings == by_lock_.end()) return false;
  return std::any_of(siblings->second.begin(), siblings->second.end(), [](const Block* block) {
    return block->first_ != LogPosition::none || block->writing_;
  });
}

std::vector<LockName> BlockCache::locks_not_durable() const {
  std::vector<LockName> locks;
  for (const auto* blocks : {&dirty_, &writing_}) {
    for (const auto& [id, block] : *blocks) {
      if (block->last_ > log_.durable()) locks.push_back(block->lock_);
    }
  }
  return locks;
}

void BlockCache::changed(Block* block, LogPosition position) {
  clerk_.note_change(block->lock_);
  if (block->first_ == LogPosition::none) {
    block->first_ = position;
    dirty_[block->id_] = block;
    if (pressure() > 0.5 && pressure_callback_) pressure_callback_();
  }
  block->last_ = position;
  block->needs_image_ = false;
  if (std::exchange(newest_id_, block->id_) != block->id_) newest_other_record_ = newest_record_;
  newest_record_ = position;
}

Task<Status> BlockCache::write_back(LockName lock) {
  for (;;) {
    std::vector<BlockRef> blocks;
    bool writing = false;
    if (const auto siblings = by_lock_.find(lock); siblings != by_lock_.end()) {
      for (Block* block : siblings->second) {
        if (block->first_ != LogPosition::none) blocks.push_back(BlockRef(this, block));
        writing |= block->writing_;
      }
    }
    if (blocks.empty() && !writing) co_return Status();
    if (blocks.empty()) {
      co_await progress_.next();
      continue;
    }
    const auto is_new = [this](const BlockRef& one) { return one->last_record() > log_.durable(); };
    // One lock must not wait with another for a discard, which can take long.
    const bool gathers = discarding_.empty() && std::ranges::any_of(blocks, is_new);
    add_neighbours(blocks);
    Task<Status> writes =
        gathers ? write_together(std::move(blocks)) : write_blocks(std::move(blocks));
    CO_TRY_STATUS(co_await writes);
  }
}

// A mount that walks a tree revokes hundreds of locks with one message, and their inodes are
// usually adjacent. So they take a few writes, and their releases share a message too.
Task<Status> BlockCache::write_together(std::vector<BlockRef> blocks) {
  if (const std::shared_ptr<Gathered> joined = gathering_) {
    rarely<"cache: the blocks of several locks are written back together">();
    for (BlockRef& block : blocks) joined->blocks.push_back(std::move(block));
    co_await joined->written.next();
    co_return joined->status;
  }
  const auto own = gathering_ = std::make_shared<Gathered>(world_.executor);
  own->blocks = std::move(blocks);
  co_await yield_to(world_.executor);
  gathering_.reset();
  // write_blocks() would wait for itself if it got a block twice.
  std::vector<BlockRef> all = std::move(own->blocks);
  std::sort(all.begin(), all.end(),
            [](const BlockRef& a, const BlockRef& b) { return a->id() < b->id(); });
  const auto is_same = [](const BlockRef& a, const BlockRef& b) { return a.block_ == b.block_; };
  all.erase(std::unique(all.begin(), all.end(), is_same), all.end());
  own->status = co_await write_blocks(std::move(all));
  own->written.notify_all();
  co_return own->status;
}

Task<Status> BlockCache::write_once(const std::vector<BlockId>& ids) {
  std::vector<BlockRef> blocks;
  for (const BlockId id : ids) {
    if (dirty_.contains(id)) blocks.push_back(find(id));
  }
  return write_blocks(std::move(blocks));
}

Task<Status> BlockCache::begin_write_back(BlockId id) {
  const auto entry = dirty_.find(id);
  if (!disk_.traits().is_write_through || entry == dirty_.end()) return Task<Status>::ready();
  const Block& block = *entry->second;
  if (block.last_ <= log_.durable()) return Task<Status>::ready();
  rarely<"cache: a write-back begins ahead of its revoke">();
  if (!commits_itself(block)) return log_.make_durable(block.last_);
  return write_once(std::vector<BlockId>(1, id));
}

// A mount that takes a lock which was not used recently, for example to read what another has
// unpacked, usually takes the neighbouring ones next, so one write serves them all. That does not
// hold for blocks whose records are not durable yet: those are being worked on.
void BlockCache::add_neighbours(std::vector<BlockRef>& blocks) {
  const auto is_old = [this](const Block* block) { return block->last_ <= log_.durable(); };
  for (const BlockRef& block : blocks) {
    if (!is_old(block.block_)) return;
  }
  const BlockId here = blocks.front()->id();
  const LockName lock = blocks.front()->lock();  // its blocks are already in `blocks`
  const auto add = [&](BlockId id) {
    const auto entry = dirty_.find(id);
    if (entry == dirty_.end() || entry->second->writing_ || !is_old(entry->second)) return false;
    if (entry->second->lock_ != lock) blocks.push_back(BlockRef(this, entry->second));
    return true;
  };
  for (std::uint64_t i = 1; i <= neighbours_max; ++i) {
    if (!add({here.segment, here.number + i})) break;
  }
  for (std::uint64_t i = 1; i <= std::min<std::uint64_t>(neighbours_max, here.number); ++i) {
    if (!add({here.segment, here.number - i})) break;
  }
}

// Writes those of `blocks` that are dirty to their places: log first. A block whose copy is on its
// way already is waited for.
Task<Status> BlockCache::write_blocks(std::vector<BlockRef> blocks) {
  // All callers take the blocks in this order, so that two of them cannot deadlock.
  std::sort(blocks.begin(), blocks.end(),
            [](const BlockRef& a, const BlockRef& b) { return a->id() < b->id(); });
  std::vector<BlockRef> taken;
  std::vector<std::pair<BlockId, Bytes>> copies;  // each a run of consecutive blocks
  LogPosition last{};
  wal::Versions versions;
  for (BlockRef& reference : blocks) {
    Block* block = reference.block_;
    while (block->writing_ || is_being_discarded(block->id_)) co_await progress_.next();
    if (block->first_ == LogPosition::none) continue;
    const BlockId id = block->id_;
    const auto follows = [id](const std::pair<BlockId, Bytes>& run) {
      const std::size_t count = run.second.size() / format::block_size;
      return count < blocks_per_write && run.first.segment == id.segment &&
             run.first.number + count == id.number;
    };
    if (copies.empty() || !follows(copies.back())) copies.emplace_back(id, Bytes());
    Bytes& run = copies.back().second;
    const ByteView bytes = block->bytes_;
    run.insert(run.end(), bytes.begin(), bytes.end());
    format::seal(MutableByteView(run).last(format::block_size), id);
    versions.emplace(id, block->version());
    block->writing_ = true;
    block->needs_image_ = true;
    block->first_writing_ = std::exchange(block->first_, LogPosition::none);
    dirty_.erase(block->id_);
    writing_[block->id_] = block;
    last = std::max(last, block->last_);
    taken.push_back(reference);
  }
  Status status;
  const bool skips_log = taken.size() == 1 && commits_itself(*taken.front());
  // Durable records need no further flush: theirs also covered the file data written before them.
  const bool syncs_log =
      last > log_.durable() && !skips_log && !planted(Fault::release_before_flush);
  std::vector<disk::Write> writes = writes_of(std::move(copies));
  bool are_written = false;
  if (syncs_log) {
    std::vector<disk::Write> along;
    if (log_.takes_writes_along()) {
      along = wal::version_writes(versions);
      along.insert(along.end(), writes.begin(), writes.end());
    }
    const Result<bool> synced = co_await log_.sync_before(last, std::move(along));
    if (!synced) status = fail(synced.error());
    are_written = synced && *synced;
  }
  if (status && !are_written) {
    Task<Status> writing = disk::write_all(world_.executor, disk_, std::move(writes), lease_,
                                           disk::Durability::logged);
    status = co_await versions_.record(std::move(versions), std::move(writing));
  }
  if (status && skips_log) committed_in_place_ = std::max(committed_in_place_, last);
  for (BlockRef& reference : taken) {
    Block* block = reference.block_;
    block->writing_ = false;
    writing_.erase(block->id_);
    if (status) {
      unflushed_.push_back(block->first_writing_);
    } else {
      block->first_ = block->first_writing_;
      dirty_[block->id_] = block;
    }
    block->first_writing_ = LogPosition::none;
  }
  progress_.notify_all();
  co_return status;
}

// Whether writing the block in place takes the disk from one consistent state to the next, so that
// its records need not be durable first.
bool BlockCache::commits_itself(const Block& block) const {
  if (planted(Fault::block_before_log)) return true;
  return disk_.traits().is_write_through && block.id_ == newest_id_ &&
         newest_other_record_ <= committed();
}

std::vector<disk::Write> BlockCache::writes_of(std::vector<std::pair<BlockId, Bytes>> copies) {
  std::vector<disk::Write> writes;
  for (auto& [first, run] : copies) {
    counters_.writes += run.size() / format::block_size;
    const disk::Address to{disk::Segment{first.segment}, geometry_.offset(first)};
    writes.push_back({to, SharedBytes(geometry_.pack(first.segment, std::move(run)))});
  }
  return writes;
}

void BlockCache::freed(const BlockRef& reference, LockName alloc_group) {
  Block* block = reference.block_;
  if (block->first_ == LogPosition::none && !block->writing_) return leave(block);
  rarely<"cache: a block is freed before it is in place">();
  change_lock(block, alloc_group);
}

LogPosition BlockCache::lowest_needed() const {
  LogPosition lowest = wal::next(log_.end());
  for (const auto& [id, block] : dirty_) lowest = std::min(lowest, block->first_);
  for (const auto& [id, block] : writing_) lowest = std::min(lowest, block->first_writing_);
  for (LogPosition position : unflushed_) lowest = std::min(lowest, position);
  return lowest;
}

Task<Status> BlockCache::checkpoint() {
  auto guard = co_await checkpointing_.lock();
  std::vector<BlockRef> all;
  all.reserve(dirty_.size());
  for (const auto& [id, block] : dirty_) all.push_back(BlockRef(this, block));
  for (std::size_t from = 0; from < all.size(); from += blocks_per_batch) {
    const std::size_t to = std::min(all.size(), from + blocks_per_batch);
    std::vector<BlockRef> batch(all.begin() + from, all.begin() + to);
    CO_TRY_STATUS(co_await write_blocks(std::move(batch)));
  }
  all.clear();
  co_await record_versions();
  // The flush covers what was acknowledged before it begins. Later writes wait for the next
  // checkpoint, and so do later records that hold data and change no block.
  const std::size_t covered = unflushed_.size();
  const LogPosition end = log_.end();
  if (checkpoint_callback_) CO_TRY_STATUS(co_await checkpoint_callback_());
  if (!planted(Fault::trim_before_flush)) CO_TRY_STATUS(co_await disk_.flush());
  unflushed_.erase(unflushed_.begin(), unflushed_.begin() + covered);
  const LogPosition last = std::min(end, wal::before(lowest_needed()));
  if (last > log_.trimmed()) CO_TRY_STATUS(co_await log_.trim(last));
  co_return Status();
}

Task<Status> BlockCache::empty_log() {
  const LogPosition end = log_.end();
  if (log_.durable() < end) CO_TRY_STATUS(co_await log_.sync(end));
  while (log_.trimmed() < end) {
    CO_TRY_STATUS(co_await checkpoint());
    // A block that a revoke was writing meanwhile is left for the next checkpoint.
    if (log_.trimmed() < end) co_await sleep_for(world_, 1ms);
  }
  co_return co_await log_.forget_trimmed();
}

Task<Status> BlockCache::discard(std::vector<BlockRun> runs) {
  std::vector<disk::ByteRun> ranges;
  for (const BlockRun& run : runs) {
    discarding_.emplace(run.first, run.count);
    const disk::Address from{disk::Segment{run.first.segment}, geometry_.offset(run.first)};
    ranges.push_back({from, run.count * geometry_.stride(run.first.segment)});
  }
  const Status done =
      co_await disk::discard_and_flush(world_.executor, disk_, std::move(ranges), lease_);
  for (const BlockRun& run : runs) discarding_.erase(run.first);
  progress_.notify_all();
  co_return done;
}

bool BlockCache::is_being_discarded(BlockId id) const {
  const auto after = discarding_.upper_bound(id);
  if (after == discarding_.begin()) return false;
  const auto& [first, count] = *std::prev(after);
  return first.segment == id.segment && id.number < first.number + count;
}

BlockCacheStatus BlockCache::status() const {
  BlockCacheStatus status = counters_;
  status.blocks = blocks_.size() + packed_size();
  status.dirty = dirty_.size() + writing_.size();
  return status;
}

MutableByteView Transaction::edit(const BlockRef& block) {
  CHECK(block);
  for (Edit& edit : edits_) {
    if (edit.block.block_ == block.block_) return edit.block.block_->bytes_;
  }
  CHECK(!block.block_->loading_ && !block.block_->dropped_);
  edits_.push_back({block, BlockBytes(&cache_.memory_, &block.block_->bytes_), {}});
  return block.block_->bytes_;
}

BlockRef Transaction::create(BlockId id, LockName lock) {
  const BlockRef former = cache_.find(id);
  const LockName free_under = former ? former->lock() : lock;
  BlockRef block = cache_.create(id, lock);
  const std::size_t before = edits_.size();
  edit(block);
  if (edits_.size() > before) edits_.back().free_under = free_under;
  return block;
}

Transaction::~Transaction() {
  for (Edit& edit : edits_) {
    edit.block.block_->bytes_ = std::move(edit.before);
    if (edit.free_under) cache_.freed(edit.block, *edit.free_under);
  }
}

Result<LogPosition> Transaction::commit(wal::Reservation& reservation) {
  for (std::size_t i = 0; cache_.inode_callback_ && i < edits_.size(); ++i) {
    if (edits_[i].block->id().segment != format::inode_segment) continue;
    cache_.inode_callback_(*this, std::as_const(edits_[i].before), edits_[i].block.bytes());
  }
  const bool has_data = follows_data_ || !record_.empty();
  std::vector<Block*> changed;
  changed.reserve(edits_.size());
  for (Edit& edit : edits_) {
    Block* block = edit.block.block_;
    const std::uint64_t before = format::version_of(edit.before);
    if (block->bytes_ == edit.before) continue;
    if (format::version_of(block->bytes_) == before) {
      format::set_version(block->bytes_, before + 1);
    }
    if (format::version_of(block->bytes_) <= before) {
      return fail(Errc::corrupt, to_string(block->id_) + " (newer than its allocation group)");
    }
    const bool follows = format::version_of(block->bytes_) == before + 1 && before != 0;
    const bool image = !follows || (block->needs_image_ && !planted(Fault::delta_without_image));
    if (image) {
      record_.add_image(block->id_, block->bytes_);
    } else {
      record_.add_delta(block->id_, edit.before, block->bytes_);
    }
    changed.push_back(block);
  }
  if (record_.empty()) {
    edits_.clear();
    return cache_.log_.end();
  }
  TRY(const LogPosition position, cache_.log_.append(record_.view(), reservation));
  for (Block* block : changed) cache_.changed(block, position);
  // File data count as another block: no inode may take the shortcut ahead of them.
  if (has_data && !planted(Fault::inode_before_logged_data)) {
    cache_.newest_record_ = cache_.newest_other_record_ = position;
  }
  edits_.clear();
  return position;
}

}  // namespace plumeria::cache
