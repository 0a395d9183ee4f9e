// Executes one client's requests at most once. It tracks the requests in flight, and remembers the
// replies that the client may not have received. Does no I/O and reads no clock.
//
// Invariant   A request number is executed at most once. The exception is a request that is
//             harmless to repeat, whose reply the server does not keep (forget()).
#pragma once

#include <cstdint>
#include <map>
#include <set>

#include "runtime/base/bytes.h"

namespace plumeria::diskd {

class Session {
 public:
  enum class Arrival {
    execute,   // it is new: finish it with answered() or forget()
    repeat,    // send answer() again
    ignore,    // it is in flight, the client has its reply, or no more replies can be kept now
    too_many,  // the client has too much in flight: close the connection
  };

  // `requests_max` and `bytes_max` bound the number and the memory of the requests in flight, which
  // are those that are being executed. A request that would exceed either is `too_many`.
  //
  // `answers_max` bounds the number of replies that are kept. One slow request forces the session
  // to keep the replies to all later ones, so reaching it is not the client's fault. Then the only
  // request accepted is the oldest that the client waits for, whose number is `answered_below`. The
  // others are ignored, and the client retries them.
  Session(std::size_t requests_max, std::size_t answers_max, std::uint64_t bytes_max)
      : requests_max_(requests_max), answers_max_(answers_max), bytes_max_(bytes_max) {}

  // The client has the replies to all numbers below `answered_below`. `bytes` is the memory that
  // the request needs while it is in flight.
  Arrival arrive(std::uint64_t number, std::uint64_t answered_below, std::uint64_t bytes);
  // Both end a request, which must be in flight. answered() keeps the reply until the client is
  // known to have it. forget() keeps nothing, so a duplicate may be executed again.
  void answered(std::uint64_t number, Bytes answer);
  void forget(std::uint64_t number);
  // Requires: arrive() has just returned `repeat`.
  const Bytes& answer(std::uint64_t number) const;

  // The numbers of requests in flight, and of replies that are kept.
  std::size_t under_way() const { return under_way_.size(); }
  std::size_t remembered() const { return answers_.size(); }
  // About how many bytes both take.
  std::uint64_t memory() const { return bytes_ + 256 * answers_.size(); }

 private:
  void end(std::uint64_t number);

  const std::size_t requests_max_, answers_max_;
  const std::uint64_t bytes_max_;
  std::uint64_t answered_below_ = 0;
  std::map<std::uint64_t, std::uint64_t> under_way_;  // number → bytes
  std::uint64_t bytes_ = 0;                           // their sum
  std::map<std::uint64_t, Bytes> answers_;
};

}  // namespace plumeria::diskd
