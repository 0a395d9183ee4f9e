// Which peers may connect, and which errors the others get.
#include "runtime/os/net/tls.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <functional>
#include <mutex>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/asio_transport.h"
#include "runtime/os/net/certificates.h"
#include "runtime/os/net/pem.h"

namespace plumeria::os::tls_test {
namespace {

using net::Channel;
using net::PeerId;
using testing::ElementsAre;
using testing::HasSubstr;

std::mutex log_mutex;
std::vector<std::string> warnings;
void keep_warning(Severity severity, std::string_view text) {
  const std::lock_guard lock(log_mutex);
  if (severity >= Severity::warning) warnings.emplace_back(text);
}

class TlsTest : public testing::Test {
 protected:
  TlsTest() {
    std::string pattern = testing::TempDir() + "plumeria-tls-XXXXXX";
    directory = ::mkdtemp(pattern.data());
    previous = set_log_sink(keep_warning);
    warnings.clear();
    EXPECT_TRUE(make_authority(directory + "/ca", 10).has_value());
    server_identity = issue("server", {"127.0.0.1", "localhost"});
  }
  ~TlsTest() override {
    set_log_sink(previous);
    std::filesystem::remove_all(directory);
  }

  std::shared_ptr<const TlsIdentity> issue(const std::string& name,
                                           const std::vector<std::string>& names, int days = 10,
                                           const std::string& authority = "ca") {
    const std::string to = directory + "/" + name;
    const Authority issuer = read_authority(directory + "/" + authority).value();
    const Status issued =
        write_credentials(issue_credentials(issuer, name, names, days).value(), to);
    EXPECT_TRUE(issued.has_value()) << (issued ? "" : issued.error().message());
    return *TlsIdentity::load(to);
  }

  // Talks to an echo server. Returns its last reply, or the reason why the client is not connected.
  std::string talk(std::shared_ptr<const TlsIdentity> client_identity, std::size_t size = 5) {
    AsioTransport server(executor, random, {.tls = server_identity});
    AsioTransport client(executor, random,
                         {.retry_min = 1h, .retry_max = 1h, .tls = client_identity});
    std::string heard;
    server.on_message(Channel::disk, [&](PeerId from, ByteView message) {
      server.send(from, Channel::disk, to_bytes(message), {});
    });
    client.on_message(Channel::disk, [&](PeerId, ByteView message) {
      heard = as_text(message);
      executor.stop();
    });
    client.on_connection(Channel::disk, [&](PeerId peer, bool connected) {
      if (connected) client.send(peer, Channel::disk, Bytes(size, std::byte{'x'}), {});
    });
    const PeerId peer = client.connect(*server.listen("127.0.0.1:0"));
    watch(client, peer);
    executor.run();
    executor.cancel(timer);
    return heard.empty() ? client.last_error(peer) : heard;
  }

  void watch(const AsioTransport& client, PeerId peer) {
    timer = executor.at(executor.now() + 1ms, [&, peer] {
      if (!client.last_error(peer).empty()) return executor.stop();
      watch(client, peer);
    });
  }

  std::shared_ptr<const TlsIdentity> issue_as(PeerRole role, const std::string& name,
                                              const std::vector<std::string>& names = {}) {
    const Authority issuer = read_authority(directory + "/ca").value();
    return TlsIdentity::of(issue_credentials(issuer, name, names, 10, role).value()).value();
  }

  bool run_until(const std::function<bool()>& done) {
    const TimePoint end = executor.now() + 60s;
    while (!done() && executor.now() < end) {
      executor.at(executor.now() + 1ms, [this] { executor.stop(); });
      executor.run();
    }
    return done();
  }

  std::string directory;
  LogSink previous{};
  RealExecutor executor;
  RealRandom random;
  TimerId timer{};
  std::shared_ptr<const TlsIdentity> server_identity;
};

TEST_F(TlsTest, MachinesOfOneAuthorityTalk) {
  const auto client = issue("client", {});
  EXPECT_EQ(talk(client), "xxxxx");
  EXPECT_EQ(talk(client, net::message_size_max), std::string(net::message_size_max, 'x'));
  EXPECT_THAT(warnings, ElementsAre());
}

TEST_F(TlsTest, IdentitiesInMemoryAdmitOnlyTheirOwnAuthority) {
  const auto in_memory = [](const Authority& authority, const std::vector<std::string>& names) {
    return TlsIdentity::of(issue_credentials(authority, "process", names, 10).value()).value();
  };
  const Authority ours = new_authority(10);
  server_identity = in_memory(ours, {"127.0.0.1"});
  EXPECT_THAT(talk(in_memory(new_authority(10), {})), HasSubstr("TLS: "));
  EXPECT_NE(talk(nullptr), "xxxxx");
  // After these failures an identity with a directory would read that again.
  EXPECT_EQ(talk(in_memory(ours, {})), "xxxxx");
}

TEST_F(TlsTest, TheAuthorityOfReadersMakesClientsButNoServers) {
  const Authority writer = derive_authority("w", "one"), readers = derive_authority("r", "two");
  const auto of = [&](const Authority& issuer) {
    Credentials credentials = issue_credentials(issuer, "x", {"127.0.0.1"}, std::nullopt).value();
    credentials.authority = writer.certificate;
    return TlsIdentity::of(credentials, readers.certificate).value();
  };
  server_identity = of(readers);
  EXPECT_THAT(talk(of(writer)), HasSubstr("purpose"));
  const auto server = of(writer);
  server_identity = server;
  EXPECT_EQ(talk(of(readers)), "xxxxx");

  const Authority rotated = derive_authority("w", "three");
  EXPECT_THAT(talk(of(rotated)), HasSubstr("TLS: "));
  server->trust(writer.certificate + rotated.certificate);
  EXPECT_EQ(talk(of(rotated)), "xxxxx");
  EXPECT_EQ(talk(of(writer)), "xxxxx");
  EXPECT_EQ(derive_authority("w", "one").certificate, writer.certificate);
}

TEST_F(TlsTest, APayloadComesInItsOwnBufferOnceThePeerHasSentHalfAsMuch) {
  for (const auto& identity : {server_identity, std::shared_ptr<const TlsIdentity>()}) {
    AsioTransport server(executor, random, {.tls = identity});
    AsioTransport client(executor, random, {.tls = identity});
    std::vector<std::string> sent, heard;
    std::vector<std::size_t> apart;
    server.on_split_message(Channel::disk, [&](PeerId, ByteView head, Bytes payload) {
      heard.emplace_back(as_text(head)).append(as_text(payload));
      apart.push_back(payload.size());
      recycle(std::move(payload));
      if (heard.size() == sent.size()) executor.stop();
    });
    client.on_connection(Channel::disk, [&](PeerId peer, bool) {
      for (const std::size_t size : {300'000, 500'000, 3, 499'999, 2'000'000}) {
        std::string payload(size, 'x');
        for (std::size_t i = 0; i < size; i += 97) payload[i] = static_cast<char>(i + size);
        client.send(peer, Channel::disk, to_bytes(as_bytes("head")),
                    SharedBytes::copy_of(as_bytes(payload)));
        sent.push_back("head" + payload);
      }
    });
    client.connect(*server.listen("127.0.0.1:0"));
    timer = executor.at(executor.now() + 60s, [this] { executor.stop(); });
    executor.run();
    executor.cancel(timer);
    EXPECT_TRUE(heard == sent);
    EXPECT_THAT(apart, ElementsAre(0, 500'000, 0, 499'999, 0));
  }
}

TEST_F(TlsTest, QuestionsThatWaitedForABacklogAreAllAnswered) {
  constexpr int questions = 20;
  AsioTransport server(executor, random, {.tls = server_identity});
  AsioTransport client(executor, random, {.tls = issue("client", {})});
  server.on_message(Channel::lock, [&](PeerId from, ByteView) {
    EXPECT_LE(server.queued(from), 1u << 20);
    server.send(from, Channel::lock, Bytes(600'000), {});
  });
  int answers = 0;
  client.on_message(Channel::lock, [&](PeerId, ByteView) {
    if (++answers == questions) executor.stop();
  });
  client.on_connection(Channel::lock, [&](PeerId peer, bool) {
    for (int i = 0; i < questions; ++i) client.send(peer, Channel::lock, Bytes(10), {});
  });
  client.connect(*server.listen("127.0.0.1:0"));
  timer = executor.at(executor.now() + 60s, [this] { executor.stop(); });
  executor.run();
  executor.cancel(timer);
  EXPECT_EQ(answers, questions);
}

// Both ends are in this process, so each tells its side.
TEST_F(TlsTest, OthersGetAClosedConnectionAndALineInTheLog) {
  EXPECT_TRUE(make_authority(directory + "/foreign", 10).has_value());
  const struct {
    std::shared_ptr<const TlsIdentity> client;
    const char* line;
  } rows[] = {
      {nullptr, "TLS: wrong version number"},
      {issue("late", {}, -1), "TLS: the client's certificate (late) has expired"},
  };
  for (const auto& row : rows) {
    warnings.clear();
    EXPECT_NE(talk(row.client), "xxxxx") << row.line;
    int lines = 0;
    for (const std::string& line : warnings) lines += absl::StrContains(line, row.line) ? 1 : 0;
    EXPECT_EQ(lines, 1) << absl::StrCat(row.line, ": ", warnings.size(), " lines, first ",
                                        warnings.empty() ? "" : warnings[0]);
  }
  EXPECT_THAT(talk(issue("stranger", {}, 10, "foreign")), HasSubstr("TLS: "));
}

TEST_F(TlsTest, TlsOnOneSideOnlyIsReported) {
  EXPECT_THAT(talk(nullptr), HasSubstr("speaks TLS, and this side has no certificate"));
  server_identity = nullptr;
  EXPECT_THAT(talk(issue("client", {})), HasSubstr("speaks without TLS"));
}

TEST_F(TlsTest, ACertificateWithoutARoleMakesNeitherAClientNorAServer) {
  const Authority issuer = read_authority(directory + "/ca").value();
  Credentials printer = issue_credentials(issuer, "printer", {"127.0.0.1"}, 10).value();
  const Certificate certificate = certificate_in(printer.certificate);
  X509_NAME* const subject = ::X509_get_subject_name(certificate.get());
  const int unit = ::X509_NAME_get_index_by_NID(subject, NID_organizationalUnitName, -1);
  ::X509_NAME_ENTRY_free(::X509_NAME_delete_entry(subject, unit));
  ASSERT_GT(::X509_sign(certificate.get(), key_in(issuer.key).get(), ::EVP_sha256()), 0);
  const Buffer buffer(::BIO_new(::BIO_s_mem()));
  ASSERT_EQ(::PEM_write_bio_X509(buffer.get(), certificate.get()), 1);
  const char* text = nullptr;
  const long size = ::BIO_get_mem_data(buffer.get(), &text);
  printer.certificate.assign(text, static_cast<std::size_t>(size));
  const auto identity = TlsIdentity::of(printer).value();

  EXPECT_THAT(talk(identity), HasSubstr("this machine's certificate names no role"));
  EXPECT_THAT(warnings, testing::Contains(HasSubstr("the certificate of printer names no role")));
  EXPECT_FALSE(identity->may_serve(""));
  server_identity = identity;
  EXPECT_THAT(talk(issue("client", {})), HasSubstr("the certificate of printer names no role"));
}

TEST_F(TlsTest, AClientKnowsItsServer) {
  const auto client = issue("client", {});
  server_identity = issue("elsewhere", {"192.0.2.1", "elsewhere.example"});
  EXPECT_THAT(talk(client), HasSubstr("TLS: IP address mismatch"));
  server_identity = issue("another client", {});
  EXPECT_THAT(talk(client), HasSubstr("TLS: "));
}

TEST_F(TlsTest, AServerDoesNotGiveItsCertificateUpForOneThatNobodyWouldTake) {
  const auto client = issue("client", {});
  const struct {
    std::vector<std::string> names;
    int days;
    const char* line;
  } rows[] = {{{}, 10, "is not one of a server"}, {{"127.0.0.1"}, -1, "has expired"}};
  for (const auto& row : rows) {
    std::filesystem::remove_all(directory + "/server");
    server_identity = issue("server", {"127.0.0.1"});
    std::filesystem::remove_all(directory + "/server");
    issue("server", row.names, row.days);
    EXPECT_NE(talk(nullptr), "xxxxx");  // After that the directory is read again.
    EXPECT_EQ(talk(client), "xxxxx");
    EXPECT_THAT(warnings, testing::Contains(HasSubstr(row.line)));
  }
}

TEST_F(TlsTest, APeerHasTheRoleOfItsCertificateAndKeepsItsPrincipalWhenThatIsRenewed) {
  AsioTransport server(executor, random, {.tls = server_identity});
  const std::string address = server.listen("127.0.0.1:0").value();
  const auto identify = [&](PeerRole role, const std::string& name) {
    Identity seen;
    server.on_connection(Channel::disk, [&](PeerId peer, bool connected) {
      if (connected) seen = server.identity(peer);
    });
    const auto shown = issue_as(role, name);
    AsioTransport client(executor, random, {.tls = shown});
    client.connect(address);
    EXPECT_TRUE(run_until([&] { return seen.role != PeerRole::none; }));
    server.on_connection(Channel::disk, {});
    EXPECT_EQ(seen.role, role);
    EXPECT_EQ(seen.certificate, shown->facts().id);
    return seen;
  };
  const Identity first = identify(PeerRole::read_only, "node7");
  const Identity renewed = identify(PeerRole::read_only, "node7");
  EXPECT_NE(renewed.certificate, first.certificate);
  EXPECT_EQ(renewed.principal, first.principal);
  EXPECT_NE(identify(PeerRole::read_only, "node8").principal, first.principal);
  EXPECT_NE(identify(PeerRole::read_write, "node7").principal, first.principal);
}

TEST_F(TlsTest, OnlyAnAdministratorCanBeAServer) {
  server_identity = issue_as(PeerRole::read_write, "server", {"127.0.0.1"});
  EXPECT_FALSE(server_identity->may_serve(""));
  EXPECT_THAT(talk(issue("client", {})), HasSubstr("TLS: "));
}

TEST_F(TlsTest, ARevokedClientGetsWhatWasQueuedAndThenLearnsWhyItIsRefused) {
  const auto revoked = issue("revoked", {});
  AsioTransport server(executor, random, {.tls = server_identity});
  AsioTransport client(executor, random, {.retry_min = 1ms, .tls = revoked});
  AsioTransport other(executor, random, {.retry_min = 1h, .tls = issue("other", {})});
  const std::string address = server.listen("127.0.0.1:0").value();
  std::vector<PeerId> accepted;
  server.on_connection(Channel::lock, [&](PeerId peer, bool connected) {
    if (connected) accepted.push_back(peer);
  });
  int heard = 0;
  client.on_message(Channel::lock, [&](PeerId, ByteView) { ++heard; });
  const PeerId of_client = client.connect(address), of_other = other.connect(address);
  ASSERT_TRUE(run_until([&] { return accepted.size() == 2; }));
  for (const PeerId peer : accepted) server.send(peer, Channel::lock, Bytes(10), {});
  server.set_revoked({revoked->facts().id});
  ASSERT_TRUE(run_until([&] { return client.is_revoked_at(of_client); }));
  EXPECT_EQ(heard, 1);
  EXPECT_THAT(client.last_error(of_client), HasSubstr("has been revoked"));
  EXPECT_EQ(accepted.size(), 2u);
  EXPECT_EQ(other.contact(of_other), AsioTransport::Contact::standing);
}

TEST_F(TlsTest, AReadOnlyMachineCannotTakeAllConnections) {
  AsioTransport server(executor, random, {.connections_max = 8, .tls = server_identity});
  const std::string address = server.listen("127.0.0.1:0").value();
  AsioTransport reader(executor, random,
                       {.retry_min = 1h, .tls = issue_as(PeerRole::read_only, "reader")});
  int accepted = 0;
  server.on_connection(Channel::lock, [&](PeerId, bool connected) { accepted += connected; });
  for (int i = 1; i <= 8; ++i) {
    const PeerId peer = reader.connect(address);
    ASSERT_TRUE(run_until([&] { return accepted == i || !reader.last_error(peer).empty(); }));
  }
  EXPECT_EQ(accepted, 2);
  AsioTransport other(executor, random, {.tls = issue_as(PeerRole::read_only, "other")});
  other.connect(address);
  EXPECT_TRUE(run_until([&] { return accepted == 3; }));
}

TEST_F(TlsTest, NobodyListensInTheClearByMistake) {
  AsioTransport plain(executor, random, {});
  const auto refused = plain.listen("0.0.0.0:0");
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, Errc::not_permitted);
  EXPECT_TRUE(plain.listen("localhost:0").has_value());
  AsioTransport insists(executor, random, {.listens_in_the_clear = true});
  EXPECT_TRUE(insists.listen("0.0.0.0:0").has_value());
  AsioTransport encrypted(executor, random, {.tls = server_identity});
  EXPECT_TRUE(encrypted.listen("0.0.0.0:0").has_value());
}

TEST_F(TlsTest, MistakesAreNamed) {
  const auto none = TlsIdentity::load(directory + "/none");
  ASSERT_FALSE(none.has_value());
  EXPECT_THAT(none.error().message(), HasSubstr("none/ca.crt"));
  EXPECT_EQ(make_authority(directory + "/ca", 10).error().code, Errc::exist);
  EXPECT_EQ(issue_credentials(new_authority(10), "x", {"a,b"}, 10).error().code, Errc::invalid);
  EXPECT_EQ(issue_credentials({"no certificate", "no key"}, "x", {}, 10).error().code,
            Errc::corrupt);
  EXPECT_EQ(TlsIdentity::of({}).error().code, Errc::invalid);
}

}  // namespace
}  // namespace plumeria::os::tls_test
