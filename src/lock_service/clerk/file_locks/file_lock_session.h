// A clerk's calls to the coordinator about file locks and their delegations, as a pure state
// machine. It numbers the calls, retries them until they are answered, and ends them in the order
// in which the server has answered them (docs/design/application-locks.md, "File locks").
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <variant>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

using lock::CallNumber;

class FileLockSession {
 public:
  using Message = std::variant<lock::FileLockCall, lock::DelegationRequest, lock::DelegationReturn,
                               lock::FileLockCopy, lock::FileLockInquiry>;
  using Messages = std::vector<Message>;

  // Sends a copy of `message` under a new number, and returns that number. Here and below, to send
  // is to append to `out`. A FileLockCall that is still waiting after 4,096 later calls is
  // cancelled, because the server has to keep the answers to all of those. It may then end as
  // interrupted.
  CallNumber start(TimePoint now, Message message, Messages& out);
  // Requires: this is an outstanding FileLockCall.
  void cancel(CallNumber number, Messages& out);
  // If the answer ends an outstanding call, returns the message that start() was given. An answer
  // that overtakes one which the server gave before it is ignored, and asked for again when that
  // one has come.
  std::optional<Message> answered(const lock::FileLockAnswer& answer, Messages& out);

  // Resend every unanswered call, or only the returns of one file's delegation.
  void ask_again(TimePoint now, Messages& out);
  void return_again(std::uint64_t inode, Messages& out) const;
  bool is_idle() const { return calls_.empty(); }
  // When ask_again() is due.
  TimePoint again_at() const { return calls_.empty() ? TimePoint::max() : again_at_; }

 private:
  struct Call {
    Message message;
    bool is_cancelled = false;
    CallNumber answered_next{};  // the next call, if its answer came before this one's
  };
  void send(CallNumber number, Messages& out) const;

  std::map<CallNumber, Call> calls_;
  std::uint64_t last_call_ = 0;
  TimePoint again_at_{};
};

}  // namespace plumeria::clerk
