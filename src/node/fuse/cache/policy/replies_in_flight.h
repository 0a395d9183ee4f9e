// The replies that have been sent, but that the kernel may not have acted on. It does so only when
// the caller's thread runs again, which may be after an invalidation that was meant to come later
// (docs/design/kernel.md, "Replies in flight"). Does no I/O and reads no clock.
//
// A reply counts as taken when its thread sends another request, is seen asleep, or has had a CPU
// since it was first looked at. If the thread cannot be seen, only time can tell.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <functional>
#include <optional>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/range.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {

// What the kernel does when it takes a reply.
enum class Effect : std::uint8_t {
  caches_attributes,  // unless they were invalidated since the request
  creates,            // It caches the attributes of a new inode, even if they were invalidated.
  renews_name,        // It gives a dentry of the inode a new timeout.
  caches_name,        // It may put a dentry with a timeout into this directory.
  drops_link,         // It takes one off the number of links that it has.
  sets_size,          // It sets or raises the size, and may cut pages off.
  raises_size,        // It would raise a size that has been made smaller meanwhile.
  fills_pages,        // It unlocks pages that have been read.
  pads_page,          // It fills the last page up with zeros, and only then looks at the size.
  sets_attributes,    // It overwrites the attributes of an inode, even if it has newer ones.
};

class RepliesInFlight {
 public:
  using Look = std::function<std::optional<ThreadState>(std::uint32_t thread)>;
  explicit RepliesInFlight(Look look) : look_(std::move(look)) {}

  void sent(TimePoint now, std::uint32_t thread, Effect effect, fs::InodeNumber inode,
            Range pages = Range());
  // The thread has sent a request.
  void heard_from(std::uint32_t thread);
  // Such replies to thread 0 are proven to be taken.
  void taken(Effect effect, fs::InodeNumber inode) { unseen_.erase({inode, effect}); }
  // Whether there may be such a reply. Looks at the threads concerned. `unseen_timeout`, which is
  // at most cache_timeout_max, is how long a thread may take that cannot be seen. Threads that have
  // been answered after `sent_by` do not count.
  bool any(TimePoint now, Effect effect, fs::InodeNumber inode, Range pages = Range(),
           Duration unseen_timeout = unseen_caller_timeout, TimePoint sent_by = TimePoint::max());
  // Like any(), for every effect and inode, and with reply_timeout for unseen threads.
  bool any_sent_by(TimePoint now, TimePoint sent_by);

 private:
  struct Reply {
    Effect effect{};
    fs::InodeNumber inode{};
    Range pages;
  };
  struct Caller {
    absl::InlinedVector<Reply, 2> replies;
    TimePoint answered{};
    Duration kept_for = cache_timeout_max;
    std::optional<Duration> cpu_time;  // at the first look
  };
  enum class Progress { none, blocked, taken };

  Progress progress_of(TimePoint now, std::uint32_t thread, Caller& caller,
                       Duration unseen_timeout) const;

  Look look_;
  absl::flat_hash_map<std::uint32_t, Caller> callers_;  // by thread
  // When the last such reply was sent to thread 0, and a range that covers all recent ones.
  absl::flat_hash_map<std::pair<fs::InodeNumber, Effect>, std::pair<TimePoint, Range>> unseen_;
  TimePoint next_sweep_{};
};

}  // namespace plumeria::fuse
