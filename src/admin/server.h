// How commands such as `status` and `umount` talk to a running daemon: questions and answers in
// JSON on the transport's admin channel. The channel runs over TCP (serve, lockd), or over a Unix
// socket whose name is derived from the store or the mount.
//
//   {"ask": "status"}   answered at once with the daemon's own report
//   {"ask": "locks"}    answered at once with a page of program locks (cli/output/lock_report.h)
//   {"ask": "end"}      answered twice: {"waiting": true} at once, and when the daemon has ended
//                       its work {"error": "…"} or {}
//   {"ask": "sync"}     of a mount: {"error": "…"} or {} when all is durable; {"ending": true}
//                       instead if it has been unmounted
//   {"ask": "syncfs"}   of a mount: {"error": "…"} or {} when it has done what syncfs(2) does,
//                       which also writes mappings back and reports earlier losses
//   {"ask": "ceph"}     of a mount of a pool: how it reaches the cluster (access/pool/ceph_access.h)
//   {"ask": "snapshot create", "name": …}, {"ask": "snapshot delete", "name": …}, and
//   {"ask": "snapshot list"}
//                       of a mount that holds its store: answered with {"error": …, "code": …} or
//                       what was asked for
//   {"ask": "cert revoke", "certificate": …}
//                       of a server: see cli/admin/revocation.h
//
// observe/lock_server_answers.h and observe/mount/mount_observer.h have the questions of `top`,
// `who PATH` and `evict`.
//
// Every question needs a right (base/rights.h). Without it the answer is {"denied": "…"}, which
// the client returns as Errc::not_permitted.
//
// Ownership  AdminServer borrows its transport. AdminClient has an executor and a transport of its
//            own.
// Threads    AdminServer runs on its transport's executor. AdminClient and ask() block the calling
//            thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "access/runtime.h"
#include "base/coro/task.h"
#include "base/log/limited_log.h"
#include "base/result.h"
#include "base/rights.h"
#include "base/time.h"
#include "net/transport.h"
#include "os/net/asio_transport.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {

// The admin socket of a store: "unix:…/<hash of the path>.sock". It lies in $PLUMERIA_RUN if that
// is set, and otherwise for root in /run/plumeria.
std::string admin_address(std::string_view path);
// The admin socket of a mount. It is named after fuse::MountEntry::connection, so it stays the same
// when the mount is moved or bound elsewhere.
std::string admin_address_of_connection(std::uint32_t connection);
// The admin socket of the mount at `path`. If that is no Plumeria mount, nobody listens there.
std::string admin_address_of_mount(const std::string& path);
// Leaves the ID of a mount's daemon beside its admin socket, for as long as the result lives.
// published_daemon_id() finds it there even if the daemon hangs or was killed.
std::unique_ptr<os::SocketNote> publish_daemon_id(const std::string& address, std::uint32_t id);
std::optional<std::uint32_t> published_daemon_id(const std::string& address);
// Whether a daemon listens at this admin socket, and this user may connect to it.
bool may_ask(const std::string& address);
// Takes `address` away from a daemon that still listens there. That is either one whose mount is
// gone and whose connection number the kernel has reused, or one that has released the store and
// not exited yet.
void take_over(const std::string& address);

// Appends one message of an answer to `begun`. Returns true if the answer is complete now.
bool append_fragment(std::string& begun, ByteView fragment);

class AdminServer {
 public:
  // Answers on all connections of `transport`. That and `clock` outlive it.
  AdminServer(const Clock& clock, net::Transport& transport,
              absl::AnyInvocable<nlohmann::json()> status,
              absl::AnyInvocable<nlohmann::json(const nlohmann::json& question)> locks = {});
  ~AdminServer();
  // Makes `transport` also listen at `address`, for local questions about `path`. A failure is only
  // logged, because the daemon works without the socket.
  static void listen_for(os::AsioTransport& transport, const std::string& path,
                         const std::string& address);
  // Registers the handler of a further question, whose answer may take a while. A question that
  // needs Right::write or Right::administer is an act: it is logged with its arguments, with who
  // asked, and with the member "error" of its answer.
  using Handler = std::function<Task<nlohmann::json>(nlohmann::json question)>;
  void answer_with(std::string question, Right needed, Handler handler);
  // Sends `status` to the clients that asked "end", and waits up to 2 s for it to go out.
  Task<void> ended(World world, Status status);

 private:
  struct Question {
    Right needed;
    Handler handler;
  };
  void answer(net::PeerId to, ByteView question);
  Right right_to_ask(const std::string& what) const;
  Task<void> answer_later(net::PeerId to, const Question* kind, nlohmann::json asked);

  const Clock& clock_;
  net::Transport& transport_;
  absl::AnyInvocable<nlohmann::json()> status_;
  absl::AnyInvocable<nlohmann::json(const nlohmann::json&)> locks_;
  std::map<std::string, Question> handlers_;
  LimitedLog refusals_;
  std::vector<net::PeerId> waiting_for_end_;
  TaskScope tasks_;
};

// A connection to the daemon at `address`, for one question at a time; see ask() below. It cannot
// be used after an error.
class AdminClient {
 public:
  // Without `tls` it shows this machine's identity, if there is one.
  explicit AdminClient(std::string address, std::shared_ptr<const os::TlsIdentity> tls = nullptr);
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
  std::string begun_;  // the fragments received so far of the next answer
  std::deque<std::string> answers_;
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::AsioTransport transport_;
};

// Asks the daemon at `address` and blocks until it answers. `wants_more`, if given, sees each
// answer and returns whether to wait for another. Errc::unavailable if nobody answers or the daemon
// disconnects; Errc::again if `timeout` passes while a further answer is awaited.
Result<nlohmann::json> ask(const std::string& address, const nlohmann::json& question,
                           Duration timeout,
                           std::function<bool(const nlohmann::json&)> wants_more = {});
inline Result<nlohmann::json> ask(const std::string& address, const char* question,
                                  Duration timeout,
                                  std::function<bool(const nlohmann::json&)> wants_more = {}) {
  return ask(address, nlohmann::json{{"ask", question}}, timeout, std::move(wants_more));
}

}  // namespace plumeria::cli
