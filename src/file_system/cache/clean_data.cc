#include "file_system/cache/clean_data.h"

#include <algorithm>
#include <cstring>
#include <iterator>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::cache {

void CleanData::insert(std::uint64_t file, std::uint64_t offset, SharedBytes data) {
  CHECK(!data.empty());
  const FileRange range{file, offset, offset + data.size()};
  erase(range);
  add(extents_.end(), {range, std::move(data), range.size(), Destination::application});
}

void CleanData::erase(FileRange range) {
  for (auto& [id, fill] : fills_) fill.is_outdated |= fill.range.overlaps(range);
  remove_range(range);
}

void CleanData::clear() {
  for (auto& [id, fill] : fills_) fill.is_outdated = true;
  index_.clear();
  extents_.clear();
  extent_bytes_ = 0;
}

void CleanData::shrink_to(std::uint64_t bytes_max) {
  while (bytes() > bytes_max && !extents_.empty()) remove(extents_.begin());
}

std::vector<FileRange> CleanData::gaps(FileRange range) const {
  std::vector<FileRange> found;
  while (range.begin < range.end) {
    const auto entry = first_overlap(range);
    if (entry == index_.end()) {
      found.push_back(range);
      break;
    }
    const FileRange& here = entry->second->range;
    if (here.begin > range.begin) found.push_back({range.file, range.begin, here.begin});
    range.begin = here.end;
  }
  return found;
}

void CleanData::read(FileRange range, MutableByteView to, Destination destination) {
  CHECK(to.size() == range.size());
  for (FileRange left = range; left.begin < left.end;) {
    const auto entry = first_overlap(left);
    if (entry == index_.end()) break;
    const Extents::iterator extent = entry->second;
    const std::uint64_t begin = std::max(extent->range.begin, range.begin);
    const std::uint64_t end = std::min(extent->range.end, range.end);
    std::memcpy(to.data() + (begin - range.begin),
                extent->data.view().data() + (begin - extent->range.begin), end - begin);
    left.begin = end;
    if (destination == Destination::application) extent->destination = destination;
    if (extent->destination == Destination::page_cache && end == extent->range.end) {
      remove(extent);
    } else {
      extents_.splice(extents_.end(), extents_, extent);
    }
  }
}

Bytes CleanData::over_zeros(FileRange range, Destination destination) {
  const auto entry = destination == Destination::page_cache ? first_overlap(range) : index_.end();
  if (entry != index_.end() && entry->second->range == range &&
      entry->second->destination == destination) {
    Bytes whole = entry->second->data.take();
    remove(entry->second);
    return whole;
  }
  Bytes bytes = uncleared_buffer(range.size());
  for (const FileRange gap : gaps(range)) {
    std::memset(bytes.data() + (gap.begin - range.begin), 0, gap.size());
  }
  read(range, bytes, destination);
  return bytes;
}

CleanData::FillId CleanData::begin_fill(FileRange range, Destination destination) {
  CHECK(!range.empty());
  const FillId id{++last_fill_};
  fills_.emplace(id, Fill{range, destination});
  fill_bytes_ += range.size();
  return id;
}

void CleanData::end_fill(FillId id, SharedBytes data) {
  const auto node = fills_.extract(id);
  CHECK(!node.empty());
  const Fill& fill = node.mapped();
  fill_bytes_ -= fill.range.size();
  if (fill.is_outdated) rarely<"cache: file data change while they are read">();
  if (fill.is_outdated || data.empty()) return;
  CHECK(data.size() == fill.range.size());
  remove_range(fill.range);
  add(extents_.end(), {fill.range, std::move(data), fill.range.size(), fill.destination});
}

bool CleanData::is_filling(FillId id) const {
  const auto fill = fills_.find(id);
  return fill != fills_.end() && !fill->second.is_outdated;
}

std::vector<CleanData::FillId> CleanData::fills_of(FileRange range) const {
  std::vector<FillId> found;
  for (const auto& [id, fill] : fills_) {
    if (!fill.is_outdated && fill.range.overlaps(range)) found.push_back(id);
  }
  return found;
}

CleanData::Index::const_iterator CleanData::first_overlap(FileRange range) const {
  const auto entry = index_.upper_bound({range.file, range.begin});
  return entry != index_.end() && entry->second->range.overlaps(range) ? entry : index_.end();
}

void CleanData::add(Extents::iterator before, Extent extent) {
  extent_bytes_ += extent.buffer_size + extent_overhead;
  const auto added = extents_.insert(before, std::move(extent));
  index_.emplace(std::pair(added->range.file, added->range.end), added);
}

void CleanData::remove(Extents::iterator extent) {
  extent_bytes_ -= extent->buffer_size + extent_overhead;
  index_.erase({extent->range.file, extent->range.end});
  extents_.erase(extent);
}

// What remains of an extent keeps its place in the order of use.
void CleanData::remove_range(FileRange range) {
  if (range.empty()) return;
  for (auto entry = first_overlap(range); entry != index_.end(); entry = first_overlap(range)) {
    const Extent old = *entry->second;
    const auto next = std::next(entry->second);
    remove(entry->second);
    if (old.range.begin < range.begin) add(next, part_of(old, old.range.begin, range.begin));
    if (old.range.end > range.end) add(next, part_of(old, range.end, old.range.end));
  }
}

// Only a part that is more than half of the buffer goes on using it. So no two extents share a
// buffer, and a few bytes do not keep a large one alive.
CleanData::Extent CleanData::part_of(const Extent& extent, std::uint64_t begin, std::uint64_t end) {
  Extent part = extent;
  part.range = {extent.range.file, begin, end};
  part.data = extent.data.slice(begin - extent.range.begin, end - begin);
  if (part.data.size() <= extent.buffer_size / 2) {
    part.data = SharedBytes::copy_of(part.data.view());
    part.buffer_size = part.data.size();
  }
  return part;
}

}  // namespace plumeria::cache
