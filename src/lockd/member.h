// A lock server beside the coordinator: it has the locks of some groups, and takes the strain of them off
// the others (docs/protocol.md, "Several lock servers").
//
// It has no lease and never touches the disk. The coordinator tells it which groups are its own and which
// leases live; what it believes while it is cut off or stopped does no harm, because clerks heed it
// only in the groups that the coordinator has told them are its own, and only the coordinator renews their
// leases.
//
// Threads: the executor's. Ownership: borrows world and transport, which both the coordinator and the
// clerks are connected with.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/result.h"
#include "base/task.h"
#include "base/world.h"
#include "lockd/listing.h"
#include "net/transport.h"

namespace plumeria::lockd {

struct MemberOptions {
  std::string address;  // where clerks reach it
  Duration revoke_deadline = 60s;
};

struct MemberStatus {
  std::uint64_t epoch = 0;
  std::uint64_t groups = 0;  // 0: it does not take part (yet)
  bool rebuilding = false;
  std::string why_not;  // the coordinator has removed it
  std::uint64_t clients = 0, locks = 0, waiting = 0, grants = 0, revokes = 0;
};

class Member {
 public:
  // `coordinator` is a peer of `transport`.
  Member(World world, net::Transport& transport, net::PeerId coordinator, MemberOptions options);
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  // Offers itself to the coordinator from now on, again and again.
  void start();
  // Returns when it has groups; with Errc::unavailable if that takes longer than `timeout`, or the
  // lead does not want it.
  Task<Status> taken_in(Duration timeout);
  // Returns when others have its groups, or with Errc::unavailable when the coordinator does not answer;
  // then they will have them once it finds out.
  Task<Status> leave();

  MemberStatus status() const;
  // Of the groups that are here.
  ListPage program_locks(const ListQuestion& question) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::lockd
