#include "node/fuse/cache/policy/range.h"

#include <algorithm>

#include "node/fuse/page_size.h"

namespace plumeria::fuse {
namespace {

std::uint64_t round_down(std::uint64_t offset) { return offset & ~(page_size - 1); }

std::uint64_t round_up(std::uint64_t offset) {
  return offset > Range::no_end - page_size ? Range::no_end : round_down(offset + page_size - 1);
}

}  // namespace

Range pages_touched(Range range) {
  if (range.empty()) return {0, 0};
  return {round_down(range.begin), round_up(range.end)};
}

Range pages_covered(Range range) {
  if (range.empty()) return {0, 0};
  return {round_up(range.begin), range.end == Range::no_end ? range.end : round_down(range.end)};
}

void RangeSet::add(Range range) {
  if (range.empty()) return;
  auto first = std::find_if(ranges_.begin(), ranges_.end(),
                            [&](const Range& r) { return r.end >= range.begin; });
  auto last = first;
  for (; last != ranges_.end() && last->begin <= range.end; ++last) {
    range.begin = std::min(range.begin, last->begin);
    range.end = std::max(range.end, last->end);
  }
  first = ranges_.erase(first, last);
  ranges_.insert(first, range);
  if (ranges_.size() > limit) {
    const Range all{ranges_.front().begin, ranges_.back().end};
    ranges_.assign(1, all);
  }
}

void RangeSet::remove(Range range) {
  if (range.empty()) return;
  std::vector<Range> left;
  for (const Range& r : ranges_) {
    const Range before{r.begin, std::min(r.end, range.begin)};
    const Range after{std::max(r.begin, range.end), r.end};
    if (!before.empty()) left.push_back(before);
    if (!after.empty()) left.push_back(after);
  }
  ranges_ = std::move(left);
}

bool RangeSet::overlaps(Range range) const {
  return std::ranges::any_of(ranges_, [&](const Range& one) { return one.overlaps(range); });
}

}  // namespace plumeria::fuse
