// The seams through which code above `os` reaches the world: time, randomness and waiting. (Disk
// and network have interfaces of their own: disk/disk.h, net/transport.h.)
//
// Production implements them in `os`, simulation in `sim`. No code above them may use a clock, a
// random device, a thread or a socket directly.
//
// Threads    Every call comes from the executor's own thread, unless stated otherwise.
#pragma once

#include <absl/functional/any_invocable.h>

#include <coroutine>
#include <cstdint>

#include "runtime/base/time.h"

namespace plumeria {

class Clock {
 public:
  virtual ~Clock() = default;
  virtual TimePoint now() const = 0;
  virtual WallTime wall() const = 0;
};

class Random {
 public:
  virtual ~Random() = default;
  virtual std::uint64_t next() = 0;  // 64 uniformly distributed bits.
  // Uniform in [0, bound). Requires: bound > 0. (The bias of the modulus is below 2^-32 for the
  // bounds used here.)
  std::uint64_t below(std::uint64_t bound) { return next() % bound; }
};

enum class TimerId : std::uint64_t { none = 0 };
using Callback = absl::AnyInvocable<void()>;

// Runs callbacks and resumes coroutines, one at a time, in the order they were posted. Timers and
// the network's handlers may overtake what has been posted. Each mount has one executor.
class Executor {
 public:
  virtual ~Executor() = default;
  virtual void post(Callback callback) = 0;
  // Posts the resumption of a suspended coroutine, which is cheaper than a callback.
  virtual void resume(std::coroutine_handle<> coroutine) = 0;
  virtual TimerId at(TimePoint when, Callback callback) = 0;
  virtual void cancel(TimerId timer) = 0;  // No effect on one that has run.
};

struct World {
  Clock& clock;
  Random& random;
  Executor& executor;
};

}  // namespace plumeria
