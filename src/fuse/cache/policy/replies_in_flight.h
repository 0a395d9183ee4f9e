// The replies that have been sent, but that the kernel may not have acted on. It does so only when
// the caller's thread runs again, which may be after an invalidation that was meant to come later
// (docs/kernel.md, "Replies in flight"). Does no I/O and reads no clock.
//
// A reply counts as taken when its thread sends another request, is seen asleep, or has had a CPU
// since it was first looked at. If the thread cannot be seen, unseen_caller_timeout must pass.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <functional>
#include <optional>

#include "fs/operations.h"
#include "fuse/cache/policy/range.h"
#include "fuse/connection/thread_state.h"

namespace plumeria::fuse {

// What the kernel does when it takes a reply.
enum class Effect : std::uint8_t {
  caches_attributes,  // unless they were invalidated since the request
  creates,            // It caches the attributes of a new inode, even if they were invalidated.
  drops_link,         // It takes one off the number of links that it has.
  sets_size,          // It sets or raises the size, and may cut pages off.
  fills_pages,        // It unlocks pages that have been read.
};

class RepliesInFlight {
 public:
  using Look = std::function<std::optional<ThreadState>(std::uint32_t thread)>;
  explicit RepliesInFlight(Look look) : look_(std::move(look)) {}

  void sent(TimePoint now, std::uint32_t thread, Effect effect, fs::InodeNumber inode,
            Range pages = Range());
  // The thread has sent a request.
  void heard_from(std::uint32_t thread);
  // Whether there may be such a reply. Looks at the threads concerned.
  bool any(TimePoint now, Effect effect, fs::InodeNumber inode, Range pages = Range());

 private:
  struct Reply {
    Effect effect{};
    fs::InodeNumber inode{};
    Range pages;
  };
  struct Caller {
    absl::InlinedVector<Reply, 2> replies;
    TimePoint answered{};
    std::optional<Duration> cpu_time;  // at the first look
  };
  // A thread, or all callers of thread 0 that were answered in one unseen_caller_timeout.
  using Key = std::uint64_t;
  enum class Progress { none, blocked, taken };

  Progress progress_of(TimePoint now, Key key, Caller& caller) const;

  Look look_;
  absl::flat_hash_map<Key, Caller> callers_;
  TimePoint next_sweep_{};
};

}  // namespace plumeria::fuse
