// The parts of the program that need neither a kernel nor a second process.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <thread>

#include "access/runtime.h"
#include "admin/server.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "lock/view.h"

namespace plumeria::cli {
namespace {

using testing::HasSubstr;

class CliTest : public testing::Test {
 protected:
  CliTest() {
    std::string pattern = testing::TempDir() + "plumeria-cli-XXXXXX";
    directory = ::mkdtemp(pattern.data());
  }
  ~CliTest() override { std::filesystem::remove_all(directory); }

  std::string directory;
};

TEST_F(CliTest, AnExistingDirectoryIsAStoreAndTheRestAnAddress) {
  const auto store = resolve(directory);
  ASSERT_TRUE(store);
  EXPECT_EQ(store->kind, Target::Kind::directory);
  EXPECT_EQ(store->text, std::filesystem::canonical(directory));

  for (const char* address :
       {"127.0.0.1:7411", "host:1", "localhost", "[::1]:7411", "unix:/run/x.sock"}) {
    const auto target = resolve(address);
    ASSERT_TRUE(target) << address;
    EXPECT_EQ(target->kind, Target::Kind::server);
    EXPECT_EQ(target->text, address);
  }
  const auto unknown = resolve("host.invalid");
  ASSERT_FALSE(unknown);
  EXPECT_THAT(unknown.error().message(),
              HasSubstr("cannot find host host.invalid, and there is no directory"));
  for (const std::string& wrong : {directory + "/missing", std::string("./missing")}) {
    const auto target = resolve(wrong);
    ASSERT_FALSE(target);
    EXPECT_THAT(target.error().message(), HasSubstr("mkfs makes a store"));
  }
}

TEST(Durations, TakeUnitsAndAreSecondsWithoutOne) {
  const std::pair<std::string, Duration> rows[] = {
      {"3", 3s},     {"0.25", 250ms}, {"1.001", 1001ms}, {"3s", 3s}, {"500ms", 500ms},
      {"1.5m", 90s}, {"2min", 120s},  {"1m30s", 90s},    {"2h", 2h}, {"1d", 24h}};
  for (auto [text, expected] : rows) {
    ASSERT_EQ(seconds_between(0, 86400)(text), "");
    EXPECT_EQ(duration_of(std::stod(text)), expected) << text;
  }
}

TEST(Durations, AreRefusedIfMalformedOrOutOfRange) {
  for (std::string text : {"", "s", "3x", "3S", "1m30", "1..5s", "-3s", "3 s", "3sm"}) {
    EXPECT_THAT(seconds_between(0, 86400)(text), HasSubstr("is not a duration")) << text;
  }
  for (std::string text : {"999ms", "61m", "-1", "nan", "inf"}) {
    EXPECT_THAT(seconds_between(1, 3600)(text), HasSubstr("between 1 and 3600 seconds")) << text;
  }
}

TEST_F(CliTest, AUrlIsAStoreOnAPoolOrAMistakeButNeverAnAddress) {
  const auto target = resolve("rados://pool/home");
  ASSERT_TRUE(target);
  EXPECT_EQ(target->kind, Target::Kind::pool);
  EXPECT_EQ(target->text, "rados://pool/home");
  for (const char* wrong : {"rados://pool", "rados:pool/home", "rados:///home"}) {
    const auto refused = resolve(wrong);
    ASSERT_FALSE(refused) << wrong;
    EXPECT_THAT(refused.error().message(), HasSubstr("rados://POOL/NAME"));
  }
}

TEST_F(CliTest, AFileIsNoDirectory) {
  std::ofstream(directory + "/file") << "x";
  const auto path = directory_path(directory + "/file");
  ASSERT_FALSE(path);
  EXPECT_EQ(path.error().code, Errc::not_directory);
}

TEST_F(CliTest, EveryReportCanBeReadByPeople) {
  serve::ServerStatus server;
  server.last_replay_error = "log 3: damaged";
  server.locks.leases.push_back({.state = "live", .label = "host:/mnt"});
  server.locks.leases.push_back({.state = "live", .label = "host:7 sh", .slot = lock::no_slot});
  nlohmann::json whole{{"what", "a test"}, {"pid", 1}, {"connection", "host:1, connected"}};
  whole["mount"] = report(mount::MountStatus{});
  whole["server"] = report(server);
  whole["disk"] = report(disk::RemoteDisk::Counters{});
  const std::string text = to_text(whole);
  for (const char* word :
       {"a test", "host:1", "live", "host:/mnt", "program      host:7 sh: lease 0 live, 0 locks",
        "log 3: damaged", "epoch"}) {
    EXPECT_THAT(text, HasSubstr(word));
  }
}

// A daemon with an admin server, on a thread of its own.
class Daemon {
 public:
  explicit Daemon(const std::string& address) : transport(executor, random, {}) {
    const auto listening = transport.listen(address);
    if (!listening) throw std::runtime_error(listening.error().message());
    thread = std::thread([this] { executor.run(); });
  }
  ~Daemon() {
    executor.stop();
    thread.join();
  }

  os::RealExecutor executor;
  os::RealRandom random;
  os::AsioTransport transport;
  AdminServer admin{executor, transport, [] { return nlohmann::json{{"what", "daemon"}}; }};
  TaskScope tasks;
  std::thread thread;
};

TEST_F(CliTest, ADaemonAnswersOnItsSocket) {
  const std::string address = "unix:" + directory + "/admin.sock";
  Daemon daemon(address);
  const auto status = ask(address, "status", 10s);
  ASSERT_TRUE(status) << status.error().message();
  EXPECT_EQ((*status)["what"], "daemon");
}

TEST_F(CliTest, WhoAsksForTheEndIsToldHowItWas) {
  const std::string address = "unix:" + directory + "/admin.sock";
  Daemon daemon(address);
  const auto end = ask(address, "end", 10s, [&](const nlohmann::json& answer) {
    if (!answer.contains("waiting")) return false;
    daemon.executor.post_from_any_thread([&] {
      const World world{daemon.executor, daemon.random, daemon.executor};
      daemon.tasks.spawn(daemon.admin.ended(world, fail(Errc::io, "block 7 was not written")));
    });
    return true;
  });
  ASSERT_TRUE(end) << end.error().message();
  EXPECT_THAT((*end)["error"].get<std::string>(), HasSubstr("block 7"));
}

TEST_F(CliTest, NonsenseEndsTheConnection) {
  const std::string address = "unix:" + directory + "/admin.sock";
  Daemon daemon(address);
  const auto answer = ask(address, "dance", 10s);
  ASSERT_FALSE(answer);
  EXPECT_EQ(answer.error().code, Errc::unavailable);
}

TEST_F(CliTest, NobodyAtASocketIsFoundAtOnce) {
  const auto answer = ask("unix:" + directory + "/nobody.sock", "status", 3600s);
  ASSERT_FALSE(answer);
  EXPECT_EQ(answer.error().code, Errc::unavailable);
}

}  // namespace
}  // namespace plumeria::cli
