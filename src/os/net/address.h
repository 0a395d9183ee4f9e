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
  std::string unix_path;  // or else
  std::string host, port;
};

// Errc::invalid, with what is expected.
Result<Place> parse_address(std::string_view address);
Status check_address(std::string_view address);
// Whether the host that it names has an address now. Asks name servers, and waits for them.
bool knows_host(std::string_view address);

}  // namespace plumeria::os
