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
#include <optional>
#include <utility>

#include "base/time.h"
#include "fs/operations.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

class UntakenReplies {
 public:
  // With `ran`, which tells how long a thread has had a processor, it does not do to be seen
  // running twice: a virtual processor may stand still for longer.
  explicit UntakenReplies(std::function<Taken(std::uint32_t thread)> look,
                          std::function<Duration(std::uint32_t thread)> ran = {})
      : look_(std::move(look)), ran_(std::move(ran)) {}

  // `thread`: 0 for one that cannot be seen, which is believed to have run after 1 to 2 seconds.
  void sent(TimePoint now, std::uint32_t thread, fs::InodeNumber inode);
  // The replies that `others`, which may be this, has about `theirs` are about `inode`, too.
  void count_for(fs::InodeNumber inode, const UntakenReplies& others, fs::InodeNumber theirs);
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
    std::optional<Duration> ran;  // when it was first seen running
  };
  static constexpr std::size_t sweep_least = 64;
  static constexpr Duration work_max = 10ms;

  void add(Taker taker, fs::InodeNumber inode);
  bool has_taken(TimePoint now, Taker taker);
  void forget_thread(Taker taker);
  void sweep(TimePoint now);

  std::function<Taken(std::uint32_t)> look_;
  std::function<Duration(std::uint32_t)> ran_;
  std::map<Taker, Sent> threads_;
  absl::btree_set<std::pair<fs::InodeNumber, Taker>> by_inode_;
  std::size_t sweep_at_ = sweep_least;
};

}  // namespace plumeria::fuse
