// The first bytes of a connection, and its frames.
#include <algorithm>

#include "fuzz.h"
#include "runtime/os/net/frame.h"

namespace plumeria::fuzz {

void run(ByteView bytes) {
  const os::HandshakeFields ours{net::protocol_version, 3, 1, 7};
  (void)os::check_handshake_start(bytes, ours);
  if (bytes.size() >= os::handshake_size) {
    (void)os::decode_handshake(bytes, ours);
    (void)os::decode_handshake(with_checksum(bytes.first(os::handshake_size - 8)), ours);
  }
  if (bytes.size() >= os::frame_header_size) {
    const auto frame = os::decode_frame(bytes);
    const ByteView body = bytes.subspan(os::frame_header_size);
    if (frame && frame->body <= body.size()) (void)os::check_head(*frame, body.first(frame->body));
  }
  // Anything may stand behind a right header.
  const os::FrameHeader header = os::encode_frame(net::Channel::lock, bytes, 0);
  const auto frame = os::decode_frame(header);
  if (bytes.size() > net::message_size_max) return;
  CHECK(frame && frame->body == bytes.size() && os::check_head(*frame, bytes));
}

}  // namespace plumeria::fuzz
