#include "file_system/fs/data/file/file.h"

#include <algorithm>

#include "file_system/fs/data/file/file_table.h"
#include "runtime/base/check.h"

namespace plumeria::fs {

// Lives for the duration of a transition, and then brings all that depends on the file up to date.
class File::Transition {
 public:
  explicit Transition(File& file)
      : file_(file),
        bytes_(file.data().bytes()),
        runs_(file.data().runs().size()),
        was_dirty_(file.is_dirty()) {}
  ~Transition() {
    DirtyBudget& budget = file_.table_.budget_;
    budget.bytes_ += file_.data().bytes() - bytes_;
    budget.runs_ += file_.data().runs().size() - runs_;
    if (file_.data().bytes() < bytes_) budget.wake_throttled();
    if (was_dirty_ != file_.is_dirty()) file_.table_.data_change(file_.inode_);
    if (!was_dirty_ && file_.is_dirty()) {
      file_.enqueue();
      if (!file_.has_delta()) file_.changes_.first_change = file_.queued_at_;
      if (budget.is_half_dirty()) budget.wake_flusher();
    }
    if (file_.table_.unchecked_) file_.table_.unchecked_->push_back(file_.inode_);
  }

 private:
  File& file_;
  const std::uint64_t bytes_, runs_;
  const bool was_dirty_;
};

void File::check_invariants() const {
  CHECK(!is_idle());
  CHECK(handles_.writers <= handles_.count);
  CHECK(std::max(handles_.mappers, handles_.synchronous_writers) <= handles_.writers);
  CHECK(is_open() || (!is_lost_ && handles_.generation == 0));
  CHECK(is_dirty() == changes_.ctime.has_value());
  CHECK(is_dirty() || (data().empty() && !changes_.size && !changes_.mtime));
  CHECK(!changes_.size || data().end() <= page_up(*changes_.size));
  CHECK(changes_.size || changes_.growth.amount().empty());
  CHECK(!has_delta() || table_.keeps_delta(inode_));
  const auto holds = [this](Mode mode) {
    return lock::covers(table_.clerk_.held(inode_lock(inode_)), mode) ||
           table_.lease_.is_stopping() || !table_.clerk_.lasts();
  };
  switch (state()) {
    case State::clean:
      CHECK(!refusal_);
      CHECK(!changes_.have_reached_disk());
      break;
    case State::dirty:
    case State::amended:
      CHECK(holds(Mode::exclusive));
      break;
    case State::delta:
      CHECK(holds(Mode::shared));
      break;
    case State::ranged:
      CHECK(!has_delta());
      CHECK(!changes_.have_reached_disk());
      break;
  }
}

// ---- Handles ----

void File::open(const Handle& handle) {
  const Transition transition(*this);
  if (++handles_.count == 1) handles_.loss_epoch = handle.loss_epoch;
  handles_.writers += handle.writable;
  handles_.runners += handle.runs;
  handles_.mappers += handle.mappable;
  handles_.synchronous_writers += handle.writes_synchronously;
  handles_.generation = handle.generation;
  handles_.may_be_linked |= handle.may_be_linked;
}

bool File::close(const Handle& handle) {
  CHECK(is_open());
  const Transition transition(*this);
  handles_.writers -= handle.writable;
  handles_.runners -= handle.runs;
  handles_.mappers -= handle.mappable;
  handles_.synchronous_writers -= handle.writes_synchronously;
  if (--handles_.count > 0) return false;
  is_lost_ = false;
  handles_.generation = 0;
  return true;
}

// ---- Changes in memory ----

void File::become_own() {
  state_ = has_delta() ? State::amended : State::dirty;
  changes_.is_only_space = false;
}

void File::stamp(const InodeView& inode) {
  become_own();
  changes_.written_after = table_.log_.end();
  changes_.is_atomic |= table_.is_sealed(inode_);
  const std::int64_t now = table_.lease_.store_time();
  changes_.mtime = next_time_stamp(changes_.mtime.value_or(inode.mtime_floor()), now);
  changes_.ctime = table_.lease_.next_ctime(inode_, changes_.ctime.value_or(inode.ctime()), now);
  if (const InodeState* const redone = table_.lease_.redone(inode_)) changes_.mtime = redone->mtime;
}

void File::touch(const InodeView& inode) {
  const Transition transition(*this);
  stamp(inode);
}

void File::write(const InodeView& inode, std::uint64_t offset, SharedBytes data) {
  const Transition transition(*this);
  stamp(inode);
  const std::uint64_t size = changes_.size.value_or(inode.size());
  if (offset + data.size() > size) changes_.size = offset + data.size();
  changes_.has_holes |= page_down(offset) > page_up(size);
  changes_.data.insert(offset, std::move(data));
}

void File::zero(std::uint64_t begin, std::uint64_t end) {
  const Transition transition(*this);
  become_own();
  if (begin < end) changes_.data.insert(begin, SharedBytes(Bytes(end - begin)));
}

void File::zero_gaps(std::uint64_t begin, std::uint64_t end) {
  const Transition transition(*this);
  changes_.data.insert_below(begin, SharedBytes(Bytes(end - begin)));
}

void File::drop_data(std::uint64_t begin, std::uint64_t end) {
  const Transition transition(*this);
  changes_.data.erase(begin, end);
}

void File::extend(std::uint64_t size) {
  const Transition transition(*this);
  changes_.size = size;
  changes_.has_holes = true;
}

void File::leave_inline(const InodeView& inode) {
  if (inode.inline_length() == 0 || changes_.left_inline) return;
  const Transition transition(*this);
  const auto length =
      std::min<std::uint64_t>(inode.inline_length(), changes_.size.value_or(inode.size()));
  if (length > 0) {
    changes_.data.insert_below(0, SharedBytes::copy_of(inode.inline_data().first(length)));
  }
  changes_.left_inline = true;
}

// ---- What goes to the disk ahead of the commit ----

void File::segment_taken(std::uint64_t segment) {
  const Transition transition(*this);
  changes_.segment = segment;
}

void File::begin_early_write() {
  const Transition transition(*this);
  changes_.data_written = true;
}

void File::sent(const cache::DirtyData& data) {
  const Transition transition(*this);
  const std::uint64_t before = changes_.data.bytes();
  changes_.data.erase_unchanged(data);
  changes_.early_bytes += before - changes_.data.bytes();
}

void File::begin_space_change() {
  const Transition transition(*this);
  changes_.space_changed = true;
  changes_.space.reset();
}

void File::end_preallocation(const InodeView& inode) {
  const Transition transition(*this);
  become_own();
  changes_.ctime = changes_.ctime.value_or(inode.ctime());
  changes_.cut_tail = changes_.has_holes = true;
  table_.forget_tail(inode_);
}

void File::space_measured(std::uint64_t segment_bytes) {
  const Transition transition(*this);
  changes_.space = segment_bytes;
  changes_.early_bytes = 0;  // The disk's figure includes them.
}

std::uint64_t File::undo_placement(const InodeView& inode) {
  if (changes_.data_written || changes_.space_changed || changes_.space) return 0;
  const Transition transition(*this);
  if (data().covers(0, inode.inline_length())) changes_.left_inline = false;
  return std::exchange(changes_.segment, 0);
}

// ---- Records of the inode ----

void File::ctime_set(std::int64_t ctime) {
  CHECK(!has_delta());
  if (is_dirty()) changes_.ctime = ctime;
}

void File::shrunk(LogPosition record, std::uint64_t size, std::uint64_t old_size, bool was_sparse) {
  const Transition transition(*this);
  end_delta();
  last_record_ = record;
  changes_.data.truncate(size);
  changes_.expected.cut(size);
  changes_.size = old_size < size ? std::optional(size) : std::nullopt;
  growth_charged(old_size);
  changes_.has_holes |= was_sparse;
  // What is cut off stays where it was, unless the file lets go of all that it had.
  changes_.cut_tail = size > 0;
  if (size > 0) return table_.forget_tail(inode_);
  table_.tail_cleared(inode_);
  if (old_size > 0) table_.emptied_.push_back(inode_);
  changes_.segment = changes_.early_bytes = 0;
  changes_.left_inline = changes_.data_written = false;
  changes_.space.reset();
  end_refusal();
}

cache::DirtyData File::committed(LogPosition record) {
  end_delta();
  last_record_ = record;
  return become_clean().data;
}

void File::space_estimated(const InodeView& inode, std::uint64_t bytes) {
  const Transition transition(*this);
  become_own();
  changes_.ctime = inode.ctime();
  changes_.early_bytes = bytes;
  changes_.is_only_space = true;
}

void File::expect_later(const InodeView& inode, format::ExpectedData expected) {
  space_estimated(inode, changes_.early_bytes);
  changes_.expected = std::move(expected);
}

UncommittedChanges File::become_clean() {
  const Transition transition(*this);
  state_ = State::clean;
  is_overdue_ = false;
  end_refusal();
  // If the changes have travelled to another mount as a delta, this mount does not know yet whether
  // they get committed there. Their authors stay at risk for as long as it keeps the delta.
  if (!table_.keeps_delta(inode_)) table_.committed(inode_);
  return std::exchange(changes_, {});
}

// ---- Sharing ----

void File::adopt(const InodeView& inode, const clerk::Deltas::Copy& copy) {
  const Transition transition(*this);
  const lock::Delta& delta = copy.delta;
  state_ = has_own_changes() ? State::amended : State::delta;
  changes_.first_change = copy.first_change;
  if (delta.size != inode.size()) changes_.size = delta.size;
  changes_.mtime = delta.mtime;
  changes_.ctime = delta.ctime;
  changes_.has_holes = delta.has_holes;
  changes_.have_travelled = true;
  for (const lock::Delta::Run& run : delta.runs) changes_.data.insert(run.offset, run.bytes);
  if (inode.refusals() == 0) return;
  refusal_ = std::make_unique<Refusal>(
      Refusal{{cause_of(inode), ""}, copy.first_change, /*is_marked=*/true});
  table_.unseal(inode_);
}

// A record has given the inode a new version, so the delta's changes are this mount's own.
void File::end_delta() {
  if (!has_delta()) return;
  state_ = State::dirty;
  table_.clerk_.deltas().drop(inode_lock(inode_));
}

void File::written_under(lock::Range bytes) {
  const Transition transition(*this);
  ranges_ = lock::hull(ranges_.value_or(bytes), bytes);
}

// A stamp that has not changed is replaced whatever it is, because a user may have set it.
void File::follow_times(const InodeView& before, const InodeView& after) {
  auto &mtime = changes_.mtime, &ctime = changes_.ctime;
  if (!mtime || !ctime) return;
  if (after.mtime() != before.mtime()) mtime = std::max(*mtime, after.mtime() + 1);
  if (after.ctime() != before.ctime()) ctime = std::max(*ctime, after.ctime() + 1);
}

void File::growth_charged(std::uint64_t logged_size) {
  changes_.growth.cut_to(format::charge_of_growth(logged_size, changes_.size.value_or(0)));
}

void File::size_logged(std::uint64_t size) {
  if (changes_.size == size) changes_.size.reset();  // Otherwise it has grown meanwhile.
}

void File::leave_ranges() {
  const Transition transition(*this);
  if (!is_dirty()) ranges_.reset();
}

// ---- Refusal, and write-back in the background ----

void File::refused(const Error& why) {
  const Transition transition(*this);
  if (!refusal_) refusal_ = std::make_unique<Refusal>(Refusal{why, table_.world_.clock.now()});
  refusal_->why = why;
  table_.unseal(inode_);
}

void File::marked() {
  const Transition transition(*this);
  refusal_->is_marked = true;
  end_delta();
}

bool File::begin_retry(Duration pause) {
  const TimePoint now = table_.world_.clock.now();
  if (now < refusal_->next_retry) return false;
  refusal_->next_retry = now + pause;
  if (refusal_->why.code != Errc::no_space) ++refusal_->io_retries;
  table_.budget_.wake_throttled();  // The refused data may have grown beyond the limit.
  return true;
}

void File::end_refusal() {
  if (std::exchange(refusal_, nullptr)) table_.refused_.erase(inode_);
}

void File::enqueue() {
  queued_at_ = table_.world_.clock.now();
  table_.queue_.push_back({queued_at_, inode_});
}

void File::requeue() {
  enqueue();
  if (refusal_ && table_.refused_.insert(inode_).second) table_.budget_.wake_throttled();
}

}  // namespace plumeria::fs
