#include "virtual_disk/disk/length_table.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::disk {
namespace {

using format::expected_unit;
using format::ExpectedData;
using format::length_entry_size;

// The entries of one request: 256 KiB, for 256 GiB of the file. No such page straddles objects.
constexpr std::uint64_t entries_per_page = 1U << 16;
constexpr int table_passes_max = 3;

Address entry_at(Segment segment, std::uint64_t unit) {
  return {Segment{format::length_table_of(raw(segment))}, unit * length_entry_size};
}

std::uint64_t units_up_to(std::uint64_t end) { return (end + expected_unit - 1) / expected_unit; }

// An entry that no unit can have is damaged, and counts as 0.
std::uint32_t entry_in(ByteView entries, std::uint64_t index) {
  if ((index + 1) * length_entry_size > entries.size()) return 0;
  const auto length = load<std::uint32_t>(&entries[index * length_entry_size]);
  return length <= expected_unit ? length : 0;
}

// Adds the entries of the units that `range` touches to `found`. Returns whether the table is
// stored in any of those places.
Task<Result<bool>> read_entries(VirtualDisk& disk, SegmentRange range, ExpectedData& found) {
  bool is_stored = false;
  const std::uint64_t end = units_up_to(range.end);
  for (std::uint64_t unit = range.offset / expected_unit; unit < end;) {
    if (end - unit > entries_per_page) {
      const Address from = entry_at(range.segment, unit);
      CO_TRY(const auto extent, co_await disk.next_extent(from.segment, from.offset));
      if (!extent || extent->offset / length_entry_size >= end) break;
      unit = extent->offset / length_entry_size;
    }
    const std::uint64_t count = std::min(end - unit, entries_per_page - unit % entries_per_page);
    const Address from = entry_at(range.segment, unit);
    CO_TRY(const Bytes entries,
           co_await disk.read_stored(SnapshotId::none, from, count * length_entry_size));
    is_stored |= !entries.empty();
    for (std::uint64_t i = 0; i < entries.size() / length_entry_size; ++i) {
      const std::uint64_t begin = (unit + i) * expected_unit;
      found.add_range(begin, begin + entry_in(entries, i));
    }
    unit += count;
  }
  co_return is_stored;
}

// A byte that cannot be read is there.
Task<Result<bool>> has_byte(VirtualDisk& disk, Address at) {
  const Result<Bytes> byte = co_await disk.read_stored(SnapshotId::none, at, 1);
  if (!byte && byte.error().code != Errc::io) co_return fail(byte.error());
  co_return !byte || !byte->empty();
}

// Whether the file has lost its last island, and has no table to tell its holes from other islands.
// On a pool that says nothing about the other objects, unless the table has been lost too.
Task<Result<bool>> may_have_lost_any(VirtualDisk& disk, Segment segment, ExpectedData expected) {
  if (expected.ranges().empty() || !expected.may_have_more()) co_return false;
  if (!expected.has_table() && disk.traits().is_write_through) co_return false;
  const Address last{segment, expected.ranges().back().end - 1};
  CO_TRY(const bool has_end, co_await has_byte(disk, last));
  if (has_end || !expected.has_table()) co_return !has_end;
  CO_TRY(const bool has_table, co_await has_byte(disk, entry_at(segment, 0)));
  co_return !has_table;
}

// Raises the entries of one page to `wanted`, which has lengths by unit. Only entries that change
// are written, because other mounts may be raising their neighbours. One of them may also raise the
// same entry by less, so the page is read once more.
Task<Status> raise_entries(Executor& executor, VirtualDisk& disk, Segment segment,
                           std::map<std::uint64_t, std::uint32_t> wanted, LeaseNumber lease) {
  const std::uint64_t first = wanted.begin()->first, count = wanted.rbegin()->first + 1 - first;
  for (int pass = 0; pass < table_passes_max; ++pass) {
    const Address from = entry_at(segment, first);
    CO_TRY(const Bytes entries, co_await disk.read(from, count * length_entry_size));
    std::vector<Write> writes;
    for (auto next = wanted.begin(); next != wanted.end();) {
      const std::uint64_t begin = next->first;
      Writer run;
      for (std::uint64_t unit = begin; next != wanted.end() && next->first == unit; ++unit) {
        const std::uint32_t length = (next++)->second;
        if (entry_in(entries, unit - first) >= length) break;
        run.put(length);
      }
      if (run.view().empty()) continue;
      writes.push_back({entry_at(segment, begin), SharedBytes(run.take())});
    }
    if (writes.empty()) break;
    CO_TRY_STATUS(co_await write_all(executor, disk, std::move(writes), lease, Durability::retain));
  }
  co_return Status();
}

}  // namespace

Task<Result<ExpectedData>> with_length_table(VirtualDisk& disk, ExpectedData expected,
                                             SegmentRange range) {
  if (!expected.has_table()) co_return expected;
  ExpectedData found;
  CO_TRY_STATUS(co_await read_entries(disk, range, found));
  expected.add(found, range.end);
  co_return expected;
}

// A host file that reaches the end of a range contains all of it, but each object can be lost by
// itself.
Task<Result<std::optional<Extent>>> find_lost_bytes(VirtualDisk& disk, ExpectedData expected,
                                                    SegmentRange range) {
  ExpectedData all = expected;
  bool is_known = expected.covers(range.offset, range.end);
  if (!is_known && expected.has_table()) {
    CO_TRY(is_known, co_await read_entries(disk, range, all));
  }
  if (!is_known) {
    CO_TRY(const bool is_suspect, co_await may_have_lost_any(disk, range.segment, expected));
    if (is_suspect) all.add_range(0, expected.ranges().back().end);
  }
  for (std::uint64_t at = range.offset, length = 0; at < range.end; at += length) {
    length = range.end - at;
    if (!all.find(at, length)) continue;
    if (disk.traits().is_write_through) {
      length = std::min(length, expected_unit - at % expected_unit);
    }
    const Address last{range.segment, at + length - 1};
    CO_TRY(const bool is_stored, co_await has_byte(disk, last));
    if (!is_stored) co_return Extent{at, length};
  }
  co_return std::nullopt;
}

Task<Status> add_to_length_table(Executor& executor, VirtualDisk& disk, Segment segment,
                                 ExpectedData more, LeaseNumber lease) {
  std::map<std::uint64_t, std::map<std::uint64_t, std::uint32_t>> pages;
  for (const ExpectedData::Range range : more.ranges()) {
    for (std::uint64_t at = range.begin; at < range.end; at += expected_unit) {
      const std::uint64_t unit = at / expected_unit;
      pages[unit / entries_per_page][unit] =
          static_cast<std::uint32_t>(std::min(range.end - at, expected_unit));
    }
  }
  std::vector<Task<Status>> raises;
  raises.reserve(pages.size());
  for (auto& [page, wanted] : pages) {
    raises.push_back(raise_entries(executor, disk, segment, std::move(wanted), lease));
  }
  return run_all(executor, std::move(raises));
}

// Only the first unit can be shortened without becoming empty.
Task<Status> withdraw_from_length_table(VirtualDisk& disk, SegmentRange range, LeaseNumber lease) {
  ExpectedData before;
  CO_TRY_STATUS(co_await read_entries(disk, range, before));
  ExpectedData after = before;
  after.punch(range.offset, range.end);
  if (after == before) co_return Status();
  std::uint64_t first = range.offset / expected_unit, end = units_up_to(before.ranges().back().end);
  const std::uint64_t start = first * expected_unit;
  const std::uint64_t kept = after.end_within(start, start + expected_unit);
  if (end - 1 > first && after.covers((end - 1) * expected_unit, before.ranges().back().end)) --end;
  Status lowered;
  if (kept > start && kept < before.end_within(start, start + expected_unit)) {
    Writer entry;
    entry.put(static_cast<std::uint32_t>(kept - start));
    const Address to = entry_at(range.segment, first);
    lowered = co_await disk.write(to, SharedBytes(entry.take()), lease, Durability::retain);
    if (!lowered && lowered.error().code != Errc::no_space) co_return lowered;
  }
  if (kept > start && lowered) ++first;
  if (first < end) {
    const Address from = entry_at(range.segment, first);
    CO_TRY_STATUS(co_await disk.discard(from, (end - first) * length_entry_size, lease));
  }
  co_return co_await disk.flush_retained();
}

}  // namespace plumeria::disk
