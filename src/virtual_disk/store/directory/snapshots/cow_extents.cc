#include "virtual_disk/store/directory/snapshots/cow_extents.h"

#include <algorithm>

#include "runtime/base/check.h"

namespace plumeria::stores {

CowExtents::Found CowExtents::find(std::uint64_t offset) const {
  Found found;
  auto next = ranges_.upper_bound(offset);
  if (next != ranges_.end()) found.end = next->first;
  if (next == ranges_.begin()) return found;
  const auto& [from, kept] = *--next;
  if (kept.end <= offset) return found;
  found.is_kept = true;
  found.end = kept.end;
  found.place = is_in_data_file(kept.place) ? kept.place + (offset - from) : kept.place;
  return found;
}

std::vector<Range> CowExtents::gaps(std::uint64_t from, std::uint64_t end) const {
  std::vector<Range> found;
  while (from < end) {
    const Found here = find(from);
    const std::uint64_t to = std::min(here.end, end);
    if (!here.is_kept) found.push_back({from, to});
    from = to;
  }
  return found;
}

std::vector<Range> CowExtents::covered(std::uint64_t from, std::uint64_t end) const {
  std::vector<Range> found;
  for (const Range& gap : gaps(from, end)) {
    if (from < gap.from) found.push_back({from, gap.from});
    from = gap.end;
  }
  if (from < end) found.push_back({from, end});
  return found;
}

void CowExtents::insert(Range range, std::uint64_t place) {
  CHECK(range.from < range.end);
  auto next = ranges_.lower_bound(range.from);
  CHECK(next == ranges_.end() || next->first >= range.end);
  const auto follows = [](std::uint64_t before, std::uint64_t length, std::uint64_t after) {
    return is_in_data_file(before) ? before + length == after : before == after;
  };
  if (next != ranges_.end() && next->first == range.end && next->second.end != no_end &&
      follows(place, range.end - range.from, next->second.place)) {
    range.end = next->second.end;
    next = ranges_.erase(next);
  }
  if (next != ranges_.begin()) {
    auto before = next;
    --before;
    CHECK(before->second.end <= range.from);
    if (before->second.end == range.from && range.end != no_end &&
        follows(before->second.place, range.from - before->first, place)) {
      before->second.end = range.end;
      return;
    }
  }
  ranges_.emplace(range.from, Kept{range.end, place});
}

std::vector<std::pair<Range, std::uint64_t>> CowExtents::all() const {
  std::vector<std::pair<Range, std::uint64_t>> found;
  for (const auto& [from, kept] : ranges_) found.emplace_back(Range{from, kept.end}, kept.place);
  return found;
}

}  // namespace plumeria::stores
