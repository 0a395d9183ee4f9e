// The accepted connections whose peers have not authenticated yet, and which of them gives way when
// a server has no place for a new one (docs/design/security.md, "Strangers").
//
// It is the oldest one from the source that has the most. So a flood from a few sources displaces
// only its own connections, and any flood has to outrun a handshake to displace a client's.
//
// Threads    One at a time. Does no I/O.
#pragma once

#include <cstddef>
#include <map>
#include <set>
#include <string>

#include "runtime/net/transport.h"

namespace plumeria::os {

class PendingConnections {
 public:
  // Requires: `peer` is greater than all that were added before.
  void add(net::PeerId peer, const std::string& source);
  // Has no effect if the peer is not pending.
  void remove(net::PeerId peer);
  std::size_t size() const { return source_of_.size(); }
  // Requires: size() > 0. It takes time in proportion to the number of sources.
  net::PeerId first_to_give_way() const;

 private:
  std::map<net::PeerId, std::string> source_of_;
  std::map<std::string, std::set<net::PeerId>> by_source_;  // no set is empty
};

}  // namespace plumeria::os
