// `plumeria lockd` for a store of `plumeria serve`: a further lock server (lockd::Member), which
// manages a part of the locks until it is stopped, and answers questions about itself. See
// daemon/process.h for ownership and threads.
#pragma once

#include <string>

#include "lock_service/lockd/members/member.h"
#include "programs/admin/server.h"
#include "programs/admin/status.h"
#include "programs/daemon/process.h"
#include "programs/observe/lock_server_answers.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/time.h"
#include "runtime/net/transport.h"

namespace plumeria::daemon {

class MemberDaemon {
 public:
  // `transport` already listens, and clerks reach it at `address`. The constructor begins to
  // connect to the coordinator, whose address is `server`.
  MemberDaemon(Process& process, net::Transport& transport, std::string address,
               std::string server);

  net::PeerId coordinator() const { return coordinator_; }
  // Serves until stop(). Fails if it has not been given its part of the locks within `timeout`.
  Task<Status> run(Duration timeout);
  void stop();

 private:
  admin::StatusReport status() const;

  Process& process_;
  const std::string address_, server_;
  const net::PeerId coordinator_;
  lockd::Member member_;
  const observe::LockServerRole role_{.member = &member_};
  admin::Server admin_;
  Promise<bool> stop_{process_.world().executor};
};

}  // namespace plumeria::daemon
