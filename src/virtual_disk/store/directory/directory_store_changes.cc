// How DirectoryStore tells what has changed between two snapshots.
//
// A byte of a snapshot is looked for in that snapshot, and then in each newer one
// (snapshots/snapshot_files.h). So two snapshots can differ only in what the older one keeps, or
// one that lies between them in the chain.
#include <algorithm>
#include <limits>
#include <optional>
#include <vector>

#include "runtime/base/check.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {
namespace {

using disk::SegmentRange;
using Keepers = std::vector<StoredSnapshotPointer>;

constexpr Address behind_stand_ins{Segment{first_stand_in + (std::uint64_t{1} << 56)}, 0};

// The first range at or after `from` that the snapshot keeps.
std::optional<SegmentRange> next_kept_by(const StoredSnapshot& snapshot, Address from) {
  const auto start_in = [from](Segment one) { return one == from.segment ? from.offset : 0; };
  std::optional<SegmentRange> found;
  const auto& kept = snapshot.kept;
  for (auto at = kept.lower_bound(from.segment); !found && at != kept.end(); ++at) {
    std::uint64_t offset = start_in(at->first);
    const CowExtents::Found here = at->second.find(offset);
    if (!here.is_kept) offset = here.end;
    if (offset >= disk::segment_limit) continue;
    const std::uint64_t end = at->second.find(offset).end;
    found = SegmentRange{at->first, offset, std::min(end, disk::segment_limit)};
  }
  const auto whole = from.offset < disk::segment_limit ? snapshot.whole.lower_bound(from.segment)
                                                       : snapshot.whole.upper_bound(from.segment);
  if (whole == snapshot.whole.end() || (found && found->segment < *whole)) return found;
  return SegmentRange{*whole, start_in(*whole), disk::segment_limit};
}

std::optional<SegmentRange> next_kept(const Keepers& keepers, Address from) {
  std::optional<SegmentRange> first;
  for (const StoredSnapshotPointer& snapshot : keepers) {
    const std::optional<SegmentRange> one = next_kept_by(*snapshot, from);
    if (one && (!first || *one < *first)) first = one;
  }
  return first;
}

// Adds what is kept of the table's stand-ins, as ranges of the segments that they stand in for.
void add_kept_overflow(const Keepers& keepers, const OverflowFiles& table, Segment first,
                       std::vector<SegmentRange>& ranges) {
  for (const Segment segment : table.visible({}, first, std::numeric_limits<std::size_t>::max())) {
    for (const OverflowFiles::Run& run : table.overflow_runs({segment, 0})) {
      for (Address at = run.place;;) {
        const std::optional<SegmentRange> one = next_kept(keepers, at);
        if (!one || one->segment != at.segment || one->offset >= run.length) break;
        at.offset = one->end;
        const std::uint64_t end = std::min(one->end, run.length);
        ranges.push_back({segment, run.offset + one->offset, run.offset + end});
      }
    }
  }
}

// `overflow` ascends, but its ranges may overlap each other and those of the keepers.
std::vector<SegmentRange> list_kept(const Keepers& keepers,
                                    const std::vector<SegmentRange>& overflow, Address from,
                                    std::size_t limit) {
  std::vector<SegmentRange> ranges;
  for (auto far = overflow.begin(); ranges.size() < limit;) {
    std::optional<SegmentRange> next = next_kept(keepers, from);
    if (next && is_stand_in(next->segment)) next = next_kept(keepers, behind_stand_ins);
    while (far != overflow.end() && Address{far->segment, far->end} <= from) ++far;
    if (far != overflow.end() && (!next || *far < *next)) {
      next = SegmentRange{far->segment, std::max(far->start(), from).offset, far->end};
    }
    if (!next) break;
    ranges.push_back(*next);
    from = Address{next->segment, next->end};
  }
  return ranges;
}

}  // namespace

Task<Result<std::vector<disk::SegmentRange>>> DirectoryStore::list_changes(disk::SnapshotId older,
                                                                           disk::SnapshotId newer,
                                                                           Address from,
                                                                           std::size_t limit) {
  CHECK(limit > 0 && limit <= disk::changes_listed_max);
  const State& state = *state_;
  const bool is_live = newer == disk::SnapshotId::none;
  CO_TRY(const OverflowFiles older_table, state.overflow_files_of(older));
  OverflowFiles newer_table = state.overflow;
  if (!is_live) {
    CO_TRY(newer_table, state.overflow_files_of(newer));
  }
  Keepers keepers;
  for (const StoredSnapshotPointer& snapshot : state.snapshots.chain()) {
    if (snapshot->id >= older && (is_live || snapshot->id < newer)) keepers.push_back(snapshot);
  }
  std::vector<SegmentRange> overflow;
  add_kept_overflow(keepers, older_table, from.segment, overflow);
  add_kept_overflow(keepers, newer_table, from.segment, overflow);
  std::sort(overflow.begin(), overflow.end());
  co_return list_kept(keepers, overflow, from, limit);
}

}  // namespace plumeria::stores
