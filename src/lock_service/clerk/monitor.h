// What a clerk tells whoever makes the figures of its mount. Nothing that the monitor does changes
// which locks the clerk has.
//
// Threads     Every call comes from the executor, and must not wait.
#pragma once

#include <cstdint>

#include "runtime/base/time.h"
#include "schema/lock/name.h"

namespace plumeria::clerk {

class Monitor {
 public:
  // The clerk begins to release or downgrade a lock that another client wants.
  virtual void revoked(lock::LockName name) = 0;
  // An operation has got a pin that it could not have at once.
  virtual void waited(lock::LockName name, Duration duration) = 0;
  // The coordinator asks for the mount's figures now, with all that it knows about `inode` (0:
  // none).
  virtual void figures_wanted(std::uint64_t inode) = 0;

 protected:
  ~Monitor() = default;
};

}  // namespace plumeria::clerk
