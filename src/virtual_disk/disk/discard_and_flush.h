// Discards many ranges of a disk, and makes that durable.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

struct ByteRun {
  Address from;
  std::uint64_t length = 0;  // bytes
};

// The ranges must not be written before this returns, because a remote disk may send a discard
// again until it is flushed. For that reason the flush is also made after an error.
inline Task<Status> discard_and_flush(Executor& executor, VirtualDisk& disk,
                                      std::vector<ByteRun> runs, LeaseNumber lease) {
  constexpr std::size_t in_flight_max = 64;
  Status discarded;
  for (auto next = runs.begin(); next != runs.end() && discarded;) {
    std::vector<Task<Status>> discards;
    for (; next != runs.end() && discards.size() < in_flight_max; ++next) {
      discards.push_back(disk.discard(next->from, next->length, lease));
    }
    discarded = co_await run_all(executor, std::move(discards));
  }
  const Status flushed = co_await disk.flush_retained();
  co_return discarded ? flushed : discarded;
}

}  // namespace plumeria::disk
