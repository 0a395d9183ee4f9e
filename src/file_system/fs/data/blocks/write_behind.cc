#include "file_system/fs/data/blocks/write_behind.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Dirty bytes, or runs of them, from which on a large file's data go to the disk ahead of their
// record.
constexpr std::uint64_t early_write_bytes = 1u << 20, early_write_runs = 1024;
constexpr std::uint64_t write_window_min = 2 * early_write_bytes, write_window_max = 32u << 20;

}  // namespace

bool wants_early_write(const BlockRef& block, const File& file) {
  // A file of exactly this size is left to its close, which then need not wait.
  const bool is_much =
      file.data().bytes() >= early_write_bytes && file.data().end() > early_write_bytes;
  return (is_much || file.data().runs().size() >= early_write_runs) &&
         FileView(block.bytes(), file).size() > format::small_limit;
}

struct WriteBehind::Stream {
  File& file;
  BlockRef block;
  Event changed;
  cache::DirtyData in_flight{};
  std::size_t batches = 0;  // in flight
  Status status{};
  TaskScope sends{};
};

// The requests to a write-through disk go to many devices, so their delays tell of no one queue.
WriteBehind::WriteBehind(WriteBehindUses uses)
    : WriteBehindUses(uses),
      window_(disk_.traits().is_write_through ? write_window_max : write_window_min,
              write_window_max) {}

// Beyond half of the budget the flusher would commit the file, which stops the stream.
std::uint64_t WriteBehind::window() const {
  return std::clamp(budget_.limit() / 2, write_window_min, window_.bytes());
}

// A write-through disk commits each request by itself, so it gets the largest ones.
std::uint64_t WriteBehind::batch_bytes() const {
  if (!disk_.traits().is_write_through) return early_write_bytes;
  return std::min(disk::transfer_max, std::bit_floor(window() / 2));
}

bool WriteBehind::has_room(const File& file, std::uint64_t length) const {
  if (file.data().runs().size() + 2 >= 2 * early_write_runs) return false;
  if (file.data().bytes() + length <= window()) return true;
  // Whatever the size of the writes, a second batch may fill. Only then can the window grow.
  const auto found = streams_.find(file.inode());
  return found != streams_.end() && found->second->batches == 1 && !has_full_batch(*found->second);
}

void WriteBehind::written(InodeNumber inode) {
  const auto found = streams_.find(inode);
  if (found != streams_.end() && has_full_batch(*found->second))
    found->second->changed.notify_all();
}

Task<Status> WriteBehind::run(File& file, BlockRef block, std::function<bool()> may_go_on) {
  Stream stream{file, block, Event(world_.executor)};
  CHECK(!is_running(file.inode()));
  streams_.emplace(file.inode(), &stream);
  send_full_batches(stream);
  while (stream.batches > 0) {
    co_await stream.changed.next();
    if (may_go_on()) send_full_batches(stream);
  }
  streams_.erase(file.inode());
  budget_.wake_throttled();
  co_return stream.status;
}

// An idle disk does not wait for a batch of the largest size.
bool WriteBehind::has_full_batch(const Stream& stream) const {
  if (stream.batches == 0) return wants_early_write(stream.block, stream.file);
  return stream.file.data().bytes() >= stream.in_flight.bytes() + batch_bytes();
}

void WriteBehind::send_full_batches(Stream& stream) {
  while (stream.status && !lease_.is_lost() && has_full_batch(stream)) {
    cache::DirtyData batch = stream.file.data().next_batch(stream.in_flight, batch_bytes());
    if (batch.empty()) return;
    if (++stream.batches > 1) rarely<"fs: data go out while earlier ones are in flight">();
    for (const auto& [start, data] : batch.runs()) stream.in_flight.insert(start, data);
    stream.sends.spawn(send(stream, std::move(batch)));
  }
}

Task<void> WriteBehind::send(Stream& stream, cache::DirtyData batch) {
  const auto request = window_.begin(world_.clock.now(), batch.bytes());
  const Status sent = co_await writer_.write_runs(stream.file, stream.block, batch);
  window_.end(world_.clock.now(), request, sent.has_value());
  if (stream.status) stream.status = sent;
  for (const auto& [start, data] : batch.runs()) stream.in_flight.erase(start, start + data.size());
  --stream.batches;
  stream.changed.notify_all();
}

}  // namespace plumeria::fs
