// Addresses as people write them: HOST:PORT, [V6]:PORT, HOST (default port) or unix:PATH.
//
// Threads  Any.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "runtime/base/result.h"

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
// Checks the address, and resolves the PATH of unix:PATH against the working directory, so that it
// stays right after a chdir(2). Accesses no file. Errc::invalid, also if the absolute path is too
// long for a socket.
Result<std::string> absolute_address(std::string_view address);
// HOST:PORT, or [V6]:PORT.
std::string join_address(const std::string& host, const std::string& port);
// Whether `host` stands for all addresses of this machine. Nobody can connect to that.
inline bool is_any_host(std::string_view host) { return host == "0.0.0.0" || host == "::"; }
// Whether the host name in `address` resolves now. Blocks on the name servers.
bool knows_host(std::string_view address);

}  // namespace plumeria::os
