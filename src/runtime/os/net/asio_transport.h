// net::Transport over TCP and Unix sockets (docs/reference/wire.md, "Connections").
//
// Every connection starts with a handshake and continues with frames (frame.h). A peer of another
// protocol version is refused with a message that names both versions. Anything malformed closes
// only that connection, with at most one line in the log.
//
// Each connect() gets its own connection, even to the same address, so that a clerk's small
// messages do not queue behind a disk's large ones. A broken connection is retried with a backoff
// of 100 ms to 2 s.
//
// Security    With a TLS identity (tls.h) everything but Unix sockets is encrypted, and both sides
//             present a certificate before the handshake. Without one, the transport by default
//             listens only on addresses that other machines cannot reach, and all local users
//             except root and its own are unprivileged clients. It connects only to such
//             addresses too, until it has met a server. A server on this machine without TLS must
//             be root's, this user's or Options::server_user's. Peers that have not
//             authenticated get few lines in the log, and give way to new connections.
// Threads     Every call comes from the executor's thread, whose loop also serves the sockets.
// Ownership   Borrows the executor and `random`. No handler is called after destruction.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "runtime/net/transport.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/address.h"
#include "runtime/os/net/peer_user.h"
#include "runtime/os/net/tls.h"

namespace plumeria::os {

class AsioTransport final : public net::Transport {
 public:
  struct Options {
    // The identity of the store that is served; 0: none. A client remembers the first identity that
    // it meets at an address, and treats a server of another store there as if it were down.
    std::uint64_t identity = 0;
    std::uint32_t protocol_version = net::protocol_version;  // another one only in tests
    // The most accepted connections. Half the limit on open files applies if that is less.
    std::size_t connections_max = 16'384;
    std::size_t pending_max = 4096;  // of these, those whose handshake is not complete
    Duration handshake_timeout = 5s;
    // A connection that is silent for so long gives way to a new one of a machine at its bound.
    Duration idle_to_give_way = 5s;
    // Timeouts after which an accepted connection is closed: for silence after the handshake, for a
    // pause in the middle of a message, and for a whole message.
    Duration silence_max = 60s, pause_max = 30s, message_time_max = 300s;
    Duration retry_min = 100ms, retry_max = 2s;
    std::shared_ptr<const TlsIdentity> tls;
    bool listens_in_the_clear = false;  // accept other machines even without `tls`
    std::optional<std::uint32_t> server_user = named_server_user();
    std::string insecure = insecure_servers();
  };

  AsioTransport(RealExecutor& executor, Random& random, Options options);
  ~AsioTransport() override;

  // Accepts connections at HOST:PORT, [V6]:PORT, HOST (default port) or unix:PATH, and returns the
  // actual address; port 0 picks a free port. A Unix socket's file is replaced if nobody answers
  // there, and is removed at the end. Errors: Errc::in_use, invalid, access, and not_permitted
  // (other machines could connect without TLS, or the kernel does not tell local users apart).
  Result<std::string> listen(std::string_view address);

  net::PeerId connect(std::string_view address) override;
  void send(net::PeerId to, net::Channel channel, Bytes head, SharedBytes payload) override;
  void on_message(net::Channel channel, MessageHandler handler) override;
  void on_split_message(net::Channel channel, SplitHandler handler) override;
  void on_connection(net::Channel channel, ConnectionHandler handler) override;
  std::size_t queued(net::PeerId peer) const override;
  const Identity& identity(net::PeerId peer) const override;
  std::optional<ReleaseNumber> release(net::PeerId peer) const override;
  void set_revoked(const std::vector<CertificateId>& certificates) override;
  bool is_revoked_at(net::PeerId server) const override;
  void disconnect(net::PeerId peer, std::string_view reason) override;
  void forget(net::PeerId peer) override;
  std::string last_error(net::PeerId peer) const override;

  // Ends all accepted connections, so that their peers have to authenticate again.
  void disconnect_clients(std::string_view reason);

  // The state of a connection started by connect().
  enum class Contact {
    none,      // nobody has answered yet, or the connection broke
    standing,  // the handshake is complete
    foreign,   // the peer has another protocol, version, certificate authority or user
  };
  Contact contact(net::PeerId peer) const;
  // What last_error() is about.
  struct Failure {
    enum class Cause { other, unknown_host, tls, version, user };
    Cause cause = Cause::other;
    std::string reason;  // without the address; empty if nothing has failed
  };
  Failure last_failure(net::PeerId peer) const;

  // The identity of the store that connect() met at the peer's address; 0 until then.
  std::uint64_t identity_of(net::PeerId peer) const;
  // Like connect(), for a client that already knows the store's identity; 0: unknown.
  net::PeerId connect_to_store(std::string_view address, std::uint64_t identity);

  // Describes the peer for messages to people: "127.0.0.1:5123", "unix".
  std::string describe(net::PeerId peer) const;

 private:
  struct State;
  std::shared_ptr<State> state_;
};

}  // namespace plumeria::os
