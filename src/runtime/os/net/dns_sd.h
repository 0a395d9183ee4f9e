// Announces and finds services on the local network by DNS-SD (RFC 6763), through the machine's
// Avahi daemon. Nothing is authenticated: anybody on the network can announce anything.
//
// Threads     Calls of Avahi wait for D-Bus. So an Announcement has a thread of its own, and
//             browse() blocks its caller.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/base/time.h"

namespace plumeria::os {

struct OfferedService {
  std::string name;  // UTF-8, up to 63 bytes; a number is added if another service has it
  std::uint16_t port = 0;
  std::map<std::string, std::string> text;  // the TXT record; up to 254 bytes for each pair
};

// Keeps a service announced whenever Avahi runs, also if that starts or restarts later. It never
// fails and never waits; the log says whether the service is announced.
class Announcement {
 public:
  // `type` is like "_http._tcp".
  Announcement(std::string type, OfferedService service, bool is_only_ipv4);
  // The service is withdrawn within a second, or when the process ends.
  ~Announcement();
  Announcement(const Announcement&) = delete;
  Announcement& operator=(const Announcement&) = delete;

 private:
  class Publisher;
  const std::shared_ptr<Publisher> publisher_;  // shared with the thread
};

struct FoundService {
  OfferedService offer;
  std::string host;                    // such as "disk1.local"
  std::vector<std::string> addresses;  // of that host, one for each network on which it was seen
};

// Returns the services of this type when no more seem to come, which takes about a second, or else
// after `timeout`. Errc::unavailable: Avahi does not run.
Result<std::vector<FoundService>> browse(const std::string& type, Duration timeout);

}  // namespace plumeria::os
