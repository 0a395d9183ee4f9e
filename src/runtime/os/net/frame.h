// The wire format of a connection (docs/reference/wire.md, "Connections"): one handshake each way,
// then frames. This file only encodes and checks. Integers are little-endian.
//
//   handshake  magic "PLUMERIA", u32 protocol version, u32 program version, u64 release, u64
//              oldest release of a peer, u64 identity of what is served (0: nothing), u64 checksum
//              of all before. Magic and protocol version keep their place for ever.
//   frame      u32 length of the body, u32 length of its head, u8 channel, 7 zero bytes,
//              u32 checksum of these 16 bytes, u32 checksum of the head; then the body.
//
// The rest of the body, the payload, has no checksum of its own here.
#pragma once

#include <array>
#include <cstdint>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/base/version.h"
#include "runtime/net/transport.h"

namespace plumeria::os {

constexpr std::size_t handshake_size = 48;
constexpr std::size_t handshake_start = 12;  // magic and version
constexpr std::size_t frame_header_size = 24;
using Handshake = std::array<std::byte, handshake_size>;
using FrameHeader = std::array<std::byte, frame_header_size>;

// The reply to a peer that does not speak TLS: a fatal alert, "certificate required" (RFC 8446,
// section 6).
constexpr std::array<std::byte, 7> tls_alert = {std::byte{21}, std::byte{3}, std::byte{3},
                                                std::byte{0},  std::byte{2}, std::byte{2},
                                                std::byte{116}};

struct HandshakeFields {
  std::uint32_t protocol_version = 0;
  ReleaseNumber release{}, oldest_peer{};
  std::uint64_t identity = 0;
  ProgramVersion version{};
  void fields(auto& wire) { wire(protocol_version, version, release, oldest_peer, identity); }
};

Handshake encode_handshake(const HandshakeFields& ours);
// Whether the bytes start a handshake of this protocol, without TLS.
bool begins_handshake(ByteView bytes);
// Whether the bytes start a TLS record that a peer can send first: an alert or a handshake.
bool begins_tls(ByteView bytes);
// check_handshake_start() accepts a prefix of any length. decode_handshake() requires bytes.size()
// >= handshake_size. Errc::version names both versions. Errc::corrupt: the bytes are not a
// handshake. A client that shows the release 0 is not refused. It is no version of this
// program, but a tool that was written after docs/reference/wire.md.
Status check_handshake_start(ByteView bytes, const HandshakeFields& ours);
Result<HandshakeFields> decode_handshake(ByteView bytes, const HandshakeFields& ours,
                                         bool is_of_client = false);

// A decoded frame header. `body` and `head` are lengths in bytes, and the body includes the head.
struct Frame {
  std::uint32_t body = 0;
  std::uint32_t head = 0;
  net::Channel channel{};
  std::uint32_t own_checksum = 0, head_checksum = 0;
  void fields(auto& wire) {
    wire(body, head, channel);
    wire.padding(7);
    wire(own_checksum, head_checksum);
    wire.require(head <= body && channel >= net::Channel::lock &&
                 channel <= net::Channel::election);
  }
};
FrameHeader encode_frame(net::Channel channel, ByteView head, std::size_t payload);
// Requires: bytes.size() >= frame_header_size. Errc::corrupt.
Result<Frame> decode_frame(ByteView bytes);
// Verifies the checksum of the head, with which `body` begins.
Status check_head(const Frame& frame, ByteView body);

}  // namespace plumeria::os
