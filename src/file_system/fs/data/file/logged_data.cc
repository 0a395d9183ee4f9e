#include "file_system/fs/data/file/logged_data.h"

#include <algorithm>
#include <utility>

#include "file_system/fs/data/file/file_view.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/expected_data.h"
#include "schema/format/layout.h"

namespace plumeria::fs {
namespace {

// When deferred_batch_bytes have gathered, they are written in place without waiting for the
// flusher. While deferred_bytes_max are not in place yet, no further data are deferred.
constexpr std::uint64_t deferred_batch_bytes = 1u << 20, deferred_bytes_max = 16u << 20;
// See has_room_for(). A large directory store holds twice this back (store/directory/ballast.h).
constexpr std::uint64_t unplaced_bytes_max = 8u << 20;

disk::SegmentRange range_of(disk::Address from, std::uint64_t length) {
  const std::uint64_t end = from.offset + std::min(length, disk::segment_limit);
  return {from.segment, from.offset, std::min(end, disk::segment_limit)};
}

disk::SegmentRange range_of(const disk::Write& write) {
  return range_of(write.to, write.data.size());
}

disk::SegmentRange rest_of(disk::Address from) { return range_of(from, disk::segment_limit); }

// Logged data are held by pages, and ordered data may become logged data at any time.
disk::SegmentRange pages_of(disk::SegmentRange range) {
  return {range.segment, page_down(range.offset),
          std::min(page_up(range.end), disk::segment_limit)};
}

void check_whole_pages(const std::vector<disk::Write>& writes) {
  for (const auto& [to, data] : writes) {
    CHECK(to.offset % format::block_size == 0 && data.size() % format::block_size == 0);
  }
}

void insert_all(const cache::DirtyData& from, cache::DirtyData& to) {
  for (const auto& [offset, run] : from.runs()) to.insert(offset, run);
}

}  // namespace

LoggedData::LoggedData(disk::VirtualDisk& store, LoggedDataUses uses)
    : ForwardingDisk(store), LoggedDataUses(uses) {
  cache_.on_checkpoint([this] {
    const bool is_done = objects_.empty() || planted(Fault::deferred_data_trimmed);
    return is_done ? Task<Status>::ready() : prepare_trim();
  });
  log_.on_round([this](LogPosition last) {
    const bool is_done = ordered_.bytes() == 0 || planted(Fault::ordered_data_not_awaited);
    return is_done ? Task<Result<bool>>::ready(false) : wait_for_ordered(last);
  });
}

LoggedData::~LoggedData() {
  cache_.on_checkpoint({});
  log_.on_round({});
}

// ---- Ordered data ----

// The data of stuck objects are copied each time the log is trimmed, so they must fit with ease.
std::uint64_t LoggedData::unplaced_max() const {
  return std::clamp(log_.status().size / 8, 2 * copy_record_bytes, unplaced_bytes_max);
}

bool LoggedData::has_room_for(std::uint64_t bytes) const {
  const auto is_late = [this](const Objects::value_type& entry) {
    return is_stuck(entry.first, entry.second) || !entry.second.failure;
  };
  return unplaced_bytes() + bytes <= unplaced_max() && !is_full_ &&
         std::ranges::none_of(objects_, is_late);
}

std::optional<wal::Reservation> LoggedData::try_to_order(const std::vector<disk::Write>& writes,
                                                         std::size_t new_blocks) {
  const auto space_of = [](std::uint64_t length) {
    return OrderedWrites::log_bytes_of(length) + wal::record_overhead;
  };
  std::uint64_t bytes = new_blocks * space_of(format::block_size);
  for (const disk::Write& one : within_objects(writes, copy_record_bytes)) {
    if (is_in_way_of(one)) return std::nullopt;
    bytes += space_of(one.data.size());
  }
  return log_.try_reserve(bytes);
}

void LoggedData::ordered(LogPosition record, InodeNumber inode,
                         const std::vector<disk::Write>& writes, wal::Reservation reservation) {
  CHECK(record == log_.end() && record > log_.durable());
  if (!traits().is_write_through) check_whole_pages(writes);
  for (disk::Write& one : within_objects(writes, copy_record_bytes)) {
    CHECK(!holds(one));
    wal::Reservation own = reservation.split(OrderedWrites::log_bytes_of(one.data.size()));
    ordered_.add(record, {inode, std::move(one)}, std::move(own));
  }
}

// As wal::Log::AwaitData. A later record may have deferred newer data for the same bytes. A replay
// writes the copies after those, so the copies have to include them.
Task<Result<bool>> LoggedData::wait_for_ordered(LogPosition last) {
  const bool are_acknowledged = co_await ordered_.wait_for(last);
  if (are_acknowledged) co_return false;
  if (lease_.is_lost()) co_return fail(Errc::fenced, "the lease is lost");
  rarely<"fs: ordered data are copied into the log">();
  wal::Reservation reservation;
  for (const auto& [inode, write] : ordered_.take_all(reservation)) {
    Bytes newest = to_bytes(write.data.view());
    deferred_within(write.to, newest.size()).overlay(write.to.offset, newest);
    const std::vector<disk::Write> copy(1, {write.to, SharedBytes(std::move(newest))});
    Transaction transaction(cache_);
    transaction.log_data(write.to, copy.front().data.view());
    CO_TRY(const LogPosition record, transaction.commit(reservation));
    logged(record, inode, {}, copy, reservation.split(retire_bytes), /*go_with_record=*/false);
  }
  write_behind();
  co_return true;
}

// Returns when the range has no ordered data. They are in place then, or deferred.
Task<Status> LoggedData::settle_ordered(disk::SegmentRange range) {
  const LogPosition record = ordered_.record_of(pages_of(range));
  if (record == LogPosition::none) return Task<Status>::ready();
  rarely<"fs: a request to the disk waits for ordered data">();
  return log_.make_durable(record);
}

// ---- What the log holds ----

bool LoggedData::is_worth_it() {
  if (credit_ == 0 && ++declined_ <= declined_in_a_row) return false;
  if (credit_ == 0) credit_ = credit_max / 2;
  declined_ = 0;
  return true;
}

bool LoggedData::may_defer(const std::vector<disk::Write>& writes) const {
  const auto goes_to_stuck = [this](const disk::Write& one) {
    const auto found = objects_.find(object_of(one.to));
    return found != objects_.end() && is_stuck(found->first, found->second);
  };
  return deferred_bytes_ < deferred_bytes_max && !is_full_ &&
         std::ranges::none_of(writes, goes_to_stuck);
}

void LoggedData::logged(LogPosition record, InodeNumber inode, const std::vector<disk::Write>& made,
                        const std::vector<disk::Write>& deferred, wal::Reservation reservation,
                        bool go_with_record) {
  CHECK(record == log_.end() && record > last_.record);
  CHECK(reservation.left() >= retire_bytes);
  // flush_small_blocks() flushes no other segment.
  for (const disk::Write& one : made) CHECK(one.to.segment == small_blocks.segment);
  if (!traits().is_write_through) check_whole_pages(deferred);
  last_ = {record, std::make_shared<wal::Reservation>(std::move(reservation))};
  if (go_with_record) last_with_writes_ = record;
  credit_ = std::min(credit_ + 1, credit_max);
  note_blocks(record, made);
  note_blocks(record, deferred);
  for (const auto& [to, data] : within_objects(deferred, format::expected_unit)) {
    Batch& batch = objects_[object_of(to)].waiting;
    if (batch.data.empty()) batch.oldest = record;
    batch.newest = record;
    batch.data.insert(to.offset, data);
    batch.inodes.insert(inode);
    batch.bytes += data.size();
    last_deferred_ = record;
    deferred_bytes_ += data.size();
    unbegun_bytes_ += data.size();
  }
  if (unbegun_bytes_ >= deferred_batch_bytes) write_behind();
}

void LoggedData::note_blocks(LogPosition record, const std::vector<disk::Write>& writes) {
  for (const auto& [to, data] : writes) {
    format::BlockId id{raw(to.segment), to.offset / format::block_size};
    for (; id.offset() < to.offset + data.size(); ++id.number) records_[id] = record;
  }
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

bool LoggedData::is_in_way_of(const disk::Write& write) const {
  return holds(write) || ordered_.record_of(pages_of(range_of(write))) != LogPosition::none;
}

bool LoggedData::holds_any_of(const InodeView& inode) const {
  if (!holds_any()) return false;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) != 0 && holds(inode.small(page))) return true;
  }
  return holds({disk::Segment{inode.data_segment()}, 0}, disk::segment_limit);
}

// ---- Writing deferred data in place ----

bool LoggedData::is_stuck(disk::Address first, const Object& object) const {
  return !object.writing.data.empty() &&
         (world_.clock.now() - object.since >= stuck_after || ordered_.has_taken(first));
}

// Begins to write the deferred data of every object, including batches whose write has failed.
void LoggedData::begin_writes() {
  unbegun_bytes_ = 0;
  for (auto next = objects_.begin(); next != objects_.end();) {
    const auto at = next++;  // The task may end at once, and erase its object.
    Object& object = at->second;
    object.is_due = !object.is_busy || !object.waiting.data.empty();
    if (!std::exchange(object.is_busy, true)) tasks_.spawn(put_in_place(at));
  }
}

// Writes the batches of one object in place. Their records are made durable first. Otherwise a
// crash could lose those records but keep older ones, whose replay would overwrite a part of the
// new data.
Task<void> LoggedData::put_in_place(Objects::iterator at) {
  Object& object = at->second;
  object.failure = {};
  while (object.failure && std::exchange(object.is_due, false)) {
    if (object.writing.data.empty()) {
      object.writing = std::exchange(object.waiting, {});
      object.since = world_.clock.now();
    } else {
      Batch later = std::exchange(object.waiting, {});
      insert_all(later.data, object.writing.data);
      object.writing.inodes.merge(later.inodes);
      object.writing.newest = std::max(object.writing.newest, later.newest);
      object.writing.bytes += later.bytes;
    }
    Status done;
    if (log_.durable() < last_deferred_) done = co_await log_.sync(last_deferred_);
    if (done) {
      co_await ordered_.wait_for_taken(at->first);
      done = co_await write_and_flush(at, disk::Durability::in_log);
      if (!done && done.error().code == Errc::no_space) {
        // The log has made these data durable, so they must not be given up. Write them again as
        // metadata are written, for which even a full disk has room.
        is_full_ = true;
        done = co_await write_and_flush(at, disk::Durability::logged);
      }
    }
    CHECK(deferred_bytes_ >= object.writing.bytes);
    if (done) deferred_bytes_ -= std::exchange(object.writing, {}).bytes;
    object.failure = done;
    object_done_.notify_all();
  }
  object.is_busy = false;
  if (object.oldest() == LogPosition::none) objects_.erase(at);
}

// Flushes even if a write has failed. Otherwise the disk client could keep that write, and later
// send it again over the newer data of the next attempt.
Task<Status> LoggedData::write_and_flush(Objects::iterator at, disk::Durability durability) {
  CHECK(at->second.writing.newest <= log_.durable());
  std::vector<disk::Write> writes;
  for (const auto& [offset, run] : at->second.writing.data.joined(deferred_batch_bytes)) {
    writes.push_back({{at->first.segment, offset}, run});
  }
  const Status written = co_await disk::write_all(world_.executor, below(), std::move(writes),
                                                  lease_.number(), durability);
  std::vector<disk::Segment> own(1, at->first.segment);
  Task<Status> flushing =
      own.front() == small_blocks.segment ? flush_small_blocks() : below().flush_segments(own);
  CO_TRY_STATUS(co_await flushing);
  co_return written;
}

// Makes the writes durable that were made in place together with their records.
Task<Status> LoggedData::flush_small_blocks() {
  const LogPosition covered = last_.record;
  // A flush covers only the writes that were acknowledged before it.
  if (log_.durable() < last_with_writes_ && !planted(Fault::ordered_data_declared_early)) {
    rarely<"fs: a flush of logged data waits for those that go with their record">();
    CO_TRY_STATUS(co_await log_.make_durable(last_with_writes_));
  }
  std::vector<disk::Segment> segments(1, small_blocks.segment);
  CO_TRY_STATUS(co_await below().flush_segments(std::move(segments)));
  flushed_ = std::max(flushed_, covered);
  co_return Status();
}

LoggedData::Needs LoggedData::of_inode(InodeNumber inode) {
  return [inode](disk::Address, const Object& object) {
    return object.writing.inodes.contains(inode) || object.waiting.inodes.contains(inode);
  };
}

LoggedData::Needs LoggedData::of_range(disk::SegmentRange range) {
  return [range](disk::Address first, const Object&) {
    return first >= object_of(range.start()) && first < disk::Address{range.segment, range.end};
  };
}

// Waits until each object that `needs` selects has written in place all data that were logged
// before this call, or has failed. Returns the error of an object that has failed, if any.
Task<Status> LoggedData::wait_for(Needs needs) {
  const LogPosition last = last_.record;
  for (begin_writes();; co_await object_done_.next()) {
    Status failure;
    const auto is_awaited = [&](const Objects::value_type& entry) {
      const auto& [first, object] = entry;
      if (object.oldest() > last || !needs(first, object)) return false;
      if (!object.is_busy) failure = object.failure;
      return object.is_busy;
    };
    if (std::ranges::none_of(objects_, is_awaited)) co_return failure;
  }
}

// ---- Retiring ----

// Waits until a replay no longer needs the data of the records up to `last`, so that a declaration
// may cover those records. That is so when the data are in place. With `logs_again`, the data of
// stuck or failed objects are copied into later records instead of being waited for. Requires:
// begin_writes() has been called since `last` was logged.
Task<Status> LoggedData::secure(LogPosition last, bool logs_again) {
  while (true) {
    bool is_any_busy = false, are_all_late = true;
    Status failure;
    for (const auto& [first, object] : objects_) {
      if (object.first_needed() > last) continue;
      CHECK(object.is_busy || !object.failure);
      is_any_busy |= object.is_busy;
      if (!object.is_busy) failure = object.failure;
      are_all_late = !object.is_busy || is_stuck(first, object);
      if (!are_all_late) break;
    }
    if (!is_any_busy && failure) co_return Status();
    if (logs_again && are_all_late && log_again(last)) co_return Status();
    if (!is_any_busy) co_return failure;
    Alarm next_look(world_.executor, [this] { object_done_.notify_all(); });
    if (logs_again) next_look.set(world_.clock.now() + stuck_after / 4);
    co_await object_done_.next();
  }
}

// Finds the objects whose deferred data still depend on records up to `last`, and copies those data
// into new records. Returns false if that is not possible now, as when the log has no room.
bool LoggedData::log_again(LogPosition last) {
  std::vector<Object*> late;
  std::vector<disk::Write> copies;
  std::uint64_t bytes = retire_bytes;
  for (auto& [first, object] : objects_) {
    if (object.first_needed() > last) continue;
    late.push_back(&object);
    cache::DirtyData data = object.writing.data;
    insert_all(object.waiting.data, data);
    for (const auto& [offset, run] : data.joined(copy_record_bytes)) {
      for (std::uint64_t done = 0; done < run.size(); done += copy_record_bytes) {
        const std::uint64_t length = std::min(copy_record_bytes, run.size() - done);
        copies.push_back({{first.segment, offset + done}, run.slice(done, length)});
        bytes += format::data_range_size_bound(length) + wal::record_overhead;
      }
    }
  }
  std::optional<wal::Reservation> reservation = log_.try_reserve(bytes, /*for_revoke=*/true);
  if (!reservation || lease_.is_stopping()) return false;
  rarely<"fs: the data of a stuck object are logged again">();
  const LogPosition first = wal::next(log_.end());
  for (const disk::Write& one : copies) {
    Transaction transaction(cache_);
    transaction.log_data(one.to, one.data.view());
    if (!transaction.commit(*reservation)) return false;
  }
  for (Object* object : late) object->logged_again = first;
  last_deferred_ = log_.end();
  last_ = {log_.end(), std::make_shared<wal::Reservation>(reservation->split(retire_bytes))};
  last_copy_ = last_;
  note_blocks(log_.end(), copies);
  return true;
}

// Appends a declaration that covers the records up to `mark`, without waiting until it is durable.
// Requires: secure() has succeeded for that record.
Task<Status> LoggedData::declare(Mark mark) {
  const auto guard = co_await declaring_.lock();
  if (mark.record <= in_place_) co_return Status();
  rarely<"fs: the log says that data are in place">();
  credit_ -= std::min<std::uint32_t>(credit_, 2);
  if (flushed_ < mark.record) CO_TRY_STATUS(co_await flush_small_blocks());
  // No replay will write these data again, so they are durable in place or in later records.
  CHECK(flushed_ >= mark.record);
  for (const auto& [first, object] : objects_) CHECK(object.first_needed() > mark.record);
  format::RecordBuilder record;
  record.add_data_in_place(raw(mark.record));
  retired_ = retired();
  CO_TRY(declaration_, log_.append(record.view(), *mark.reservation));
  in_place_ = mark.record;
  co_return Status();
}

Task<Status> LoggedData::write_deferred(InodeNumber inode) { return wait_for(of_inode(inode)); }

void LoggedData::write_behind() {
  if (last_deferred_ <= in_place_ || lease_.is_stopping()) return;
  begin_writes();
  if (!std::exchange(is_declaring_behind_, true)) tasks_.spawn(declare_in_background(last_));
}

// Errors are ignored here, because the next write_behind() tries again.
Task<void> LoggedData::declare_in_background(Mark mark) {
  const Status secured = co_await secure(mark.record, /*logs_again=*/false);
  if (secured) (void)co_await declare(mark);
  is_declaring_behind_ = false;
}

Task<Status> LoggedData::retire(InodeNumber inode) { return retire_needed(of_inode(inode)); }

Task<Status> LoggedData::retire(disk::SegmentRange range) {
  CO_TRY_STATUS(co_await settle_ordered(range));
  co_return co_await retire_needed(of_range(range));
}

Task<Status> LoggedData::retire_all() {
  return retire_needed([](disk::Address, const Object&) { return true; });
}

Task<Status> LoggedData::retire_needed(Needs needs) {
  if (!holds_any() || planted(Fault::logged_data_overwritten)) co_return Status();
  Mark mark = last_;
  CO_TRY_STATUS(co_await wait_for(std::move(needs)));
  // During the wait, another caller may have copied the needed data into new records. A replay
  // would write those copies, so they have to be retired too.
  if (last_copy_.record > mark.record) {
    mark = last_copy_;
    begin_writes();
  }
  CO_TRY_STATUS(co_await secure(mark.record, /*logs_again=*/true));
  CO_TRY_STATUS(co_await declare(mark));
  const LogPosition in_place = in_place_;
  if (log_.durable() < declaration_) CO_TRY_STATUS(co_await log_.sync(declaration_));
  retired_ = std::max(retired_, in_place);
  CHECK(!counts(mark.record));
  co_return Status();
}

// Called before a checkpoint trims all records so far. Their deferred data must first be in place,
// or in copies that are durable.
Task<Status> LoggedData::prepare_trim() {
  const Mark mark = last_;
  begin_writes();
  CO_TRY_STATUS(co_await secure(mark.record, /*logs_again=*/true));
  if (log_.durable() < last_copy_.record) CO_TRY_STATUS(co_await log_.sync(last_copy_.record));
  co_return co_await declare(mark);
}

// ---- The methods of disk::VirtualDisk ----

// Also true if only the range's segment has deferred data.
bool LoggedData::has_unplaced(disk::SegmentRange range) const {
  const auto first = objects_.lower_bound({range.segment, 0});
  return (first != objects_.end() && first->first.segment == range.segment) ||
         ordered_.record_of(range) != LogPosition::none;
}

// Includes the ordered data, which are older than any deferred data of the same bytes.
cache::DirtyData LoggedData::deferred_within(disk::Address from, std::uint64_t length) const {
  const disk::Address end{from.segment, from.offset + length};
  cache::DirtyData found;
  ordered_.collect(range_of(from, length), found);
  for (auto at = objects_.lower_bound(object_of(from)); at != objects_.end() && at->first < end;
       ++at) {
    insert_all(at->second.writing.data.overlapping(from.offset, end.offset), found);
    insert_all(at->second.waiting.data.overlapping(from.offset, end.offset), found);
  }
  return found;
}

Task<Result<Bytes>> LoggedData::read(disk::Address from, std::uint64_t length) {
  const bool is_affected = has_unplaced(range_of(from, length));
  return is_affected ? read_with_deferred(from, length) : below().read(from, length);
}

// The deferred data are collected before the read is sent. During the read they may be written in
// place and leave memory, while the disk still answers with the older bytes.
Task<Result<Bytes>> LoggedData::read_with_deferred(disk::Address from, std::uint64_t length) {
  const cache::DirtyData newer = deferred_within(from, length);
  Bytes bytes;
  if (newer.covers(from.offset, from.offset + length)) {
    bytes.resize(length);
  } else {
    CO_TRY(bytes, co_await below().read(from, length));
  }
  newer.overlay(from.offset, bytes);
  co_return bytes;
}

Task<Result<Bytes>> LoggedData::read_stored(disk::SnapshotId id, disk::Address from,
                                            std::uint64_t length) {
  const bool is_affected = id == disk::SnapshotId::none && has_unplaced(rest_of(from));
  return is_affected ? read_stored_with_deferred(from, length)
                     : below().read_stored(id, from, length);
}

// An object may be too short only because its deferred data are not in place yet, which must not
// look like a loss. If the deferred data of this range do not supply all that the disk lacks, data
// further on may still lengthen the object. So the read then waits for the object, and asks again.
Task<Result<Bytes>> LoggedData::read_stored_with_deferred(disk::Address from,
                                                          std::uint64_t length) {
  const cache::DirtyData newer = deferred_within(from, length);
  const std::uint64_t end = from.offset + length;
  Bytes bytes;
  if (!newer.covers(from.offset, end)) {
    CO_TRY(bytes, co_await below().read_stored(disk::SnapshotId::none, from, length));
  }
  if (bytes.size() < length && !newer.covers(from.offset + bytes.size(), end)) {
    CO_TRY_STATUS(co_await settle_ordered(rest_of(from)));
    CO_TRY_STATUS(co_await wait_for(of_range(range_of(from, length))));
    co_return co_await below().read_stored(disk::SnapshotId::none, from, length);
  }
  bytes.resize(length);
  newer.overlay(from.offset, bytes);
  co_return bytes;
}

Task<Status> LoggedData::wait_until_placed(disk::SegmentRange range) {
  CO_TRY_STATUS(co_await settle_ordered(range));
  if (has_unplaced(range)) CO_TRY_STATUS(co_await wait_for(of_range(range)));
  co_return Status();
}

// To be called before the range is changed in place. Requires: the caller's locks keep new records
// away from it.
Task<Status> LoggedData::clear_way(disk::SegmentRange range) {
  CO_TRY_STATUS(co_await settle_ordered(range));
  if (holds(range.start(), range.length())) CO_TRY_STATUS(co_await retire(range));
  CHECK(!holds(range.start(), range.length()));
  co_return Status();
}

Task<Status> LoggedData::write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                               disk::Durability durability) {
  CO_TRY_STATUS(co_await clear_way(range_of(to, data.size())));
  const Status done = co_await below().write(to, std::move(data), lease, durability);
  is_full_ = !done && done.error().code == Errc::no_space;
  co_return done;
}

Task<Result<std::uint64_t>> LoggedData::write_batch(disk::Batch batch, disk::LeaseNumber lease) {
  for (const disk::Write& one : batch.writes) CO_TRY_STATUS(co_await clear_way(range_of(one)));
  if (batch.measured) CO_TRY_STATUS(co_await wait_until_placed(rest_of({*batch.measured, 0})));
  co_return co_await disk::write_batch(below(), std::move(batch), lease);
}

Task<Status> LoggedData::discard(disk::Address from, std::uint64_t length,
                                 disk::LeaseNumber lease) {
  CO_TRY_STATUS(co_await clear_way(range_of(from, length)));
  co_return co_await below().discard(from, length, lease);
}

Task<Result<std::optional<disk::Extent>>> LoggedData::next_extent(disk::Segment segment,
                                                                  std::uint64_t from) {
  CO_TRY_STATUS(co_await wait_until_placed(rest_of({segment, from})));
  co_return co_await below().next_extent(segment, from);
}

Task<Result<std::uint64_t>> LoggedData::allocated(disk::Segment segment) {
  CO_TRY_STATUS(co_await wait_until_placed(rest_of({segment, 0})));
  co_return co_await below().allocated(segment);
}

}  // namespace plumeria::fs
