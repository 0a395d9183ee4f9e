// A small read-only HTTP server on libmicrohttpd, for the metrics and the dashboard. It answers GET
// and HEAD, one request for each connection.
//
// Strangers  Nobody is authenticated, so what a client can take from the process is bounded: one
//            thread without raised priority, and a fixed number of connections of a fixed size. A
//            new connection displaces the oldest, so that idle ones keep nobody out. No request
//            body is read, and nothing is logged.
// Threads    The handler runs on the server's thread, one request at a time. That thread receives
//            no signals. It does not survive a fork, so a daemon starts its server afterwards.
// Errors     start() names the address. Errc::in_use: the port is taken.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/result.h"

namespace plumeria::os {

struct HttpResponse {
  static constexpr unsigned ok = 200, forbidden = 403, not_found = 404, method_not_allowed = 405,
                            unavailable = 503;

  unsigned status = ok;
  std::string body;
  std::string content_type = "text/plain; charset=utf-8";
};

struct HttpOptions {
  std::string address;  // HOST:PORT or [V6]:PORT; port 0 takes a free one
  std::vector<std::pair<std::string, std::string>> headers;  // of every response
  // On loopback, refuse a request whose Host is a name other than localhost and the one in
  // `address`. Otherwise any web site could read the responses through its visitor's browser, by
  // making its own name resolve to 127.0.0.1 (DNS rebinding).
  bool checks_host = false;
};

// Errc::invalid unless `address` has a host and a port.
Status check_http_address(std::string_view address);

class HttpServer {
 public:
  static constexpr std::size_t connections_max = 64;

  // `path` is without the query.
  using Handler = std::function<HttpResponse(std::string_view path)>;
  static Result<std::unique_ptr<HttpServer>> start(HttpOptions options, Handler handler);
  // Waits for a running handler, and closes the port.
  ~HttpServer();

  // The address at which the server listens, with a numeric host and the actual port.
  const std::string& address() const;
  bool is_on_loopback() const;

 private:
  struct State;
  explicit HttpServer(std::unique_ptr<State> state);

  const std::unique_ptr<State> state_;
};

}  // namespace plumeria::os
