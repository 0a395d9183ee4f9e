// The messages between disk/remote_disk.h and diskd/server.h (docs/reference/wire.md, "Disk
// messages").
//
//   client → server   open         asks for a new session, or to resume the previous one
//                     request      one operation, numbered within the session
//   server → client   opened       names the session; `resumed` if it is the one asked for
//                     reply        the result of one request
//                     no_session   the server does not know the session of a request
//                     rolled_back  refuses a session: the store lacks what the client has seen
//
// The server numbers the sessions within one incarnation of the store, and does not reuse numbers.
// So a late duplicate of `open` only creates a session that nobody uses. A late duplicate of a
// request finds either its own session, which knows what it has executed, or none.
//
// Ownership   A decoded payload points into the message.
// Errors      A decoder returns nothing if the bytes are not a message of its kind.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::disk::wire {

enum class MessageType : std::uint8_t {
  open = 1,
  opened = 2,
  request = 3,
  reply = 4,
  no_session = 5,
  rolled_back = 6,
};

enum class Operation : std::uint8_t {
  read = 1,
  write = 2,
  discard = 3,
  flush = 4,
  preallocate = 5,
  next_extent = 6,
  list_segments = 7,
  usage = 8,
  read_register = 9,
  write_register = 10,
  admit = 11,
  fence = 12,
  allocated = 13,
  write_and_flush = 14,
  create_snapshot = 15,
  delete_snapshot = 16,
  list_snapshots = 17,
  read_snapshot = 18,
  next_snapshot_extent = 19,
  list_snapshot_segments = 20,
  read_snapshot_register = 21,
  list_changes = 22,
  write_batch = 23,
  read_stored = 24,
  write_in_order = 25,
};

// Whether the reply's payload is up to Request::length bytes of a segment.
constexpr bool reads_bytes(Operation operation) {
  return operation == Operation::read || operation == Operation::read_snapshot ||
         operation == Operation::read_stored;
}

constexpr std::size_t register_name_max = 256;
constexpr std::uint64_t segments_listed_max = 1u << 18;
constexpr std::size_t error_text_max = 1024;

// The codes of errors in a reply; 0 is success. Unknown errors and unknown codes become Errc::io.
std::uint8_t code_of(Errc errc);
Errc errc_of(std::uint8_t code);

// On the wire, a message is its MessageType and then its fields() (base/codec.h).
struct SessionId {
  std::uint64_t incarnation = 0;
  std::uint64_t number = 0;  // 0: none
  void fields(auto& wire) { wire(incarnation, number); }
  friend bool operator==(const SessionId&, const SessionId&) = default;
};

struct Open {
  std::uint64_t nonce = 0;  // echoed in Opened
  SessionId wanted;
  lock::StorePosition seen{};  // the newest that the client knows
  void fields(auto& wire) { wire(nonce, wanted, seen); }
};
struct Opened {
  std::uint64_t nonce = 0;
  SessionId session;
  bool resumed = false;
  lock::StorePosition position{};
  void fields(auto& wire) {
    wire(nonce, session, resumed, position);
    wire.require(session.number != 0);
  }
};
struct Request {
  SessionId session;
  std::uint64_t number = 0;          // grows by one with each request of the session, from 1
  std::uint64_t answered_below = 0;  // the client has the answers of all lower numbers
  Operation operation{};
  Address address;
  // Bytes. Some operations put another value here: the limit of a list of segments, the expected
  // version of a register, the creation time of a snapshot, or 1 to ask for Usage::inodes.
  std::uint64_t length = 0;
  LeaseNumber lease{};
  Durability durability{};
  SnapshotId snapshot{};
  SnapshotId newer{};            // sent only for list_changes, whose older one is `snapshot`
  std::string name;              // of a register or a new snapshot
  std::vector<Segment> flushed;  // segments to flush, at most flushed_singly_max; empty: all
  // Sent only for write_batch and write_in_order: where the consecutive parts of the payload go.
  // For write_batch, `address` names the segment to measure, if `length` is not 0.
  std::vector<SegmentRange> places;
  // Sent only for write_in_order (disk::OrderedBatch). The first `data_count` places are the data,
  // the last `block_count` the blocks, and the others the chunks. `address` names the log.
  std::uint8_t data_count = 0, block_count = 0;
  bool flushes_first = false;
  void fields(auto& wire) {
    wire(session, number, answered_below, operation, address.segment, address.offset, length, lease,
         durability, snapshot);
    if (operation == Operation::list_changes) wire(newer);
    const bool is_ordered = operation == Operation::write_in_order;
    if (operation == Operation::write_batch || is_ordered) wire(places);
    if (is_ordered) wire(data_count, block_count, flushes_first);
    wire(name);
    wire.blob(flushed);
    wire.require(number != 0 && answered_below <= number);
    wire.require(operation >= Operation::read && operation <= Operation::write_in_order);
    wire.require(std::size_t{data_count} + block_count <= places.size());
    wire.require(durability <= Durability::logged);
    wire.require(name.size() <= register_name_max && flushed.size() <= flushed_singly_max);
  }
};
struct Reply {
  SessionId session;
  std::uint64_t number = 0;
  std::optional<Error> error;
  // The result:       first     second
  // usage             total     available    (payload: see encode_usage())
  // next extent       offset    length       (length 0: there is none)
  // allocated         bytes
  // write_batch       bytes
  // registers         version   0
  // create_snapshot   id        0
  std::uint64_t first = 0, second = 0;
  lock::StorePosition position{};  // after the operation
  void fields(auto& wire) {
    std::uint8_t code = error ? code_of(error->code) : 0;
    std::string text = error ? error->what.substr(0, error_text_max) : std::string();
    wire(session, number, code, first, second, position, text);
    if (wire.is_decoding && code != 0) error.emplace(errc_of(code), std::move(text));
  }
};
struct NoSession {
  SessionId session;              // the one that the request named
  std::uint64_t incarnation = 0;  // of the server
  void fields(auto& wire) { wire(session, incarnation); }
};
struct RolledBack {};

Bytes encode(const Open& message);
Bytes encode(const Opened& message);
Bytes encode(const Request& message);  // the payload follows it
Bytes encode(const Reply& message);    // the payload follows it
Bytes encode(const NoSession& message);
Bytes encode(const RolledBack& message);

std::optional<MessageType> type_of(ByteView message);
std::optional<Open> decode_open(ByteView message);
std::optional<Opened> decode_opened(ByteView message);
std::optional<Request> decode_request(ByteView message, ByteView* payload);
std::optional<Reply> decode_reply(ByteView message, ByteView* payload);
std::optional<NoSession> decode_no_session(ByteView message);

// The payload of a usage: Usage::segment_max, followed by Usage::inodes if there are any.
Bytes encode_usage(const Usage& usage);
std::optional<Usage> decode_usage(const Reply& reply, ByteView payload);

Bytes encode_segments(const std::vector<Segment>& segments);
std::optional<std::vector<Segment>> decode_segments(ByteView bytes);

Bytes encode_ranges(const std::vector<SegmentRange>& ranges);
// Returns nothing unless the ranges ascend, and none is empty or overlaps another.
std::optional<std::vector<SegmentRange>> decode_ranges(ByteView bytes);

Bytes encode_snapshots(const std::vector<Snapshot>& snapshots);
std::optional<std::vector<Snapshot>> decode_snapshots(ByteView bytes);

}  // namespace plumeria::disk::wire
