#include "admin/server.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "access/identity.h"
#include "access/served/contact.h"
#include "base/checksum.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/output/snapshot_report.h"
#include "fuse/connection/mount_table.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {
namespace {

constexpr Duration shutdown_timeout = 2s;
constexpr std::size_t question_max = 1000;  // bytes; no valid question is longer
// A message of exactly this size is continued by the next one.
constexpr std::size_t fragment_size = 64u << 10;
constexpr std::size_t answer_max = 64u << 20;

void send_json(net::Transport& transport, net::PeerId to, const nlohmann::json& value) {
  // A name need not be valid UTF-8.
  const std::string text = value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  for (std::size_t at = 0; at <= text.size(); at += fragment_size) {
    const std::string_view fragment = std::string_view(text).substr(at, fragment_size);
    transport.send(to, net::Channel::admin, to_bytes(as_bytes(fragment)), {});
  }
}

struct Quiet {
  ~Quiet() { set_log_sink(before); }
  const LogSink before = set_log_sink([](Severity, std::string_view) {});
};

constexpr std::string_view unix_prefix = "unix:";

nlohmann::json parse(ByteView text) {
  return nlohmann::json::parse(as_text(text), nullptr, /*allow_exceptions=*/false);
}

// The question as a command would put it: "snapshot delete monday", "evict lease=5 now=false".
std::string act_of(const nlohmann::json& asked) {
  std::string act = asked.value("ask", "");
  for (const auto& member : asked.items()) {
    if (member.key() == "ask") continue;
    const nlohmann::json& value = member.value();
    absl::StrAppend(
        &act, " ",
        value.is_string() ? value.get<std::string>() : member.key() + "=" + value.dump());
  }
  return act;
}

}  // namespace

std::string admin_address(std::string_view path) {
  return absl::StrFormat("unix:%s/%016x.sock", os::socket_directory(), checksum(as_bytes(path)));
}

std::string admin_address_of_connection(std::uint32_t connection) {
  return admin_address(absl::StrCat("connection ", connection));
}

std::string admin_address_of_mount(const std::string& path) {
  const auto mount = fuse::find_mount(path);
  return admin_address_of_connection(mount ? mount->connection : 0);
}

std::unique_ptr<os::SocketNote> publish_daemon_id(const std::string& address, std::uint32_t id) {
  return std::make_unique<os::SocketNote>(address.substr(unix_prefix.size()) + ".id",
                                          absl::StrCat(id));
}

std::optional<std::uint32_t> published_daemon_id(const std::string& address) {
  const auto text = os::SocketNote::read(address.substr(unix_prefix.size()) + ".id");
  std::uint32_t id = 0;
  if (text && os::is_socket_directory_trusted() && absl::SimpleAtoi(*text, &id)) return id;
  return std::nullopt;
}

bool may_ask(const std::string& address) {
  return os::probe_socket(address.substr(unix_prefix.size())).has_value();
}

void take_over(const std::string& address) {
  os::remove_socket(address.substr(unix_prefix.size()));
}

bool append_fragment(std::string& begun, ByteView fragment) {
  begun += as_text(fragment);
  return fragment.size() != fragment_size || begun.size() >= answer_max;
}

AdminServer::AdminServer(const Clock& clock, net::Transport& transport,
                         absl::AnyInvocable<nlohmann::json()> status,
                         absl::AnyInvocable<nlohmann::json(const nlohmann::json&)> locks)
    : clock_(clock), transport_(transport), status_(std::move(status)), locks_(std::move(locks)) {
  transport_.on_message(net::Channel::admin,
                        [this](net::PeerId from, ByteView message) { answer(from, message); });
}

AdminServer::~AdminServer() { transport_.on_message(net::Channel::admin, {}); }

void AdminServer::listen_for(os::AsioTransport& transport, const std::string& path,
                             const std::string& address) {
  os::make_socket_directory();
  auto listening = transport.listen(address);
  if (!listening) {
    log_warning(
        absl::StrCat("`plumeria status ", path, "` will not work: ", listening.error().message()));
  }
}

void AdminServer::answer(net::PeerId to, ByteView question) {
  const nlohmann::json asked = parse(question.first(std::min(question.size(), question_max)));
  std::string what;
  if (asked.is_object() && asked.contains("ask") && asked["ask"].is_string()) what = asked["ask"];
  const Identity& asker = transport_.identity(to);
  if (!asker.may(right_to_ask(what))) {
    const std::string why = asker.refusal(what).what;
    refusals_.line(clock_.now(), Severity::warning,
                   absl::StrCat("refused to ", asker.description, ": ", why));
    send_json(transport_, to, {{"denied", why}});
  } else if (what == "status") {
    send_json(transport_, to, status_());
  } else if (what == "locks" && locks_) {
    send_json(transport_, to, locks_(asked));
  } else if (what == "end") {
    waiting_for_end_.push_back(to);
    send_json(transport_, to, {{"waiting", true}});
  } else if (const auto handler = handlers_.find(what); handler != handlers_.end()) {
    tasks_.spawn(answer_later(to, &handler->second, asked));
  } else {
    transport_.disconnect(to, "an unknown question on the admin channel");
  }
}

Right AdminServer::right_to_ask(const std::string& what) const {
  if (what == "status" || what == "locks") return Right::inquire;
  const auto handler = handlers_.find(what);
  return handler == handlers_.end() ? Right::administer : handler->second.needed;
}

void AdminServer::answer_with(std::string question, Right needed, Handler handler) {
  handlers_.emplace(std::move(question), Question{needed, std::move(handler)});
}

Task<void> AdminServer::answer_later(net::PeerId to, const Question* kind, nlohmann::json asked) {
  const Identity asker = transport_.identity(to);
  Task<nlohmann::json> answering = kind->handler(asked);
  const nlohmann::json result = co_await answering;
  if (kind->needed >= Right::write) audit(asker, act_of(asked), error_in(result));
  send_json(transport_, to, result);
}

Task<void> AdminServer::ended(World world, Status status) {
  nlohmann::json result = nlohmann::json::object();
  if (!status) result["error"] = status.error().message();
  for (const net::PeerId peer : waiting_for_end_) send_json(transport_, peer, result);
  const auto under_way = [this] {
    return std::any_of(waiting_for_end_.begin(), waiting_for_end_.end(),
                       [this](net::PeerId peer) { return transport_.queued(peer) > 0; });
  };
  const TimePoint last = world.clock.now() + shutdown_timeout;
  do {
    co_await sleep_for(world, 1ms);
  } while (under_way() && world.clock.now() < last);
  waiting_for_end_.clear();
}

AdminClient::AdminClient(std::string address, std::shared_ptr<const os::TlsIdentity> tls)
    : address_(std::move(address)),
      transport_(executor_, random_, secured({.tls = std::move(tls)})) {
  transport_.on_message(net::Channel::admin,
                        [this](net::PeerId, ByteView fragment) { receive(fragment); });
  transport_.on_connection(net::Channel::admin, [this](net::PeerId, bool connected) {
    is_gone_ = was_connected_;
    was_connected_ = was_connected_ || connected;
    executor_.stop();
  });
}

void AdminClient::receive(ByteView fragment) {
  if (!append_fragment(begun_, fragment)) return;
  answers_.push_back(std::exchange(begun_, {}));
  executor_.stop();
}

void AdminClient::wait_for_news(TimePoint until) {
  const TimerId timer = executor_.at(until, [this] { executor_.stop(); });
  executor_.run();
  executor_.cancel(timer);
}

// Fails at the first refusal. A caller that waits for a server to start retries by itself.
Status AdminClient::connect(TimePoint until) {
  if (address_.starts_with(unix_prefix)) {
    TRY_STATUS(os::probe_socket(address_.substr(unix_prefix.size())));  // Fails without a wait.
  }
  peer_ = transport_.connect(address_);
  while (!was_connected_) {
    const std::string why = transport_.last_error(peer_);
    if (!why.empty() || executor_.now() >= until) return fail(unreachable(address_, why));
    wait_for_news(std::min(until, executor_.now() + 20ms));
  }
  return {};
}

Result<nlohmann::json> AdminClient::next_answer(TimePoint until, bool is_first) {
  while (answers_.empty() && !is_gone_ && executor_.now() < until) wait_for_news(until);
  if (answers_.empty() && is_first) return fail(unreachable(address_, ""));
  if (answers_.empty() && !is_gone_)
    return fail_because(Errc::again, address_ + " has not finished");
  if (answers_.empty())
    return fail(Errc::unavailable,
                absl::StrCat(address_, " closed the connection before it had answered"));
  Result<nlohmann::json> answer = parse(as_bytes(answers_.front()));
  answers_.pop_front();
  if (answer->is_discarded()) {
    return fail_because(Errc::version, address_ + ": its answer cannot be understood");
  }
  if (answer->contains("denied")) return fail(Errc::not_permitted, answer->value("denied", ""));
  return answer;
}

Result<nlohmann::json> AdminClient::ask(
    const nlohmann::json& question, Duration timeout,
    const std::function<bool(const nlohmann::json&)>& wants_more) {
  const Quiet quiet;  // Errors are reported in the result, and not logged as well.
  const TimePoint until = executor_.now() + timeout;
  if (!was_connected_) {
    TRY_STATUS(connect(until));
  }
  send_json(transport_, peer_, question);
  for (bool is_first = true;; is_first = false) {
    Result<nlohmann::json> answer = next_answer(until, is_first);
    if (!answer || !wants_more || !wants_more(*answer)) return answer;
  }
}

Result<nlohmann::json> ask(const std::string& address, const nlohmann::json& question,
                           Duration timeout,
                           std::function<bool(const nlohmann::json&)> wants_more) {
  return AdminClient(address).ask(question, timeout, wants_more);
}

}  // namespace plumeria::cli
