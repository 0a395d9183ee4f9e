#include "fs/data/ranges/ranged_file.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/log/log.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "clerk/ranges/file_ranges.h"
#include "fs/data/blocks/data_steps.h"
#include "fs/data/blocks/data_writer.h"
#include "fs/data/blocks/refusals.h"
#include "fs/xattr/xattr_blocks.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;

// Each commit of the times takes the attribute lock from another writer.
constexpr Duration ranged_times_wait = 5s;

bool overlaps_any(const std::vector<lock::Range>& ranges, lock::Range other) {
  return std::ranges::any_of(ranges, [other](lock::Range range) { return range.overlaps(other); });
}

}  // namespace

// Below small_limit the tail may lie in a small block, and clearing it would write to bytes of
// another range.
bool suits_ranges(const InodeView& view) {
  return view.is_regular() && view.data_segment() != 0 && view.size() >= format::small_limit &&
         (view.mode() & (S_ISUID | S_ISGID)) == 0;
}

Task<RangedFile::Turn> RangedFile::take_turn(Mode mode) {
  const std::uint64_t count = mode == Mode::exclusive ? turns_max : 1;
  co_await turns_.acquire(count);
  co_return Turn(turns_, count);
}

// ---- The inode ----

std::uint64_t RangedFile::size() const { return size_of(inode_.bytes(), core_.find_file(number_)); }

Task<Status> RangedFile::load(bool has_end) {
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(attribute_lock(number_), Mode::shared));
  const Status loaded = co_await load_locked(has_end);
  evict_inode();
  co_return loaded;
}

Task<Status> RangedFile::load_locked(bool has_end) {
  CO_TRY(BlockRef block,
         co_await core_.cache.get(format::inode_block(raw(number_)), inode_lock(number_)));
  const InodeView view(block.bytes());
  if (!inode_) {
    bool suits = !block->never_written() && suits_ranges(view);
    if (suits && view.xattr_block() != 0) {
      CO_TRY(const auto capabilities, co_await load_xattr(core_, block, capability_name));
      suits = !capabilities;
    }
    is_suited_ = suits;
  }
  if (!inode_ || !planted(Fault::range_size_not_reloaded)) adopt(std::move(block));
  if (has_end) knows_size_ = true;
  co_return Status();
}

// The block is dirty only if the lease was lost before it could be written.
void RangedFile::evict_inode() {
  const LockName name = inode_lock(number_);
  if (!core_.cache.is_dirty(name)) core_.cache.drop(name);
}

// A stamp that has changed is another writer's, and ours must not fall below it. One that has not
// changed is replaced whatever it is, because a user may have set it.
void RangedFile::adopt(BlockRef fresh) {
  FileState* file = core_.find_file(number_);
  if (has_changes() && file != nullptr && file->mtime && file->ctime) {
    const InodeView before(inode_.bytes()), after(fresh.bytes());
    if (after.mtime() != before.mtime()) file->mtime = std::max(*file->mtime, after.mtime() + 1);
    if (after.ctime() != before.ctime()) file->ctime = std::max(*file->ctime, after.ctime() + 1);
  }
  inode_ = std::move(fresh);
}

void RangedFile::ranges_released() {
  const clerk::FileRangeCore& ranges = core_.clerk.file_ranges().core();
  const Mode of_end = ranges.held(inode_lock(number_), end_of_file);
  if (of_end == Mode::none) knows_size_ = false;
  if (of_end != Mode::exclusive) core_.clean_tails.erase(number_);
  if (ranges.held(inode_lock(number_), lock::all_bytes) == Mode::none) inode_ = BlockRef();
}

// ---- Writes ----

Task<Status> RangedFile::write(std::uint64_t offset, SharedBytes data) {
  const std::uint64_t end = offset + data.size();
  const lock::Range bytes{offset, end > size() ? lock::last_byte : end - 1};
  const Status written = co_await write_data(core_, inode_, offset, std::move(data));
  // The tail may have been cleared in part, which also needs a flush before the end is released.
  if (!written) touch(core_, core_.file(number_), InodeView(inode_.bytes()));
  if (!changed_) times_due_ = core_.world.clock.now() + ranged_times_wait;
  changed_ = lock::hull(changed_.value_or(bytes), bytes);
  ++writes_;
  co_return written;
}

bool RangedFile::is_much_dirty() const {
  const FileState* file = core_.find_file(number_);
  return has_changes() && file != nullptr && wants_early_write(inode_.bytes(), *file);
}

bool RangedFile::is_too_dirty(std::uint64_t length) const {
  return is_much_dirty() &&
         !may_write_meanwhile(core_, inode_.bytes(), *core_.find_file(number_), 0, length);
}

Task<Status> RangedFile::write_early() {
  const auto guard = co_await sending_.lock();
  co_await yield_to(core_.world.executor);  // The writer's reply goes first.
  if (!is_much_dirty() || core_.lease_lost) co_return Status();
  FileState& file = core_.file(number_);
  co_return co_await write_runs(core_, file, inode_, file.dirty);
}

// ---- Commits ----

Task<Status> RangedFile::commit() {
  return commit_or_give_up(std::vector<lock::Range>(1, lock::all_bytes), /*is_leaving=*/false);
}

Task<Status> RangedFile::commit_leaving(std::vector<lock::Range> leaving) {
  if (!changed_ || !overlaps_any(leaving, *changed_)) return Task<Status>::ready();
  rarely<"fs: a range is written back for another mount">();
  return commit_or_give_up(std::move(leaving), /*is_leaving=*/true);
}

Task<Status> RangedFile::commit_or_give_up(std::vector<lock::Range> bytes, bool is_leaving) {
  const auto guard = co_await committing_.lock();
  // What is dirty now may belong to the whole lock.
  if (!has_changes()) co_return Status();
  const Status committed = co_await try_commit(std::move(bytes), is_leaving);
  if (committed || !is_refusal(core_, committed.error())) co_return committed;
  FileState& refused = core_.file(number_);
  note_refusal(core_, refused, committed.error());
  const bool keeps = write_back_.keeps(*refused.refusal, is_leaving);
  // Before a loss this also reads which refusals other mounts have added.
  if (!refused.is_marked || !keeps) {
    const Status marked = co_await log_attributes(std::nullopt, Mark::set);
    if (!marked && marked.error().code != Errc::corrupt) co_return marked;
  }
  if (keeps) co_return committed;
  const auto nothing_is_sent = co_await sending_.lock();
  CO_TRY_STATUS(co_await write_back_.lose_changes(refused, inode_));
  const FileState* file = core_.find_file(number_);
  if (file == nullptr || !file->is_dirty()) changed_.reset();
  co_return Status();
}

// Writes go on meanwhile. The times stay dirty until nothing else is, and with them the file.
Task<Status> RangedFile::try_commit(std::vector<lock::Range> bytes, bool is_leaving) {
  const std::uint64_t writes_before = writes_;
  std::optional<std::uint64_t> new_size;
  if (overlaps_any(bytes, end_of_file)) new_size = core_.file(number_).size;
  if (new_size && is_leaving) rarely<"fs: the end of a file that has grown is released">();
  if (new_size && planted(Fault::range_size_before_data)) {
    CO_TRY_STATUS(co_await log_attributes(new_size, Mark::keep));
  }
  if (!is_leaving) bytes.clear();
  const bool sends_all = !is_leaving || new_size.has_value();
  CO_TRY_STATUS(co_await send(std::move(bytes), sends_all));
  // What write_early() sends from now on may miss the flush.
  const bool has_sent_all = core_.file(number_).dirty.empty();
  const bool ends_refusal =
      core_.file(number_).refusal && (sends_all || (has_sent_all && !core_.file(number_).size));
  if (sends_all || !planted(Fault::range_released_before_flush)) {
    CO_TRY_STATUS(co_await core_.disk.flush_retained());
    const bool needs_record = is_leaving || new_size || ends_refusal;
    if (!needs_record && core_.world.clock.now() < times_due_) co_return Status();
    CO_TRY_STATUS(co_await log_attributes(new_size, ends_refusal ? Mark::clear : Mark::keep));
  }
  times_due_ = core_.world.clock.now() + ranged_times_wait;
  FileState& file = core_.file(number_);
  if (file.size == new_size) file.size.reset();
  if (has_sent_all && writes_ == writes_before && !file.size) {
    file.forget_changes();
    changed_.reset();
  }
  co_return Status();
}

// Sends the dirty data of the `leaving` bytes, or all.
Task<Status> RangedFile::send(std::vector<lock::Range> leaving, bool sends_all) {
  const auto guard = co_await sending_.lock();
  FileState& file = core_.file(number_);
  cache::DirtyData runs;
  if (sends_all) {
    runs = file.dirty;
  } else {
    for (const lock::Range range : leaving) {
      const cache::DirtyData within = file.dirty.overlapping(range.first, lock::end_of(range));
      for (const auto& [offset, data] : within.runs()) runs.insert(offset, data);
    }
  }
  if (runs.empty()) co_return Status();
  CO_TRY_STATUS(co_await write_runs(core_, file, inode_, std::move(runs)));
  // A run that reaches into other bytes is still dirty if those were written meanwhile.
  for (const lock::Range range : leaving) file.dirty.erase(range.first, lock::end_of(range));
  core_.count_dirty(file);
  co_return Status();
}

Task<Status> RangedFile::log_attributes(std::optional<std::uint64_t> new_size, Mark mark) {
  CO_TRY(wal::Reservation reservation,
         co_await core_.log.reserve(operation_log_bytes, /*for_revoke=*/true));
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(attribute_lock(number_), Mode::exclusive));
  const Status logged = co_await log_locked(new_size, mark, &reservation);
  reservation = {};
  // The next holder of either lock reads the block from its place. Its write syncs the log.
  while (core_.cache.is_dirty(inode_lock(number_))) {
    const Status written = co_await core_.cache.write_back(inode_lock(number_));
    if (written) continue;
    if (core_.lease_lost) co_return fail(Errc::lost);
    log_error(
        absl::StrCat("cannot write back inode ", raw(number_), ": ", written.error().message()));
    co_await sleep_for(core_.world, 1s);
  }
  evict_inode();
  co_return logged;
}

Task<Status> RangedFile::log_locked(std::optional<std::uint64_t> new_size, Mark mark,
                                    wal::Reservation* reservation) {
  CO_TRY(const BlockRef block,
         co_await core_.cache.get(format::inode_block(raw(number_)), inode_lock(number_)));
  adopt(block);
  const InodeView view(block.bytes());
  const std::uint64_t logged_size = std::max(view.size(), new_size.value_or(0));
  const std::uint64_t space =
      co_await space_of_segment(core_, core_.file(number_), block, logged_size);
  FileState& file = core_.file(number_);
  Transaction transaction(core_.cache);
  const MutableByteView bytes = transaction.edit(block);
  if (mark == Mark::set && !file.is_marked) count_refusal(bytes, file.refusal->why.code);
  if (mark == Mark::clear) uncount_refusal(bytes, file);
  InodeEditor editor(bytes);
  editor.size(logged_size);
  editor.segment_bytes(space);
  if (file.mtime && !planted(Fault::range_times_not_logged)) editor.mtime(*file.mtime);
  if (file.ctime && !planted(Fault::range_times_not_logged)) editor.ctime(*file.ctime);
  CO_TRY(file.last, transaction.commit(*reservation));
  if (mark == Mark::set) file.is_marked = true;
  if (mark == Mark::clear) file.forget_refusal();
  co_return Status();
}

}  // namespace plumeria::fs
