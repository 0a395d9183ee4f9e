// The ids of the threads whose system calls are echoes (docs/design/events.md, "An echo has no
// effect"). The kernel puts the caller's id into each request, so no user can forge the mark.
//
// The marks lie in the register that the daemon shares with its watchdog, and go to a successor
// with it. A thread of a dead daemon can still send a request before it ends.
//
// Invariant  A thread is marked before its first echo begins, and until its last one has ended.
// Threads    Any, also in the watchdog.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <vector>

namespace plumeria::fuse::events {

class EchoMarks {
 public:
  // Returns false if there is no room. The thread must then make no echo.
  [[nodiscard]] bool add(std::uint32_t thread) { return replace(0, thread); }
  void remove(std::uint32_t thread) { replace(thread, 0); }

  bool contains(std::uint32_t thread) const {
    return thread != 0 && std::find(threads_.begin(), threads_.end(), thread) != threads_.end();
  }
  std::vector<std::uint32_t> all() const {
    std::vector<std::uint32_t> threads(threads_.begin(), threads_.end());
    std::erase(threads, 0u);
    return threads;
  }

 private:
  bool replace(std::uint32_t former, std::uint32_t thread) {
    return std::ranges::any_of(threads_, [=](std::atomic<std::uint32_t>& slot) {
      std::uint32_t expected = former;
      return slot.compare_exchange_strong(expected, thread);
    });
  }

  std::array<std::atomic<std::uint32_t>, 16> threads_{};
};

}  // namespace plumeria::fuse::events
