#include "runtime/os/net/address.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <sys/un.h>

#include <algorithm>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>

#include "runtime/os/file/host_path.h"

namespace plumeria::os {
namespace {

constexpr std::size_t socket_path_max = sizeof(sockaddr_un::sun_path) - 1;

}  // namespace

Result<Place> parse_address(std::string_view address) {
  Place place;
  std::string_view text = address;
  const auto wrong = [&] {
    return fail(Errc::invalid, absl::StrCat("invalid address `", std::string(address),
                                            "` (expected HOST:PORT, [IPV6]:PORT or unix:PATH)"));
  };
  if (text.starts_with("unix:")) {
    place.unix_path = text.substr(5);
    if (place.unix_path.empty()) return wrong();
    if (place.unix_path.size() <= socket_path_max) return place;
    return fail(Errc::invalid,
                absl::StrCat("the path of the socket ", place.unix_path, " has ",
                             place.unix_path.size(), " bytes, and Linux allows ", socket_path_max));
  }
  // The resolver would take a port that stands alone for an IPv4 address.
  if (text.find_first_not_of("0123456789") == text.npos) return wrong();
  place.port = absl::StrCat(default_port);
  if (text.starts_with("[")) {
    const std::size_t end = text.find(']');
    if (end == std::string_view::npos) return wrong();
    place.host = text.substr(1, end - 1);
    text.remove_prefix(end + 1);
    if (!text.empty() && text[0] != ':') return wrong();
    if (!text.empty()) place.port = text.substr(1);
  } else if (std::count(text.begin(), text.end(), ':') == 1) {
    place.host = text.substr(0, text.find(':'));
    place.port = text.substr(text.find(':') + 1);
  } else {
    place.host = text;
  }
  std::uint32_t port = 0;
  if (place.host.empty() || !absl::SimpleAtoi(place.port, &port) || port > 65535) return wrong();
  return place;
}

Status check_address(std::string_view address) {
  const Result<Place> place = parse_address(address);
  return place ? Status{} : fail(place.error());
}

Result<std::string> absolute_address(std::string_view address) {
  TRY(const Place place, parse_address(address));
  std::string_view rest = place.unix_path;
  if (rest.empty() || rest.starts_with('/')) return std::string(address);
  // Only "." and ".." at the beginning are resolved. A later ".." may follow a symbolic link.
  std::string start = "./";
  while (rest.starts_with("./") || rest.starts_with("../")) {
    const std::size_t length = rest.find('/') + 1;
    start += rest.substr(0, length);
    rest.remove_prefix(length);
  }
  std::string whole = "unix:" + normal_path(start);
  if (!whole.ends_with('/')) whole += '/';
  whole += rest;
  TRY_STATUS(check_address(whole));
  return whole;
}

std::string join_address(const std::string& host, const std::string& port) {
  const bool is_v6 = host.contains(':');
  return is_v6 ? absl::StrCat("[", host, "]:", port) : absl::StrCat(host, ":", port);
}

bool knows_host(std::string_view address) {
  const Result<Place> place = parse_address(address);
  if (!place || !place->unix_path.empty()) return place.has_value();
  asio::io_context context;
  asio::error_code error;
  const auto found = asio::ip::tcp::resolver(context).resolve(place->host, place->port, error);
  return !error && !found.empty();
}

}  // namespace plumeria::os
