#include "virtual_disk/disk/object/snapshots/change_finder.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "runtime/base/coro/async.h"
#include "schema/format/layout.h"

namespace plumeria::disk::object {
namespace {

constexpr std::size_t keys_together = 1024;
constexpr std::size_t asked_together = 128;  // objects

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
  for (ObjectId next = ObjectId::group_of(from.segment);;) {
    CO_TRY(const Keys groups, co_await next_keys(next));
    for (auto group = groups.begin(); group != groups.end();) {
      std::vector<ObjectId> asked;
      std::vector<Task<Result<bool>>> questions;
      for (; group != groups.end() && asked.size() < asked_together; ++group) {
        questions.push_back(may_group_differ(asked.emplace_back(group->first)));
      }
      const std::vector<Result<bool>> answers = co_await gather(executor_, std::move(questions));
      for (std::size_t i = 0; i < answers.size(); ++i) {
        if (!answers[i]) co_return fail(answers[i].error());
        if (*answers[i]) CO_TRY_STATUS(co_await add_group(asked[i], from, limit, ranges));
        if (ranges.size() == limit) co_return ranges;
      }
    }
    if (groups.size() < keys_together) co_return ranges;
    next = ObjectId::group(groups.rbegin()->first.number + 1);
  }
}

Task<Result<ChangeFinder::Keys>> ChangeFinder::next_keys(ObjectId first) const {
  CO_TRY(const SegmentReader::Page before, co_await before_.siblings_from(first, keys_together));
  CO_TRY(const SegmentReader::Page after, co_await after_.siblings_from(first, keys_together));
  Keys keys;
  for (const ObjectId& id : before.entries) keys[id] = {};
  for (std::size_t i = 0; i < after.entries.size(); ++i) {
    const bool is_in_both = keys.contains(after.entries[i]);
    keys[after.entries[i]] = {is_in_both, after.stamps[i]};
  }
  // Beyond that number, one of the two lists may have been cut off.
  while (keys.size() > keys_together) keys.erase(std::prev(keys.end()));
  co_return keys;
}

bool ChangeFinder::relies_on_stamps(ObjectId group) const {
  return has_stamps_ && format::is_data_segment(group.number * segments_per_group);
}

Task<Result<bool>> ChangeFinder::may_group_differ(ObjectId group) const {
  if (!relies_on_stamps(group)) return Task<Result<bool>>::ready(true);
  return store_.may_differ(group.full_name(), older_.main, newer_.main);
}

Task<Status> ChangeFinder::add_group(ObjectId group, Address from, std::size_t limit,
                                     std::vector<SegmentRange>& ranges) const {
  ObjectId next =
      std::max(ObjectId::span(from.segment, from.offset / object_size / objects_per_span),
               ObjectId::span(Segment{group.number * segments_per_group}, 0));
  while (ranges.size() < limit) {
    CO_TRY(const Keys spans, co_await next_keys(next));
    for (auto span = spans.begin(); span != spans.end() && ranges.size() < limit;) {
      Keys some;
      for (; span != spans.end() && some.size() < asked_together; ++span) {
        const bool is_unchanged =
            relies_on_stamps(group) && span->second.is_in_both && span->second.stamp < older_.main;
        if (!is_unchanged) some.insert(*span);
      }
      CO_TRY_STATUS(co_await add_spans(std::move(some), from, limit, ranges));
    }
    if (spans.size() < keys_together) break;
    next = spans.rbegin()->first;
    ++next.number;
  }
  co_return Status();
}

Task<Status> ChangeFinder::add_spans(Keys spans, Address from, std::size_t limit,
                                     std::vector<SegmentRange>& ranges) const {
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
      if (ranges.size() == limit) co_return Status();
    }
  }
  co_return Status();
}

Task<Result<std::vector<ObjectId>>> ChangeFinder::objects_in(Keys spans, Address from) const {
  std::vector<Task<Result<SegmentReader::Page>>> listings;
  for (const auto& [span, key] : spans) {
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

Task<Result<bool>> ChangeFinder::may_differ(ObjectId object, const Keys& spans) const {
  if (!spans.at(object.its_span()).is_in_both) return Task<Result<bool>>::ready(true);
  return store_.may_differ(object.full_name(), older_[object.pool()], newer_[object.pool()]);
}

}  // namespace plumeria::disk::object
