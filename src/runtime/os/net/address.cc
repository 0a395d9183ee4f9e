#include "runtime/os/net/address.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <sys/un.h>

#include <algorithm>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>

namespace plumeria::os {

Result<Place> parse_address(std::string_view address) {
  Place place;
  std::string_view text = address;
  const auto wrong = [&] {
    return fail(Errc::invalid, absl::StrCat("invalid address `", std::string(address),
                                            "` (expected HOST:PORT, [IPV6]:PORT or unix:PATH)"));
  };
  if (text.starts_with("unix:")) {
    place.unix_path = text.substr(5);
    if (place.unix_path.empty() || place.unix_path.size() >= sizeof(sockaddr_un::sun_path)) {
      return wrong();
    }
    return place;
  }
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

std::string join_address(const std::string& host, const std::string& port) {
  const bool is_v6 = host.find(':') != std::string::npos;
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
