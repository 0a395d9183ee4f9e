// Lets a mount's daemon put questions to the lock servers (observe/lock_server_answers.h)
// without blocking its executor.
//
// It has connections of its own, because the admin channel of the mount's transport serves the
// questions that come in. They are made at the first question, and closed when idle.
//
// Ownership  Borrows the runtime and the source. Outlives its tasks, unless the executor was
//            stopped.
// Threads    The executor's.
// Errors     Errc::unavailable, with a message that names the server, within `answer_timeout`.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "access/runtime.h"
#include "base/coro/alarm.h"
#include "base/coro/task.h"
#include "base/result.h"
#include "cli/mount_source.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

class LockServiceClient {
 public:
  static constexpr Duration answer_timeout = 2s;

  LockServiceClient(Runtime& runtime, const MountSource& source);

  // False if the mount has its lock server in its own process. Nothing can be asked then.
  bool is_remote() const { return source_.coordinator_access().has_value(); }
  std::string coordinator() const;  // its address; empty if there is none
  // An empty `address` means the coordinator. Requires: is_remote().
  Task<Result<nlohmann::json>> ask(std::string address, nlohmann::json question);

 private:
  struct Link {
    net::PeerId peer{};
    TimePoint used_at{};
    std::string begun;  // the fragments received so far of the next answer
  };

  net::PeerId connect(const std::string& address, const CoordinatorAccess& access);
  Link* link_of(net::PeerId peer);
  void receive(net::PeerId from, ByteView fragment);
  void close_idle_links();

  Runtime& runtime_;
  const MountSource& source_;
  std::map<std::string, Link> links_;                               // by address
  std::map<std::uint64_t, std::optional<nlohmann::json>> answers_;  // by id, while they are awaited
  std::uint64_t last_id_ = 0;
  std::optional<os::AsioTransport> transport_;
  Alarm idle_{runtime_.executor, [this] { close_idle_links(); }};
};

}  // namespace plumeria::cli
