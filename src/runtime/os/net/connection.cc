#include "runtime/os/net/connection.h"

#include <fcntl.h>
#include <netinet/tcp.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "runtime/base/buffer_pool.h"

namespace plumeria::os {

using net::Channel;
using net::PeerId;

namespace {

// The buffer starts small, because there may be thousands of peers that send little.
constexpr std::size_t buffer_size_first = 4u << 10, buffer_size_min = 64u << 10;
constexpr std::size_t buffers_per_write = 48;
// So many bytes pass between TLS and the socket at a time. They stay in the CPU's cache meanwhile.
constexpr std::size_t tls_batch = 256u << 10;
// After writing this many bytes a connection lets others take a turn.
constexpr std::size_t bytes_per_turn = 4u << 20;
// Back-pressure: a server stops reading from a client that has left this many bytes of lock or
// administration messages unread. Clients always read, so the two cannot deadlock. Disk sessions
// have their own bounds.
constexpr std::size_t backlog_max = 1u << 20;
// After this many consecutive small messages a large buffer is freed.
constexpr int small_messages_to_shrink = 1000;

void set_options(Socket& socket) {
  asio::error_code ignored;
  socket.non_blocking(true, ignored);
  (void)::fcntl(socket.native_handle(), F_SETFD,
                FD_CLOEXEC);  // Child processes must not inherit it.
  const auto set = [&](int level, int name, int value) {
    (void)::setsockopt(socket.native_handle(), level, name, &value, sizeof value);
  };
  asio::error_code error;
  if (socket.local_endpoint(error).protocol().family() == AF_UNIX || error) return;
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 10);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 5);
  set(IPPROTO_TCP, TCP_KEEPCNT, 3);
  set(IPPROTO_TCP, TCP_USER_TIMEOUT, 30'000);
}

Connection::Ending ending_of(asio::error_code error) {
  const bool is_closed = error == asio::error::eof || error == asio::error::broken_pipe ||
                         error == asio::error::connection_reset;
  return is_closed ? Connection::Ending::by_peer : Connection::Ending::other;
}

}  // namespace

bool is_unix(const Socket& socket) {
  asio::error_code error;
  return socket.local_endpoint(error).protocol().family() == AF_UNIX;
}

Connection::Connection(RealExecutor& executor, ConnectionOwner& owner, PeerId peer, Socket socket,
                       const HandshakeFields& fields, std::unique_ptr<TlsSession> tls,
                       const std::string& server)
    : executor_(executor),
      owner_(&owner),
      peer_(peer),
      socket_(std::move(socket)),
      own_fields_(fields),
      is_client_(!server.empty()),
      tls_(std::move(tls)),
      encrypted_(tls_ ? buffer_size_first : 0),
      buffer_(buffer_size_first) {}

std::optional<CertificateFacts> Connection::certificate() const {
  if (!tls_) return std::nullopt;
  return tls_->peer();
}

void Connection::start(Duration handshake_timeout) {
  // Write_now() closes the connection if the peer has already gone.
  const auto alive = shared_from_this();
  set_options(socket_);
  handshake_timer_ = executor_.at(executor_.now() + handshake_timeout, [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (!self) return;
    self->end(Error{Errc::unavailable, "sent no handshake in time"});
  });
  const Handshake handshake = encode_handshake(own_fields_);
  Outgoing first{{}, 0, Bytes(handshake.begin(), handshake.end()), {}};
  queued_ += first.size();
  outgoing_.push_back(std::move(first));
  write_now();
  if (owner_ != nullptr) read_more();
}

void Connection::flush() {
  const auto alive = shared_from_this();
  write_now();
}

void Connection::close() {
  if (owner_ == nullptr) return;
  owner_ = nullptr;
  executor_.cancel(handshake_timer_);
  charge_.reset();
  outgoing_.clear();
  queued_ = 0;
  asio::error_code ignored;
  socket_.close(ignored);
}

void Connection::end(Error reason, Ending ending) {
  ending_ = ending;
  if (owner_ == nullptr) return;
  ConnectionOwner* const owner = owner_;
  const auto self = shared_from_this();
  close();
  owner->ended(*self, reason);
}

// Where the next bytes of the peer's messages belong.
MutableByteView Connection::free_part() {
  if (split_) return MutableByteView(split_->payload).subspan(split_->received);
  const MutableByteView part = MutableByteView(buffer_).subspan(end_);
  // Another large payload is likely, and what comes of it together with its head has to be copied.
  const bool expects_head = begin_ == end_ && last_size_ > buffer_size_min;
  return expects_head ? part.first(std::min(part.size(), buffer_size_first)) : part;
}

// Makes room for `more` bytes by ending the machine's largest connections. Returns false if this is
// one of them. They end in a later event, because a sender does not expect that within its call.
bool Connection::charge(std::size_t more) {
  constexpr std::size_t uncounted = 4 * buffer_size_min;  // So lock messages always get through.
  if (!charge_) return !is_over_bound_;
  const std::size_t used = buffer_.size() + (split_ ? split_->payload.size() : 0) + queued_ + more;
  const std::size_t bytes = used - std::min(used, uncounted);
  while (charge_ && !charge_->allows(bytes)) {
    Connection& largest = owner_->largest_of(charge_->machine());
    largest.charge_.reset();
    largest.is_over_bound_ = true;
    executor_.post([ending = largest.shared_from_this()] {
      ending->end(Error{Errc::no_space, "its machine has too many unfinished or unread messages"});
    });
  }
  if (charge_) charge_->set(bytes);
  return !is_over_bound_;
}

void Connection::read_more() {
  if (!charge()) return;
  reading_waits_ = backlog_ > backlog_max;
  if (reading_waits_) return;
  if (has_filled_encrypted_ && established_) {
    encrypted_.resize(std::min(4 * encrypted_.size(), tls_batch));
  }
  const MutableByteView into = tls_ ? MutableByteView(encrypted_) : free_part();
  socket_.async_read_some(
      asio::buffer(into.data(), into.size()),
      [self = shared_from_this()](asio::error_code error, std::size_t count) {
        if (self->owner_ == nullptr) return;
        if (error) {
          const bool half = self->is_within_message();
          return self->end(Error{Errc::unavailable,
                                 half ? "closed in the middle of a message" : error.message()},
                           half ? Ending::other : ending_of(error));
        }
        const RealExecutor::Step step(self->executor_, "message");
        if (self->tls_) {
          self->came_encrypted(count);
        } else {
          self->came(count);
        }
        if (self->owner_ != nullptr) self->read_more();
      });
}

// Processes buffered data first, in a later event, because this call may come from inside send().
void Connection::resume_reading() {
  reading_waits_ = false;
  since_ = last_came_ = executor_.now();  // The peer is not to blame for this pause.
  executor_.post([self = shared_from_this()] {
    self->take_messages();
    if (self->tls_) self->take_decrypted();
    if (self->owner_ != nullptr) self->read_more();
  });
}

// Handles `count` bytes that have just been placed in free_part().
void Connection::came(std::size_t count) {
  last_came_ = executor_.now();
  if (!is_within_message()) since_ = last_came_;
  (split_ ? split_->received : end_) += count;
  if (!established_ && !take_handshake()) return;
  take_messages();
}

void Connection::take_messages() {
  while (owner_ != nullptr && backlog_ <= backlog_max && take_message()) {
  }
}

// OpenSSL sends nothing to a peer that does not speak TLS, so that peer could not tell its user
// what is wrong. Send it an alert.
void Connection::tell_that_tls_is_wanted() {
  asio::error_code ignored;
  (void)socket_.write_some(asio::buffer(tls_alert), ignored);
}

void Connection::came_encrypted(std::size_t count) {
  const ByteView come = ByteView(encrypted_).first(count);
  const bool is_clear = !tls_->is_open() && begins_handshake(come);
  if (is_clear && is_client_) {
    return end(Error{Errc::corrupt,
                     "speaks without TLS, and this side has a certificate: give `serve` one, too, "
                     "or leave out --tls and PLUMERIA_TLS"},
               Ending::by_tls);
  }
  const Status taken = tls_->receive(come);
  has_filled_encrypted_ = count == encrypted_.size();
  if (is_clear) tell_that_tls_is_wanted();
  write_now();  // this side's part of the negotiation, or an alert
  if (owner_ == nullptr) return;
  if (!taken) return end(taken.error(), Ending::by_tls);
  take_decrypted();
}

void Connection::take_decrypted() {
  while (owner_ != nullptr && backlog_ <= backlog_max) {
    const Result<std::size_t> plain = tls_->read(free_part());
    if (!plain) return end(plain.error(), Ending::by_tls);
    if (*plain == 0) return;
    came(*plain);
  }
}

bool Connection::take_handshake() {
  const ByteView come = ByteView(buffer_).subspan(begin_, end_ - begin_);
  const Status so_far = check_handshake_start(come, own_fields_);
  if (!so_far) {
    end(so_far.error(), begins_tls(come) ? Ending::by_tls : Ending::other);
    return false;
  }
  if (come.size() < handshake_size) return false;
  const Result<HandshakeFields> theirs =
      decode_handshake(come, own_fields_, /*is_of_client=*/!is_client_);
  if (!theirs) {
    end(theirs.error());
    return false;
  }
  theirs_ = *theirs;
  if (const Status accepted = owner_->accepts(*this); !accepted) {
    end(accepted.error());
    return false;
  }
  begin_ += handshake_size;
  established_ = true;
  since_ = executor_.now();
  executor_.cancel(handshake_timer_);
  owner_->established(*this);
  return owner_ != nullptr;
}

bool Connection::take_message() {
  if (split_) return take_split_message();
  const ByteView come = ByteView(buffer_).subspan(begin_, end_ - begin_);
  if (come.size() < frame_header_size) {
    reserve_buffer(frame_header_size);
    return false;
  }
  const Result<Frame> frame = decode_frame(come);
  if (!frame) {
    end(frame.error());
    return false;
  }
  if (frame->body > message_size_max_) {
    end(Error{Errc::corrupt, "sent a longer message than its rights allow"});
    return false;
  }
  const std::size_t whole = frame_header_size + frame->body;
  const ByteView body = come.first(std::min(come.size(), whole)).subspan(frame_header_size);
  const bool splits = come.size() < whole && body.size() >= frame->head && may_split(*frame);
  if (come.size() < whole && !splits) {
    // Grow to at most twice what has arrived, because the announced length cannot be trusted.
    reserve_buffer(std::min(whole, std::max(2 * come.size(), buffer_size_min)));
    return false;
  }
  const Status checked = check_head(*frame, body);
  if (!checked) {
    end(checked.error());
    return false;
  }
  if (splits) {
    begin_split(*frame, body);
    return false;
  }
  small_messages_ = whole > buffer_size_min ? 0 : small_messages_ + 1;
  begin_ += whole;
  deliver(frame->channel, body, {});
  return true;
}

// The announced length is trusted only if the peer has sent half as much in one message before.
bool Connection::may_split(const Frame& frame) const {
  return frame.head > 0 && frame.body - frame.head >= pooled_size_min &&
         frame.body <= 2 * longest_size_;
}

void Connection::begin_split(const Frame& frame, ByteView body_so_far) {
  const ByteView payload = body_so_far.subspan(frame.head);
  split_ = Split{frame.channel, to_bytes(body_so_far.first(frame.head)),
                 uncleared_buffer(frame.body - frame.head), payload.size()};
  std::ranges::copy(payload, split_->payload.begin());
  begin_ = end_ = 0;
  if (buffer_.size() > buffer_size_min) buffer_ = Bytes(buffer_size_min);
}

bool Connection::take_split_message() {
  if (split_->received < split_->payload.size()) return false;
  Split whole = *std::move(split_);
  split_.reset();
  deliver(whole.channel, whole.head, std::move(whole.payload));
  return true;
}

void Connection::deliver(Channel channel, ByteView head, Bytes payload) {
  last_size_ = head.size() + payload.size();
  longest_size_ = std::max(longest_size_, last_size_);
  has_spoken_ = true;
  since_ = last_came_;
  owner_->message(*this, channel, head, std::move(payload));
}

void Connection::look_for_timeout(const AsioTransport::Options& options) {
  if (owner_ == nullptr || !established_ || reading_waits_) return;
  const TimePoint now = executor_.now();
  const bool half = is_within_message();
  if (!has_spoken_ && now - since_ > options.silence_max) {
    end(Error{Errc::corrupt, "said nothing after its handshake"});
  } else if (half &&
             (now - last_came_ > options.pause_max || now - since_ > options.message_time_max)) {
    end(Error{Errc::corrupt, "did not finish a message"});
  }
}

// Moves the unconsumed bytes to the front of a buffer that can hold `wanted` bytes.
void Connection::reserve_buffer(std::size_t wanted) {
  const std::size_t come = end_ - begin_;
  const bool shrink = buffer_.size() > buffer_size_min && come <= buffer_size_min &&
                      wanted <= buffer_size_min && small_messages_ > small_messages_to_shrink;
  const bool first_is_full = end_ == buffer_.size() && end_ < buffer_size_min;
  if (wanted > buffer_.size() || shrink || first_is_full) {
    Bytes other(std::max(wanted, buffer_size_min));
    std::copy_n(buffer_.begin() + static_cast<std::ptrdiff_t>(begin_), come, other.begin());
    buffer_ = std::move(other);
  } else if (begin_ + wanted > buffer_.size() || begin_ == end_) {
    std::memmove(buffer_.data(), buffer_.data() + begin_, come);
  } else {
    return;
  }
  begin_ = 0;
  end_ = come;
}

void Connection::send(Channel channel, Bytes head, SharedBytes payload) {
  if (owner_ == nullptr || !established_ || !charge(head.size() + payload.size())) return;
  Outgoing outgoing{encode_frame(channel, head, payload.size()), frame_header_size, std::move(head),
                    std::move(payload)};
  outgoing.holds_reading_up = !is_client_ && channel != Channel::disk;
  if (outgoing.holds_reading_up) backlog_ += outgoing.size();
  queued_ += outgoing.size();
  outgoing_.push_back(std::move(outgoing));
  // A batch of lock messages this large is worth its own system call, so that the peer can start on
  // it. An error is ignored here; the scheduled write meets it again.
  constexpr std::size_t many_locks = 2048;  // bytes
  if (channel == Channel::lock && !tls_ && outgoing_.size() == 1 && queued_ >= many_locks) {
    std::vector<asio::const_buffer> buffers;
    gather(buffers);
    asio::error_code ignored;
    consume(socket_.write_some(buffers, ignored));
  }
  schedule_write();
}

// Writes in a later event, so that everything sent in this one leaves with one system call.
void Connection::schedule_write() {
  if (write_scheduled_) return;
  write_scheduled_ = true;
  executor_.post([self = shared_from_this()] {
    self->write_scheduled_ = false;
    self->write_now();
  });
}

std::size_t Connection::gather(std::vector<asio::const_buffer>& buffers) const {
  std::size_t skip = front_written_, total = 0;
  const auto add = [&](const std::byte* data, std::size_t size) {
    const std::size_t skipped = std::min(skip, size);
    skip -= skipped;
    if (size > skipped) buffers.emplace_back(data + skipped, size - skipped);
    total += size - skipped;
  };
  for (const Outgoing& outgoing : outgoing_) {
    if (buffers.size() + 3 > buffers_per_write) break;
    add(outgoing.header.data(), outgoing.header_size);
    add(outgoing.head.data(), outgoing.head.size());
    add(outgoing.payload.view().data(), outgoing.payload.size());
  }
  return total;
}

void Connection::write_now() {
  if (tls_) return write_encrypted();
  std::vector<asio::const_buffer> buffers;
  for (std::size_t done = 0; owner_ != nullptr && !outgoing_.empty();) {
    if (done > bytes_per_turn) return schedule_write();
    buffers.clear();
    const std::size_t wanted = gather(buffers);
    asio::error_code error;
    const std::size_t written = socket_.write_some(buffers, error);
    if (error && error != asio::error::would_block && error != asio::error::interrupted) {
      return end(Error{Errc::unavailable, error.message()}, ending_of(error));
    }
    consume(written);
    done += written;
    if (written < wanted && error != asio::error::interrupted) break;  // The socket is full.
  }
  if (owner_ != nullptr && !outgoing_.empty()) wait_to_write();
}

// Small parts are joined, because each write makes a record, which costs more than their copy.
Status Connection::encrypt_some() {
  std::vector<asio::const_buffer> buffers;
  gather(buffers);
  Writer small;
  std::size_t taken = 0;
  for (const asio::const_buffer& buffer : buffers) {
    const ByteView part(static_cast<const std::byte*>(buffer.data()),
                        std::min(buffer.size(), tls_batch));
    if (part.size() <= buffer_size_first) {
      small.put_raw(part);
    } else {
      TRY_STATUS(tls_->write(std::exchange(small, {}).view()));
      TRY_STATUS(tls_->write(part));
    }
    taken += part.size();
    if (taken >= tls_batch) break;
  }
  consume(taken);
  return tls_->write(small.view());
}

void Connection::write_encrypted() {
  for (std::size_t done = 0; owner_ != nullptr;) {
    if (tls_->output().empty()) {
      if (!tls_->is_open() || outgoing_.empty()) return;
      if (done > bytes_per_turn) return schedule_write();
      const Status encrypted = encrypt_some();
      if (!encrypted) return end(encrypted.error(), Ending::by_tls);
    }
    const ByteView output = tls_->output();
    asio::error_code error;
    const std::size_t written =
        socket_.write_some(asio::const_buffer(output.data(), output.size()), error);
    if (error && error != asio::error::would_block && error != asio::error::interrupted) {
      return end(Error{Errc::unavailable, error.message()}, ending_of(error));
    }
    tls_->sent(written);
    done += written;
    if (written < output.size() && error != asio::error::interrupted) return wait_to_write();
  }
}

void Connection::wait_to_write() {
  if (write_scheduled_) return;
  write_scheduled_ = true;
  socket_.async_wait(Socket::wait_write, [self = shared_from_this()](asio::error_code error) {
    self->write_scheduled_ = false;
    if (self->owner_ == nullptr) return;
    if (error) return self->end(Error{Errc::unavailable, error.message()}, ending_of(error));
    self->write_now();
  });
}

void Connection::consume(std::size_t written) {
  queued_ -= written;
  front_written_ += written;
  while (!outgoing_.empty() && front_written_ >= outgoing_.front().size()) {
    front_written_ -= outgoing_.front().size();
    if (outgoing_.front().holds_reading_up) backlog_ -= outgoing_.front().size();
    outgoing_.pop_front();
  }
  if (charge() && reading_waits_ && backlog_ <= backlog_max) resume_reading();
}

}  // namespace plumeria::os
