// `plumeria lockd` beside a server: a lockd::Member that answers questions about itself, and gives
// its locks back when it is stopped. See daemon/process.h for ownership and threads.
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
  // `transport` listens at `address`. It begins to connect to `server`.
  MemberDaemon(Process& process, net::Transport& transport, std::string address,
               std::string server);

  net::PeerId coordinator() const { return coordinator_; }
  // Fails unless it has its share of the locks within `timeout`.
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
