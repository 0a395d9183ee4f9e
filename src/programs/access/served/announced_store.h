// How a served store appears in DNS-SD (docs/reference/wire.md, "Announcements"), in both
// directions. Does no I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/os/net/address.h"
#include "runtime/os/net/dns_sd.h"

namespace plumeria::access {

constexpr const char* store_service_type = "_plumeria._tcp";

// What a server knows of itself.
struct ServedStore {
  std::string label;
  std::string machine;     // the host name
  std::string named_host;  // in --listen
  os::Place bound;         // where it listens
  bool has_tls = false;
};
// Returns nothing if only this machine can reach the server.
std::optional<os::OfferedService> offer_of(const ServedStore& store);

// What somebody claims. Label and machine may hold any bytes.
struct AnnouncedStore {
  std::string label, machine;
  std::vector<std::string> addresses;  // HOST:PORT; at least one, and the most promising first
  bool has_tls = false;
  std::uint32_t protocol = 0;
};
// Leaves out the services that make no sense, and sorts by label and address.
std::vector<AnnouncedStore> stores_among(const std::vector<os::FoundService>& services);

}  // namespace plumeria::access
