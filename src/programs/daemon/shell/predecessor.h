// The old daemon's side of a take-over (docs/design/take-over.md): it listens for a successor,
// checks it, pauses the mount, and passes on the *device*, the mount's descriptor of /dev/fuse.
//
// Invariant  Until the message Go has been sent, every failure leaves this daemon serving.
// Ownership  Borrows what it uses, and is destroyed when the executor runs no more.
// Threads    The executor's.
// Errors     They go to the log and to the successor.
#pragma once

#include <memory>
#include <optional>

#include "node/fuse/session.h"
#include "node/fuse/watchdog/watchdog.h"
#include "programs/access/runtime.h"
#include "programs/daemon/mount_daemon.h"
#include "programs/daemon/shell/take_over_messages.h"

namespace plumeria::daemon::take_over {

struct PredecessorUses {
  access::Runtime& runtime_;
  access::Link& link_;
  fuse::Session& session_;
  fuse::Watchdog& watchdog_;
  MountDaemon& daemon_;
  std::function<Offer()> make_offer_;
  // Called after Go. It gives up the ports and files that the successor needs.
  std::function<void()> free_resources_;
};

class Predecessor : private PredecessorUses {
 public:
  explicit Predecessor(PredecessorUses uses);

 private:
  struct Attempt;

  Task<void> converse(os::PacketSocket socket);
  Status check_is_free() const;
  Task<Status> offer_state(std::shared_ptr<Attempt> attempt);
  Task<void> run_offer(std::shared_ptr<Attempt> attempt);
  Task<Status> supervise(std::shared_ptr<Attempt> attempt);
  Task<void> leave(std::shared_ptr<Attempt> attempt);
  TimePoint now() const { return runtime_.executor.now(); }

  os::PacketListener listener_;
  // The one under way. One that has succeeded stays, so that its socket closes with the daemon.
  std::shared_ptr<Attempt> attempt_;
  TaskScope tasks_;
};

}  // namespace plumeria::daemon::take_over
