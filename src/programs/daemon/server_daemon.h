// `plumeria serve`: a serve::Server that answers questions about itself, and leaves its store clean
// when it is stopped. See daemon/process.h for ownership and threads.
#pragma once

#include <optional>
#include <string>

#include "node/serve/server.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "programs/admin/status.h"
#include "programs/daemon/process.h"
#include "programs/observe/lock_server_answers.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "programs/observe/quota_watch.h"
#include "programs/observe/scrub_watch.h"
#include "programs/observe/space_watch.h"
#include "runtime/base/coro/async.h"
#include "runtime/net/transport.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::daemon {

// What a server's daemon needs of its machine: the store that it serves, and the network.
class ServerHost {
 public:
  virtual ~ServerHost() = default;

  virtual disk::VirtualDisk& disk() = 0;
  virtual admin::StoreReport store_report() = 0;  // never waits for the store
  // Tells processes that want the store that it will soon be free.
  virtual Task<Status> announce_end() = 0;
  virtual Task<Status> close_store() = 0;

  virtual net::Transport& transport() = 0;
  // Lets clients connect, and returns the address.
  virtual Result<std::string> listen() = 0;
  // Begins or ends the announcement by which `plumeria discover` finds the server.
  virtual void set_discoverable(bool is_discoverable) = 0;
};

class ServerDaemon {
 public:
  ServerDaemon(Process& process, ServerHost& host, const serve::ServerOptions& options);

  // A failed start leaves the store marked unclean on purpose, so that the next start replays the
  // remaining logs.
  Task<Status> run();
  void stop();
  bool is_stop_asked() const { return stop_.is_set(); }

 private:
  observe::LockServerRole role();
  admin::StatusReport status();
  observe::DaemonSample metrics_sample();
  Task<admin::AnswerTo<admin::AskRevoke>> revoke(std::string text);
  Task<Status> stop_cleanly();

  Process& process_;
  const World world_ = process_.world();
  ServerHost& host_;
  const std::string store_ = host_.store_report().path;
  std::string address_;
  serve::Server server_;
  admin::Server admin_{world_, host_.transport()};
  observe::ScrubWatch scrub_watch_{world_};
  observe::QuotaWatch quota_watch_{world_, host_.disk()};
  std::optional<observe::SpaceWatch> space_watch_;  // while it serves
  Promise<bool> stop_{world_.executor};
};

}  // namespace plumeria::daemon
