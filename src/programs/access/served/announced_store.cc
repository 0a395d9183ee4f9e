#include "programs/access/served/announced_store.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <tuple>

#include "runtime/net/transport.h"

namespace plumeria::access {
namespace {

constexpr std::size_t service_name_max = 63;     // bytes of a label in DNS
constexpr std::size_t announced_host_max = 240;  // bytes; with its key it must fit into TXT

bool is_loopback_host(const std::string& host) {
  return host.starts_with("127.") || host.starts_with("::ffff:127.") || host == "::1";
}

// It must not turn the address into that of a Unix socket, or disturb a terminal.
bool is_plausible_host(const std::string& host) {
  const auto is_allowed = [](char c) {
    return absl::ascii_isalnum(c) || c == '.' || c == '-' || c == ':' || c == '_';
  };
  return !host.empty() && host != "unix" && std::ranges::all_of(host, is_allowed);
}

// Lower is better. A link-local address of IPv6 is useless without its interface.
int rank_of_host(const std::string& host) {
  if (host.starts_with("fe80:")) return 3;
  if (is_loopback_host(host)) return 2;
  return host.contains(':') ? 1 : 0;
}

std::string value_in_text(const os::FoundService& service, const char* key) {
  const auto found = service.offer.text.find(key);
  return found == service.offer.text.end() ? std::string() : found->second;
}

// With TLS, a client must use a host that the server's certificate lists, which may be a name.
std::vector<std::string> hosts_to_try(const os::FoundService& service, bool has_tls) {
  std::vector<std::string> hosts = service.addresses;
  std::ranges::stable_sort(hosts, {}, rank_of_host);
  if (const std::string only = value_in_text(service, "address"); !only.empty()) hosts = {only};
  if (has_tls) {
    hosts.push_back(value_in_text(service, "host"));
    hosts.push_back(service.host);
    hosts.push_back(service.host.substr(0, service.host.find('.')));
  }
  return hosts;
}

}  // namespace

std::optional<os::OfferedService> offer_of(const ServedStore& store) {
  const std::string& host = store.bound.host;
  std::uint32_t port = 0;
  if (!absl::SimpleAtoi(store.bound.port, &port) || is_loopback_host(host)) return std::nullopt;
  os::OfferedService offer;
  offer.port = static_cast<std::uint16_t>(port);
  // A label need not be UTF-8, so the name is only for people who browse.
  offer.name = absl::StrCat(store.label.empty() ? "Plumeria" : store.label, " on ", store.machine);
  offer.name.resize(std::min(offer.name.size(), service_name_max));
  std::ranges::replace_if(offer.name, [](char c) { return !absl::ascii_isprint(c); }, '?');
  offer.text = {{"label", store.label},
                {"protocol", absl::StrCat(net::protocol_version)},
                {"tls", store.has_tls ? "1" : "0"}};
  if (os::is_any_host(host)) return offer;
  offer.text["address"] = host;
  if (store.named_host != host && store.named_host.size() <= announced_host_max) {
    offer.text["host"] = store.named_host;
  }
  return offer;
}

std::vector<AnnouncedStore> stores_among(const std::vector<os::FoundService>& services) {
  std::vector<AnnouncedStore> found;
  for (const os::FoundService& service : services) {
    AnnouncedStore store;
    store.label = value_in_text(service, "label");
    store.machine = service.host;
    store.has_tls = value_in_text(service, "tls") == "1";
    for (const std::string& host : hosts_to_try(service, store.has_tls)) {
      if (!is_plausible_host(host)) continue;
      store.addresses.push_back(os::join_address(host, absl::StrCat(service.offer.port)));
    }
    if (absl::SimpleAtoi(value_in_text(service, "protocol"), &store.protocol) &&
        !store.addresses.empty()) {
      found.push_back(std::move(store));
    }
  }
  const auto key = [](const AnnouncedStore& store) {
    return std::tie(store.label, store.addresses.front());
  };
  std::ranges::sort(found, {}, key);
  // After a takeover of a floating address, the former server's announcement lingers.
  const auto repeated = std::ranges::unique(found, {}, key);
  found.erase(repeated.begin(), repeated.end());
  return found;
}

}  // namespace plumeria::access
