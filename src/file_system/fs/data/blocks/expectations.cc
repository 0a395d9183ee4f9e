#include "file_system/fs/data/blocks/expectations.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "file_system/fs/data/file/data_cache.h"
#include "file_system/fs/data/file/file_view.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::small_limit;

// The most entries of `known_ends_`. They take 2 MiB of memory, and cover 256 GiB of a pool.
constexpr std::size_t known_ends_max = 1u << 16;
// What one call of complete() looks at: objects all at once, and extents one after the other.
constexpr std::size_t objects_in_step_max = 64, extents_in_step_max = 4;
constexpr Duration check_idle_max = 10s;
constexpr disk::SnapshotId live = disk::SnapshotId::none;

}  // namespace

// ---- Adding ----

// A mount that has only byte ranges of the file adds no sentinels. Each such writer has its own
// copy of the inode, so the others would not know of the sentinel, and might overwrite it with a
// zero.
ExpectedData Expectations::with_sent(const File& file, const BlockRef& block,
                                     const cache::DirtyData& data) const {
  ExpectedData fresh = file.changes().expected;
  const FileView map(block.bytes(), file);
  const ExpectedData logged = ExpectedData::of(InodeView(block.bytes()));
  const bool adds_sentinels = file.state() != File::State::ranged;
  for (const auto& [start, run] : data.runs()) {
    const std::uint64_t end = start + run.size();
    for (std::uint64_t at = start, next; at < end; at = next) {
      next = at < small_limit ? std::min(end, page_down(at) + block_size) : end;
      if (map.segment() != 0 && map.small(at) == 0) {
        if (!logged.covers(at, next)) fresh.add_range(at, next);
      } else if (adds_sentinels && !logged.sentinel(at / block_size)) {
        fresh.choose_sentinel(at, run.view().subspan(at - start, next - at));
      }
    }
  }
  return fresh;
}

Task<bool> Expectations::complete(ExpectedData& expected, BlockRef block, std::uint64_t size,
                                  bool is_dense) {
  unfinished_.erase(number_of(block.bytes()));
  if (expected.ranges().size() > format::expected_ranges_max) expected.set_incomplete(true);
  if (!expected.is_incomplete()) co_return false;
  const ExpectedData before = expected;
  const File& file = files_[number_of(block.bytes())];
  const disk::Segment segment{FileView(block.bytes(), file).segment()};
  Status found;
  if (file.state() != File::State::ranged) found = co_await find_sentinels(expected, block, size);
  if (found && raw(segment) != 0 && is_dense) {
    rarely<"fs: the expected data of a dense file are completed">();
    Result<bool> has_more = false;
    if (disk_.traits().is_write_through) has_more = co_await find_objects(expected, segment, size);
    if (has_more && !*has_more) has_more = co_await find_ranges(expected, segment, size);
    if (!has_more) found = fail(has_more.error());
    if (has_more && *has_more && expected != before) unfinished_.insert(number_of(block.bytes()));
  }
  const bool has_found = expected != before;
  expected.set_incomplete(!found || (raw(segment) != 0 && !expected.covers(0, size)));
  co_return has_found;
}

// A mount of 1.3 would punch holes without withdrawing from the table.
ExpectedData Expectations::take_overflow(ExpectedData& expected) const {
  ExpectedData overflow = expected.take_overflow();
  if (overflow.empty() || clerk_.store_release() < ReleaseNumber::v1_4) return {};
  expected.set_has_table();
  return overflow;
}

Task<Status> Expectations::add_to_table(BlockRef block, ExpectedData overflow) {
  rarely<"fs: ranges go into a length table">();
  const InodeView view(block.bytes());
  CO_TRY_STATUS(co_await log_.sync_all());
  const Status added = co_await disk::add_to_length_table(
      executor_, disk_, disk::Segment{view.data_segment()}, std::move(overflow), lease_.number());
  if (!added) {
    log_warning(absl::StrCat("a loss of the new data of inode ", view.number(),
                             " might go unnoticed: ", added.error().message()));
  }
  co_return co_await disk_.flush_retained();
}

Task<Status> Expectations::find_sentinels(ExpectedData& expected, BlockRef block,
                                          std::uint64_t size) {
  const FileView map(block.bytes(), files_[number_of(block.bytes())]);
  const std::uint64_t end = std::min(size, small_limit);
  for (std::uint64_t at = 0, length; at < end; at += length) {
    length = block_size;
    if (map.small(at) == 0 || expected.sentinel(at / block_size)) continue;
    length = end - at;
    const disk::Address from = map.find(at, length);
    CO_TRY(const Bytes bytes, co_await disk_.read(from, length));
    for (std::uint64_t done = 0; done < length; done += block_size) {
      // Keep a sentinel that exists. If it reads as zero, replacing it would hide a loss.
      if (expected.sentinel((at + done) / block_size)) continue;
      expected.choose_sentinel(at + done,
                               ByteView(bytes).subspan(done, std::min(block_size, length - done)));
    }
  }
  co_return Status();
}

// Adds the first objects that are not expected to their end yet, if they have their last byte. It
// stops at one that has not. Returns true if it has stopped at the bound of a step instead.
Task<Result<bool>> Expectations::find_objects(ExpectedData& expected, disk::Segment segment,
                                              std::uint64_t size) {
  std::vector<std::uint64_t> ends;
  std::vector<Task<Result<Bytes>>> reads;
  for (std::uint64_t at = 0, length; at < size && ends.size() < objects_in_step_max; at += length) {
    length = size - at;
    if (expected.find(at, length)) continue;
    ends.push_back(std::min(place_around(at).end, size));
    reads.push_back(disk_.read_stored(live, {segment, ends.back() - 1}, 1));
    length = ends.back() - at;
  }
  const std::vector<Result<Bytes>> last_bytes = co_await gather(executor_, std::move(reads));
  for (std::size_t i = 0; i < ends.size(); ++i) {
    if (!last_bytes[i]) co_return fail(last_bytes[i].error());
    if (last_bytes[i]->empty()) co_return false;
    expected.add_range(ends[i] - 1, ends[i]);
  }
  co_return ends.size() == objects_in_step_max && !expected.covers(0, size);
}

// Adds the extents that the disk has of `segment` as ranges, up to the first hole that would begin
// a further range. A disk may round an extent up to whole blocks, so the last block of each extent
// is read to learn where the stored bytes really end. Returns true if it has stopped at the bound
// of a step.
Task<Result<bool>> Expectations::find_ranges(ExpectedData& expected, disk::Segment segment,
                                             std::uint64_t size) {
  for (std::uint64_t at = 0, extents = 0; at < size;) {
    std::uint64_t length = size - at;
    if (expected.find(at, length)) {
      at += length;
      continue;
    }
    if (++extents > extents_in_step_max) co_return true;
    CO_TRY(const std::optional<disk::Extent> extent, co_await disk_.next_extent(segment, at));
    if (!extent || extent->offset >= size) break;
    if (format::unit_start(extent->offset) > at) break;
    at = std::min(extent->offset + extent->length, size);
    const disk::Address last{segment, std::max(extent->offset, page_down(at - 1))};
    CO_TRY(const Bytes bytes, co_await disk_.read_stored(live, last, at - last.offset));
    if (!bytes.empty()) expected.add_range(extent->offset, last.offset + bytes.size());
  }
  co_return false;
}

// ---- Withdrawing ----

Task<Status> Expectations::log(BlockRef block, ExpectedData expected) {
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  Transaction transaction(cache_);
  expected.store(transaction.edit(block));
  CO_TRY_STATUS(transaction.commit(reservation));
  co_return Status();
}

bool Expectations::is_contradicted(const BlockRef& block, std::uint64_t offset, ByteView data) {
  if (offset >= small_limit) return false;
  const ExpectedData before = ExpectedData::of(InodeView(block.bytes()));
  ExpectedData after = before;
  after.erase_sentinels(offset, data);
  return after != before;
}

Task<Status> Expectations::withdraw_for_write(EditableInode inode, std::uint64_t offset,
                                              SharedBytes data) {
  rarely<"fs: a sentinel is withdrawn before it is overwritten">();
  CO_TRY_STATUS(co_await check_sentinels(inode.block(), offset, offset + data.size()));
  ExpectedData expected = ExpectedData::of(InodeView(inode.block().bytes()));
  expected.erase_sentinels(offset, data.view());
  CO_TRY_STATUS(co_await log(inode.block(), std::move(expected)));
  co_return co_await log_.sync_all();
}

// The sentinels of the whole pages need no withdrawal here, because the record that frees their
// small blocks makes them void.
Task<Status> Expectations::withdraw_for_hole(EditableInode inode, std::uint64_t offset,
                                             std::uint64_t first, std::uint64_t last,
                                             std::uint64_t end) {
  const InodeView view(inode.block().bytes());
  CO_TRY_STATUS(co_await check_sentinels(inode.block(), offset, end));
  const FileRef file = files_.get(InodeNumber{view.number()});
  ExpectedData unlogged = file->changes().expected, logged = ExpectedData::of(view);
  unlogged.erase_sentinels(offset, end);
  logged.erase_sentinels(offset, std::min(first, end));
  logged.erase_sentinels(std::max(first, last), end);
  if (first < last) {
    unlogged.punch(first, last);
    logged.punch(first, last);
    if (logged.has_table()) {
      const disk::SegmentRange hole{disk::Segment{view.data_segment()}, first, last};
      CO_TRY_STATUS(co_await disk::withdraw_from_length_table(disk_, hole, lease_.number()));
    }
    unlogged.add(take_overflow(logged), view.size());
  }
  file->expect(std::move(unlogged));
  // An earlier record may have dropped a range from the inode to make room for a longer one. Until
  // that record is durable, a crash would bring the range back, and the hole could contradict it.
  // So the log is then synced even if there is nothing to withdraw now.
  const bool may_have_more =
      logged.is_incomplete() && inode.block()->last_record() > log_.durable();
  if (logged == ExpectedData::of(view) && !may_have_more) co_return Status();
  if (logged != ExpectedData::of(view)) {
    rarely<"fs: expected data are withdrawn before a hole is made">();
    CO_TRY_STATUS(co_await log(inode.block(), std::move(logged)));
  }
  co_return co_await log_.sync_all();
}

// ---- Checking before a change ----

// Returns the bytes of the file that share a host file or object with the byte at `offset`. A
// directory store has one host file for the whole segment, and a pool has one object for each unit.
ExpectedData::Range Expectations::place_around(std::uint64_t offset) const {
  if (!disk_.traits().is_write_through) return {0, disk::segment_limit};
  return {format::unit_start(offset), format::unit_start(offset) + format::expected_unit};
}

std::uint64_t Expectations::known_end(const InodeView& inode, std::uint64_t place) const {
  const auto found = known_ends_.find(Place(inode.number(), inode.generation(), place));
  return found == known_ends_.end() ? place : found->second;
}

void Expectations::raise_known_end(const InodeView& inode, std::uint64_t place, std::uint64_t end) {
  if (known_ends_.size() >= known_ends_max) known_ends_.clear();
  std::uint64_t& known = known_ends_[Place(inode.number(), inode.generation(), place)];
  known = std::max(known, end);
  busy_.insert(inode.number());
}

void Expectations::forget_checks_of_idle_files(TimePoint now) {
  if (now - busy_since_ < check_idle_max) return;
  busy_since_ = now;
  absl::erase_if(known_ends_,
                 [this](const auto& one) { return !busy_.contains(std::get<0>(one.first)); });
  busy_.clear();
}

bool Expectations::may_lengthen(const InodeView& inode, std::uint64_t offset) const {
  if (inode.data_segment() == 0) return false;
  const ExpectedData::Range place = place_around(offset);
  const std::uint64_t known = known_end(inode, place.begin);
  if (offset <= known) return false;
  const ExpectedData expected = ExpectedData::of(inode);
  return expected.end_within(place.begin, place.end) > known ||
         (expected.has_table() && known < inode.size());
}

// Returns the offset of a sentinel that has to be checked before [begin, end) is changed. That is a
// sentinel within these bytes, not yet checked, whose page keeps other bytes. Only the first and
// the last page of a change can keep any.
std::optional<std::uint64_t> Expectations::unchecked_sentinel(const InodeView& inode,
                                                              std::uint64_t begin,
                                                              std::uint64_t end) const {
  if (begin >= end || begin >= small_limit) return std::nullopt;
  for (const std::uint64_t page : {page_down(begin), page_down(std::min(end, small_limit) - 1)}) {
    if (begin <= page && end >= std::min(page + block_size, inode.size())) continue;
    const std::optional<std::uint64_t> at = ExpectedData::of(inode).sentinel(page / block_size);
    const Place place(inode.number(), inode.generation(), page + block_size - 1);
    if (at && begin <= *at && *at < end && !known_ends_.contains(place)) return at;
  }
  return std::nullopt;
}

bool Expectations::needs_check(const BlockRef& block, std::uint64_t begin,
                               std::uint64_t end) const {
  const InodeView view(block.bytes());
  return may_lengthen(view, begin) || unchecked_sentinel(view, begin, end);
}

Task<Status> Expectations::check_write(BlockRef block, std::uint64_t begin, std::uint64_t end) {
  CO_TRY_STATUS(co_await check_sentinels(block, begin, end));
  co_return co_await check_length(block, begin);
}

Task<Status> Expectations::check_sentinels(BlockRef block, std::uint64_t begin, std::uint64_t end) {
  const InodeView view(block.bytes());
  while (const std::optional<std::uint64_t> at = unchecked_sentinel(view, begin, end)) {
    const disk::Address from{disk::Segment{format::small_segment},
                             view.small(*at / block_size) * block_size + *at % block_size};
    CO_TRY(const Bytes byte, co_await disk_.read(from, 1));
    CO_TRY_STATUS(co_await cache_.confirm_lease());
    if (all_zero(byte)) co_return missing_data(view.number(), page_down(*at));
    raise_known_end(view, page_down(*at) + block_size - 1, 0);
  }
  co_return Status();
}

Task<Status> Expectations::check_length(BlockRef block, std::uint64_t offset) {
  const InodeView view(block.bytes());
  if (!may_lengthen(view, offset)) co_return Status();
  const ExpectedData::Range place = place_around(offset);
  const disk::Segment segment{view.data_segment()};
  const ExpectedData logged = ExpectedData::of(view);
  const disk::SegmentRange rest{segment, logged.end_within(place.begin, place.end),
                                std::min(place.end, view.size())};
  Result<ExpectedData> expected = logged;
  if (rest.offset < rest.end) expected = co_await disk::with_length_table(disk_, logged, rest);
  if (!expected) co_return fail(expected.error());
  const std::uint64_t end = expected->end_within(place.begin, place.end);
  if (end == place.begin) {
    raise_known_end(view, place.begin, place.end);
    co_return Status();
  }
  const disk::Address last{segment, end - 1};
  const Result<Bytes> byte = co_await disk_.read_stored(live, last, 1);
  // Errc::io means that the page exists but is unreadable. The host file or object is then long
  // enough, and the bad page must not stop writes to other pages.
  if (!byte && byte.error().code != Errc::io) co_return fail(byte.error());
  CO_TRY_STATUS(co_await cache_.confirm_lease());
  if (byte && byte->empty()) co_return missing_data(view.number(), last.offset);
  if (byte) raise_known_end(view, place.begin, place.end);
  co_return Status();
}

void Expectations::note_write(const BlockRef& block, std::uint64_t offset, std::uint64_t length) {
  const std::uint64_t end = offset + length;
  const InodeView view(block.bytes());
  const FileView map(block.bytes(), files_[number_of(block.bytes())]);
  if (end <= small_limit && map.segment() == 0) return;
  for (std::uint64_t at = offset; at < end; at = place_around(at).end) {
    raise_known_end(view, place_around(at).begin, end);
  }
}

}  // namespace plumeria::fs
