#include "fs/data/file/logged_data.h"

#include <algorithm>
#include <utility>

#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "format/layout.h"

namespace plumeria::fs {

bool LoggedData::is_worth_it() {
  if (credit_ == 0 && ++declined_ <= declined_in_a_row) return false;
  if (credit_ == 0) credit_ = credit_max / 2;
  declined_ = 0;
  return true;
}

void LoggedData::logged(const std::vector<std::uint64_t>& blocks, LogPosition record,
                        wal::Reservation reservation) {
  last_ = record;
  credit_ = std::min(credit_ + 1, credit_max);
  reservation_ = std::move(reservation);
  for (const std::uint64_t block : blocks) records_[block] = record;
  if (records_.size() <= forget_above_) return;
  absl::erase_if(records_, [this](const auto& entry) { return !counts(entry.second); });
  forget_above_ = std::max<std::size_t>(4096, 2 * records_.size());
}

bool LoggedData::holds(std::uint64_t block) const {
  if (!holds_any() || planted(Fault::logged_data_overwritten)) return false;
  const auto record = records_.find(block);
  return record != records_.end() && counts(record->second);
}

bool LoggedData::holds_any_of(const InodeView& inode) const {
  if (!holds_any()) return false;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) != 0 && holds(inode.small(page))) return true;
  }
  return false;
}

Task<Status> LoggedData::retire() {
  const LogPosition wanted = last_;
  const auto guard = co_await retiring_.lock();
  if (!counts(wanted) || planted(Fault::logged_data_overwritten)) co_return Status();
  rarely<"fs: the log says that data are in place">();
  credit_ -= std::min<std::uint32_t>(credit_, 2);
  const LogPosition last = last_;
  wal::Reservation reservation = std::move(reservation_);
  if (reservation.left() < retire_bytes) {  // A call that failed has used it up.
    CO_TRY(reservation, co_await log_.reserve(retire_bytes, /*for_revoke=*/true));
  }
  std::vector<disk::Segment> flushed(1, disk::Segment{format::small_segment});
  if (const Status done = co_await disk_.flush_segments(std::move(flushed)); !done) {
    if (reservation_.left() < retire_bytes)
      reservation_ = std::move(reservation);  // A full log waits for the next try.
    co_return done;
  }
  format::RecordBuilder record;
  record.add_data_in_place(raw(last));
  CO_TRY(const LogPosition position, log_.append(record.view(), reservation));
  CO_TRY_STATUS(co_await log_.sync(position));
  in_place_ = last;
  co_return Status();
}

}  // namespace plumeria::fs
