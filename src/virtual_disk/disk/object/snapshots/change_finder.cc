#include "virtual_disk/disk/object/snapshots/change_finder.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "runtime/base/coro/async.h"

namespace plumeria::disk::object {
namespace {

constexpr std::size_t spans_together = 128;
constexpr std::size_t asked_together = 128;  // data objects

// The part of a data object from `from` on, which may be empty. Requires: it is not in a segment
// before that of `from`.
SegmentRange range_of(ObjectId object, Address from) {
  const std::uint64_t end = std::min((object.number + 1) * object_size, segment_limit);
  const Address start = std::max(Address{object.segment, object.number * object_size}, from);
  return {object.segment, std::min(start.offset, end), end};
}

}  // namespace

Task<Result<std::vector<SegmentRange>>> ChangeFinder::list_changes(Address from,
                                                                   std::size_t limit) const {
  std::vector<SegmentRange> ranges;
  ObjectId next = ObjectId::span(from.segment, from.offset / object_size / objects_per_span);
  while (true) {
    CO_TRY(const Spans spans, co_await next_spans(next));
    CO_TRY(const std::vector<ObjectId> objects, co_await objects_in(spans, from));
    for (std::size_t first = 0; first < objects.size(); first += asked_together) {
      std::vector<Task<Result<bool>>> questions;
      for (std::size_t i = first; i < std::min(first + asked_together, objects.size()); ++i) {
        questions.push_back(may_differ(objects[i], spans));
      }
      const std::vector<Result<bool>> answers = co_await gather(executor_, std::move(questions));
      for (std::size_t i = 0; i < answers.size(); ++i) {
        if (!answers[i]) co_return fail(answers[i].error());
        if (*answers[i]) ranges.push_back(range_of(objects[first + i], from));
        if (ranges.size() == limit) co_return ranges;
      }
    }
    if (spans.size() < spans_together) co_return ranges;
    next = spans.rbegin()->first;
    ++next.number;
  }
}

Task<Result<ChangeFinder::Spans>> ChangeFinder::next_spans(ObjectId first) const {
  CO_TRY(const std::vector<ObjectId> before, co_await before_.list_spans(first, spans_together));
  CO_TRY(const std::vector<ObjectId> after, co_await after_.list_spans(first, spans_together));
  Spans spans;
  for (const ObjectId& span : before) spans[span] = false;
  for (const ObjectId& span : after) spans[span] = std::ranges::binary_search(before, span);
  // Beyond that number, one of the two lists may have been cut off.
  while (spans.size() > spans_together) spans.erase(std::prev(spans.end()));
  co_return spans;
}

Task<Result<std::vector<ObjectId>>> ChangeFinder::objects_in(Spans spans, Address from) const {
  std::vector<Task<Result<SegmentReader::Page>>> listings;
  for (const auto& [span, is_in_both] : spans) {
    listings.push_back(before_.objects(span, 0, objects_per_span));
    listings.push_back(after_.objects(span, 0, objects_per_span));
  }
  const auto pages = co_await gather(executor_, std::move(listings));
  std::set<ObjectId> objects;
  for (const Result<SegmentReader::Page>& page : pages) {
    if (!page) co_return fail(page.error());
    for (const ObjectId& object : page->entries) {
      if (range_of(object, from).length() > 0) objects.insert(object);
    }
  }
  co_return std::vector<ObjectId>(objects.begin(), objects.end());
}

Task<Result<bool>> ChangeFinder::may_differ(ObjectId object, const Spans& spans) const {
  const bool is_in_both =
      spans.at(ObjectId::span(object.segment, object.number / objects_per_span));
  if (!is_in_both) return Task<Result<bool>>::ready(true);
  return store_.may_differ(object.full_name(), older_[object.pool()], newer_[object.pool()]);
}

}  // namespace plumeria::disk::object
