#include "file_system/fs/data/file/ordered_writes.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Writes are sent when no further one has come for this long, when so many bytes have gathered, or
// when a round of the log needs them. A request costs an OSD more than many small blocks do.
constexpr Duration gathering_pause = 2ms;
constexpr std::uint64_t gathered_bytes_max = 1u << 20;

}  // namespace

std::vector<disk::Write> within_objects(const std::vector<disk::Write>& writes,
                                        std::uint64_t length_max) {
  std::vector<disk::Write> parts;
  for (const auto& [to, data] : writes) {
    for (std::uint64_t done = 0, length; done < data.size(); done += length) {
      const disk::Address at{to.segment, to.offset + done};
      const std::uint64_t to_end = format::expected_unit - at.offset % format::expected_unit;
      length = std::min({data.size() - done, to_end, length_max});
      parts.push_back({at, data.slice(done, length)});
    }
  }
  return parts;
}

std::uint64_t OrderedWrites::log_bytes_of(std::uint64_t length) {
  return format::data_range_size_bound(length) + wal::record_overhead + format::change_header_size;
}

void OrderedWrites::add(LogPosition record, Entry entry, wal::Reservation reservation) {
  const auto& [to, data] = entry.write;
  CHECK(data.size() <= copy_record_bytes && reservation.left() >= log_bytes_of(data.size()));
  CHECK(record_of({to.segment, to.offset, to.offset + data.size()}) == LogPosition::none);
  auto [at, end] = batches_.equal_range(object_of(to));
  if (at == end || (at = std::prev(end))->second.state != Batch::State::gathering) {
    at = batches_.emplace(object_of(to), Batch{.oldest = record});
  }
  Batch& batch = at->second;
  batch.newest = record;
  batch.data.insert(to.offset, data);
  batch.reservation.absorb(std::move(reservation));
  bytes_ += data.size();
  gathered_bytes_ += data.size();
  batch.entries.push_back(std::move(entry));
  due_ = world_.clock.now() + (gathered_bytes_ < gathered_bytes_max ? gathering_pause : 0ms);
  gathered_.set(due_);
}

void OrderedWrites::send_if_due() {
  if (world_.clock.now() < due_) return gathered_.set(due_);
  send_gathered();
}

template <class Visit>
void OrderedWrites::for_each_in(disk::SegmentRange range, Visit visit) const {
  for (auto at = batches_.lower_bound(object_of(range.start()));
       at != batches_.end() && at->first < disk::Address{range.segment, range.end}; ++at) {
    const cache::DirtyData within = at->second.data.overlapping(range.offset, range.end);
    if (!within.empty()) visit(at->second, within);
  }
}

LogPosition OrderedWrites::record_of(disk::SegmentRange range) const {
  LogPosition newest{};
  for_each_in(range, [&newest](const Batch& batch, const cache::DirtyData&) {
    newest = std::max(newest, batch.newest);
  });
  return newest;
}

void OrderedWrites::collect(disk::SegmentRange range, cache::DirtyData& found) const {
  for_each_in(range, [&found](const Batch&, const cache::DirtyData& within) {
    for (const auto& [offset, run] : within.runs()) found.insert(offset, run);
  });
}

void OrderedWrites::send_gathered() {
  gathered_.cancel();
  gathered_bytes_ = 0;
  if (lease_.is_lost()) return;  // Nobody would wait for the tasks.
  for (auto next = batches_.begin(); next != batches_.end();) {
    const auto at = next++;  // The task may end at once, and erase its batch.
    if (at->second.state == Batch::State::gathering) tasks_.spawn(send(at));
  }
}

Task<void> OrderedWrites::send(Batches::iterator at) {
  Batch& batch = at->second;
  batch.state = Batch::State::sent;
  std::vector<disk::Write> writes;
  for (const auto& [offset, run] : batch.data.joined(gathered_bytes_max)) {
    writes.push_back({{at->first.segment, offset}, run});
  }
  const Status written = co_await disk::write_all(world_.executor, disk_, std::move(writes),
                                                  lease_.number(), disk::Durability::retain);
  // A disk client must not send a write again later, over the data of the copy.
  if (!written || batch.state == Batch::State::taken) (void)co_await disk_.flush_retained();
  if (written || batch.state == Batch::State::taken) {
    bytes_ -= batch.data.bytes();
    batches_.erase(at);
  } else {
    batch.state = Batch::State::failed;
  }
  ended_.notify_all();
}

// Writes that are slow only because they queue behind each other are not stuck.
Task<bool> OrderedWrites::wait_for(LogPosition last) {
  send_gathered();
  std::size_t awaited_before = batches_.size() + 1;
  Alarm next_look(world_.executor, [this] { ended_.notify_all(); });
  for (TimePoint stuck_at{};; co_await ended_.next()) {
    std::size_t awaited = 0;
    for (const auto& [object, batch] : batches_) {
      if (batch.oldest > last || batch.state == Batch::State::taken) continue;
      if (batch.state != Batch::State::sent) co_return false;
      ++awaited;
    }
    if (awaited == 0) co_return true;
    if (!disk_.traits().is_write_through) continue;  // It has no part that could be stuck alone.
    const TimePoint now = world_.clock.now();
    if (std::exchange(awaited_before, awaited) != awaited) stuck_at = now + stuck_after;
    if (now >= stuck_at) co_return false;
    next_look.set(stuck_at);
  }
}

std::vector<OrderedWrites::Entry> OrderedWrites::take_all(wal::Reservation& reservation) {
  std::vector<Entry> all;
  for (auto at = batches_.begin(); at != batches_.end();) {
    Batch& batch = at->second;
    all.insert(all.end(), batch.entries.begin(), batch.entries.end());
    reservation.absorb(std::exchange(batch.reservation, {}));
    batch.entries.clear();
    batch.data.clear();
    const bool is_in_flight =
        batch.state == Batch::State::sent || batch.state == Batch::State::taken;
    batch.state = Batch::State::taken;
    at = is_in_flight ? std::next(at) : batches_.erase(at);
  }
  bytes_ = gathered_bytes_ = 0;
  gathered_.cancel();
  return all;
}

bool OrderedWrites::has_taken(disk::Address object) const {
  const auto [first, end] = batches_.equal_range(object);
  return std::any_of(first, end,
                     [](const auto& one) { return one.second.state == Batch::State::taken; });
}

Task<void> OrderedWrites::wait_for_taken(disk::Address object) {
  while (has_taken(object)) {
    rarely<"fs: deferred data wait for the write that they replace">();
    co_await ended_.next();
  }
}

}  // namespace plumeria::fs
