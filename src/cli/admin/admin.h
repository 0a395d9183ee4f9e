// How `status` and `umount` reach a running daemon: questions and answers in JSON on the
// transport's admin channel, over TCP (serve) or a Unix socket whose name follows from the store or
// the mount that it is about.
//
//   {"ask": "status"}   answered at once with the daemon's own report
//   {"ask": "locks"}    likewise, with a page of the locks of programs (cli/output/lock_report.h)
//   {"ask": "end"}      answered twice: {"waiting": true} at once, and when the daemon has ended
//                       its work {"error": "…"} or {}
//   {"ask": "sync"}     of a mount: {"error": "…"} or {} when all is durable; {"ending": true}
//                       instead if the kernel has let go of it
//   {"ask": "syncfs"}   of a mount: {"error": "…"} or {} when it has done what syncfs(2) does,
//                       which also writes mappings back and reports earlier losses
//   {"ask": "snapshot create", "name": …}, {"ask": "snapshot delete", "name": …}, and
//   {"ask": "snapshot list"}
//                       of a mount that holds its store: answered with {"error": …, "code": …} or
//                       what was asked for
#pragma once

#include <absl/functional/any_invocable.h>

#include <deque>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"
#include "base/task.h"
#include "base/time.h"
#include "cli/runtime.h"
#include "net/transport.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// Of a store: "unix:…/<hash of the path>.sock", in $PLUMERIA_RUN, else for root in /run/plumeria.
std::string admin_address(std::string_view path);
// Of a mount, by fuse::MountEntry::connection: wherever it is moved or bound to.
std::string admin_address_of_connection(std::uint32_t connection);
// Of what is mounted there now; if that is nothing of ours, one where nobody listens.
std::string admin_address_of_mount(const std::string& path);
// Takes the address from whoever listens there: a daemon that still writes back after its mount
// has gone, whose number the kernel has given to ours; or one that has let go of the store that we
// hold now, and has not ended yet.
void take_over(const std::string& address);

class AdminServer {
 public:
  // Answers on all connections of `transport`, which outlives it.
  AdminServer(net::Transport& transport, absl::AnyInvocable<nlohmann::json()> status,
              absl::AnyInvocable<nlohmann::json(const nlohmann::json& question)> locks = {});
  ~AdminServer();
  // Also listens for those who ask about `path` on this machine. A failure is logged only: the
  // daemon works without.
  static void listen_for(os::AsioTransport& transport, const std::string& path,
                         const std::string& address);
  // Another question, whose answer may take a while.
  using Handler = std::function<Task<nlohmann::json>(nlohmann::json question)>;
  void answer_with(std::string question, Handler handler);
  // Tells those who wait for the end how it was, and gives them a moment to take it.
  Task<void> ended(World world, Status status);

 private:
  void answer(net::PeerId to, ByteView question);
  Task<void> answer_later(net::PeerId to, Task<nlohmann::json> answer);

  net::Transport& transport_;
  absl::AnyInvocable<nlohmann::json()> status_;
  absl::AnyInvocable<nlohmann::json(const nlohmann::json&)> locks_;
  std::map<std::string, Handler> handlers_;
  std::vector<net::PeerId> waiting_for_end_;
  TaskScope tasks_;
};

// A connection to the daemon at `address`, for one question after the other; see ask() below. After
// an error it is of no more use.
class AdminClient {
 public:
  explicit AdminClient(std::string address);
  Result<nlohmann::json> ask(const nlohmann::json& question, Duration timeout,
                             const std::function<bool(const nlohmann::json&)>& wants_more = {});

 private:
  Status connect(TimePoint until);
  void receive(ByteView fragment);
  Result<nlohmann::json> next_answer(TimePoint until, bool is_first);
  void wait_for_news(TimePoint until);

  const std::string address_;
  net::PeerId peer_{};
  bool was_connected_ = false, is_gone_ = false;
  std::string begun_;  // the fragments that have come of the next answer
  std::deque<std::string> answers_;
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::AsioTransport transport_;
};

// Asks the daemon at `address` and waits for the answer. `wants_more`, if given, sees each answer
// and tells whether to wait for another. Errc::unavailable when nobody is there, or it went away
// without an answer.
Result<nlohmann::json> ask(const std::string& address, const nlohmann::json& question,
                           Duration timeout,
                           std::function<bool(const nlohmann::json&)> wants_more = {});
inline Result<nlohmann::json> ask(const std::string& address, const char* question,
                                  Duration timeout,
                                  std::function<bool(const nlohmann::json&)> wants_more = {}) {
  return ask(address, nlohmann::json{{"ask", question}}, timeout, std::move(wants_more));
}

}  // namespace plumeria::cli
