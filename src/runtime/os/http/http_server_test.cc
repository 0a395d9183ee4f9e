#include "runtime/os/http/http_server.h"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <sys/socket.h>
#include <unistd.h>

#include "runtime/base/check.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/net/address.h"

namespace plumeria::os {
namespace {

using testing::AllOf;
using testing::EndsWith;
using testing::HasSubstr;
using testing::StartsWith;

Result<std::unique_ptr<HttpServer>> start_echo(HttpOptions options) {
  return HttpServer::start(std::move(options), [](std::string_view path) {
    return HttpResponse{.body = "asked for " + std::string(path)};
  });
}

FileDescriptor connect_to(const HttpServer& server) {
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  to.sin_port = htons(std::stoi(parse_address(server.address())->port));
  FileDescriptor connection(::socket(AF_INET, SOCK_STREAM, 0));
  CHECK(::connect(connection.get(), reinterpret_cast<sockaddr*>(&to), sizeof to) == 0);
  return connection;
}

// Returns all that the server sends until it closes the connection.
std::string response_to(const HttpServer& server, const std::string& request) {
  const FileDescriptor connection = connect_to(server);
  (void)::send(connection.get(), request.data(), request.size(), MSG_NOSIGNAL);
  std::string response;
  char buffer[4096];
  for (ssize_t got; (got = ::read(connection.get(), buffer, sizeof buffer)) > 0;) {
    response.append(buffer, static_cast<std::size_t>(got));
  }
  return response;
}

std::string request_with_host(const std::string& host) {
  return "GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n";
}

TEST(HttpServer, AnswersWithItsHeadersAndClosesTheConnection) {
  const auto server = start_echo({.address = "127.0.0.1:0", .headers = {{"X-Kind", "test"}}});
  ASSERT_TRUE(server);
  EXPECT_THAT(response_to(**server, "GET /a?b HTTP/1.1\r\nHost: any.example\r\n\r\n"),
              AllOf(StartsWith("HTTP/1.1 200"), HasSubstr("\r\nX-Kind: test\r\n"),
                    EndsWith("\r\n\r\nasked for /a")));
  EXPECT_THAT(response_to(**server, "HEAD / HTTP/1.1\r\nHost: h\r\n\r\n"),
              AllOf(StartsWith("HTTP/1.1 200"), EndsWith("\r\n\r\n")));
}

TEST(HttpServer, RefusesOtherMethodsWithoutWaitingForTheirBody) {
  const auto server = start_echo({.address = "127.0.0.1:0"});
  ASSERT_TRUE(server);
  EXPECT_THAT(
      response_to(**server, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000000000\r\n\r\n"),
      StartsWith("HTTP/1.1 405"));
}

TEST(HttpServer, RefusesForeignHostNamesOnLoopback) {
  const auto server = start_echo({.address = "127.0.0.1:0", .checks_host = true});
  ASSERT_TRUE(server);
  for (const char* host : {"localhost", "LocalHost:8080", "127.0.0.1:1", "[::1]:80"}) {
    EXPECT_THAT(response_to(**server, request_with_host(host)), StartsWith("HTTP/1.1 200")) << host;
  }
  for (const char* host : {"evil.example:80", "localhost.evil.example", "127.0.0.1.evil.example",
                           "unix:localhost", ""}) {
    EXPECT_THAT(response_to(**server, request_with_host(host)), StartsWith("HTTP/1.1 403")) << host;
  }
}

TEST(HttpServer, IdleConnectionsAreDisplacedAndKeepNobodyOut) {
  const auto server = start_echo({.address = "127.0.0.1:0"});
  ASSERT_TRUE(server);
  std::vector<FileDescriptor> idle;
  while (idle.size() < 4 * HttpServer::connections_max) idle.push_back(connect_to(**server));
  EXPECT_THAT(response_to(**server, request_with_host("a")), StartsWith("HTTP/1.1 200"));
  // The oldest ones are closed, and not by the timeout, because the newest is still open.
  char byte = 0;
  EXPECT_EQ(::recv(idle[2 * HttpServer::connections_max].get(), &byte, 1, 0), 0);
  EXPECT_EQ(::recv(idle.back().get(), &byte, 1, MSG_DONTWAIT), -1);
}

TEST(HttpServer, APortInUseIsNamedAndIsFreeAgainAfterwards) {
  auto first = start_echo({.address = "127.0.0.1:0"});
  ASSERT_TRUE(first);
  const std::string address = (*first)->address();
  (void)response_to(**first, request_with_host("a"));
  const auto second = start_echo({.address = address});
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, Errc::in_use);
  EXPECT_THAT(second.error().message(), HasSubstr(address));
  first->reset();
  EXPECT_TRUE(start_echo({.address = address}));
}

TEST(HttpServer, AnAddressNeedsAHostAndAPort) {
  for (const char* address : {"localhost:1", "0.0.0.0:0", "[::]:9411"}) {
    EXPECT_TRUE(check_http_address(address)) << address;
  }
  for (const char* address : {"", "9411", ":9411", "localhost", "::1", "a:65536", "unix:/run/x"}) {
    EXPECT_FALSE(check_http_address(address)) << address;
  }
}

}  // namespace
}  // namespace plumeria::os
