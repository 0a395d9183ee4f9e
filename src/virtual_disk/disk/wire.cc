#include "virtual_disk/disk/wire.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <utility>

#include "runtime/base/codec.h"

namespace plumeria::disk::wire {

namespace {

constexpr std::array<std::pair<Errc, std::uint8_t>, 15> error_codes{{
    {Errc::io, 1},
    {Errc::no_space, 2},
    {Errc::fenced, 3},
    {Errc::unavailable, 4},
    {Errc::corrupt, 5},
    {Errc::shut_down, 6},
    {Errc::mismatch, 7},
    {Errc::file_too_big, 8},
    {Errc::invalid, 9},
    {Errc::not_supported, 10},
    {Errc::not_permitted, 11},
    {Errc::read_only, 12},
    {Errc::exist, 13},
    {Errc::stale, 14},
    {Errc::in_use, 15},
}};

// Bytes may follow the message only if the caller takes them as its `payload`.
template <class T>
std::optional<T> decode_as(ByteView bytes, ByteView* payload = nullptr) {
  codec::Decoder<> wire(bytes);
  MessageType type{};
  T message;
  wire(type, message);
  if (payload != nullptr) *payload = bytes.last(wire.left());
  wire.require(payload != nullptr || wire.left() == 0);
  if (!wire.ok()) return std::nullopt;
  return message;
}

// A payload that is a list without a count.
template <class List>
struct Listing {
  List& list;
  void fields(auto& wire) { wire.rest(list); }
};

template <class List>
Bytes encode_list(const List& list) {
  return codec::encode(Listing<const List>{list});
}

template <class T>
std::optional<std::vector<T>> decode_list(ByteView bytes) {
  std::vector<T> list;
  Listing<std::vector<T>> listing{list};
  if (!codec::decode(bytes, listing)) return std::nullopt;
  return list;
}

}  // namespace

std::uint8_t code_of(Errc errc) {
  for (const auto& [known, code] : error_codes) {
    if (known == errc) return code;
  }
  return 1;
}

Errc errc_of(std::uint8_t code) {
  for (const auto& [errc, known] : error_codes) {
    if (known == code) return errc;
  }
  return Errc::io;
}

Bytes encode(const Open& message) { return codec::encode(MessageType::open, message); }
Bytes encode(const Opened& message) { return codec::encode(MessageType::opened, message); }
Bytes encode(const Request& message) { return codec::encode(MessageType::request, message); }
Bytes encode(const Reply& message) { return codec::encode(MessageType::reply, message); }
Bytes encode(const NoSession& message) { return codec::encode(MessageType::no_session, message); }
Bytes encode(const RolledBack& message) { return codec::encode(MessageType::rolled_back, message); }

std::optional<MessageType> type_of(ByteView message) {
  if (message.empty()) return std::nullopt;
  const auto type = static_cast<MessageType>(message[0]);
  if (type < MessageType::open || type > MessageType::rolled_back) return std::nullopt;
  return type;
}

std::optional<Open> decode_open(ByteView message) { return decode_as<Open>(message); }
std::optional<Opened> decode_opened(ByteView message) { return decode_as<Opened>(message); }
std::optional<Request> decode_request(ByteView message, ByteView* payload) {
  return decode_as<Request>(message, payload);
}
std::optional<Reply> decode_reply(ByteView message, ByteView* payload) {
  return decode_as<Reply>(message, payload);
}
std::optional<NoSession> decode_no_session(ByteView message) {
  return decode_as<NoSession>(message);
}

Bytes encode_segments(const std::vector<Segment>& segments) { return encode_list(segments); }
Bytes encode_ranges(const std::vector<SegmentRange>& ranges) { return encode_list(ranges); }
Bytes encode_snapshots(const std::vector<Snapshot>& snapshots) { return encode_list(snapshots); }

Bytes encode_usage(const Usage& usage) {
  Bytes payload = codec::encode(usage.segment_max);
  if (usage.inodes) std::ranges::copy(codec::encode(*usage.inodes), std::back_inserter(payload));
  return payload;
}

std::optional<Usage> decode_usage(const Reply& reply, ByteView payload) {
  Usage usage{reply.first, reply.second};
  constexpr std::size_t first = sizeof usage.segment_max;
  if (payload.size() < first || !codec::decode(payload.first(first), usage.segment_max)) return {};
  if (payload.size() > first && !codec::decode(payload.subspan(first), usage.inodes.emplace())) {
    return {};
  }
  return usage;
}

std::optional<std::vector<Segment>> decode_segments(ByteView bytes) {
  return decode_list<Segment>(bytes);
}

std::optional<std::vector<SegmentRange>> decode_ranges(ByteView bytes) {
  auto ranges = decode_list<SegmentRange>(bytes);
  const auto is_out_of_order = [](const SegmentRange& one, const SegmentRange& next) {
    return next.start() < Address{one.segment, one.end};
  };
  if (ranges && std::ranges::adjacent_find(*ranges, is_out_of_order) != ranges->end())
    return std::nullopt;
  return ranges;
}

std::optional<std::vector<Snapshot>> decode_snapshots(ByteView bytes) {
  return decode_list<Snapshot>(bytes);
}

}  // namespace plumeria::disk::wire
