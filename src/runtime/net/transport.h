// The network as the code above `os` sees it: messages that may be lost, delayed, duplicated and
// reordered.
//
// In production they travel over TCP, so little of that happens until a connection breaks. The
// simulated network does all of it. A protocol that needs more must number, retry and deduplicate
// its messages itself.
//
// Ownership  The Transport outlives its users. A handler is called until it is replaced by an empty
//            one.
// Threads    All calls and all handlers run on the executor's thread.
// Limits     A message carries at most `message_size_max` bytes. A longer one fails a CHECK at the
//            sender and ends the connection at the receiver. The lock protocol keeps its messages
//            within 64 KiB.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/release.h"
#include "runtime/base/result.h"
#include "runtime/base/rights.h"

namespace plumeria::net {

// The other end of a connection. A client's id for its server stays the same across reconnects. A
// server sees a new id for each connection, so a protocol that must recognize a client puts the
// client's identity into its messages.
enum class PeerId : std::uint64_t { none = 0 };

// Which part of the receiver a message is for.
enum class Channel : std::uint8_t { lock = 1, disk = 2, admin = 3, election = 4 };
constexpr std::size_t channels = 5;  // the size of an array that is indexed by Channel

constexpr std::size_t message_size_max = (4u << 20) + 4096;
// The longest message that a peer without the right to write may send to a server, in bytes. Only
// writes to the disk need more. The server closes the connection of a peer that exceeds it.
constexpr std::size_t message_without_data_max = (64u << 10) + 4096;

// The protocol is frozen: it grows only with a store's release (base/release.h). Peers with another
// protocol version are refused in the handshake, with a message that names both versions.
constexpr std::uint32_t protocol_version = 12;

class Transport {
 public:
  // `message` is valid during the call only.
  using MessageHandler = absl::AnyInvocable<void(PeerId from, ByteView message)>;
  // The message is `head` followed by `payload`. If the transport has received the sender's payload
  // separately, it is in `payload`. Otherwise `payload` is empty, and `head` is the whole message.
  using SplitHandler = absl::AnyInvocable<void(PeerId from, ByteView head, Bytes payload)>;
  // If `connected` is false, unanswered messages may be lost. If true, a new connection is up.
  // A peer's events arrive in order: true, that connection's messages, false, the next true.
  using ConnectionHandler = absl::AnyInvocable<void(PeerId peer, bool connected)>;

  virtual ~Transport() = default;

  // Client side. The address is HOST:PORT, [V6]:PORT, or unix:PATH in production, a node's name in
  // simulation. Returns at once; the connection is made, and made again after it broke, in the
  // background.
  virtual PeerId connect(std::string_view address) = 0;

  // Queues a message; never waits. `payload` follows `head` in the same message (it may be empty,
  // and spares a copy). To a peer that is not connected the message is dropped.
  virtual void send(PeerId to, Channel channel, Bytes head, SharedBytes payload = {}) = 0;

  // Each channel has one message handler and one connection handler.
  virtual void on_message(Channel channel, MessageHandler handler) = 0;
  virtual void on_connection(Channel channel, ConnectionHandler handler) = 0;
  // Like on_message(), for a receiver that keeps payloads. A transport may receive a large one into
  // a buffer of its own, which spares a copy. Requires: `handler` is not empty.
  virtual void on_split_message(Channel channel, SplitHandler handler) {
    on_message(channel, [split = std::move(handler)](PeerId from, ByteView message) mutable {
      split(from, message, {});
    });
  }

  // Bytes queued for this peer and not yet taken by the network: for back-pressure.
  virtual std::size_t queued(PeerId peer) const = 0;

  // Who the peer is, and so what it may ask for. The reference is valid until the connection ends,
  // so a coroutine keeps a copy.
  virtual const Identity& identity(PeerId /*peer*/) const { return Identity::trusted(); }

  // The release that the peer has announced on the present connection; nothing while there is no
  // connection. It decides only who may join a store, and whether a store can be upgraded.
  virtual std::optional<ReleaseNumber> release(PeerId /*peer*/) const { return own_release; }
  bool is_connected(PeerId peer) const { return release(peer).has_value(); }

  // Server side: ends the connections of these certificates, and refuses new ones. What is queued
  // for them is sent first, as far as that needs no wait. The list replaces an earlier one.
  virtual void set_revoked(const std::vector<CertificateId>& /*certificates*/) {}
  // Client side: whether the server has refused this side's certificate as revoked, and has not
  // accepted another one since. Waiting for that server is pointless meanwhile.
  virtual bool is_revoked_at(PeerId /*server*/) const { return false; }

  // Ends one connection and logs the reason (garbage, a disk session that is over, …). On the
  // client side the connection is then made again.
  virtual void disconnect(PeerId peer, std::string_view reason) = 0;

  // Undoes connect() for good: the id is no longer valid.
  virtual void forget(PeerId peer) = 0;

  // Why the last attempt to connect failed, for messages to people; empty when connected or not yet
  // tried.
  virtual std::string last_error(PeerId peer) const = 0;
};

}  // namespace plumeria::net
