#include "fs/data/file/logged_data.h"

#include <algorithm>
#include <utility>

#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "format/layout.h"

namespace plumeria::fs {
namespace {

// So many deferred bytes go in place without waiting for the flusher. With the most, no further
// ones are deferred.
constexpr std::uint64_t deferred_batch_bytes = 1u << 20, deferred_bytes_max = 16u << 20;

}  // namespace

LoggedData::LoggedData(disk::VirtualDisk& store, LoggedDataUses uses)
    : ForwardingDisk(store), LoggedDataUses(uses) {
  cache_.on_checkpoint([this] {
    return planted(Fault::deferred_data_trimmed) ? Task<Status>::ready() : write_deferred();
  });
}

LoggedData::~LoggedData() { cache_.on_checkpoint({}); }

// ---- What the log holds ----

bool LoggedData::is_worth_it() {
  if (credit_ == 0 && ++declined_ <= declined_in_a_row) return false;
  if (credit_ == 0) credit_ = credit_max / 2;
  declined_ = 0;
  return true;
}

bool LoggedData::may_defer() const { return deferred_bytes_ < deferred_bytes_max && !is_full_; }

void LoggedData::logged(LogPosition record, const std::vector<disk::Write>& made,
                        const std::vector<disk::Write>& deferred, wal::Reservation reservation) {
  last_ = record;
  credit_ = std::min(credit_ + 1, credit_max);
  reservation_ = std::move(reservation);
  for (const auto* writes : {&made, &deferred}) {
    for (const auto& [to, data] : *writes) {
      format::BlockId id{raw(to.segment), to.offset / format::block_size};
      for (; id.offset() < to.offset + data.size(); ++id.number) records_[id] = record;
    }
  }
  for (const auto& [to, data] : deferred) {
    deferred_[to.segment].insert(to.offset, data);
    deferred_bytes_ += data.size();
  }
  if (deferred_bytes_ >= deferred_batch_bytes) write_behind();
  if (records_.size() <= forget_above_) return;
  absl::erase_if(records_, [this](const auto& entry) { return !counts(entry.second); });
  forget_above_ = std::max<std::size_t>(4096, 2 * records_.size());
}

bool LoggedData::holds(disk::Address from, std::uint64_t length) const {
  if (!holds_any() || planted(Fault::logged_data_overwritten)) return false;
  const std::uint64_t segment = raw(from.segment);
  const std::uint64_t end = from.offset + std::min(length, disk::segment_limit);
  for (auto at = records_.lower_bound({segment, from.offset / format::block_size});
       at != records_.end() && at->first.segment == segment && at->first.offset() < end; ++at) {
    if (counts(at->second)) return true;
  }
  return false;
}

bool LoggedData::holds(std::uint64_t block) const {
  return holds({disk::Segment{format::small_segment}, block * format::block_size}, 1);
}

bool LoggedData::holds_any_of(const InodeView& inode) const {
  if (!holds_any()) return false;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) != 0 && holds(inode.small(page))) return true;
  }
  return holds({disk::Segment{inode.data_segment()}, 0}, disk::segment_limit);
}

// ---- Putting it in place ----

Task<Status> LoggedData::write_deferred() {
  return has_deferred() ? put_in_place() : Task<Status>::ready();
}

void LoggedData::write_behind() {
  if (has_deferred() && !lease_.is_stopping() && !std::exchange(is_writing_behind_, true)) {
    tasks_.spawn(write_in_background());
  }
}

Task<void> LoggedData::write_in_background() {
  (void)co_await put_in_place();  // The next call tries again.
  is_writing_behind_ = false;
}

Task<Status> LoggedData::retire() {
  if (!holds_any() || planted(Fault::logged_data_overwritten)) co_return Status();
  CO_TRY_STATUS(co_await put_in_place());
  const LogPosition in_place = in_place_;
  if (log_.durable() < declaration_) CO_TRY_STATUS(co_await log_.sync(declaration_));
  retired_ = std::max(retired_, in_place);
  co_return Status();
}

// Makes the data of all records so far durable in place, and appends the declaration. The records
// become durable first, or a replay could put older data over theirs.
Task<Status> LoggedData::put_in_place() {
  const LogPosition wanted = last_;
  const auto guard = co_await placing_.lock();
  if (wanted <= in_place_) co_return Status();
  rarely<"fs: the log says that data are in place">();
  credit_ -= std::min<std::uint32_t>(credit_, 2);
  const LogPosition last = last_;
  const std::uint64_t bytes = deferred_bytes_;
  wal::Reservation reservation = std::move(reservation_);
  for (const auto& [segment, data] : std::exchange(deferred_, {})) {
    for (const auto& [offset, run] : data.runs()) writing_[segment].insert(offset, run);
  }
  Status done;
  if (!writing_.empty() && log_.durable() < last) done = co_await log_.sync(last);
  if (done) {
    done = co_await write_and_flush(disk::Durability::in_log);
    if (!done && !writing_.empty()) {
      // They were fsynced, so they go the way of metadata, which even a full pool takes.
      is_full_ = done.error().code == Errc::no_space;
      done = co_await write_and_flush(disk::Durability::logged);
    }
  }
  if (!done) {
    reservation_ = std::move(reservation);
    co_return done;
  }
  writing_.clear();
  deferred_bytes_ -= bytes;
  format::RecordBuilder record;
  record.add_data_in_place(raw(last));
  retired_ = retired();
  CO_TRY(declaration_, log_.append(record.view(), reservation));
  in_place_ = last;
  co_return Status();
}

// It flushes also after a failure, so that no older write is resent over the next attempt. A disk
// that needs flushes has only small blocks logged.
Task<Status> LoggedData::write_and_flush(disk::Durability durability) {
  std::vector<disk::Write> writes;
  for (const auto& [segment, data] : writing_) {
    for (const auto& [offset, run] : data.joined(deferred_batch_bytes)) {
      writes.push_back({{segment, offset}, run});
    }
  }
  const Status written = co_await disk::write_all(world_.executor, below(), std::move(writes),
                                                  lease_.number(), durability);
  std::vector<disk::Segment> flushed(1, disk::Segment{format::small_segment});
  CO_TRY_STATUS(co_await below().flush_segments(std::move(flushed)));
  co_return written;
}

// ---- The disk ----

Task<Result<Bytes>> LoggedData::read(disk::Address from, std::uint64_t length) {
  return has_deferred(from.segment) ? read_with_deferred(from, length) : below().read(from, length);
}

// The deferred data are copied first, because their write may overtake the answer to this read.
Task<Result<Bytes>> LoggedData::read_with_deferred(disk::Address from, std::uint64_t length) {
  cache::DirtyData newer;
  for (const BySegment* all : {&writing_, &deferred_}) {
    const auto found = all->find(from.segment);
    if (found == all->end()) continue;
    const cache::DirtyData within = found->second.overlapping(from.offset, from.offset + length);
    for (const auto& [offset, run] : within.runs()) newer.insert(offset, run);
  }
  Bytes bytes;
  if (newer.covers(from.offset, from.offset + length)) {
    bytes.resize(length);
  } else {
    CO_TRY(bytes, co_await below().read(from, length));
  }
  newer.overlay(from.offset, bytes);
  co_return bytes;
}

Task<Status> LoggedData::write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                               disk::Durability durability) {
  if (holds(to, data.size())) CO_TRY_STATUS(co_await retire());
  const Status done = co_await below().write(to, std::move(data), lease, durability);
  is_full_ = !done && done.error().code == Errc::no_space;
  co_return done;
}

Task<Result<std::uint64_t>> LoggedData::write_batch(disk::Batch batch, disk::LeaseNumber lease) {
  for (const disk::Write& one : batch.writes) {
    if (holds(one)) CO_TRY_STATUS(co_await retire());
  }
  co_return co_await disk::write_batch(below(), std::move(batch), lease);
}

Task<Status> LoggedData::discard(disk::Address from, std::uint64_t length,
                                 disk::LeaseNumber lease) {
  if (holds(from, length)) CO_TRY_STATUS(co_await retire());
  co_return co_await below().discard(from, length, lease);
}

Task<Result<std::optional<disk::Extent>>> LoggedData::next_extent(disk::Segment segment,
                                                                  std::uint64_t from) {
  if (has_deferred(segment)) CO_TRY_STATUS(co_await put_in_place());
  co_return co_await below().next_extent(segment, from);
}

Task<Result<std::uint64_t>> LoggedData::allocated(disk::Segment segment) {
  if (has_deferred(segment)) CO_TRY_STATUS(co_await put_in_place());
  co_return co_await below().allocated(segment);
}

}  // namespace plumeria::fs
