#include "virtual_disk/disk/object/write/segment_writer.h"

#include <algorithm>
#include <utility>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/object/write/fragments.h"

namespace plumeria::disk::object {
namespace {

constexpr std::uint64_t segment_end = segment_limit + 1;  // Nothing is written from here on.
static_assert(segment_end % (object_size * objects_per_span) == 0);

constexpr std::size_t written_max = 1u << 16;
constexpr std::size_t removed_together = 16;
constexpr std::size_t removed_per_page = 256;  // objects whose keys go in one request
constexpr std::size_t spans_per_page = 4;

}  // namespace

SegmentWriter::SegmentWriter(Executor& executor, BoundWriter& writer,
                             std::uint64_t& discard_progress)
    : executor_(executor),
      writer_(writer),
      discard_progress_(discard_progress),
      reader_(executor, writer.instance()),
      joiner_(executor,
              [this](ObjectId object, ObjectChange change) {
                return send_joined(object, std::move(change));
              }),
      activity_ended_(executor) {}

Task<Status> SegmentWriter::write(Address to, SharedBytes data, Durability durability) {
  // A full pool must not stop logs, metadata or a replay, or nothing could be deleted any more.
  const bool even_if_full =
      durability == Durability::logged || !format::holds_file_data(raw(to.segment));
  std::vector<Task<Status>> writes;
  std::size_t taken = 0;
  for (const ObjectRange& part : split_at_objects(to, data.size())) {
    ObjectChange::Write step{part.extent.offset, data.slice(taken, part.extent.length)};
    writes.push_back(joiner_.add(part.object, std::move(step), even_if_full));
    taken += part.extent.length;
  }
  Task<Status> writing =
      writes.size() == 1 ? std::move(writes.front()) : run_all(executor_, std::move(writes));

  while (activities_[to.segment].removals > 0) co_await activity_ended_.next();
  ++activities_[to.segment].writes;
  const Status done = co_await writing;
  end_activity(to.segment, &Activity::writes);
  co_return done;
}

// Only fragments of file data are merged (fragments.h), because only there can an application make
// writes as small and as many as it likes.
Task<Status> SegmentWriter::send_joined(ObjectId object, ObjectChange change) {
  if (format::holds_file_data(raw(object.segment)) && is_fragmented(change)) {
    return send_fragmented(object, std::move(change));
  }
  return send(object, std::move(change));
}

// Fragmented changes are sent one at a time, so that they cannot fill an OSD's queue ahead of other
// writes. If the merged change fails, the original one is sent instead.
Task<Status> SegmentWriter::send_fragmented(ObjectId object, ObjectChange change) {
  const Mutex::Guard turn = co_await fragmented_turn_.lock();
  Result<ObjectChange> merged =
      co_await merge_fragments(writer_.instance(), object.full_name(), change);
  if (merged && !merged->expected_bytes.empty()) {
    const Status done = co_await send(object, std::move(*merged));
    if (done) co_return done;
    rarely<"pool: a merged write fails, and its fragments are sent as they are">();
  }
  co_return co_await send(object, std::move(change));
}

// Applies a change that creates `object` if necessary. Either the change asserts that the object
// exists, or the key is written first. A failed assertion costs as much as a write.
Task<Status> SegmentWriter::send(ObjectId object, ObjectChange change) {
  if (object.level == ObjectId::Level::root) {
    co_return co_await writer_.change(object, std::move(change));
  }
  if (probably_exists(object)) {
    ObjectChange guarded = change;
    guarded.existence = ObjectChange::Existence::present;
    const Status done = co_await stamp_and_change(object, std::move(guarded));
    if (done || done.error().code != Errc::no_entry) co_return done;
  }
  CO_TRY_STATUS(co_await write_key(object));
  CO_TRY_STATUS(co_await stamp_and_change(object, std::move(change)));
  remember(object);
  co_return Status();
}

Task<Status> SegmentWriter::write_key(ObjectId object) {
  const PoolSnapshot stamp = writer_.stamp();  // The key gets this one, or a later one.
  ObjectChange::Step entry = ObjectChange::SetKeys{{{object.key(), Bytes()}}};
  CO_TRY_STATUS(co_await joiner_.add(object.parent(), std::move(entry), /*even_if_full=*/true));
  if (object.parent().level == ObjectId::Level::group && stamp != PoolSnapshot{}) {
    if (stamps_.size() >= written_max) stamps_.clear();
    stamps_[ObjectId::span(object.segment, object.number)] = stamp;
  }
  co_return Status();
}

bool SegmentWriter::lacks_stamp(ObjectId object) const {
  if (object.pool() != Pool::data || writer_.stamp() == PoolSnapshot{}) return false;
  const auto found = stamps_.find(object.its_span());
  return found == stamps_.end() || found->second != writer_.stamp();
}

Task<Status> SegmentWriter::stamp_and_change(ObjectId object, ObjectChange change) {
  if (object.pool() != Pool::data || planted(Fault::pool_change_without_stamp)) {
    co_return co_await writer_.change(object, std::move(change));
  }
  for (;;) {
    while (lacks_stamp(object)) CO_TRY_STATUS(co_await write_key(object.its_span()));
    const Status done = co_await writer_.change(object, change, writer_.stamp());
    if (done || done.error().code != Errc::again) co_return done;
  }
}

void SegmentWriter::remember(ObjectId object) {
  if (written_.size() >= written_max) written_.clear();
  written_.insert(object);
}

Task<Status> SegmentWriter::index(std::vector<ObjectId> objects) {
  std::map<ObjectId, ObjectKeys, std::greater<>> keys;  // by index object, from the root down
  for (ObjectId object : objects) {
    for (; object != ObjectId::root(); object = object.parent()) {
      keys[object.parent()].emplace(object.key(), Bytes());
    }
  }
  for (auto& one : keys) {
    ObjectChange change{.even_if_full = true};
    change.steps.emplace_back(ObjectChange::SetKeys{std::move(one.second)});
    CO_TRY_STATUS(co_await writer_.change(one.first, std::move(change)));
  }
  co_return Status();
}

// Most writes to a file's segment extend it, and most other writes are overwrites.
bool SegmentWriter::probably_exists(ObjectId object) const {
  return object.level == ObjectId::Level::group || !format::is_data_segment(raw(object.segment)) ||
         written_.contains(object);
}

Task<Status> SegmentWriter::discard(Address from, std::uint64_t length) {
  const std::uint64_t begin = std::min(from.offset, segment_end);
  const std::uint64_t end = begin + std::min(length, segment_end - begin);
  const Numbers whole{(begin + object_size - 1) / object_size, end / object_size};
  std::vector<Task<Status>> parts;
  const auto clear_between = [&](std::uint64_t first, std::uint64_t limit) {
    for (const ObjectRange& part : split_at_objects({from.segment, first}, limit - first)) {
      parts.push_back(clear(part));
    }
  };
  if (whole.first < whole.end) {
    clear_between(begin, whole.first * object_size);
    parts.push_back(remove_exclusively(from.segment, whole));
    clear_between(whole.end * object_size, end);
  } else {
    clear_between(begin, end);
  }
  return run_all(executor_, std::move(parts));
}

Task<Status> SegmentWriter::clear(ObjectRange part) {
  ObjectChange::Step step = ObjectChange::Zero{part.extent};
  const bool is_tail = part.extent.offset + part.extent.length == object_size;
  // The tail of a file is cleared before it grows, and is usually empty. A read tells that. It also
  // keeps a stamp from making a key for a span that has no object.
  if (is_tail || lacks_stamp(part.object)) {
    ObjectRead question{.size = true};
    const Result<ObjectContent> content =
        co_await writer_.instance().read(part.object.full_name(), std::move(question));
    if (!content && content.error().code != Errc::no_entry) co_return fail(content.error());
    if (!content || content->size <= part.extent.offset) co_return Status();
    if (is_tail) step = ObjectChange::Truncate{part.extent.offset};
  }
  co_return co_await shrink(part.object, std::move(step));
}

Task<Status> SegmentWriter::remove_exclusively(Segment segment, Numbers numbers) {
  ++activities_[segment].removals;
  while (activities_[segment].writes > 0) co_await activity_ended_.next();
  const Status done = co_await remove_objects(segment, numbers);
  end_activity(segment, &Activity::removals);
  co_return done;
}

Task<Status> SegmentWriter::remove_objects(Segment segment, Numbers numbers) {
  for (std::uint64_t next = numbers.first / objects_per_span;;) {
    CO_TRY(const SegmentReader::Page spans, co_await reader_.spans(segment, next, spans_per_page));
    for (const ObjectId& span : spans.entries) {
      if (span.number * objects_per_span >= numbers.end) co_return Status();
      CO_TRY_STATUS(co_await remove_in_span(span, numbers));
    }
    if (spans.entries.size() < spans_per_page) co_return Status();
    next = spans.entries.back().number + 1;
  }
}

Task<Status> SegmentWriter::remove_in_span(ObjectId span, Numbers numbers) {
  const bool covers_span = numbers.first <= span.number * objects_per_span &&
                           numbers.end >= (span.number + 1) * objects_per_span;
  bool has_index = false;
  for (bool has_more = true; has_more;) {
    CO_TRY(SegmentReader::Page page,
           co_await reader_.objects(span, numbers.first, removed_per_page));
    has_index |= page.has_index;
    std::erase_if(page.entries, [&](const ObjectId& id) { return id.number >= numbers.end; });
    has_more = page.entries.size() == removed_per_page;
    if (has_more) numbers.first = page.entries.back().number + 1;
    CO_TRY_STATUS(co_await remove(page.entries));
    if (covers_span && !has_more) break;  // The last keys go with their index object.
    // The key of object 0 is that of the whole span.
    std::erase_if(page.entries, [](const ObjectId& id) { return id.number == 0; });
    CO_TRY_STATUS(co_await remove_keys(std::move(page.entries)));
  }
  if (!covers_span) co_return Status();
  const std::vector<ObjectId> only_span(1, span);
  if (has_index) CO_TRY_STATUS(co_await remove(only_span));
  co_return co_await remove_keys(only_span);
}

Task<Status> SegmentWriter::remove(std::vector<ObjectId> objects) {
  for (std::size_t next = 0; next < objects.size(); ++discard_progress_) {
    std::vector<Task<Status>> removals;
    for (; next < objects.size() && removals.size() < removed_together; ++next) {
      written_.erase(objects[next]);
      removals.push_back(shrink(objects[next], ObjectChange::Remove{}));
    }
    CO_TRY_STATUS(co_await run_all(executor_, std::move(removals)));
  }
  co_return Status();
}

Task<Status> SegmentWriter::remove_keys(std::vector<ObjectId> siblings) {
  if (siblings.empty()) return Task<Status>::ready();
  ObjectChange::RemoveKeys step;
  for (const ObjectId& object : siblings) step.keys.push_back(object.key());
  return shrink(siblings.front().parent(), std::move(step));
}

// Applies a step that takes something away, if the object exists.
Task<Status> SegmentWriter::shrink(ObjectId object, ObjectChange::Step step) {
  ObjectChange change{.existence = ObjectChange::Existence::present, .even_if_full = true};
  change.steps.push_back(std::move(step));
  const Status done = co_await stamp_and_change(object, std::move(change));
  if (!done && done.error().code == Errc::no_entry) co_return Status();
  co_return done;
}

void SegmentWriter::end_activity(Segment segment, std::size_t Activity::* kind) {
  Activity& activity = activities_[segment];
  if (--(activity.*kind) > 0) return;
  if (activity.writes == 0 && activity.removals == 0) activities_.erase(segment);
  activity_ended_.notify_all();
}

}  // namespace plumeria::disk::object
