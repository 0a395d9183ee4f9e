// Brings a connection to a standstill at which another daemon can take it over
// (docs/design/take-over.md, "The pause").
//
//   serving ── prepare() ──► caching no attributes ── freeze() ──► frozen
//
// Invariant  While the connection is frozen and is_intact(), every change is durable, the kernel
//            has no attributes and no pages of open files, and no unanswered request has had an
//            effect.
// Threads    The executor's.
// Ownership  Borrows everything that it is made with. Serves one attempt, and outlives its tasks.
// Errors     No wait has a timeout. resume() ends them, and must follow any error.
#pragma once

#include <set>

#include "node/fuse/cache/kernel_cache.h"
#include "node/mount/mount.h"

namespace plumeria::fuse {

class Dispatcher;

class Pause {
 public:
  Pause(CacheParts& cache, Dispatcher& dispatcher, mount::Mount& mount)
      : cache_(cache), dispatcher_(dispatcher), mount_(mount) {}

  // Does what may take long, while calls go on.
  Task<Status> prepare();
  // Holds new requests back, lets the others end, and then stops reading the device.
  Task<Status> freeze();
  // False if a call that had been waiting for another machine has gone on since freeze().
  bool is_intact() const;
  // Serves as before. The two tasks fail soon, unless they are waiting for the store.
  void resume();

 private:
  enum class Progress {
    held_back,  // Its handler has not started.
    waiting,    // Its handler waits for the end of the pause, and has done nothing.
    stalled,    // It has been waiting for long, and has done nothing so far.
    running,
  };

  bool holds_back(const Request& request, Arguments arguments) const;
  Progress progress_of(std::uint64_t unique, const Replies::Unanswered& request) const;
  bool give_pages_back(fs::InodeNumber inode);
  bool close_gates(const std::set<fs::InodeNumber>& in_use);
  void open_gate(fs::InodeNumber inode);
  void unblock();
  bool advance();
  Task<Status> until(std::function<bool()> is_done);
  std::uint64_t activity() const;

  CacheParts& cache_;
  Dispatcher& dispatcher_;
  mount::Mount& mount_;
  KernelState& kernel_ = cache_.kernel;
  Connection& connection_ = kernel_.connection;
  std::set<fs::InodeNumber> closed_gates_;
  std::uint64_t last_activity_ = 0;
  TimePoint still_since_{};
  bool is_resumed_ = false;
};

}  // namespace plumeria::fuse
