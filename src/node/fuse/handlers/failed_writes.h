// The handles through which a direct WRITE has failed that the kernel may still undo, each with the
// thread of that call. The thread is 0 if the daemon cannot see it, or if there are several.
//
// Threads    One. Does no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <utility>

namespace plumeria::fuse {

class FailedWrites {
 public:
  void add(std::uint64_t handle, std::uint32_t thread) {
    if (const auto known = threads_.find(handle); known != threads_.end()) {
      if (known->second != thread) thread = 0;
      remove_handle(handle);
    }
    threads_[handle] = thread;
    handles_.emplace(thread, handle);
  }
  // Returns whether it was there.
  bool remove_handle(std::uint64_t handle) {
    const auto known = threads_.extract(handle);
    return known && handles_.erase({known.mapped(), handle}) > 0;
  }
  // Does nothing for the thread 0.
  void remove_thread(std::uint32_t thread) {
    auto next = handles_.lower_bound({thread, 0});
    while (thread != 0 && next != handles_.end() && next->first == thread) {
      remove_handle(next++->second);
    }
  }
  const std::map<std::uint64_t, std::uint32_t>& all() const { return threads_; }  // by handle

 private:
  std::map<std::uint64_t, std::uint32_t> threads_;
  std::set<std::pair<std::uint32_t, std::uint64_t>> handles_;
};

}  // namespace plumeria::fuse
