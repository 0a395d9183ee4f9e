// Converts between a served store and its announcement in DNS-SD (docs/reference/wire.md,
// "Announcements"): offer_of() for the server, and stores_among() for a client. Does no I/O.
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
  std::string label;       // the store's name for people, from its superblock
  std::string machine;     // the host name
  std::string named_host;  // the host as the user has written it in --listen
  os::Place bound;         // where it listens
  bool has_tls = false;
};
// Returns nothing if only this machine can reach the server.
std::optional<os::OfferedService> offer_of(const ServedStore& store);

// What an announcement says, none of which is verified. Label and machine may hold any bytes.
struct AnnouncedStore {
  std::string label, machine;
  std::vector<std::string> addresses;  // HOST:PORT; at least one, and the most promising first
  bool has_tls = false;
  std::uint32_t protocol = 0;  // the server's net::protocol_version
};
// Leaves out duplicates, and services without a usable address or a protocol version. Sorts by
// label and address.
std::vector<AnnouncedStore> stores_among(const std::vector<os::FoundService>& services);

}  // namespace plumeria::access
