#include "runtime/os/net/asio_transport.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <asio/basic_socket_acceptor.hpp>
#include <asio/generic/stream_protocol.hpp>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/local/stream_protocol.hpp>
#include <cstring>
#include <deque>
#include <map>
#include <optional>
#include <system_error>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/os/loop/blocked_signals.h"
#include "runtime/os/net/connection.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/net/pending_connections.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::os {

using net::Channel;
using net::PeerId;

namespace {

using Endpoint = asio::generic::stream_protocol::endpoint;
using Acceptor = asio::basic_socket_acceptor<asio::generic::stream_protocol>;

constexpr std::string_view local_peer = "unix socket";

std::string describe_endpoint(const Endpoint& endpoint) {
  if (endpoint.protocol().family() == AF_UNIX) return std::string(local_peer);
  asio::ip::tcp::endpoint tcp;
  if (endpoint.size() > tcp.capacity()) return "?";
  std::memcpy(tcp.data(), endpoint.data(), endpoint.size());
  tcp.resize(endpoint.size());
  const std::string host = tcp.address().to_string();
  return absl::StrCat(tcp.address().is_v6() ? "[" + host + "]" : host, ":", tcp.port());
}

// What the connections of one machine have in common: its IPv4 address or, because it can have any
// number of IPv6 addresses, the first half of those.
std::string source_of(const Endpoint& endpoint) {
  const auto* const address = endpoint.data();
  if (address->sa_family == AF_INET) {
    const in_addr& v4 = reinterpret_cast<const sockaddr_in*>(address)->sin_addr;
    return {reinterpret_cast<const char*>(&v4), sizeof v4};
  }
  if (address->sa_family != AF_INET6) return {};
  const in6_addr& v6 = reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr;
  return {reinterpret_cast<const char*>(&v6),
          IN6_IS_ADDR_V4MAPPED(&v6) ? sizeof v6 : sizeof v6 / 2};
}

bool have_same_host(const Endpoint& one, const Endpoint& other) {
  const auto host_of = [](const std::string& text) { return text.substr(0, text.rfind(':')); };
  return host_of(describe_endpoint(one)) == host_of(describe_endpoint(other));
}

ino_t inode_at(const std::string& path) {
  struct stat status{};
  return ::lstat(path.c_str(), &status) == 0 ? status.st_ino : 0;
}

// Whether only processes on this machine can reach the endpoint.
bool is_of_this_machine(const Endpoint& endpoint) {
  if (endpoint.protocol().family() == AF_UNIX) return true;
  const auto* const address = endpoint.data();
  if (address->sa_family == AF_INET) {
    in_addr v4{};
    std::memcpy(&v4, &reinterpret_cast<const sockaddr_in*>(address)->sin_addr, sizeof v4);
    return (ntohl(v4.s_addr) >> 24) == IN_LOOPBACKNET;
  }
  return IN6_IS_ADDR_LOOPBACK(&reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr) != 0;
}

// Whether a connection to the endpoint can leave this machine. One to 0.0.0.0 goes to loopback.
bool is_remote(const asio::ip::tcp::endpoint& endpoint) {
  return !endpoint.address().is_unspecified() && !is_of_this_machine(endpoint);
}

Status check_tells_users(Acceptor& acceptor, std::string_view address) {
  const Status told = check_users_are_told(acceptor.native_handle());
  if (told || told.error().code != Errc::not_supported) return told;
  return fail_because(
      Errc::not_permitted,
      absl::StrCat("without the kernel's ", told.error().what,
                   " all users of this machine would have full access at ", std::string(address),
                   "; load the module tcp_diag and allow AF_NETLINK, or listen at unix:PATH"));
}

}  // namespace

struct AsioTransport::State final : public ConnectionOwner,
                                    public std::enable_shared_from_this<State> {
  struct Peer {
    std::string address;  // the server's address; empty for an accepted connection
    std::string description;
    std::shared_ptr<Connection> connection;  // null while there is none
    std::uint64_t attempts = 0;  // counts attempts to connect; identifies the current one
    Duration retry{};
    bool is_reported_up = false;  // to the connection handlers
    std::string last_error;
    std::string last_end;  // the message about the end of its previous connection
    TimePoint last_end_at{};
    Failure last_failure;
    bool is_foreign = false;     // the last answer came from an incompatible server
    std::uint64_t identity = 0;  // of the store that it served at first contact
    Identity who = Identity::unknown();
    bool has_refused_as_revoked = false;
    bool was_here = false;  // a trusted server's socket has been found in this network namespace
    bool may_be_remote = false;  // Its address need not be one of loopback.
  };
  struct Listener {
    Acceptor acceptor;
    std::string address;
    std::string unix_path;
    ino_t unix_inode = 0;  // Another process may take the name over.
  };

  State(RealExecutor& e, Random& r, Options o)
      : executor(e), random(r), options(o), io(e.io_context()), resolver(io) {
    own_fields.protocol_version = o.protocol_version;
    own_fields.release = own_release;
    own_fields.oldest_peer = previous_release;
    own_fields.identity = o.identity;
    own_fields.version = program_version();
  }

  Status accepts(Connection& connection) override;
  Status find_place_for(const Identity& who);
  Result<Identity> authenticate(Peer& peer, Connection& connection);
  Result<Identity> look_at_client(const Peer& client, Socket& socket);
  Status check_server(Peer& server, Socket& socket) const;
  void established(Connection& connection) override;
  void message(Connection& connection, Channel channel, ByteView head, Bytes payload) override;
  void ended(Connection& connection, const Error& reason) override;
  Connection& largest_of(MachineKey machine) override;

  Result<std::string> listen(std::string_view address);
  Result<std::vector<Endpoint>> endpoints_to_listen(const Place& place);
  void accept(const std::shared_ptr<Listener>& listener);
  void accepted(Socket socket);
  std::shared_ptr<Connection> new_connection(PeerId peer, Socket socket, const std::string& server);
  void disconnect(PeerId peer, std::string_view reason);
  void log_end(Peer& peer, const Connection& connection, const Error& reason);

  void begin_attempt(PeerId peer);
  void try_endpoints(PeerId peer, std::uint64_t attempt,
                     std::shared_ptr<std::vector<Endpoint>> endpoints, std::size_t index);
  void attempt_failed(PeerId peer, std::uint64_t attempt, const std::string& why,
                      Failure::Cause cause = {});
  void retry_later(PeerId peer);
  // Returns null if `attempt` is no longer the current one.
  Peer* find(PeerId peer, std::uint64_t attempt);

  void look_for_timeout();
  void report(PeerId peer, bool connected);
  void shut_down();

  RealExecutor& executor;
  Random& random;
  Options options;
  asio::io_context& io;
  asio::ip::tcp::resolver resolver;
  HandshakeFields own_fields;
  std::array<std::shared_ptr<SplitHandler>, net::channels> message_handlers;
  std::array<std::shared_ptr<ConnectionHandler>, net::channels> connection_handlers;
  std::map<PeerId, Peer> peers;
  std::uint64_t last_peer = 0;
  std::size_t accepted_count = 0;
  PendingConnections pending;
  std::map<MachineKey, std::size_t> established_by;  // how many accepted connections each has
  MemoryCharge::Totals memory;
  const std::shared_ptr<RevokedCertificates> revoked = std::make_shared<RevokedCertificates>();
  // Two logs, so that a flood of strangers does not hide what happens to clients.
  LimitedLog strangers_log, clients_log;
  std::vector<std::shared_ptr<Listener>> listeners;
  TimerId timeout_timer{};
  bool has_met_server = false;
};

AsioTransport::AsioTransport(RealExecutor& executor, Random& random, Options options)
    : state_(std::make_shared<State>(executor, random, options)) {}

AsioTransport::~AsioTransport() { state_->shut_down(); }

void AsioTransport::State::shut_down() {
  for (auto& [id, peer] : peers) {
    if (peer.connection) peer.connection->close();
  }
  peers.clear();
  asio::error_code ignored;
  for (const auto& listener : listeners) {
    // Unlink before closing, because afterwards another process may have taken the name.
    const std::string& path = listener->unix_path;
    if (!path.empty() && inode_at(path) == listener->unix_inode) ::unlink(path.c_str());
    listener->acceptor.close(ignored);
  }
  listeners.clear();
  executor.cancel(timeout_timer);
  resolver.cancel();
  message_handlers = {};
  connection_handlers = {};
}

// ---- listening

Result<std::string> AsioTransport::listen(std::string_view address) {
  return state_->listen(address);
}

Result<std::vector<Endpoint>> AsioTransport::State::endpoints_to_listen(const Place& place) {
  std::vector<Endpoint> endpoints;
  if (!place.unix_path.empty()) {
    const asio::local::stream_protocol::endpoint endpoint(place.unix_path);
    // A file that nobody listens at is left over from a process that died.
    Socket probe(io);
    asio::error_code error;
    probe.connect(endpoint, error);
    if (!error) return fail(Errc::in_use, absl::StrCat("unix:", place.unix_path));
    struct stat status{};
    if (error == asio::error::connection_refused &&
        ::lstat(place.unix_path.c_str(), &status) == 0 && S_ISSOCK(status.st_mode)) {
      ::unlink(place.unix_path.c_str());
    }
    endpoints.emplace_back(endpoint);
    return endpoints;
  }
  asio::error_code error;
  const auto resolved =
      resolver.resolve(place.host, place.port, asio::ip::resolver_base::passive, error);
  if (error) {
    return fail(Errc::unavailable,
                absl::StrCat("cannot find host ", place.host, " (", error.message(), ")"));
  }
  for (const auto& entry : resolved) endpoints.emplace_back(entry.endpoint());
  return endpoints;
}

Result<std::string> AsioTransport::State::listen(std::string_view address) {
  TRY(const Place place, parse_address(address));
  TRY(const std::vector<Endpoint> endpoints, endpoints_to_listen(place));
  asio::error_code error;
  for (const Endpoint& endpoint : endpoints) {
    auto listener = std::make_shared<Listener>(Listener{Acceptor(io), {}, place.unix_path});
    Acceptor& acceptor = listener->acceptor;
    error = {};
    acceptor.open(endpoint.protocol(), error);
    if (!error) acceptor.set_option(Acceptor::reuse_address(true), error);
    if (!error) acceptor.bind(endpoint, error);
    if (!error && !options.tls && !options.listens_in_the_clear && !is_of_this_machine(endpoint)) {
      return fail(Errc::not_permitted,
                  absl::StrCat("listening at ", std::string(address), " without TLS"));
    }
    if (!error && !place.unix_path.empty()) (void)::chmod(place.unix_path.c_str(), 0600);
    if (!error) acceptor.listen(Acceptor::max_listen_connections, error);
    if (error) continue;
    if (!options.tls && !options.listens_in_the_clear && place.unix_path.empty()) {
      TRY_STATUS(check_tells_users(acceptor, address));
    }
    // Connections must not take the descriptors that the store needs, nor keep accept() failing.
    options.connections_max = std::min(options.connections_max, open_files_max() / 2);
    if (listeners.empty()) look_for_timeout();
    listener->unix_inode = inode_at(place.unix_path);
    listener->address = place.unix_path.empty() ? describe_endpoint(acceptor.local_endpoint())
                                                : "unix:" + place.unix_path;
    listeners.push_back(listener);
    accept(listener);
    return listener->address;
  }
  if (error.value() == EADDRNOTAVAIL) {
    return fail(Errc::invalid, absl::StrCat("cannot listen at ", std::string(address),
                                            ", which is no address of this machine"));
  }
  const Errc code = error == asio::error::address_in_use  ? Errc::in_use
                    : error == asio::error::access_denied ? Errc::access
                    : error.value() == ENOENT             ? Errc::no_entry
                                                          : Errc::io;
  const std::string why = code == Errc::io ? absl::StrCat(" (", error.message(), ")") : "";
  return fail(code, absl::StrCat("cannot listen at ", std::string(address), why));
}

void AsioTransport::State::accept(const std::shared_ptr<Listener>& listener) {
  listener->acceptor.async_accept([weak = weak_from_this(), listener](asio::error_code error,
                                                                      Socket socket) {
    const auto state = weak.lock();
    if (!state || !listener->acceptor.is_open()) return;
    if (!error) {
      state->accepted(std::move(socket));
      return state->accept(listener);
    }
    // Out of descriptors or memory. Other connections may close meanwhile.
    state->strangers_log.line(state->executor.now(), Severity::warning,
                              absl::StrCat("cannot accept connections at ", listener->address, " (",
                                           error.message(), "); trying again in a second"));
    state->executor.at(state->executor.now() + 1s, [weak, listener] {
      const auto still_there = weak.lock();
      if (still_there && listener->acceptor.is_open()) still_there->accept(listener);
    });
  });
}

// Runs periodically while the transport listens.
void AsioTransport::State::look_for_timeout() {
  std::vector<std::shared_ptr<Connection>> accepted_ones;
  for (const auto& [id, peer] : peers) {
    if (peer.address.empty() && peer.connection) accepted_ones.push_back(peer.connection);
  }
  for (const auto& connection : accepted_ones) connection->look_for_timeout(options);
  const Duration often = std::min({options.silence_max, options.pause_max, Duration(20s)}) / 4;
  timeout_timer = executor.at(executor.now() + often, [weak = weak_from_this()] {
    if (const auto state = weak.lock()) state->look_for_timeout();
  });
}

void AsioTransport::State::accepted(Socket socket) {
  asio::error_code error;
  const Endpoint remote = socket.remote_endpoint(error);
  if (error) return;
  const bool is_full =
      accepted_count >= options.connections_max || pending.size() >= options.pending_max;
  if (is_full && pending.size() == 0) {
    return strangers_log.line(executor.now(), Severity::warning,
                              absl::StrCat("refused a connection of ", describe_endpoint(remote),
                                           ": ", accepted_count, " are open already"));
  }
  if (is_full) disconnect(pending.first_to_give_way(), "it had not authenticated, and gave way");
  ++accepted_count;
  const PeerId id{++last_peer};
  Peer& peer = peers[id];
  peer.description = describe_endpoint(remote);
  pending.add(id, source_of(remote));
  peer.connection = new_connection(id, std::move(socket), "");
  peer.connection->start(options.handshake_timeout);
}

std::shared_ptr<Connection> AsioTransport::State::new_connection(PeerId peer, Socket socket,
                                                                 const std::string& server) {
  std::unique_ptr<TlsSession> tls;
  if (options.tls && !is_unix(socket)) {
    tls = std::make_unique<TlsSession>(*options.tls, server, revoked);
  }
  return std::make_shared<Connection>(executor, *this, peer, std::move(socket), own_fields,
                                      std::move(tls), server);
}

// ---- connecting

PeerId AsioTransport::connect(std::string_view address) { return connect_to_store(address, 0); }

PeerId AsioTransport::connect_to_store(std::string_view address, std::uint64_t identity) {
  const PeerId id{++state_->last_peer};
  State::Peer& peer = state_->peers[id];
  peer.address = peer.description = std::string(address);
  peer.identity = identity;
  // Once a server has been accepted, further addresses are those of the lock servers that it names.
  const Options& options = state_->options;
  peer.may_be_remote = options.tls || options.insecure == all_servers ||
                       options.insecure == address || state_->has_met_server;
  peer.retry = state_->options.retry_min;
  state_->executor.post([weak = std::weak_ptr<State>(state_), id] {
    if (const auto state = weak.lock()) state->begin_attempt(id);
  });
  return id;
}

AsioTransport::State::Peer* AsioTransport::State::find(PeerId peer, std::uint64_t attempt) {
  const auto found = peers.find(peer);
  if (found == peers.end() || found->second.attempts != attempt) return nullptr;
  return &found->second;
}

void AsioTransport::State::begin_attempt(PeerId id) {
  const auto found = peers.find(id);
  if (found == peers.end()) return;
  Peer& peer = found->second;
  const std::uint64_t attempt = ++peer.attempts;
  const Result<Place> place = parse_address(peer.address);
  if (!place) return attempt_failed(id, attempt, place.error().message());
  auto endpoints = std::make_shared<std::vector<Endpoint>>();
  if (!place->unix_path.empty()) {
    endpoints->emplace_back(asio::local::stream_protocol::endpoint(place->unix_path));
    return try_endpoints(id, attempt, endpoints, 0);
  }
  auto on_resolved = [weak = weak_from_this(), id, attempt, endpoints, host = place->host](
                         asio::error_code error,
                         const asio::ip::tcp::resolver::results_type& results) {
    const auto state = weak.lock();
    const Peer* const server = state ? state->find(id, attempt) : nullptr;
    if (server == nullptr) return;
    if (error) {
      return state->attempt_failed(id, attempt,
                                   absl::StrCat("cannot find host ", host, ": ", error.message()),
                                   Failure::Cause::unknown_host);
    }
    for (const auto& entry : results) {
      if (server->may_be_remote || !is_remote(entry)) endpoints->emplace_back(entry.endpoint());
    }
    if (endpoints->empty() && !results.empty()) {
      return state->attempt_failed(
          id, attempt,
          absl::StrCat("without TLS anybody on the network could read the files, or pass for the "
                       "server; give --tls DIRECTORY, or on a network that you trust --insecure "
                       "(in fstab tls= or insecure; for a program PLUMERIA_TLS or ",
                       insecure_variable, "=1)"),
          Failure::Cause::user);
    }
    state->try_endpoints(id, attempt, endpoints, 0);
  };
  // The first call starts the thread of the resolver, and throws if the kernel refuses it.
  try {
    const BlockedSignals blocked;
    resolver.async_resolve(place->host, place->port, std::move(on_resolved));
  } catch (const std::system_error& error) {
    attempt_failed(id, attempt, absl::StrCat("cannot start a thread: ", error.code().message()));
  }
}

void AsioTransport::State::try_endpoints(PeerId id, std::uint64_t attempt,
                                         std::shared_ptr<std::vector<Endpoint>> endpoints,
                                         std::size_t index) {
  if (find(id, attempt) == nullptr) return;
  if (index >= endpoints->size()) return attempt_failed(id, attempt, "has no address");
  auto socket = std::make_shared<Socket>(io);
  const TimerId timeout = executor.at(executor.now() + options.handshake_timeout, [socket] {
    asio::error_code ignored;
    socket->close(ignored);
  });
  socket->async_connect(endpoints->at(index), [weak = weak_from_this(), id, attempt, endpoints,
                                               index, socket, timeout](asio::error_code error) {
    const auto state = weak.lock();
    if (!state) return;
    state->executor.cancel(timeout);
    Peer* const peer = state->find(id, attempt);
    if (peer == nullptr) return;
    if (!error && socket->is_open()) {
      const auto place = parse_address(peer->address);
      const std::string host = place->unix_path.empty() ? place->host : place->unix_path;
      peer->connection = state->new_connection(id, std::move(*socket), host);
      return peer->connection->start(state->options.handshake_timeout);
    }
    if (index + 1 < endpoints->size()) {
      return state->try_endpoints(id, attempt, endpoints, index + 1);
    }
    const bool timed_out = error == asio::error::operation_aborted;
    state->attempt_failed(id, attempt, timed_out ? "no answer" : error.message());
  });
}

void AsioTransport::State::attempt_failed(PeerId id, std::uint64_t attempt, const std::string& why,
                                          Failure::Cause cause) {
  Peer* const peer = find(id, attempt);
  if (peer == nullptr) return;
  if (peer->last_error != why) {
    log_info(absl::StrCat("cannot connect to ", peer->address, " (", why, "); trying again"));
  }
  peer->last_error = why;
  peer->last_failure = {cause, why};
  peer->is_foreign = cause == Failure::Cause::user;
  retry_later(id);
}

void AsioTransport::State::retry_later(PeerId id) {
  Peer& peer = peers.at(id);
  // Jitter keeps the clients of a restarted server from all reconnecting at once.
  const auto jitter =
      Duration(random.below(static_cast<std::uint64_t>(peer.retry.count()) / 4 + 1));
  const TimePoint when = executor.now() + peer.retry + jitter;
  peer.retry = std::min(2 * peer.retry, options.retry_max);
  executor.at(when, [weak = weak_from_this(), id, attempt = peer.attempts] {
    const auto state = weak.lock();
    if (state && state->find(id, attempt) != nullptr) state->begin_attempt(id);
  });
}

// ---- what connections report

Status AsioTransport::State::accepts(Connection& connection) {
  Peer& peer = peers.at(connection.peer());
  TRY(peer.who, authenticate(peer, connection));
  peer.who.version = connection.theirs().version;
  if (peer.address.empty()) {
    TRY_STATUS(find_place_for(peer.who));
    connection.charge_to(memory, peer.who.machine);
    if (!peer.who.may(Right::write)) connection.limit_messages(net::message_without_data_max);
  }
  if (peer.identity == 0) peer.identity = connection.theirs().identity;
  if (peer.identity == connection.theirs().identity) return {};
  return fail(Errc::corrupt, "serves another store than before");
}

// At its bound a machine trades its idlest connection for the new one, so that a program which
// leaks connections keeps no mount out. A client that still needs the old one connects again.
Status AsioTransport::State::find_place_for(const Identity& who) {
  const auto open = established_by.find(who.machine);
  const std::size_t owned = open == established_by.end() ? 0 : open->second;
  if (who.may_take_place(owned, accepted_count - pending.size(), options.connections_max)) {
    return {};
  }
  const Connection* idlest = nullptr;
  for (const auto& [id, peer] : peers) {
    if (!peer.address.empty() || peer.who.machine != who.machine) continue;
    if (!peer.connection->is_established()) continue;
    if (idlest == nullptr || peer.connection->last_heard() < idlest->last_heard()) {
      idlest = peer.connection.get();
    }
  }
  const std::string why = absl::StrCat(who.name, " has too many connections (", owned, ")");
  if (idlest == nullptr || executor.now() - idlest->last_heard() < options.idle_to_give_way) {
    return fail(Errc::unavailable, why);
  }
  disconnect(idlest->peer(), "it was idle, and " + why);
  return {};
}

Connection& AsioTransport::State::largest_of(MachineKey machine) {
  const auto charged = [machine](const auto& entry) {
    const Peer& peer = entry.second;
    return peer.connection && peer.who.machine == machine ? peer.connection->charged() : 0;
  };
  return *std::ranges::max_element(peers, {}, charged)->second.connection;
}

Result<Identity> AsioTransport::State::authenticate(Peer& peer, Connection& connection) {
  if (const std::optional<CertificateFacts> shown = connection.certificate()) {
    // It may have been revoked since TLS looked at it.
    if (revoked->contains(shown->id)) return fail(Errc::access, "TLS: certificate revoked");
    return Identity::of(shown->role, shown->name, shown->id, peer.description);
  }
  if (!peer.address.empty()) {
    TRY_STATUS(check_server(peer, connection.socket()));
    return Identity::of(PeerRole::administrator, "anonymous", {}, peer.description);
  }
  if (!is_unix(connection.socket())) return look_at_client(peer, connection.socket());
  // The mode of the socket's file lets in only root and the user who listens.
  TRY(const LocalPeer local, local_peer_of(connection.socket().native_handle()));
  return Identity::of(PeerRole::administrator, absl::StrCat("user ", local.user), {},
                      absl::StrCat("process ", local.process));
}

// Unlike a socket file, a loopback port lets all users of the machine connect.
Result<Identity> AsioTransport::State::look_at_client(const Peer& client, Socket& socket) {
  asio::error_code error;
  const Endpoint ours = socket.local_endpoint(error);
  if (error) return fail(Errc::unavailable, error.message());
  const Identity anybody =
      Identity::of(PeerRole::administrator, "anonymous", {}, client.description);
  if (options.listens_in_the_clear || !is_of_this_machine(ours)) return anybody;
  const Result<std::uint32_t> user = user_of_peer(socket.native_handle());
  if (!user && user.error().code != Errc::no_entry && user.error().code != Errc::unavailable) {
    return fail(Errc::unavailable, "cannot tell whose it is: " + user.error().message());
  }
  const bool is_trusted = user && (*user == 0 || *user == ::geteuid());
  return Identity::of(is_trusted ? PeerRole::administrator : PeerRole::unprivileged,
                      user ? absl::StrCat("user ", *user) : "an unknown user", {},
                      client.description);
}

// Any user can listen at a free port, or at a socket in a directory that it may write to. It would
// read what this side stores, and give it set-uid programs and devices.
Status AsioTransport::State::check_server(Peer& server, Socket& socket) const {
  const auto check_user = [&](std::uint32_t user) -> Status {
    if (user == 0 || user == ::geteuid() || user == options.server_user) return {};
    return fail(Errc::access,
                absl::StrCat("the server belongs to another user (", user,
                             "); if you trust that user with your files, give --server-user ", user,
                             ", or set ", server_user_variable));
  };
  if (is_unix(socket)) {
    TRY(const LocalPeer local, local_peer_of(socket.native_handle()));
    const std::string path = parse_address(server.address)->unix_path;
    return is_in_named_directory_of(path, local.user) ? Status() : check_user(local.user);
  }
  const Result<std::uint32_t> user = user_of_peer(socket.native_handle());
  if (user) return check_user(*user).transform([&server] { server.was_here = true; });
  asio::error_code error;
  const Endpoint ours = socket.local_endpoint(error), theirs = socket.remote_endpoint(error);
  if (error) return fail(Errc::unavailable, error.message());
  // A server whose socket is not here is on another machine, or root passes its port on to a
  // container. But a loopback server that was here has not moved, and its successor is hiding.
  const bool is_loopback = is_of_this_machine(theirs);
  if (user.error().code == Errc::no_entry && !(is_loopback && server.was_here)) return {};
  if (user.error().code != Errc::not_supported) {
    return fail(Errc::unavailable, "cannot tell whose the server is: " + user.error().message());
  }
  if (!is_loopback && !have_same_host(ours, theirs)) return {};
  if (options.server_user || options.insecure == all_servers) return {};
  return fail(Errc::access,
              absl::StrCat("without the kernel's ", user.error().what,
                           " nobody can tell whose the server is; use a Unix socket "
                           "or --tls, or vouch for it with --server-user or --insecure"));
}

void AsioTransport::State::established(Connection& connection) {
  Peer& peer = peers.at(connection.peer());
  peer.last_error.clear();
  peer.last_failure = {};
  peer.is_foreign = peer.has_refused_as_revoked = false;
  peer.retry = options.retry_min;
  pending.remove(connection.peer());
  has_met_server |= !peer.address.empty();
  if (peer.address.empty()) ++established_by[peer.who.machine];
  log_debug(absl::StrCat("connected: ", peer.description));
  report(connection.peer(), true);
}

void AsioTransport::State::message(Connection& connection, Channel channel, ByteView head,
                                   Bytes payload) {
  const auto handler = message_handlers.at(raw(channel));
  if (handler) (*handler)(connection.peer(), head, std::move(payload));
}

void AsioTransport::State::log_end(Peer& peer, const Connection& connection, const Error& reason) {
  const bool is_accepted = peer.address.empty(), was_established = connection.is_established();
  std::string text = absl::StrCat("connection with ", peer.description, " ended: ", reason.what);
  // Commands that query a local daemon disconnect as soon as they have their answer.
  if (is_accepted && peer.description == local_peer &&
      connection.ending() == Connection::Ending::by_peer) {
    return log_debug(text);
  }
  const Severity severity =
      reason.code == Errc::unavailable && was_established ? Severity::info : Severity::warning;
  const bool is_known = peer.who.certificate != CertificateId::none && peer.who.may(Right::write);
  // During an outage a client ends its connection again and again, for the same reason.
  constexpr Duration same_outage_within = 30s;
  const bool is_soon =
      executor.now() - std::exchange(peer.last_end_at, executor.now()) < same_outage_within;
  const bool is_repeated = std::exchange(peer.last_end, text) == text && is_soon;
  if (is_repeated && connection.ending() != Connection::Ending::by_peer) return log_debug(text);
  if (!is_accepted || (was_established && is_known)) return log_line(severity, text);
  (was_established ? clients_log : strangers_log).line(executor.now(), severity, std::move(text));
}

void AsioTransport::State::ended(Connection& connection, const Error& reason) {
  const PeerId id = connection.peer();
  Peer& peer = peers.at(id);
  const std::string why = reason.code == Errc::version || reason.code == Errc::corrupt
                              ? absl::StrCat(peer.description, " ", reason.what)
                              : reason.what;
  const bool first_time = peer.last_error != why;
  peer.last_error = why;
  peer.last_failure = {.reason = reason.what};
  if (connection.ending() == Connection::Ending::by_tls)
    peer.last_failure.cause = Failure::Cause::tls;
  if (reason.code == Errc::version) peer.last_failure.cause = Failure::Cause::version;
  if (reason.code == Errc::access && !connection.has_tls()) {
    peer.last_failure.cause = Failure::Cause::user;
  }
  peer.is_foreign = !connection.is_established() && reason.code != Errc::unavailable;
  if (reason.code == Errc::not_permitted) peer.has_refused_as_revoked = true;
  if (first_time) log_end(peer, connection, reason);
  peer.connection = nullptr;
  if (peer.address.empty()) {
    if (connection.is_established() && --established_by.at(peer.who.machine) == 0) {
      established_by.erase(peer.who.machine);
    }
    pending.remove(id);
    peers.erase(id);
    --accepted_count;
  } else if (!connection.is_established()) {
    retry_later(id);
  }
  if (!connection.is_established()) return;
  // Report it in a later event: the caller of disconnect() does not expect its own handlers to run.
  // The next attempt begins only then. Timers and sockets overtake a long queue, so the news of the
  // next connection could otherwise arrive before the news of this end.
  executor.post([weak = weak_from_this(), id] {
    const auto state = weak.lock();
    if (!state) return;
    if (state->peers.contains(id)) state->retry_later(id);
    state->report(id, false);
  });
}

void AsioTransport::State::report(PeerId peer, bool connected) {
  const auto self = shared_from_this();  // A handler may end the transport.
  if (const auto found = peers.find(peer); found != peers.end()) {
    CHECK(std::exchange(found->second.is_reported_up, connected) != connected);
  }
  for (std::size_t channel = 0; channel < net::channels; ++channel) {
    const auto handler = connection_handlers.at(channel);
    if (handler && *handler) (*handler)(peer, connected);
  }
}

// ---- Transport

void AsioTransport::send(PeerId to, Channel channel, Bytes head, SharedBytes payload) {
  CHECK(head.size() + payload.size() <= net::message_size_max);
  const auto found = state_->peers.find(to);
  if (found == state_->peers.end() || !found->second.connection) return;
  found->second.connection->send(channel, std::move(head), std::move(payload));
}

void AsioTransport::on_message(Channel channel, MessageHandler handler) {
  if (!handler) return state_->message_handlers.at(raw(channel)).reset();
  on_split_message(channel,
                   [whole = std::move(handler)](PeerId from, ByteView head, Bytes payload) mutable {
                     if (payload.empty()) return whole(from, head);
                     payload.insert(payload.begin(), head.begin(), head.end());
                     whole(from, payload);
                   });
}

void AsioTransport::on_split_message(Channel channel, SplitHandler handler) {
  state_->message_handlers.at(raw(channel)) = std::make_shared<SplitHandler>(std::move(handler));
}

void AsioTransport::on_connection(Channel channel, ConnectionHandler handler) {
  state_->connection_handlers.at(raw(channel)) =
      std::make_shared<ConnectionHandler>(std::move(handler));
}

std::size_t AsioTransport::queued(PeerId peer) const {
  const auto found = state_->peers.find(peer);
  if (found == state_->peers.end() || !found->second.connection) return 0;
  return found->second.connection->queued();
}

const Identity& AsioTransport::identity(PeerId peer) const {
  const auto found = state_->peers.find(peer);
  return found == state_->peers.end() ? Identity::unknown() : found->second.who;
}

std::optional<ReleaseNumber> AsioTransport::release(PeerId peer) const {
  if (contact(peer) != Contact::standing) return std::nullopt;
  return state_->peers.at(peer).connection->theirs().release;
}

void AsioTransport::set_revoked(const std::vector<CertificateId>& certificates) {
  RevokedCertificates all(certificates.begin(), certificates.end());
  if (all == *state_->revoked) return;
  *state_->revoked = std::move(all);
  std::vector<std::shared_ptr<Connection>> to_end;
  for (const auto& [id, peer] : state_->peers) {
    const bool is_revoked = state_->revoked->contains(peer.who.certificate);
    if (is_revoked && peer.address.empty()) to_end.push_back(peer.connection);
  }
  for (const auto& connection : to_end) {
    connection->flush();
    disconnect(connection->peer(), "its certificate has been revoked");
  }
}

void AsioTransport::disconnect_clients(std::string_view reason) {
  std::vector<PeerId> clients;
  for (const auto& [id, peer] : state_->peers) {
    if (peer.address.empty()) clients.push_back(id);
  }
  for (const PeerId id : clients) disconnect(id, reason);
}

bool AsioTransport::is_revoked_at(PeerId server) const {
  const auto found = state_->peers.find(server);
  return found != state_->peers.end() && found->second.has_refused_as_revoked;
}

void AsioTransport::disconnect(PeerId peer, std::string_view reason) {
  state_->disconnect(peer, reason);
}

void AsioTransport::State::disconnect(PeerId peer, std::string_view reason) {
  const auto found = peers.find(peer);
  if (found == peers.end() || !found->second.connection) return;
  const std::shared_ptr<Connection> connection = found->second.connection;
  connection->close();
  ended(*connection, Error{Errc::unavailable, std::string(reason)});
}

void AsioTransport::forget(PeerId peer) {
  const auto found = state_->peers.find(peer);
  if (found == state_->peers.end()) return;
  CHECK(!found->second.address.empty());
  if (found->second.connection) found->second.connection->close();
  state_->peers.erase(found);
}

std::string AsioTransport::last_error(PeerId peer) const {
  const auto found = state_->peers.find(peer);
  return found == state_->peers.end() ? std::string() : found->second.last_error;
}

AsioTransport::Failure AsioTransport::last_failure(PeerId peer) const {
  const auto found = state_->peers.find(peer);
  return found == state_->peers.end() ? Failure() : found->second.last_failure;
}

AsioTransport::Contact AsioTransport::contact(PeerId id) const {
  const auto found = state_->peers.find(id);
  if (found == state_->peers.end()) return Contact::none;
  const State::Peer& peer = found->second;
  if (peer.connection && peer.connection->is_established()) return Contact::standing;
  return peer.is_foreign ? Contact::foreign : Contact::none;
}

std::uint64_t AsioTransport::identity_of(PeerId id) const {
  const auto found = state_->peers.find(id);
  return found == state_->peers.end() ? 0 : found->second.identity;
}

std::string AsioTransport::describe(PeerId peer) const {
  const auto found = state_->peers.find(peer);
  return found == state_->peers.end() ? std::string("?") : found->second.description;
}

}  // namespace plumeria::os
