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

// `others` ascends, but its ranges may overlap each other and those of the keepers.
std::vector<SegmentRange> list_kept(const Keepers& keepers, const std::vector<SegmentRange>& others,
                                    Address from, std::size_t limit) {
  std::vector<SegmentRange> ranges;
  for (auto other = others.begin(); ranges.size() < limit;) {
    std::optional<SegmentRange> next = next_kept(keepers, from);
    if (next && is_stand_in(next->segment)) next = next_kept(keepers, behind_stand_ins);
    while (other != others.end() && Address{other->segment, other->end} <= from) ++other;
    if (other != others.end() && (!next || *other < *next)) {
      next = SegmentRange{other->segment, std::max(other->start(), from).offset, other->end};
    }
    if (!next) break;
    ranges.push_back(*next);
    from = Address{next->segment, next->end};
  }
  return ranges;
}

Keepers between(const SnapshotFiles& snapshots, disk::SnapshotId older, disk::SnapshotId newer) {
  Keepers keepers;
  for (const StoredSnapshotPointer& snapshot : snapshots.chain()) {
    const bool is_before = newer == disk::SnapshotId::none || snapshot->id < newer;
    if (snapshot->id >= older && is_before) keepers.push_back(snapshot);
  }
  return keepers;
}

// The first run of absent segments that any of the keepers has from `first` on, or an empty range.
Range next_run(const Keepers& keepers, std::uint64_t first) {
  Range found{no_end, no_end};
  for (const StoredSnapshotPointer& snapshot : keepers) {
    const CowExtents::Found here = snapshot->absent.find(first);
    const std::uint64_t from = here.is_kept ? first : here.end;
    if (from < found.from) found = {from, snapshot->absent.find(from).end};
  }
  return found;
}

}  // namespace

Task<Result<std::vector<SegmentRange>>> DirectoryStore::State::list_new_segments(
    disk::SnapshotId older, disk::SnapshotId newer, Segment first, std::size_t limit) {
  constexpr std::size_t segments_per_turn = 256;
  std::vector<SegmentRange> found;
  while (found.size() < limit) {
    const Range run = next_run(between(snapshots, older, newer), raw(first));
    if (run.from == run.end) break;
    CO_TRY_STATUS(co_await index.load());
    const std::vector<Segment> some =
        snapshots.segments_since(newer, index.candidates(), Segment{run.from}, segments_per_turn);
    first = Segment{run.end};
    if (some.size() == segments_per_turn && some.back() < first)
      first = Segment{raw(some.back()) + 1};
    for (const Segment segment : some) {
      if (segment >= first) break;
      if (newer != disk::SnapshotId::none && snapshots.where(newer, segment, 0).is_absent())
        continue;
      found.push_back({segment, 0, disk::segment_limit});
    }
    co_await yield_to(executor);
  }
  co_return found;
}

Task<Result<std::vector<disk::SegmentRange>>> DirectoryStore::list_changes(disk::SnapshotId older,
                                                                           disk::SnapshotId newer,
                                                                           Address from,
                                                                           std::size_t limit) {
  CHECK(limit > 0 && limit <= disk::changes_listed_max);
  State& state = *state_;
  // The first of them may end at `from`, so one more is needed.
  CO_TRY(std::vector<SegmentRange> others,
         co_await state.list_new_segments(older, newer, from.segment, limit + 1));
  const bool is_live = newer == disk::SnapshotId::none;
  CO_TRY(const OverflowFiles older_table, state.overflow_files_of(older));
  OverflowFiles newer_table = state.overflow;
  if (!is_live) {
    CO_TRY(newer_table, state.overflow_files_of(newer));
  }
  const Keepers keepers = between(state.snapshots, older, newer);
  add_kept_overflow(keepers, older_table, from.segment, others);
  add_kept_overflow(keepers, newer_table, from.segment, others);
  std::sort(others.begin(), others.end());
  co_return list_kept(keepers, others, from, limit);
}

}  // namespace plumeria::stores
