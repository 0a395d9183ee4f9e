#include "runtime/os/http/http_server.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <arpa/inet.h>
#include <fcntl.h>
#include <microhttpd.h>
#include <netdb.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>
#include <deque>

#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/library_threads.h"
#include "runtime/os/net/address.h"

namespace plumeria::os {
namespace {

constexpr unsigned idle_seconds_max = 10;
// A request with its headers must fit. Browsers send the cookies of all servers on one host.
constexpr std::size_t connection_memory = 64u << 10;

struct HttpListener {
  FileDescriptor socket;
  std::string host, port;  // in numbers
};

Error cannot_listen(const std::string& address, int error_number) {
  const Errc code = error_number == EADDRINUSE      ? Errc::in_use
                    : error_number == EADDRNOTAVAIL ? Errc::invalid
                    : error_number == EACCES        ? Errc::access
                                                    : Errc::io;
  const char* const why = error_number == EADDRNOTAVAIL ? "it is no address of this machine"
                          : error_number == EADDRINUSE  ? "the port is in use; choose another"
                                                        : std::strerror(error_number);
  return fail_because(code, absl::StrCat("cannot listen at ", address, ": ", why)).error();
}

// Returns 0 or an errno.
int listen_at(const addrinfo& endpoint, HttpListener& listener) {
  const int fd = ::socket(endpoint.ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return errno;
  listener.socket = FileDescriptor(fd);
  const int yes = 1;
  sockaddr_storage bound{};
  sockaddr* const name = reinterpret_cast<sockaddr*>(&bound);
  socklen_t size = sizeof bound;
  if (::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) != 0 ||
      ::bind(fd, endpoint.ai_addr, endpoint.ai_addrlen) != 0 || ::listen(fd, SOMAXCONN) != 0 ||
      ::getsockname(fd, name, &size) != 0) {
    return errno;
  }
  char host[NI_MAXHOST], port[NI_MAXSERV];
  constexpr int in_numbers = NI_NUMERICHOST | NI_NUMERICSERV;
  if (::getnameinfo(name, size, host, sizeof host, port, sizeof port, in_numbers) != 0) return EIO;
  listener.host = host;
  listener.port = port;
  return 0;
}

// Listens at the first address of the host that is one of this machine.
Result<HttpListener> listen_at(const Place& place) {
  const std::string address = join_address(place.host, place.port);
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICSERV;
  addrinfo* found = nullptr;
  if (const int error = ::getaddrinfo(place.host.c_str(), place.port.c_str(), &hints, &found)) {
    return fail(Errc::invalid,
                absl::StrCat("cannot listen at ", address, ": ", ::gai_strerror(error)));
  }
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owner(found, ::freeaddrinfo);
  int error_number = EADDRNOTAVAIL;
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    HttpListener listener;
    error_number = listen_at(*one, listener);
    if (error_number == 0) return listener;
    if (error_number == EADDRINUSE) break;
  }
  return fail(cannot_listen(address, error_number));
}

bool is_loopback_host(std::string_view numeric) {
  return numeric.starts_with("127.") || numeric.starts_with("::ffff:127.") || numeric == "::1";
}

bool is_numeric_host(const std::string& host) {
  in6_addr parsed;
  return ::inet_pton(AF_INET, host.c_str(), &parsed) == 1 ||
         ::inet_pton(AF_INET6, host.c_str(), &parsed) == 1;
}

// A daemon runs at a raised priority, which a stranger's requests must not share. On Linux the nice
// level belongs to the thread.
void drop_raised_priority() {
  if (::getpriority(PRIO_PROCESS, 0) < 0) (void)::setpriority(PRIO_PROCESS, 0, 0);
}

}  // namespace

struct HttpServer::State {
  void start_daemon(int listener);
  bool accepts_host(const char* header) const;
  HttpResponse respond(MHD_Connection* connection, std::string_view method, const char* path) const;
  MHD_Result send(MHD_Connection* connection, HttpResponse response) const;
  void connection_changed(MHD_Connection* connection, MHD_ConnectionNotificationCode change);

  HttpOptions options;
  Handler handler;
  std::string named_host, address;
  bool is_on_loopback = false;
  std::deque<MHD_Connection*> connections;  // the oldest first; only for the server's thread
  MHD_Daemon* daemon = nullptr;
};

void HttpServer::State::start_daemon(int listener) {
  // A response to the first call makes the library skip a body and close the connection.
  const MHD_AccessHandlerCallback on_request =
      [](void* self, MHD_Connection* connection, const char* path, const char* method,
         const char* /*version*/, const char* /*body*/, std::size_t* /*body_size*/, void**) {
        const State& state = *static_cast<const State*>(self);
        return state.send(connection, state.respond(connection, method, path));
      };
  const MHD_NotifyConnectionCallback on_connection =
      [](void* self, MHD_Connection* connection, void**, MHD_ConnectionNotificationCode change) {
        static_cast<State*>(self)->connection_changed(connection, change);
      };
  // The library's own limit also counts displaced connections that it has not closed yet.
  const unsigned library_limit = 2 * connections_max;
  // clang-format off
  daemon = ::MHD_start_daemon(
      static_cast<unsigned>(MHD_USE_EPOLL_INTERNAL_THREAD | MHD_USE_ITC), /*port=*/0,
      /*accept policy*/ nullptr, nullptr, on_request, this,
      MHD_OPTION_LISTEN_SOCKET, listener,
      MHD_OPTION_NOTIFY_CONNECTION, on_connection, this,
      MHD_OPTION_CONNECTION_LIMIT, library_limit,
      MHD_OPTION_CONNECTION_MEMORY_LIMIT, connection_memory,
      MHD_OPTION_CONNECTION_TIMEOUT, idle_seconds_max,
      MHD_OPTION_END);
  // clang-format on
}

bool HttpServer::State::accepts_host(const char* header) const {
  // Every browser sends the header.
  if (!options.checks_host || !is_on_loopback || header == nullptr) return true;
  const Result<Place> place = parse_address(header);
  return place &&
         (is_numeric_host(place->host) || absl::EqualsIgnoreCase(place->host, "localhost") ||
          absl::EqualsIgnoreCase(place->host, named_host));
}

HttpResponse HttpServer::State::respond(MHD_Connection* connection, std::string_view method,
                                        const char* path) const {
  if (!accepts_host(::MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Host"))) {
    return {HttpResponse::forbidden, "This server answers only as localhost, or by its address.\n"};
  }
  if (method != "GET" && method != "HEAD") {
    return {HttpResponse::method_not_allowed, "Nothing can be changed here.\n"};
  }
  return handler(path);
}

MHD_Result HttpServer::State::send(MHD_Connection* connection, HttpResponse response) const {
  MHD_Response* const made = ::MHD_create_response_from_buffer(
      response.body.size(), response.body.data(), MHD_RESPMEM_MUST_COPY);
  if (made == nullptr) return MHD_NO;
  bool is_complete = true;
  const auto add = [made, &is_complete](const std::string& name, const std::string& value) {
    is_complete &= ::MHD_add_response_header(made, name.c_str(), value.c_str()) == MHD_YES;
  };
  add("Content-Type", response.content_type);
  add("X-Content-Type-Options", "nosniff");
  add("Cache-Control", "no-store");
  if (response.status == HttpResponse::method_not_allowed) add("Allow", "GET, HEAD");
  for (const auto& [name, value] : options.headers) add(name, value);
  const MHD_Result queued =
      is_complete ? ::MHD_queue_response(connection, response.status, made) : MHD_NO;
  ::MHD_destroy_response(made);
  return queued;
}

void HttpServer::State::connection_changed(MHD_Connection* connection,
                                           MHD_ConnectionNotificationCode change) {
  if (change == MHD_CONNECTION_NOTIFY_CLOSED) {
    std::erase(connections, connection);
    return;
  }
  connections.push_back(connection);
  if (connections.size() <= connections_max) return;
  const MHD_ConnectionInfo* const oldest =
      ::MHD_get_connection_info(connections.front(), MHD_CONNECTION_INFO_CONNECTION_FD);
  if (oldest != nullptr) ::shutdown(oldest->connect_fd, SHUT_RDWR);  // The library closes it.
  connections.pop_front();
}

Status check_http_address(std::string_view address) {
  const Result<Place> place = parse_address(address);
  // parse_address() would fill in the port of `plumeria serve`.
  if (place && place->unix_path.empty() && join_address(place->host, place->port) == address) {
    return {};
  }
  return fail(
      Errc::invalid,
      absl::StrCat("\"", std::string(address),
                   "\" is not ADDR:PORT (such as 127.0.0.1:9411, 0.0.0.0:9411 or [::]:9411)"));
}

Result<std::unique_ptr<HttpServer>> HttpServer::start(HttpOptions options, Handler handler) {
  TRY_STATUS(check_http_address(options.address));
  TRY(const Place place, parse_address(options.address));
  TRY(const HttpListener listener, listen_at(place));
  auto state = std::make_unique<State>();
  state->options = std::move(options);
  state->handler = std::move(handler);
  state->named_host = place.host;
  state->address = join_address(listener.host, listener.port);
  state->is_on_loopback = is_loopback_host(listener.host);
  const int for_library = ::fcntl(listener.socket.get(), F_DUPFD_CLOEXEC, 0);
  if (for_library < 0) return fail(cannot_listen(state->address, errno));
  // The library's thread inherits the signal mask and the priority of the thread that starts it.
  thread_without_signals([&state, for_library] {
    drop_raised_priority();
    state->start_daemon(for_library);
  }).join();
  if (state->daemon == nullptr) {
    return fail_because(Errc::io, "cannot start an HTTP server at " + state->address);
  }
  return std::unique_ptr<HttpServer>(new HttpServer(std::move(state)));
}

HttpServer::HttpServer(std::unique_ptr<State> state) : state_(std::move(state)) {}

HttpServer::~HttpServer() { ::MHD_stop_daemon(state_->daemon); }

const std::string& HttpServer::address() const { return state_->address; }

bool HttpServer::is_on_loopback() const { return state_->is_on_loopback; }

}  // namespace plumeria::os
