#include "runtime/os/net/frame.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/checksum.h"
#include "runtime/base/codec.h"

namespace plumeria::os {

namespace {

constexpr std::uint64_t handshake_magic = 0x414952454d554c50;  // "PLUMERIA"
constexpr std::size_t handshake_checksum_at = 40, frame_checksum_at = 16;

std::uint32_t short_checksum(ByteView bytes) { return static_cast<std::uint32_t>(checksum(bytes)); }

}  // namespace

bool begins_tls(ByteView bytes) {
  constexpr std::byte alert{21}, handshake{22}, major_version{3};
  return bytes.size() >= 2 && (bytes[0] == alert || bytes[0] == handshake) &&
         bytes[1] == major_version;
}

Handshake encode_handshake(const HandshakeFields& ours) {
  Handshake bytes{};
  codec::Encoder<>{bytes}(handshake_magic, ours);
  store(bytes.data() + handshake_checksum_at,
        checksum(ByteView(bytes).first(handshake_checksum_at)));
  return bytes;
}

bool begins_handshake(ByteView bytes) {
  return bytes.size() >= sizeof handshake_magic &&
         load<std::uint64_t>(bytes.data()) == handshake_magic;
}

Status check_handshake_start(ByteView bytes, const HandshakeFields& ours) {
  if (begins_tls(bytes)) {
    return fail(Errc::corrupt, "speaks TLS, and this side has no certificate (see --tls)");
  }
  if (bytes.size() >= sizeof handshake_magic && !begins_handshake(bytes)) {
    return fail(Errc::corrupt, "does not speak Plumeria's protocol");
  }
  if (bytes.size() < handshake_start) return {};
  const auto version = load<std::uint32_t>(bytes.data() + 8);
  if (version != ours.protocol_version) {
    return fail(Errc::version,
                absl::StrCat("speaks protocol version ", version, ", this program speaks version ",
                             ours.protocol_version));
  }
  return {};
}

Result<HandshakeFields> decode_handshake(ByteView bytes, const HandshakeFields& ours,
                                         bool is_of_client) {
  TRY_STATUS(check_handshake_start(bytes, ours));
  std::uint64_t magic = 0, its_checksum = 0;
  HandshakeFields theirs;
  codec::Decoder<>{bytes}(magic, theirs, its_checksum);
  if (its_checksum != checksum(bytes.first(handshake_checksum_at))) {
    return fail(Errc::corrupt, "sent a damaged handshake");
  }
  const bool is_tool = is_of_client && theirs.release == ReleaseNumber{};
  if (!is_tool && theirs.release < ours.oldest_peer) {
    return fail(
        Errc::version,
        absl::StrCat("is an earlier version (", to_string(theirs.version),
                     ") than this program works with; upgrade it (see plumeria-upgrade(1))"));
  }
  if (ours.release < theirs.oldest_peer) {
    return fail(Errc::version,
                absl::StrCat("is a later version (", to_string(theirs.version),
                             ") than this program works with; upgrade this program"));
  }
  return theirs;
}

// Flattened, because the codec then folds into a few moves at constant offsets.
[[gnu::flatten]] FrameHeader encode_frame(net::Channel channel, ByteView head,
                                          std::size_t payload) {
  FrameHeader bytes{};
  codec::Encoder<>{bytes}(Frame{.body = static_cast<std::uint32_t>(head.size() + payload),
                                .head = static_cast<std::uint32_t>(head.size()),
                                .channel = channel,
                                .head_checksum = short_checksum(head)});
  store(bytes.data() + frame_checksum_at, short_checksum(ByteView(bytes).first(frame_checksum_at)));
  return bytes;
}

[[gnu::flatten]] Result<Frame> decode_frame(ByteView bytes) {
  Frame frame;
  const bool is_valid = codec::decode(bytes.first(frame_header_size), frame);
  if (frame.own_checksum != short_checksum(bytes.first(frame_checksum_at))) {
    return fail(Errc::corrupt, "sent something that is not a message");
  }
  if (frame.body > net::message_size_max) {
    return fail(Errc::corrupt, absl::StrCat("sent a message of ", frame.body, " bytes; at most ",
                                            net::message_size_max, " are allowed"));
  }
  if (!is_valid) return fail(Errc::corrupt, "sent a message that makes no sense");
  return frame;
}

Status check_head(const Frame& frame, ByteView body) {
  if (short_checksum(body.first(frame.head)) == frame.head_checksum) return {};
  return fail(Errc::corrupt, "sent a damaged message");
}

}  // namespace plumeria::os
