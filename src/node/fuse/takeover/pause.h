// Brings a FUSE connection to a standstill, so that another daemon, the successor, can take it over
// (docs/design/take-over.md, "The pause"). The successor begins without any lock. So the kernel
// must be left as if every lock had been revoked, and no request may be half done.
//
//   serving ── prepare() ──► serving, but the kernel caches no attributes ── freeze() ──► frozen
//
// Invariant  While the connection is frozen and is_intact() is true, every change is durable, the
//            kernel has cached no attributes and no pages of open files, and no unanswered request
//            has had an effect. The successor can therefore start each of them afresh.
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor. An object serves for one attempt at a
//            take-over, and must outlive the tasks that it returns.
// Errors     No wait has a timeout; the owner ends a wait by calling resume(). The owner must also
//            call resume() after any error.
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

  // Does the slow work while applications are still being served: invalidates all attributes, makes
  // all changes durable, and has the pages of open files dropped.
  Task<Status> prepare();
  // Holds new requests back, waits for the running ones to end, and then stops reading requests
  // from the device. A call that has waited for stalled_call_timeout without changing anything is
  // not waited for; it stays unanswered, and passes to the successor.
  Task<Status> freeze();
  // Whether the standstill that freeze() has reached still holds. It is broken if a call that was
  // waiting for another machine has gone on since. The take-over must then be called off.
  bool is_intact() const;
  // Calls the pause off, and serves requests as before. A running prepare() or freeze() fails soon
  // afterwards, unless it is waiting for the store.
  void resume();

 private:
  // How far an unanswered request has come. Only `running` prevents the standstill.
  enum class Progress {
    held_back,  // Its handler has not been started.
    waiting,    // Its handler has changed nothing, and waits for the end of the pause.
    stalled,    // Its handler has changed nothing, and has taken stalled_call_timeout or more.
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
  // The files whose gate this pause holds closed, so that no request brings their pages back.
  std::set<fs::InodeNumber> closed_gates_;
  // The value of activity() at the last look, and the time at which it was last seen to change.
  std::uint64_t last_activity_ = 0;
  TimePoint still_since_{};
  bool is_resumed_ = false;
};

}  // namespace plumeria::fuse
