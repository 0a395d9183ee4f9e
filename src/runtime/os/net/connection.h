// One connected socket of an AsioTransport (docs/reference/wire.md, "Connections").
//
// Threads  The executor's.
#pragma once

#include <asio/buffer.hpp>
#include <asio/generic/stream_protocol.hpp>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/memory_charge.h"
#include "runtime/net/transport.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"
#include "runtime/os/net/frame.h"
#include "runtime/os/net/tls.h"

namespace plumeria::os {

using Socket = asio::generic::stream_protocol::socket;

class Connection;

// What a connection reports to its transport.
class ConnectionOwner {
 public:
  // Called when the peer's handshake has arrived. An error closes the connection.
  virtual Status accepts(Connection& connection) = 0;
  // Called once accepts() has succeeded. Messages can be sent from now on.
  virtual void established(Connection& connection) = 0;
  // See net::Transport::SplitHandler. `head` is valid only during the call.
  virtual void message(Connection& connection, net::Channel channel, ByteView head,
                       Bytes payload) = 0;
  // Called when the connection has *ended*: it has closed itself because of an error, a timeout or
  // the peer. Connection::close() does not cause this call.
  virtual void ended(Connection& connection, const Error& reason) = 0;
  // The machine's connection whose charged() is greatest. Requires: one is not zero.
  virtual Connection& largest_of(MachineKey machine) = 0;

 protected:
  ~ConnectionOwner() = default;
};

// Performs the handshake, then sends and receives frames. close() is final: the owner gets no more
// calls after it. A shared_ptr must own the object, and pending operations on the socket keep it
// alive. It borrows the executor, and borrows the owner until it is closed.
class Connection final : public std::enable_shared_from_this<Connection> {
 public:
  // `fields` is this side's handshake. `tls` is null for a connection in the clear. `server` is the
  // host or socket file that this side connected to, and is empty for an accepted connection. It
  // only tells which side is the client; checking the server's name is left to `tls`.
  Connection(RealExecutor& executor, ConnectionOwner& owner, net::PeerId peer, Socket socket,
             const HandshakeFields& fields, std::unique_ptr<TlsSession> tls,
             const std::string& server);

  // Sends the handshake and begins to read. The connection ends unless the peer's handshake arrives
  // within the timeout. It may also end during this call.
  void start(Duration handshake_timeout);
  // The connection ends when the peer announces a longer message.
  void limit_messages(std::size_t bytes) { message_size_max_ = bytes; }
  // Counts large buffers and queues as the machine's memory, until the connection is closed. At
  // the machine's bound its largest connection ends.
  void charge_to(MemoryCharge::Totals& totals, MachineKey machine) {
    charge_.emplace(totals, machine);
  }
  // Queues a message, and never waits. Drops it silently if the connection is not established yet,
  // or is closed.
  void send(net::Channel channel, Bytes head, SharedBytes payload);
  // Writes what is queued, as far as the socket takes it now. That may end the connection.
  void flush();
  // Closes the socket, and drops what is still queued.
  void close();

  net::PeerId peer() const { return peer_; }
  Socket& socket() { return socket_; }
  std::size_t queued() const { return queued_; }  // bytes that wait to be written or encrypted
  const HandshakeFields& theirs() const { return theirs_; }  // all zero until it has arrived
  std::uint64_t charged() const { return charge_ ? charge_->bytes() : 0; }
  TimePoint last_heard() const { return last_came_; }
  bool has_tls() const { return tls_ != nullptr; }
  // The certificate that the peer has shown, if any. Requires: its handshake has arrived.
  std::optional<CertificateFacts> certificate() const;
  // Ends an established connection if the peer has exceeded `silence_max`, `pause_max` or
  // `message_time_max`. These have no timer here, so the owner calls this periodically.
  void look_for_timeout(const AsioTransport::Options& options);
  bool is_established() const { return established_; }
  // Why the connection has ended. It is set before ConnectionOwner::ended() is called.
  enum class Ending {
    other,
    by_peer,  // The peer has closed or reset it; a read cut off within a message is `other`.
    by_tls,   // TLS has failed, or only one side speaks it.
  };
  Ending ending() const { return ending_; }

 private:
  struct Outgoing {
    FrameHeader header;
    std::size_t header_size;
    Bytes head;
    SharedBytes payload;
    bool holds_reading_up = false;
    std::size_t size() const { return header_size + head.size() + payload.size(); }
  };

  // A message whose payload is received into a buffer of its own.
  struct Split {
    net::Channel channel{};
    Bytes head;
    Bytes payload;  // not cleared beyond `received`
    std::size_t received = 0;
  };

  bool is_within_message() const { return begin_ < end_ || split_; }
  MutableByteView free_part();
  void end(Error reason, Ending ending = Ending::other);
  bool charge(std::size_t more = 0);
  void read_more();
  void resume_reading();
  void came(std::size_t count);
  void came_encrypted(std::size_t count);
  // Both stop when back-pressure suspends reading.
  void take_messages();
  void take_decrypted();
  void tell_that_tls_is_wanted();
  // These return false if the next part has not fully arrived.
  bool take_handshake();
  bool take_message();
  bool take_split_message();
  bool may_split(const Frame& frame) const;
  void begin_split(const Frame& frame, ByteView body_so_far);
  void deliver(net::Channel channel, ByteView head, Bytes payload);
  void reserve_buffer(std::size_t wanted);
  void schedule_write();
  void write_now();
  void write_encrypted();
  Status encrypt_some();
  void wait_to_write();
  void consume(std::size_t written);
  std::size_t gather(std::vector<asio::const_buffer>& buffers) const;

  RealExecutor& executor_;
  ConnectionOwner* owner_;  // null: closed
  const net::PeerId peer_;
  Socket socket_;
  const HandshakeFields own_fields_;
  bool established_ = false;
  Ending ending_ = Ending::other;
  HandshakeFields theirs_;
  TimerId handshake_timer_{};

  const bool is_client_;
  std::unique_ptr<TlsSession> tls_;    // null: in the clear
  Bytes encrypted_;                    // receive buffer for TLS records
  bool has_filled_encrypted_ = false;  // at the last read
  Bytes buffer_;
  std::size_t begin_ = 0, end_ = 0;  // bytes received and not yet consumed
  bool has_spoken_ = false;          // a whole message has come
  TimePoint since_{};  // time of the handshake, the last whole message, or the start of this one
  TimePoint last_came_{};
  int small_messages_ = 0;
  std::size_t message_size_max_ = net::message_size_max;
  std::optional<Split> split_;                    // `buffer_` is empty meanwhile
  std::size_t last_size_ = 0, longest_size_ = 0;  // of the messages that have come

  std::deque<Outgoing> outgoing_;
  std::size_t front_written_ = 0;  // bytes of the first one
  std::size_t queued_ = 0;
  std::size_t backlog_ = 0;  // the part of queued_ that counts for back-pressure
  bool reading_waits_ = false;
  bool write_scheduled_ = false;
  std::optional<MemoryCharge> charge_;
  bool is_over_bound_ = false;  // The end is posted.
};

// Whether it is a Unix domain socket.
bool is_unix(const Socket& socket);

}  // namespace plumeria::os
