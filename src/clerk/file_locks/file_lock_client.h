// The clerk's side of file locks (docs/design/application-locks.md, "File locks"), as a pure state
// machine. It numbers the calls, retries them until they are answered, and remembers the granted
// locks for the report in a rebuild.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/time.h"
#include "lock/file_locks.h"
#include "lock/messages.h"

namespace plumeria::clerk {

using lock::CallNumber;
using lock::FileLock;

class FileLockClient {
 public:
  using Messages = std::vector<lock::FileLockCall>;

  // Begins a call, whose answer comes through answered(). `request` names it for cancel(), or is 0.
  // The call is held back while an earlier drop by the same owner is unanswered. That drop may be
  // retried, and the kernel reuses the numbers of owners, so it could remove the new lock.
  CallNumber begin(TimePoint now, lock::FileLockKind kind, const FileLock& lock, bool wait,
                   std::uint64_t request, Messages& out);
  void cancel(TimePoint now, std::uint64_t request, Messages& out);
  // If the answer ends an outstanding call, returns the number that begin() gave it. Calls end in
  // the server's order: an answer that comes early is ignored, and asked for again in its turn.
  std::optional<CallNumber> answered(const lock::FileLockAnswer& answer, Messages& out);
  // Whether this owner neither holds nor requests a lock on this file.
  bool nothing_to_drop(const FileLock& lock) const;
  // Whether any local owner holds a lock on this file, or has a call about it outstanding.
  bool concerns(std::uint64_t inode) const;

  // Resends every unanswered call.
  void ask_again(TimePoint now, Messages& out);
  void tick(TimePoint now, Messages& out);
  TimePoint next_tick() const;

  // What was granted.
  std::vector<FileLock> held() const;
  // The lease is lost. Returns the outstanding calls, which will never be answered.
  std::vector<CallNumber> lose();

 private:
  struct Call {
    lock::FileLockCall message;
    CallNumber begun_as{};
    std::uint64_t request = 0;
    bool cancelled = false;
    bool is_renewed = false;     // it is cancelled only to be made again, with a new number
    CallNumber answered_next{};  // the next call, if its answer came before this one's
  };
  struct Key {
    std::uint64_t inode = 0;
    bool is_flock = false;
    std::uint64_t owner = 0;
    friend auto operator<=>(const Key&, const Key&) = default;
  };
  static Key key_of(const FileLock& lock) { return {lock.inode, lock.is_flock, lock.owner}; }
  void send(const Call& call, Messages& out) const;
  CallNumber done_below() const;
  void start(Call call, Messages& out);

  std::map<CallNumber, Call> calls_;
  std::set<std::pair<Key, CallNumber>> drops_;  // the drops among calls_
  std::map<Key, std::vector<FileLock>> held_;   // disjoint ranges, by start
  std::uint64_t last_call_ = 0;
  TimePoint again_at_ = TimePoint::max();
};

}  // namespace plumeria::clerk
