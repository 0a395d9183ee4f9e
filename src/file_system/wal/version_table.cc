#include "file_system/wal/version_table.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "runtime/base/checksum.h"
#include "runtime/base/coro/run_all.h"
#include "schema/format/alloc_group.h"
#include "schema/format/quota.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::wal {
namespace {

using format::BlockId;

constexpr std::uint64_t entry_size = format::block_size / versions_per_page;
constexpr std::uint64_t version_mask = (std::uint64_t{1} << 40) - 1;  // The rest is the checksum.

// The pages of the table belong to five rows in turn. Rows 1 to 3 are those of segments 1 to 3.
constexpr std::uint64_t log_row = 0, orphan_row = 4, table_rows = 5;
// The row of the allocation groups goes on with the accounts, and then with the ledgers.
constexpr std::uint64_t quota_row = format::alloc_group_segment;
constexpr std::uint64_t accounts_from = format::alloc_group_limit;
constexpr std::uint64_t ledgers_from = accounts_from + format::quota_id_limit;

// The offset of the block's entry in the table.
std::optional<std::uint64_t> entry_of(BlockId id) {
  const std::uint64_t slot = id.segment % format::slot_limit;
  std::uint64_t row = id.segment, index = id.number;
  if (id.segment - slot == format::log_segment_base && id.number == 0) {
    row = log_row;
    index = slot;
  } else if (id.segment - slot == format::orphan_segment_base && id.number < versions_per_page) {
    row = orphan_row;
    index = slot * versions_per_page + id.number;
  } else if (id.segment == format::account_segment && id.number < format::quota_id_limit) {
    row = quota_row;
    index = accounts_from + id.number;
  } else if (format::is_ledger_segment(id.segment) && id.number < versions_per_page) {
    row = quota_row;
    index = ledgers_from + slot * versions_per_page + id.number;
  } else if (row < format::alloc_group_segment || row > format::directory_segment ||
             (row == quota_row && index >= accounts_from) ||
             format::alloc_group_of(format::Unit::inode, index) >= format::alloc_group_limit) {
    return std::nullopt;
  }
  const std::uint64_t page = index / versions_per_page * table_rows + row;
  return page * format::block_size + index % versions_per_page * entry_size;
}

BlockId block_of_entry(std::uint64_t offset) {
  const std::uint64_t page = offset / format::block_size, row = page % table_rows;
  const std::uint64_t within = offset % format::block_size / entry_size;
  if (row == orphan_row) return {format::orphan_segment_base + page / table_rows, within};
  const std::uint64_t index = page / table_rows * versions_per_page + within;
  if (row == quota_row && index >= accounts_from) {
    if (index < ledgers_from) return {format::account_segment, index - accounts_from};
    return {format::ledger_segment_base + (index - ledgers_from) / versions_per_page, within};
  }
  return row == log_row ? BlockId{format::log_segment_base + index, 0} : BlockId{row, index};
}

std::uint64_t encode_entry(std::uint64_t offset, std::uint64_t version) {
  version = std::min(version, version_mask);
  if (version == 0) return 0;
  return version | (checksum(std::as_bytes(std::span(&version, 1)), offset) & ~version_mask);
}

std::uint64_t decode_entry(std::uint64_t offset, const std::byte* stored) {
  const auto entry = load<std::uint64_t>(stored);
  return entry == encode_entry(offset, entry & version_mask) ? entry & version_mask : 0;
}

Task<Status> raise_in_page(Executor& executor, disk::VirtualDisk& disk, Versions versions,
                           lock::LeaseNumber lease) {
  const BlockId first = versions.begin()->first;
  const std::uint64_t count = versions.rbegin()->first.number - first.number + 1;
  CO_TRY(const auto recorded, co_await read_versions(disk, first, count));
  absl::erase_if(versions, [&](const auto& one) {
    return one.second <= recorded[one.first.number - first.number];
  });
  co_return co_await write_versions(executor, disk, std::move(versions), lease);
}

}  // namespace

Task<Result<std::vector<std::uint64_t>>> read_versions(disk::VirtualDisk& disk, BlockId first,
                                                       std::uint64_t count) {
  std::vector<std::uint64_t> versions(count);
  for (std::uint64_t done = 0; done < count;) {
    const std::uint64_t number = first.number + done;
    const std::optional<std::uint64_t> offset = entry_of({first.segment, number});
    if (!offset) break;
    const std::uint64_t some =
        std::min(count - done, versions_per_page - number % versions_per_page);
    const disk::Address from{version_table_segment, *offset};
    disk::ReadFailures failures;
    CO_TRY(const Bytes entries,
           co_await disk::read_past_errors(disk, from, some * entry_size, failures));
    for (std::uint64_t at = 0; at < entries.size(); at += entry_size) {
      versions[done++] = failures.empty() ? decode_entry(from.offset + at, &entries[at]) : 0;
    }
  }
  co_return versions;
}

Task<Result<Versions>> VersionTableReader::next() {
  constexpr std::uint64_t step = 16 * table_rows * format::block_size;
  Versions versions;
  CO_TRY(const auto extent, co_await disk_.next_extent(version_table_segment, offset_));
  has_ended_ = !extent;
  if (has_ended_) co_return versions;
  const disk::Address from{version_table_segment,
                           std::max(offset_, extent->offset / entry_size * entry_size)};
  CO_TRY(const Bytes entries, co_await disk_.read(from, step));
  for (std::uint64_t at = 0; at < step; at += entry_size) {
    const std::uint64_t version = decode_entry(from.offset + at, &entries[at]);
    if (version != 0) versions.emplace(block_of_entry(from.offset + at), version);
  }
  offset_ = from.offset + step;
  co_return versions;
}

bool VersionTableReader::has_passed(BlockId id) const {
  return has_ended_ || entry_of(id).value_or(0) < offset_;
}

// Only the given entries are written, because those between them belong to other mounts.
std::vector<disk::Write> version_writes(const Versions& versions) {
  std::vector<std::pair<std::uint64_t, Writer>> runs;
  for (const auto& [id, version] : versions) {
    const std::optional<std::uint64_t> offset = entry_of(id);
    if (!offset) continue;
    if (runs.empty() || runs.back().first + runs.back().second.size() != *offset) {
      runs.emplace_back(*offset, Writer());
    }
    runs.back().second.put(encode_entry(*offset, version));
  }
  std::vector<disk::Write> writes;
  for (auto& [offset, entries] : runs) {
    writes.push_back({{version_table_segment, offset}, SharedBytes(entries.take())});
  }
  return writes;
}

Task<Status> write_versions(Executor& executor, disk::VirtualDisk& disk, Versions versions,
                            lock::LeaseNumber lease) {
  return disk::write_all(executor, disk, version_writes(versions), lease, disk::Durability::logged);
}

Task<Status> raise_versions(Executor& executor, disk::VirtualDisk& disk, Versions versions,
                            lock::LeaseNumber lease) {
  std::map<BlockId, Versions> pages;
  for (const auto& [id, version] : versions) {
    pages[{id.segment, id.number / versions_per_page}].emplace(id, version);
  }
  std::vector<Task<Status>> raises;
  for (auto& [page, some] : pages) {
    raises.push_back(raise_in_page(executor, disk, std::move(some), lease));
  }
  return run_all(executor, std::move(raises));
}

Status check_version(BlockId id, std::uint64_t found, std::uint64_t recorded) {
  // Free blocks of these kinds are discarded. Whoever expects one to be in use notices the zeros.
  const bool may_be_empty =
      id.segment == format::inode_segment || id.segment == format::directory_segment;
  if (found >= recorded || (found == 0 && may_be_empty)) return {};
  return fail(Errc::corrupt, absl::StrCat(to_string(id), " (a write was lost; it has version ",
                                          found, ", but had reached ", recorded, ")"));
}

}  // namespace plumeria::wal
