#include "file_system/fsck/repair/unreadable_pages.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "file_system/fsck/scan/store_reader.h"
#include "file_system/wal/log_reader.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::fsck {
namespace {

// The pause before the failed pages are read again. A device that is being reset refuses reads for
// a moment.
constexpr Duration second_look_after = 2s;
// The most metadata that a repair gives up. It is twice the size of an object, so that a pool that
// has one whole object unreadable can still be repaired.
constexpr std::uint64_t unreadable_bytes_max = 8u << 20;

Task<Status> read_range(disk::VirtualDisk& disk, disk::SegmentRange range,
                        disk::ReadFailures& failures) {
  constexpr std::uint64_t step = 1u << 20;
  for (disk::Address at = range.start(); at.offset < range.end; at.offset += step) {
    const std::uint64_t length = std::min(step, range.end - at.offset);
    CO_TRY_STATUS(co_await disk::read_past_errors(disk, at, length, failures));
    std::uint64_t bytes = 0;
    for (const auto& [bad, why] : failures) bytes += bad.length();
    if (bytes <= unreadable_bytes_max) continue;
    co_return fail_because(
        Errc::io, absl::StrCat("more than ", unreadable_bytes_max >> 20,
                               " MiB of metadata cannot be read (", failures.begin()->second,
                               "); copy the store to a sound disk, and repair the copy"));
  }
  co_return Status();
}

Task<Result<disk::ReadFailures>> find_unreadable_pages(World world, disk::VirtualDisk& disk) {
  StoreReader reader(world, disk, format::Geometry(), {});
  CO_TRY(const auto segments,
         co_await reader.segments(format::alloc_group_segment, format::data_segment_bit));
  disk::ReadFailures failures;
  for (const std::uint64_t segment : segments) {
    if (segment == format::small_segment || segment == format::spare_superblock_segment) continue;
    CO_TRY(const auto written, co_await reader.written_ranges(segment));
    for (const StoreReader::Range& blocks : written) {
      const disk::SegmentRange range{disk::Segment{segment}, blocks.first * format::block_size,
                                     blocks.end * format::block_size};
      CO_TRY_STATUS(co_await read_range(disk, range, failures));
      co_await yield_to(world.executor);
    }
  }
  if (failures.empty()) co_return failures;
  co_await sleep_for(world, second_look_after);
  disk::ReadFailures lasting;
  for (const auto& [range, why] : failures)
    CO_TRY_STATUS(co_await read_range(disk, range, lasting));
  co_return lasting;
}

}  // namespace

Task<Result<std::set<std::uint32_t>>> give_up_unreadable_pages(World world, disk::VirtualDisk& disk,
                                                               lock::LeaseNumber lease,
                                                               ReportWriter& reporter) {
  CO_TRY(const disk::ReadFailures failures, co_await find_unreadable_pages(world, disk));
  std::set<std::uint32_t> logs;
  for (const auto& [range, why] : failures) {
    reporter.repaired(absl::StrCat(range.length(), " bytes of metadata at ",
                                   to_string(range.start()),
                                   " cannot be read, and count as damaged: ", why));
    const std::uint64_t segment = raw(range.segment);
    std::uint64_t end = range.end;
    if (format::is_log_segment(segment) && end > format::log_ring_start) {
      logs.insert(static_cast<std::uint32_t>(segment - format::log_segment_base));
      end = format::log_ring_start;
    }
    // The version table gets zeros instead of filler. Its entries have short checksums, so filler
    // might pass for a valid entry.
    const SharedBytes page(segment == format::version_segment ? Bytes(disk::failing_unit)
                                                              : disk::filler(disk::failing_unit));
    for (disk::Address at = range.start(); at.offset < end; at.offset += page.size()) {
      CO_TRY_STATUS(co_await disk.write(at, page, lease, disk::Durability::retain));
    }
  }
  if (!failures.empty()) CO_TRY_STATUS(co_await disk.flush());
  co_return logs;
}

}  // namespace plumeria::fsck
