#include "file_system/fs/data/ranges/ranged_file.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <algorithm>

#include "lock_service/clerk/ranges/ranges.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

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

std::uint64_t RangedFile::size() const { return files_.view(inode_.bytes()).size(); }

Task<Status> RangedFile::load(bool has_end) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(attribute_lock(number_), Mode::shared));
  const Status loaded = co_await load_locked(has_end);
  evict_inode();
  co_return loaded;
}

Task<Status> RangedFile::load_locked(bool has_end) {
  CO_TRY(BlockRef block, co_await inodes_.read(number_));
  const InodeView view(block.bytes());
  if (!inode_) {
    bool suits = !block->never_written() && suits_ranges(view);
    if (suits && view.xattr_block() != 0) {
      CO_TRY(const auto capabilities, co_await xattr_store_.load_xattr(block, capability_name));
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
  if (!cache_.is_dirty(name)) cache_.drop(name);
}

void RangedFile::adopt(BlockRef fresh) {
  if (has_changes() && inode_) {
    files_.get(number_)->follow_times(InodeView(inode_.bytes()), InodeView(fresh.bytes()));
  }
  inode_ = std::move(fresh);
}

void RangedFile::ranges_released() {
  const clerk::FileRangeCore& ranges = clerk_.ranges().files();
  const Mode of_end = ranges.held(inode_lock(number_), end_of_file);
  if (of_end == Mode::none) knows_size_ = false;
  if (of_end != Mode::exclusive) files_.forget_tail(number_);
  if (ranges.held(inode_lock(number_), lock::all_bytes) == Mode::none) inode_ = BlockRef();
}

// ---- Writes ----

Task<Status> RangedFile::write(std::uint64_t offset, SharedBytes data, QuotaDemand& demand) {
  const std::uint64_t end = offset + data.size();
  const lock::Range bytes{offset, end > size() ? lock::last_byte : end - 1};
  const FileRef file = files_.get(number_);
  const Status written = co_await writer_.write(*file, inode_, offset, std::move(data));
  if (written) file->keep(demand.take());
  // The tail may have been cleared in part, which also needs a flush before the end is released.
  if (!written) file->touch(InodeView(inode_.bytes()));
  if (!file->written_ranges()) times_due_ = world_.clock.now() + ranged_times_wait;
  file->written_under(bytes);
  ++writes_;
  write_behind_.written(number_);
  co_return written;
}

bool RangedFile::is_much_dirty() const {
  return has_changes() && wants_early_write(inode_, files_[number_]);
}

bool RangedFile::is_too_dirty(std::uint64_t length) const {
  return is_much_dirty() && !write_behind_.has_room(files_[number_], length);
}

Task<Status> RangedFile::make_room(std::uint64_t length) {
  while (is_too_dirty(length) && write_behind_.is_running(number_)) {
    co_await write_behind_.next_change();
  }
  if (!is_too_dirty(length)) co_return Status();
  ++writers_waiting_;
  const Status sent = co_await write_early();
  --writers_waiting_;
  co_return sent;
}

Task<Status> RangedFile::write_early() {
  const auto guard = co_await sending_.lock();
  co_await yield_to(world_.executor);  // The writer's reply goes first.
  if (!is_much_dirty() || lease_.is_lost()) co_return Status();
  const FileRef file = files_.get(number_);
  Task<Status> sending = write_behind_.run(
      *file, inode_, [this] { return !committing_.is_locked() && writers_waiting_ == 0; });
  co_return co_await sending;
}

// ---- Commits ----

Task<Status> RangedFile::write_out() {
  return write_or_give_up(std::vector<lock::Range>(1, lock::all_bytes), /*is_leaving=*/false);
}

Task<Status> RangedFile::write_leaving(std::vector<lock::Range> leaving) {
  const std::optional<lock::Range>& written = files_[number_].written_ranges();
  if (!written || !overlaps_any(leaving, *written)) return Task<Status>::ready();
  rarely<"fs: a range is written back for another mount">();
  return write_or_give_up(std::move(leaving), /*is_leaving=*/true);
}

Task<Status> RangedFile::write_or_give_up(std::vector<lock::Range> bytes, bool is_leaving) {
  const auto guard = co_await committing_.lock();
  // What is dirty now may belong to the whole lock.
  if (!has_changes()) co_return Status();
  const FileRef file = files_.get(number_);
  const Status committed = co_await try_write_out(*file, std::move(bytes), is_leaving);
  if (committed || !refusals_.is_refusal(committed.error())) co_return committed;
  refusals_.note(*file, committed.error());
  const bool keeps = refusals_.keeps(*file, is_leaving);
  // Before a loss this also reads which refusals other mounts have added.
  if (!file->is_marked() || !keeps) {
    const Status marked = co_await log_attributes(*file, std::nullopt, Mark::set, ExpectedData());
    if (!marked && marked.error().code != Errc::corrupt) co_return marked;
  }
  if (keeps) co_return committed;
  const auto nothing_is_sent = co_await sending_.lock();
  // The file stays `ranged` during the flush, so that a release of its ranges waits for that.
  CO_TRY_STATUS(co_await refusals_.lose(*file, inode_));
  file->leave_ranges();
  co_return Status();
}

// Writes go on meanwhile. The times stay dirty until nothing else is, and with them the file.
Task<Status> RangedFile::try_write_out(File& file, std::vector<lock::Range> bytes,
                                       bool is_leaving) {
  const std::uint64_t writes_before = writes_;
  std::optional<std::uint64_t> new_size;
  if (overlaps_any(bytes, end_of_file)) new_size = file.changes().size;
  if (new_size && is_leaving) rarely<"fs: the end of a file that has grown is released">();
  if (new_size && planted(Fault::range_size_before_data)) {
    CO_TRY_STATUS(co_await log_attributes(file, new_size, Mark::keep, ExpectedData()));
  }
  if (!is_leaving) bytes.clear();
  const bool sends_all = !is_leaving || new_size.has_value();
  CO_TRY_STATUS(co_await send(file, std::move(bytes), sends_all));
  // What write_early() sends from now on may miss the flush.
  const bool has_sent_all = file.data().empty();
  const ExpectedData fresh = file.changes().expected;
  const bool ends_refusal = file.refusal() && (sends_all || (has_sent_all && !file.changes().size));
  if (sends_all || !planted(Fault::range_released_before_flush)) {
    CO_TRY_STATUS(co_await disk_.flush_retained());
    const bool needs_record = is_leaving || new_size || ends_refusal;
    if (!needs_record && world_.clock.now() < times_due_) co_return Status();
    const Mark mark = ends_refusal ? Mark::clear : Mark::keep;
    CO_TRY_STATUS(co_await log_attributes(file, new_size, mark, fresh));
  }
  times_due_ = world_.clock.now() + ranged_times_wait;
  if (new_size) file.size_logged(*new_size);
  if (has_sent_all && writes_ == writes_before && !file.changes().size) {
    file.forget_changes();
    file.leave_ranges();
  }
  co_return Status();
}

// Sends the dirty data of the `leaving` bytes, or all.
Task<Status> RangedFile::send(File& file, std::vector<lock::Range> leaving, bool sends_all) {
  const auto guard = co_await sending_.lock();
  cache::DirtyData runs;
  if (sends_all) {
    runs = file.data();
  } else {
    for (const lock::Range range : leaving) {
      const cache::DirtyData within = file.data().overlapping(range.first, lock::end_of(range));
      for (const auto& [offset, data] : within.runs()) runs.insert(offset, data);
    }
  }
  if (runs.empty()) co_return Status();
  CO_TRY_STATUS(co_await writer_.write_runs(file, inode_, std::move(runs)));
  // A run that reaches into other bytes is still dirty if those were written meanwhile.
  for (const lock::Range range : leaving) file.drop_data(range.first, lock::end_of(range));
  co_return Status();
}

// `fresh` is added to the inode's expected data. Requires: the data that it describes are flushed.
Task<Status> RangedFile::log_attributes(File& file, std::optional<std::uint64_t> new_size,
                                        Mark mark, ExpectedData fresh) {
  // Under ranges the space only grows, so it can be measured before the lock. Each writer measures
  // after its own flush, so the largest figure counts the data of all. On a pool, all of them would
  // list the same index, so log_locked() leaves that to the last one in the queue.
  std::optional<std::uint64_t> space;
  if (!disk_.traits().is_write_through) {
    const std::uint64_t size = std::max(InodeView(inode_.bytes()).size(), new_size.value_or(0));
    space = co_await writer_.space_of_segment(file, inode_, size);
  }
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  CO_TRY(Pin pin, co_await clerk_.acquire(attribute_lock(number_), Mode::exclusive));
  const Status logged = co_await log_locked(file, new_size, space, mark, &fresh, &reservation);
  reservation = {};
  // The next holder of either lock reads the block from its place. Its write syncs the log.
  while (cache_.is_dirty(inode_lock(number_))) {
    const Status written = co_await cache_.write_back(inode_lock(number_));
    if (written) continue;
    if (lease_.is_lost()) co_return fail(Errc::lost);
    log_error(
        absl::StrCat("cannot write back inode ", raw(number_), ": ", written.error().message()));
    co_await sleep_for(world_, 1s);
  }
  evict_inode();
  pin.drop();  // The other writers need not wait for the table.
  if (!logged || fresh.empty()) co_return logged;
  co_return co_await expectations_.add_to_table(inode_, std::move(fresh));
}

// Leaves in `fresh` the ranges for which the inode has no room.
Task<Status> RangedFile::log_locked(File& file, std::optional<std::uint64_t> new_size,
                                    std::optional<std::uint64_t> measured, Mark mark,
                                    ExpectedData* fresh, wal::Reservation* reservation) {
  CO_TRY(const BlockRef block, co_await inodes_.read(number_));
  adopt(block);
  const InodeView view(block.bytes());
  const std::uint64_t logged_size = std::max(view.size(), new_size.value_or(0));
  // The next writer may die before its turn, and tar takes a file without space for a hole.
  const bool is_left_to_next =
      view.segment_bytes() > 0 && clerk_.is_wanted_exclusively(attribute_lock(number_));
  if (!measured && !is_left_to_next) {
    measured = co_await writer_.space_of_segment(file, block, logged_size);
  }
  if (!measured) rarely<"fs: a writer leaves the measurement of space to the next one">();
  const std::uint64_t space = std::max(measured.value_or(0), view.segment_bytes());
  ExpectedData expected = ExpectedData::of(view);
  expected.add(*fresh, logged_size);
  const bool has_found = co_await expectations_.complete(
      expected, block, logged_size, DataWriter::is_dense(block, logged_size, space));
  // What complete() has found may include writes of other mounts that are not durable yet.
  if (has_found) CO_TRY_STATUS(co_await disk_.flush());
  *fresh = expectations_.take_overflow(expected);
  Transaction transaction(cache_);
  const MutableByteView bytes = transaction.edit(block);
  if (mark == Mark::set && !file.is_marked()) count_refusal(bytes, file.refusal()->why.code);
  if (mark == Mark::clear) uncount_refusal(bytes, file);
  InodeEditor editor(bytes);
  editor.size(logged_size);
  editor.segment_bytes(space);
  expected.store(bytes);
  if (!planted(Fault::range_times_not_logged)) show_times(editor, file);
  CO_TRY(const LogPosition record, transaction.commit(*reservation));
  file.logged(record);
  file.growth_charged(logged_size);
  if (mark == Mark::set) file.marked();
  if (mark == Mark::clear) file.end_refusal();
  co_return Status();
}

}  // namespace plumeria::fs
