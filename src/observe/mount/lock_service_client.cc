#include "observe/mount/lock_service_client.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "access/identity.h"
#include "admin/server.h"
#include "admin/stats_json.h"
#include "base/coro/async.h"

namespace plumeria::cli {
namespace {

constexpr Duration link_idle_max = 10s, answer_look_again = 2ms;
static_assert(LockServiceClient::answer_timeout < link_idle_max);

}  // namespace

LockServiceClient::LockServiceClient(Runtime& runtime, const MountSource& source)
    : runtime_(runtime), source_(source) {}

std::string LockServiceClient::coordinator() const {
  return source_.coordinator_access().value_or(CoordinatorAccess()).address;
}

net::PeerId LockServiceClient::connect(const std::string& address,
                                       const CoordinatorAccess& access) {
  if (!transport_) {
    transport_.emplace(runtime_.executor, runtime_.random,
                       secured({.retry_max = reconnect_pause_max, .tls = access.tls}));
    transport_->on_message(net::Channel::admin,
                           [this](net::PeerId from, ByteView bytes) { receive(from, bytes); });
    transport_->on_connection(net::Channel::admin, [this](net::PeerId peer, bool) {
      if (Link* link = link_of(peer)) link->begun.clear();
    });
  }
  Link& link = links_[address];
  if (link.peer == net::PeerId::none) link.peer = transport_->connect(address);
  link.used_at = runtime_.executor.now();
  idle_.set(link.used_at + link_idle_max);
  return link.peer;
}

LockServiceClient::Link* LockServiceClient::link_of(net::PeerId peer) {
  for (auto& entry : links_) {
    if (entry.second.peer == peer) return &entry.second;
  }
  return nullptr;
}

void LockServiceClient::receive(net::PeerId from, ByteView fragment) {
  Link* const link = link_of(from);
  if (link == nullptr || !append_fragment(link->begun, fragment)) return;
  nlohmann::json answer =
      nlohmann::json::parse(std::exchange(link->begun, {}), nullptr, /*allow_exceptions=*/false);
  const auto awaited = answers_.find(codec::member<std::uint64_t>(answer, "id"));
  if (awaited != answers_.end()) awaited->second.emplace(std::move(answer));
}

void LockServiceClient::close_idle_links() {
  for (auto link = links_.begin(); link != links_.end();) {
    const TimePoint idle_at = link->second.used_at + link_idle_max;
    if (runtime_.executor.now() < idle_at) {
      idle_.set(idle_at);
      ++link;
    } else {
      const net::PeerId peer = link->second.peer;
      link = links_.erase(link);
      transport_->forget(peer);
    }
  }
}

Task<Result<nlohmann::json>> LockServiceClient::ask(std::string address, nlohmann::json question) {
  const CoordinatorAccess access = *source_.coordinator_access();
  if (address.empty()) address = access.address;
  if (address.empty()) co_return fail(Errc::unavailable, "the store has no coordinator");
  const TimePoint until = runtime_.executor.now() + answer_timeout;
  const net::PeerId peer = connect(address, access);
  const std::uint64_t id = ++last_id_;
  question["id"] = id;
  std::optional<nlohmann::json>& awaited = answers_[id];
  bool is_sent = false;
  std::string why;
  // The transport has no event for a failed attempt to connect, so this polls.
  while (!awaited && runtime_.executor.now() < until) {
    why = transport_->last_error(peer);
    if (!is_sent && transport_->contact(peer) == os::AsioTransport::Contact::standing) {
      transport_->send(peer, net::Channel::admin, to_bytes(as_bytes(codec::to_line(question))), {});
      is_sent = true;
    }
    co_await sleep_for(runtime_.world(), answer_look_again);
  }
  std::optional<nlohmann::json> answer;
  answer.swap(awaited);
  answers_.erase(id);
  if (answer && !answer->contains("error")) co_return std::move(*answer);
  if (answer) why = codec::member<std::string>(*answer, "error");
  if (why.empty()) why = "it does not answer";
  co_return fail(Errc::unavailable, absl::StrCat("the lock server at ", address, ": ", why));
}

}  // namespace plumeria::cli
