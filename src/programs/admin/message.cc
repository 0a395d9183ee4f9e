#include "programs/admin/message.h"

namespace plumeria::admin {
namespace {

// A fragment of exactly this size is continued by the next one.
constexpr std::size_t fragment_size = 64u << 10;
constexpr std::size_t answer_max = 64u << 20;

}  // namespace

void Envelope::json_fields(json::Coder coder) {
  coder.sparse("ask", ask);
  coder.sparse("id", id);
  coder.sparse("error", error);
  coder.sparse("denied", denied);
  coder.sparse("code", code);
}

void send_message(net::Transport& transport, net::PeerId to, const Envelope& envelope,
                  const Body& body) {
  const std::string text = json::write([&](json::Coder coder) {
    coder.put(envelope);
    if (body) body(coder);
  });
  for (std::size_t at = 0; at <= text.size(); at += fragment_size) {
    const std::string_view fragment = std::string_view(text).substr(at, fragment_size);
    transport.send(to, net::Channel::admin, to_bytes(as_bytes(fragment)), {});
  }
}

bool append_fragment(std::string& begun, ByteView fragment) {
  begun += as_text(fragment);
  return fragment.size() != fragment_size || begun.size() >= answer_max;
}

}  // namespace plumeria::admin
