// Which inodes replies were about that their threads may not have taken: the kernel acts on a reply
// when its thread runs again, and the threads of two replies may run in either order
// (docs/kernel.md, "Attributes").
//
// Threads: one. Reads /proc, briefly. Memory: an entry until its thread is heard from or looked at.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "base/time.h"
#include "fs/operations.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

class UntakenReplies {
 public:
  explicit UntakenReplies(std::function<Taken(std::uint32_t thread)> look)
      : look_(std::move(look)) {}

  // `thread`: 0 for one that cannot be seen, which is believed to have run after 1 to 2 seconds.
  void sent(TimePoint now, std::uint32_t thread, fs::InodeNumber inode);
  // A thread sends a request, so it has taken all replies of before.
  void heard_from(std::uint32_t thread) {
    if (!threads_.empty()) forget_thread(thread);
  }
  // Whether there is one about this inode. Looks at their threads.
  bool any(TimePoint now, fs::InodeNumber inode);
  // Those about it do no harm any more.
  void forget(fs::InodeNumber inode);

 private:
  // A thread, or all that could not be seen in one second.
  using Taker = std::uint64_t;
  struct Sent {
    absl::InlinedVector<fs::InodeNumber, 1> inodes;
    ReplyLooks looks;
  };
  static constexpr std::size_t sweep_least = 64;

  bool has_taken(TimePoint now, Taker taker);
  void forget_thread(Taker taker);
  void sweep(TimePoint now);

  std::function<Taken(std::uint32_t)> look_;
  std::map<Taker, Sent> threads_;
  absl::btree_set<std::pair<fs::InodeNumber, Taker>> by_inode_;
  std::size_t sweep_at_ = sweep_least;
};

}  // namespace plumeria::fuse
