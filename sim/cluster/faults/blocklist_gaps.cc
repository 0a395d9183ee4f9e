#include "sim/cluster/faults/blocklist_gaps.h"

#include <algorithm>

#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim {

BlocklistGaps::BlocklistGaps(SimPool& pool, const PoolWriters& writers)
    : pool_(pool), writers_(writers) {
  pool_.clear_blocklist_for(
      [this](const AppliedChange& late) { return overwrites_newer_bytes(late); });
}

BlocklistGaps::~BlocklistGaps() { pool_.clear_blocklist_for({}); }

BlocklistGaps::Range BlocklistGaps::range_of(const disk::ObjectChange::Step& step) {
  using disk::ObjectChange;
  if (const auto* write = std::get_if<ObjectChange::Write>(&step)) {
    return {write->offset, write->offset + write->data.size()};
  }
  if (const auto* zero = std::get_if<ObjectChange::Zero>(&step)) {
    return {zero->range.offset, zero->range.offset + zero->range.length};
  }
  const auto* truncate = std::get_if<ObjectChange::Truncate>(&step);
  return {truncate != nullptr ? truncate->size : 0, disk::object::object_size};
}

void BlocklistGaps::changed(const AppliedChange& change) {
  ++now_;
  for (const auto& [address, lease] : writers_.recorded()) last_recorded_[address] = now_;
  // The version table is written without locks, and an older entry in it does no harm.
  const auto id = disk::object::ObjectId::data_named(change.object);
  if (!id || raw(id->segment) == format::version_segment) return;
  for (const disk::ObjectChange::Step& step : change.steps) {
    written_[change.object][range_of(step)] = now_;
  }
  if (pool_.peek(change.object) == nullptr) written_.erase(change.object);
}

bool BlocklistGaps::overwrites_newer_bytes(const AppliedChange& late) const {
  const auto fenced = last_recorded_.find(late.address);
  const auto object = written_.find(late.object);
  if (fenced == last_recorded_.end() || object == written_.end()) return false;
  for (const disk::ObjectChange::Step& step : late.steps) {
    const auto [first, end] = range_of(step);
    for (const auto& [range, when] : object->second) {
      if (when > fenced->second && range.first < end && first < range.second) return true;
    }
  }
  return false;
}

}  // namespace plumeria::sim
