// Tracks the replies that the daemon has sent, but that the kernel may not have acted on yet
// (docs/design/kernel.md, "Replies in flight"). Does no I/O and reads no clock.
//
// The kernel acts on a reply, or *takes* it, only when the caller's thread runs again. An
// invalidation that the daemon sends after a reply can therefore take effect before it. Where that
// order matters, the daemon waits until this class no longer finds the reply.
//
// The kernel does not report that a reply was taken. A reply counts as taken once its thread has
// sent another request, is seen asleep, or has used CPU time since it was first looked at. If the
// thread cannot be seen in /proc, a timeout decides. All callers outside the daemon's PID namespace
// have the thread id 0, and cannot be told apart. One call looks at no more than
// looks_in_a_step_max threads, and counts the replies of further ones as in flight.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/range.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {

// What the kernel does when it takes a reply.
enum class Effect : std::uint8_t {
  caches_attributes,  // It caches the attributes, unless they were invalidated since the request.
  creates,            // It creates the inode with these attributes, despite any invalidation.
  renews_name,        // It gives an existing dentry of the inode a new timeout.
  caches_name,        // It may put a dentry with a timeout into the inode, which is a directory.
  repeats_lookup,     // It may drop a dentry in the inode, and then looks that name up again.
  drops_link,         // It decrements its link count of the inode.
  sets_size,          // It sets or raises the size, and may cut cached pages off.
  fills_pages,        // It unlocks the pages that a READ has filled.
  pads_page,          // It pads the file's last page with zeros; the reader then looks at the size.
  sets_attributes,    // It overwrites the inode's attributes, even if it has newer ones.
};

class RepliesInFlight {
 public:
  // Returns the state of a thread, or nothing if the thread is hidden from the daemon.
  using Look = std::function<std::optional<ThreadState>(std::uint32_t thread)>;
  explicit RepliesInFlight(Look look) : look_(std::move(look)) {}

  // Records a reply to `thread` that will have this effect on these bytes of the inode. A reply
  // with several effects is recorded once for each.
  void sent(TimePoint now, std::uint32_t thread, Effect effect, fs::InodeNumber inode,
            Range pages = Range());
  // Records that the thread has sent a new request, which proves that it has taken its replies.
  void heard_from(std::uint32_t thread);
  // Records that all replies to thread 0 with this effect on the inode are known to be taken.
  void taken(Effect effect, fs::InodeNumber inode) { unseen_.erase({inode, effect}); }
  // Whether a reply with this effect on these bytes of the inode may still be in flight. It looks
  // at the threads concerned. A thread that is blocked inside the kernel does not count, and
  // neither does one that was answered after `sent_by`. A thread that cannot be seen counts for
  // `unseen_timeout` after its reply, which must be at most cache_timeout_max.
  bool any(TimePoint now, Effect effect, fs::InodeNumber inode, Range pages = Range(),
           Duration unseen_timeout = unseen_caller_timeout, TimePoint sent_by = TimePoint::max());
  // The replies with this effect that were sent by the time `sent_by`, and whose callers still wait
  // for a CPU: their inodes, and when they were sent.
  struct Stalled {
    std::vector<std::pair<fs::InodeNumber, TimePoint>> replies;
    bool may_be_more = false;  // A later call may find some, even without a further reply.
  };
  Stalled stalled(TimePoint now, Effect effect, TimePoint sent_by);
  // Whether any reply at all that was sent by the time `sent_by` may still be in flight. A thread
  // that cannot be seen counts for reply_timeout.
  bool any_sent_by(TimePoint now, TimePoint sent_by);

 private:
  struct Reply {
    Effect effect{};
    fs::InodeNumber inode{};
    Range pages;
  };
  struct Caller {
    absl::InlinedVector<Reply, 2> replies;
    TimePoint answered{}, sweep_at{};
    // After this time the replies count as taken in any case.
    Duration kept_for = cache_timeout_max;
    bool was_blocked = false;  // at the last look; such callers get only half of a call's looks
    std::optional<Duration> cpu_time;  // of the thread, when it was first looked at after the reply
  };
  enum class Progress { none, blocked, taken };

  Progress progress_of(TimePoint now, std::uint32_t thread, Caller& caller,
                       Duration unseen_timeout);
  template <class Is>
  bool any_caller(TimePoint now, Is is_concerned, Duration unseen_timeout);
  void sweep(TimePoint now);

  Look look_;
  absl::flat_hash_map<std::uint32_t, Caller> callers_;  // by thread
  // The replies to thread 0: when the last one was sent, and one range that spans all recent ones.
  absl::flat_hash_map<std::pair<fs::InodeNumber, Effect>, std::pair<TimePoint, Range>> unseen_;
  TimePoint next_sweep_{};
  int looks_left_ = 0;  // in the present call
};

}  // namespace plumeria::fuse
