#include "virtual_disk/disk/unreadable.h"

#include <string_view>
#include <utility>

namespace plumeria::disk {
namespace {

constexpr int page_reads_max = 3;
constexpr std::string_view filler_line = "Plumeria could not read this.  \n";
static_assert(failing_unit % filler_line.size() == 0);

}  // namespace

void note_failure(ReadFailures& failures, SegmentRange range, const Error& error) {
  const auto after = failures.lower_bound(range);
  const auto before = after == failures.begin() ? after : std::prev(after);
  if (before != after && before->first.segment == range.segment &&
      before->first.end == range.offset) {
    range.offset = before->first.offset;
    failures.erase(before);
  }
  failures.emplace(range, error.message());
}

Status check_readable(const ReadFailures& failures, SegmentRange range) {
  for (const auto& [bad, why] : failures) {
    if (bad.segment == range.segment && bad.offset < range.end && range.offset < bad.end) {
      return fail_because(Errc::io, why);
    }
  }
  return {};
}

Bytes filler(std::uint64_t length) {
  Bytes bytes(length);
  for (std::uint64_t at = 0; at < length; ++at) {
    bytes[at] = static_cast<std::byte>(filler_line[at % filler_line.size()]);
  }
  return bytes;
}

// A range that fails is split in halves, and each half is read in the same way. One bad page among
// a thousand therefore costs about twenty reads.
Task<Result<Bytes>> read_past_errors(VirtualDisk& disk, Address from, std::uint64_t length,
                                     ReadFailures& failures, SnapshotId snapshot) {
  const SegmentRange range{from.segment, from.offset, from.offset + length};
  const std::uint64_t first = range.offset / failing_unit, last = (range.end - 1) / failing_unit;
  for (int reads = 1;; ++reads) {
    auto reading = snapshot == SnapshotId::none ? disk.read(from, length)
                                                : disk.read_snapshot(snapshot, from, length);
    Result<Bytes> whole = co_await reading;
    if (whole || whole.error().code != Errc::io) co_return whole;
    if (first < last) break;
    if (reads < page_reads_max) continue;
    note_failure(failures, range, whole.error());
    co_return filler(length);
  }
  const Address middle{from.segment, (first + last + 1) / 2 * failing_unit};
  CO_TRY(Bytes bytes,
         co_await read_past_errors(disk, from, middle.offset - from.offset, failures, snapshot));
  CO_TRY(const Bytes rest,
         co_await read_past_errors(disk, middle, range.end - middle.offset, failures, snapshot));
  bytes.insert(bytes.end(), rest.begin(), rest.end());
  co_return bytes;
}

}  // namespace plumeria::disk
