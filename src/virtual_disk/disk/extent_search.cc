#include "virtual_disk/disk/extent_search.h"

#include <algorithm>
#include <utility>

#include "runtime/base/coro/async.h"
#include "schema/format/expected_data.h"

namespace plumeria::disk {
namespace {

constexpr std::size_t slices_searched_together = 32;

struct SearchedSlice {
  std::vector<SegmentRange> extents;
  std::uint64_t next_data = 0;  // There are none between the slice's end and this offset.
};

Task<Result<SearchedSlice>> search_slice(SegmentRange slice, const NextExtent& next) {
  SearchedSlice found{.next_data = slice.offset};
  while (found.next_data < slice.end) {
    CO_TRY(const std::optional<Extent> extent, co_await next(found.next_data));
    const std::uint64_t begin = extent ? std::max(found.next_data, extent->offset) : segment_limit;
    found.next_data = begin;
    if (begin >= slice.end) break;
    found.next_data = std::min(extent->offset + extent->length, slice.end);
    found.extents.push_back({slice.segment, begin, found.next_data});
  }
  co_return found;
}

}  // namespace

Task<Result<std::vector<SegmentRange>>> search_extents(Executor& executor, Traits traits,
                                                       SegmentRange range, NextExtent next) {
  std::vector<SegmentRange> all;
  for (std::size_t width = 1; range.offset < range.end;) {
    std::vector<Task<Result<SearchedSlice>>> searches;
    while (searches.size() < width && range.offset < range.end) {
      SegmentRange slice = range;
      if (traits.is_write_through) {
        slice.end = std::min(range.end, format::unit_start(range.offset) + format::expected_unit);
      }
      searches.push_back(search_slice(slice, next));
      range.offset = slice.end;
    }
    const auto slices = co_await gather(executor, std::move(searches));
    for (const Result<SearchedSlice>& slice : slices) {
      if (!slice) co_return fail(slice.error());
      all.append_range(slice->extents);
      if (slice->next_data >= range.end) co_return all;
    }
    width = slices.back()->extents.empty() ? 1 : std::min(2 * width, slices_searched_together);
    range.offset = slices.back()->next_data;
  }
  co_return all;
}

}  // namespace plumeria::disk
