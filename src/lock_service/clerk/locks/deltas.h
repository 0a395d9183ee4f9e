// A clerk's copies of the deltas that it has sent or received (docs/design/file-data.md, "Dirty
// transfer"). Every request, release and report of a lock carries the copy, so that no lost message
// and no restart of a lock server can lose the delta. The file system decides what is sent, and
// tells when a copy is void.
//
// Invariant   A copy stays until drop(), or until a newer delta of its lock replaces it.
// Ownership   Borrows the clock and the handler.
// Threads     Every call comes from the executor, and none waits.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "schema/lock/delta.h"
#include "schema/lock/messages.h"
#include "schema/lock/name.h"

namespace plumeria::clerk {

// The file system's side. No call may wait.
class DeltaHandler {
 public:
  // A grant has brought a delta, and Deltas::find() returns it. No operation has run under the
  // grant yet. `image` is null unless the lock comes straight from the delta's sender.
  virtual void received(lock::LockName name, const lock::InodeImage* image) = 0;
  // Whether the lock's release would send changes that were made under this grant. If so, the clerk
  // releases all of the lock although it was asked only to downgrade it.
  virtual bool would_send(lock::LockName name) = 0;
  // A client that takes no deltas waits. Take the lock exclusively, and commit what it brings.
  virtual void recalled(lock::LockName name) = 0;

 protected:
  ~DeltaHandler() = default;
};

class Deltas {
 public:
  struct Copy {
    lock::Delta delta;
    TimePoint first_change{};  // by this machine's clock; it replaces the delta's age
  };

  explicit Deltas(Clock& clock) : clock_(clock) {}

  // Without a handler the clerk lacks the feature: it never asks for a delta, and never gets one.
  void set_handler(DeltaHandler* handler) { handler_ = handler; }
  // Whether this clerk sends and receives deltas with this lock.
  bool travel_with(lock::LockName name) const {
    return handler_ != nullptr && name.lock_class == lock::LockClass::inode;
  }

  // For the file system. What find() returns is valid until the next change of any copy.
  const Copy* find(lock::LockName name) const;
  const absl::btree_map<lock::LockName, Copy>& copies() const { return copies_; }
  // Keeps a delta that was made here. Requires: the lock is about to be released.
  void keep(lock::LockName name, Copy copy);
  // Attaches an image of the inode to the release that ends the present hold of the lock.
  void send_image(lock::LockName name, lock::InodeImage image);
  // Forgets the copy, because the inode no longer has the version that is the copy's base. The next
  // release tells the server. Requires: the lock is held, and the new version is durable before it
  // is released.
  void drop(lock::LockName name);

  // For the clerk. granted() and recalled() pass a server's message on to the handler.
  void granted(const lock::Grant& grant);
  void recalled(lock::LockName name);
  bool would_send(lock::LockName name) { return travel_with(name) && handler_->would_send(name); }
  // Add the lock's copy, if there is one, to a message that is about to be sent. `ends_hold` is
  // true for the release that follows the handler's write-back, and false for one that repeats it
  // or withdraws a request.
  void complete(lock::Request& request) const;
  void complete(lock::Release& release, bool ends_hold);
  std::vector<lock::KeptDelta> report() const;

  // How many hand-overs have taken a delta away, and how many have brought one.
  std::uint64_t sent() const { return sent_; }
  std::uint64_t received() const { return received_; }

 private:
  // What only the next release of a held lock says.
  struct InodeState {
    std::uint64_t version = 0;
    std::optional<lock::InodeImage> image;
  };

  std::optional<lock::Delta> aged_copy(lock::LockName name) const;

  Clock& clock_;
  DeltaHandler* handler_ = nullptr;
  absl::btree_map<lock::LockName, Copy> copies_;
  absl::btree_map<lock::LockName, InodeState> to_tell_;
  std::uint64_t sent_ = 0, received_ = 0;
};

}  // namespace plumeria::clerk
