#include "virtual_disk/disk/object/read/segment_reader.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <limits>
#include <map>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/run_all.h"
#include "schema/format/expected_data.h"
#include "schema/format/layout.h"

namespace plumeria::disk::object {
namespace {

constexpr std::size_t keys_per_read = 1024;  // An OSD returns no more.
// Most segments have one span, and the keys behind it belong to other segments.
constexpr std::size_t spans_per_read = 4;
constexpr std::size_t groups_per_read = 64;
constexpr std::size_t spans_checked_together = 64;
constexpr std::size_t objects_tried_together = 32;  // of each of those spans
// allocated() asks this many objects for their extents. It takes those of a longer segment as full.
constexpr std::size_t measured_objects_max = 16;

// Sorts before `key`, and behind every lower key of the same length.
std::string just_before(std::string key) {
  --key.back();
  return key + '~';
}

// Rounds out to whole blocks, and joins what then touches.
std::vector<Extent> in_whole_blocks(const std::vector<Extent>& extents) {
  constexpr std::uint64_t block = format::block_size;
  std::vector<Extent> rounded;
  for (const Extent& extent : extents) {
    const std::uint64_t begin = extent.offset / block * block;
    const std::uint64_t end = (extent.offset + extent.length + block - 1) / block * block;
    if (rounded.empty() || rounded.back().offset + rounded.back().length < begin) {
      rounded.push_back({begin, 0});
    }
    rounded.back().length = end - rounded.back().offset;
  }
  return rounded;
}

}  // namespace

Task<Result<Bytes>> SegmentReader::read_parts(Address from, std::uint64_t length, bool pads) const {
  static_assert(object_size == format::expected_unit);
  const std::vector<ObjectRange> parts = split_at_objects(from, length);
  if (parts.size() == 1) co_return co_await read_part(parts.front(), pads);
  std::vector<Task<Result<Bytes>>> reads;
  for (const ObjectRange& part : parts) reads.push_back(read_part(part, pads));
  const std::vector<Result<Bytes>> results = co_await gather(executor_, std::move(reads));
  Bytes all;
  all.reserve(length);
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (!results[i]) co_return fail(results[i].error());
    all.insert(all.end(), results[i]->begin(), results[i]->end());
    if (results[i]->size() < parts[i].extent.length) break;
  }
  co_return all;
}

Task<Result<Bytes>> SegmentReader::read_part(ObjectRange part, bool pads) const {
  ObjectRead question{.snapshot = snapshot_[part.object.pool()], .data = part.extent};
  Result<ObjectContent> content =
      co_await store_.read(part.object.full_name(), std::move(question));
  if (!content && content.error().code != Errc::no_entry) co_return fail(content.error());
  Bytes bytes;
  if (content) bytes = std::move(content->data);
  if (pads) bytes.resize(part.extent.length);
  co_return bytes;
}

Task<Result<std::optional<Extent>>> SegmentReader::next_extent(Segment segment,
                                                               std::uint64_t from) const {
  ObjectId object = ObjectId::data(segment, from / object_size);
  for (std::uint64_t within = from % object_size;; within = 0) {
    CO_TRY(const std::vector<Extent> found, co_await extents(object, within));
    if (!found.empty()) {
      const std::uint64_t begin = std::max(found.front().offset, within);
      const std::uint64_t end = found.front().offset + found.front().length;
      co_return Extent{object.number * object_size + begin, end - begin};
    }
    CO_TRY(const std::vector<ObjectId> next, co_await objects_of(segment, object.number + 1, 1));
    if (next.empty()) co_return std::nullopt;
    object = next.front();
  }
}

Task<Result<std::vector<Extent>>> SegmentReader::extents(ObjectId object,
                                                         std::uint64_t from) const {
  const Extent rest{from, object_size - from};
  const Result<std::vector<Extent>> found =
      co_await store_.extents(object.full_name(), rest, snapshot_[object.pool()]);
  if (found) co_return in_whole_blocks(*found);
  if (found.error().code == Errc::no_entry) co_return std::vector<Extent>();
  co_return fail(found.error());
}

Task<Result<std::uint64_t>> SegmentReader::allocated(Segment segment) const {
  CO_TRY(const std::vector<ObjectId> some, co_await objects_of(segment, 0, keys_per_read));
  if (some.size() > measured_objects_max) {
    std::uint64_t count = some.size();
    for (std::vector<ObjectId> page = some; page.size() == keys_per_read; count += page.size()) {
      CO_TRY(page, co_await objects_of(segment, page.back().number + 1, keys_per_read));
    }
    co_return count* object_size;
  }
  std::vector<Task<Result<std::vector<Extent>>>> reads;
  for (const ObjectId& object : some) reads.push_back(extents(object, 0));
  const auto results = co_await gather(executor_, std::move(reads));
  std::uint64_t bytes = 0;
  for (const Result<std::vector<Extent>>& result : results) {
    if (!result) co_return fail(result.error());
    for (const Extent& extent : *result) bytes += extent.length;
  }
  co_return bytes;
}

Task<Result<std::vector<Segment>>> SegmentReader::list_segments(Segment first,
                                                                std::size_t limit) const {
  std::vector<Segment> segments;
  for (ObjectId next_group = ObjectId::group_of(first); segments.size() < limit;) {
    CO_TRY(const Page groups, co_await siblings_from(next_group, groups_per_read));
    for (const ObjectId& group : groups.entries) {
      ObjectId next =
          ObjectId::span(std::max(first, Segment{group.number * segments_per_group}), 0);
      while (segments.size() < limit) {
        const std::size_t wanted = limit - segments.size();
        CO_TRY(const Page page, co_await siblings_from(next, wanted));
        for (const ObjectId& span : page.entries) {
          if (segments.empty() || segments.back() != span.segment) segments.push_back(span.segment);
        }
        if (page.entries.size() < wanted) break;
        next = ObjectId::span(segments.back(), ~std::uint64_t{0});  // behind its last span
      }
    }
    if (groups.entries.size() < groups_per_read) break;
    next_group = ObjectId::group(groups.entries.back().number + 1);
  }
  co_return segments;
}

Task<Result<SegmentReader::Page>> SegmentReader::spans(Segment segment, std::uint64_t first,
                                                       std::size_t limit) const {
  CO_TRY(Page page, co_await siblings_from(ObjectId::span(segment, first), limit));
  std::erase_if(page.entries, [segment](const ObjectId& span) { return span.segment != segment; });
  co_return page;
}

Task<Result<std::vector<ObjectId>>> SegmentReader::list_spans(ObjectId first,
                                                              std::size_t limit) const {
  std::vector<ObjectId> found;
  for (ObjectId next_group = ObjectId::group_of(first.segment);;) {
    CO_TRY(const Page groups, co_await siblings_from(next_group, groups_per_read));
    for (const ObjectId& group : groups.entries) {
      const ObjectId from =
          std::max(first, ObjectId::span(Segment{group.number * segments_per_group}, 0));
      CO_TRY(const Page page, co_await siblings_from(from, limit - found.size()));
      found.insert(found.end(), page.entries.begin(), page.entries.end());
      if (found.size() == limit) co_return found;
    }
    if (groups.entries.size() < groups_per_read) co_return found;
    next_group = ObjectId::group(groups.entries.back().number + 1);
  }
}

Task<Result<SegmentReader::Page>> SegmentReader::objects(ObjectId span, std::uint64_t first,
                                                         std::size_t limit) const {
  first = std::max(first, span.number * objects_per_span);
  if (first / objects_per_span != span.number) co_return Page();
  const ObjectId first_with_key = ObjectId::data(span.segment, std::max<std::uint64_t>(first, 1));
  CO_TRY(Page page, co_await siblings_from(first_with_key, limit));
  if (first == 0) page.entries.insert(page.entries.begin(), ObjectId::data(span.segment, 0));
  if (page.entries.size() > limit) page.entries.pop_back();
  co_return page;
}

Task<Result<std::vector<ObjectId>>> SegmentReader::find_unindexed() const {
  constexpr std::size_t all = std::numeric_limits<std::size_t>::max();
  std::map<ObjectId, std::vector<ObjectId>> by_span;
  for (const Pool pool : store_.pools()) {
    CO_TRY(const std::vector<std::string> names, co_await store_.list_objects(pool, all));
    for (const std::string& name : names) {
      const std::optional<ObjectId> id = ObjectId::data_named(name);
      if (id) by_span[id->its_span()].push_back(*id);
    }
  }
  CO_TRY(const std::vector<ObjectId> listed, co_await list_spans(ObjectId::span({}, 0), all));
  std::vector<ObjectId> found;
  for (auto next = by_span.begin(); next != by_span.end();) {
    std::vector<Task<Status>> checks;
    for (; next != by_span.end() && checks.size() < spans_checked_together; ++next) {
      const bool is_listed = std::ranges::binary_search(listed, next->first);
      checks.push_back(add_unindexed(next->first, is_listed, std::move(next->second), &found));
    }
    CO_TRY_STATUS(co_await run_all(executor_, std::move(checks)));
  }
  std::ranges::sort(found);
  co_return found;
}

Task<Result<std::vector<ObjectId>>> SegmentReader::find_unindexed(
    std::vector<SegmentRange> ranges) const {
  std::map<ObjectId, std::vector<ObjectId>> by_span;
  for (const SegmentRange& range : ranges) {
    for (const ObjectRange& part : split_at_objects(range.start(), range.length())) {
      by_span[part.object.its_span()].push_back(part.object);
    }
  }
  std::vector<ObjectId> found;
  for (auto next = by_span.begin(); next != by_span.end();) {
    std::vector<Task<Status>> checks;
    for (; next != by_span.end() && checks.size() < spans_checked_together; ++next) {
      checks.push_back(check_span(next->first, std::move(next->second), &found));
    }
    CO_TRY_STATUS(co_await run_all(executor_, std::move(checks)));
  }
  std::ranges::sort(found);
  co_return found;
}

Task<Status> SegmentReader::check_span(ObjectId span, std::vector<ObjectId> candidates,
                                       std::vector<ObjectId>* found) const {
  bool is_listed = true;
  for (ObjectId id = span; is_listed && id != ObjectId::root(); id = id.parent()) {
    CO_TRY(const Page page, co_await siblings_from(id, 1));
    is_listed = !page.entries.empty() && page.entries.front() == id;
  }
  co_return co_await add_unindexed(span, is_listed, std::move(candidates), found);
}

// A pool lists the objects of the present and of all snapshots together, so each candidate without
// a key is tried.
Task<Status> SegmentReader::add_unindexed(ObjectId span, bool is_listed,
                                          std::vector<ObjectId> candidates,
                                          std::vector<ObjectId>* found) const {
  if (is_listed) std::erase(candidates, ObjectId::data(span.segment, 0));
  Page indexed;
  if (is_listed && !candidates.empty()) {
    CO_TRY(indexed, co_await objects(span, 0, objects_per_span));
  }
  std::erase_if(candidates, [&](const ObjectId& object) {
    return std::ranges::binary_search(indexed.entries, object);
  });
  for (auto next = candidates.begin(); next != candidates.end();) {
    std::vector<Task<Status>> trials;
    for (; next != candidates.end() && trials.size() < objects_tried_together; ++next) {
      trials.push_back(add_if_present(*next, found));
    }
    CO_TRY_STATUS(co_await run_all(executor_, std::move(trials)));
  }
  co_return Status();
}

Task<Status> SegmentReader::add_if_present(ObjectId object, std::vector<ObjectId>* found) const {
  ObjectRead question{.snapshot = snapshot_[object.pool()]};
  const Result<ObjectContent> content =
      co_await store_.read(object.full_name(), std::move(question));
  if (!content && content.error().code != Errc::no_entry) co_return fail(content.error());
  if (content) found->push_back(object);
  co_return Status();
}

// Up to `limit` data objects of a segment, from number `first` on.
Task<Result<std::vector<ObjectId>>> SegmentReader::objects_of(Segment segment, std::uint64_t first,
                                                              std::size_t limit) const {
  std::vector<ObjectId> found;
  for (std::uint64_t next_span = first / objects_per_span;;) {
    CO_TRY(const Page some_spans, co_await spans(segment, next_span, spans_per_read));
    for (const ObjectId& span : some_spans.entries) {
      CO_TRY(const Page page, co_await objects(span, first, limit - found.size()));
      found.insert(found.end(), page.entries.begin(), page.entries.end());
      if (found.size() == limit) co_return found;
    }
    if (some_spans.entries.size() < spans_per_read) co_return found;
    next_span = some_spans.entries.back().number + 1;
  }
}

Task<Result<SegmentReader::Page>> SegmentReader::siblings_from(ObjectId first,
                                                               std::size_t limit) const {
  const ObjectId index = first.parent();
  Page page;
  for (std::string after = just_before(first.key()); page.entries.size() < limit;) {
    ObjectRead question{.snapshot = snapshot_.main};
    question.key_range = {after, std::min(limit - page.entries.size(), keys_per_read)};
    const Result<ObjectContent> content = co_await store_.read(index.name(), std::move(question));
    if (!content && content.error().code == Errc::no_entry) break;
    if (!content) co_return fail(content.error());
    page.has_index = true;
    for (const auto& [key, value] : content->keys) {
      const std::optional<ObjectId> entry = index.child(key);
      if (!entry) {
        co_return fail(Errc::corrupt, absl::StrCat("key ", key, " of object ", index.name()));
      }
      page.entries.push_back(*entry);
      page.stamps.push_back(decode_stamp(value));
      after = key;
    }
    if (!content->has_more_keys) break;
  }
  co_return page;
}

}  // namespace plumeria::disk::object
