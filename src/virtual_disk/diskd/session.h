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

  // One slow request forces the session to keep the replies to all later ones, so reaching
  // `answers_max` is not the client's fault. Beyond it only the oldest request is accepted, and the
  // client retries the others.
  Session(std::size_t requests_max, std::size_t answers_max, std::uint64_t bytes_max)
      : requests_max_(requests_max), answers_max_(answers_max), bytes_max_(bytes_max) {}

  // The client has the replies to all numbers below `answered_below`. `bytes` is the memory that
  // the request needs while it is in flight.
  Arrival arrive(std::uint64_t number, std::uint64_t answered_below, std::uint64_t bytes);
  void answered(std::uint64_t number, Bytes answer);
  void forget(std::uint64_t number);
  // Requires: arrive() has just returned `repeat`.
  const Bytes& answer(std::uint64_t number) const;

  std::size_t under_way() const { return under_way_.size(); }
  std::size_t remembered() const { return answers_.size(); }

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
