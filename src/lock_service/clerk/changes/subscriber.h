// What receives the change records of other mounts (docs/design/events.md, "Records").
//
// Threads     Every call comes from the executor, and must not wait.
#pragma once

#include "runtime/base/time.h"
#include "schema/lock/change_record.h"

namespace plumeria::clerk {

class Subscriber {
 public:
  // The records of one mount come in the order of its changes.
  virtual void changed(const lock::ChangeRecord& record) = 0;
  // Records may be missing of any change since the last forwarded_until(). Each subscription begins
  // with this call.
  virtual void gap() = 0;
  // Every change before this time of the store has been passed to changed(), or is covered by a
  // gap(), or concerns no inode of which this mount holds a lock.
  virtual void forwarded_until(WallTime time) = 0;

 protected:
  ~Subscriber() = default;
};

}  // namespace plumeria::clerk
