// The order of the calls for one *subject*, which is a volume or a target.
//
// A thread that waits for the store cannot be interrupted, so a call may go on after its caller has
// given up. Such a call must neither keep a pod from leaving, nor mount a volume for nobody.
//
// Invariant  A subject has at most one running call of each kind, so retries do not pile up during
//            an outage. An unpublish waits for no call that waits for the store. Once it has begun,
//            earlier calls commit nothing more, and new ones are refused until it has ended.
// Threads    Any. A Call belongs to the thread that runs it.
// Errors     Errc::again: the call is refused, or has become obsolete.
#pragma once

#include <absl/functional/function_ref.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>

#include "runtime/base/result.h"
#include "runtime/base/time.h"

namespace plumeria::csi {

class Call {
 public:
  enum class Kind { ordinary, statistics, health, unpublish };
  // For how long the caller will still wait; zero or less if it has given up.
  using TimeLeft = std::function<Duration()>;

  // How long one step may wait, so that the reply is still in time. It is from 1 ms to `most`.
  Duration timeout(Duration most) const;
  // Runs `change`, unless the caller has given up, or an unpublish has begun since this call did.
  // `change` must not wait for the store.
  Status commit(absl::FunctionRef<Status()> change) const;

 private:
  friend class Calls;
  struct Subject {
    std::mutex mutex;                            // held during a commit
    std::atomic<std::uint64_t> unpublishes = 0;  // that have begun; changed only under `mutex`
    std::set<Kind> running;                      // guarded by Calls::mutex_
  };

  Call(Subject& subject, TimeLeft time_left)
      : subject_(subject),
        time_left_(std::move(time_left)),
        unpublishes_(subject.unpublishes.load()) {}

  Subject& subject_;
  const TimeLeft time_left_;
  const std::uint64_t unpublishes_;  // of the subject, when this call began
};

class Calls {
 public:
  using Body = absl::FunctionRef<Status(const Call&)>;
  // Runs `body` on this thread, and returns its result.
  Status run(const std::string& subject, Call::Kind kind, Call::TimeLeft time_left, Body body);

 private:
  std::mutex mutex_;
  std::map<std::string, Call::Subject> subjects_;  // those with a running call; guarded by mutex_
};

}  // namespace plumeria::csi
