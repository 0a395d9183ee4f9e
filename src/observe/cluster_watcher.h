// Fetches the view of all mounts of a store, again and again, for `plumeria top` and the dashboard.
//
// Only the coordinator is asked, which answers from what the mounts have reported. So a mount that
// hangs delays nothing. On a pool the watcher finds the coordinator through the store's register,
// and looks there again whenever it gets no answer. It starts none, and takes no lease.
//
// Threads    Every call blocks, for some seconds at most, and comes from one thread at a time.
// Errors     Errc::unavailable while nobody answers, and Errc::again while a pool answers and its
//            coordinator does not. A later call may succeed.
#pragma once

#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "access/served/contact.h"
#include "admin/server.h"
#include "base/result.h"
#include "stats/cluster_view.h"

namespace plumeria::cli {

class ClusterWatcher {
 public:
  // `named` is rados://POOL/NAME, HOST:PORT of a server, the directory of a store that is in use on
  // this machine, or a path in a mount, whose daemon then passes the questions on. Asks nobody yet.
  // On a pool it asks in `role`, if the Ceph key allows that.
  static Result<ClusterWatcher> open(const std::string& named, PeerRole role = PeerRole::read_only);

  // The figures are up to a second old. With `refresh` every mount is asked to report first, and is
  // given a second for it. The view also has the deaths that earlier calls have seen. A pool that
  // nobody uses has no coordinator, and a view without clients.
  Result<stats::ClusterView> fetch(bool refresh = false);

  // Puts another question of observe/lock_server_answers.h to the coordinator. Requires: the
  // watcher was not opened with a mount. A pool that nobody uses answers {}.
  Result<nlohmann::json> ask(const nlohmann::json& question);

  // The path of the store, its URL, or the address of its server.
  const std::string& store() const { return store_; }

 private:
  enum class Kind { server, store_directory, mount, pool };
  ClusterWatcher(Kind kind, std::string store, std::string address);

  Result<bool> connect();
  Error explained(Error error) const;

  Kind kind_;
  std::string store_, address_;
  std::string mount_point_;    // for Kind::mount
  PeerRole role_{};            // for Kind::pool
  Tell tell_ = tell_terminal;  // only until the first answer, after which a screen may be shown
  std::unique_ptr<AdminClient> client_;
  std::vector<stats::Death> deaths_;
};

}  // namespace plumeria::cli
