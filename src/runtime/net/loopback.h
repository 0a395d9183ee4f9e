// Two ends of a network inside one process. What one end sends reaches the other's handler in a
// later turn of the executor, in order and without loss. The embedded mount uses this to talk to
// its own lock server.
//
// Either end may connect() to the other any number of times; the address is ignored. Each call
// makes a new pair of peers, which are connected in the next turn.
//
// Ownership  Loopback owns both ends. It may be destroyed with messages in flight, which are lost.
// Threads    The executor's.
#pragma once

#include <memory>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"

namespace plumeria::net {

class Loopback {
 public:
  explicit Loopback(Executor& executor);
  ~Loopback();
  Loopback(const Loopback&) = delete;
  Loopback& operator=(const Loopback&) = delete;

  Transport& client();
  Transport& server();

 private:
  class End;
  struct Shared;
  std::shared_ptr<Shared> shared_;
};

}  // namespace plumeria::net
