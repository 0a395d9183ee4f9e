// Addresses as people write them: HOST:PORT, [V6]:PORT, HOST (default port) or unix:PATH.
//
// Threads  Any.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace plumeria::os {

constexpr std::uint16_t default_port = 7411;
constexpr std::string_view default_listen_address = "127.0.0.1:7411";

struct Place {
  std::string unix_path;  // if empty, `host` and `port` apply
  std::string host, port;
};

// Errc::invalid, with a message that describes the expected forms.
Result<Place> parse_address(std::string_view address);
Status check_address(std::string_view address);
// Whether the host name in `address` resolves now. Blocks on the name servers.
bool knows_host(std::string_view address);

}  // namespace plumeria::os
