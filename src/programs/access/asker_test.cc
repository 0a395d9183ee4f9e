// The admin channel over real sockets.
#include "programs/access/asker.h"

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <thread>

#include "lock_service/lockd/members/groups.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "runtime/os/process/this_process.h"
#include "schema/lock/layout.h"
#include "schema/lock/messages.h"
#include "schema/lock/program_name.h"
#include "schema/lock/range.h"

namespace plumeria::access::asker_test {
namespace {

constexpr std::size_t kib_64 = 64u << 10;

// A daemon with an admin server, on a thread of its own.
class AdminTest : public testing::Test {
 protected:
  ~AdminTest() override { stop(); }
  std::string serve_at(const std::string& address) {
    const std::string listening = transport_.listen(address).value();
    thread_ = std::thread([this] { executor_.run(); });
    return listening;
  }
  void stop() {
    executor_.stop();
    if (thread_.joinable()) thread_.join();
  }

  const std::string socket_ = absl::StrCat("unix:", testing::TempDir(), "admin-", os::process_id());
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::AsioTransport transport_{executor_, random_, {}};
  admin::Server server_{{executor_, random_, executor_}, transport_};
  TaskScope tasks_;
  std::thread thread_;
};

TEST_F(AdminTest, AnswersOfAnyLengthComeOverOneConnection) {
  using Answer = admin::AskEntry::Answer;
  const std::size_t around = json::encode(Answer{.link = ""}).size();
  server_.answer<admin::AskEntry>(
      [](const auto& asked) { return Answer{.link = std::string(asked.directory, 'x')}; });
  int connections = 0;
  transport_.on_connection(net::Channel::admin, [&](net::PeerId, bool up) { connections += up; });
  const std::string address = serve_at("127.0.0.1:0");
  Asker asker;
  for (const std::size_t size : {kib_64 - 1, kib_64, kib_64 + 1, net::message_size_max + 1}) {
    const auto answer = asker.ask(address, admin::AskEntry{size - around}, 100s);
    EXPECT_TRUE(answer && answer->link == std::string(size - around, 'x')) << size;
  }
  stop();
  EXPECT_EQ(connections, 1);
}

TEST_F(AdminTest, ADaemonAnswersOnItsSocketEvenIfItsStatusIsAnError) {
  server_.answer<admin::AskStatus>(
      [](auto) { return admin::StatusReport{.what = "daemon", .error = "broken"}; });
  const auto status = ask_daemon(serve_at(socket_), admin::AskStatus(), 10s);
  ASSERT_TRUE(status) << status.error().message();
  EXPECT_EQ(status->what, "daemon");
  EXPECT_EQ(status->error, "broken");
}

TEST_F(AdminTest, WhoAsksForTheEndIsToldHowItWas) {
  serve_at(socket_);
  Asker asker;
  ASSERT_TRUE(asker.ask(socket_, admin::AskEnd(), 10s).value().is_waiting);
  executor_.post_from_any_thread(
      [this] { tasks_.spawn(server_.ended(fail(Errc::io, "block 7 was not written"))); });
  const Status ended = asker.await_end(socket_);
  ASSERT_FALSE(ended);
  EXPECT_THAT(ended.error().message(), testing::HasSubstr("block 7"));
}

TEST_F(AdminTest, NonsenseEndsTheConnection) {
  const auto answer = Asker().exchange(serve_at(socket_), {"dance"}, 3600s);
  ASSERT_FALSE(answer);
  EXPECT_EQ(answer.error().code, Errc::unavailable);
}

TEST_F(AdminTest, NobodyAtASocketIsFoundAtOnce) {
  const auto answer = ask_daemon(socket_, admin::AskStatus(), 3600s);
  ASSERT_FALSE(answer);
  EXPECT_EQ(answer.error().code, Errc::unavailable);
}

TEST_F(AdminTest, APageOfLocksFitsIntoOneMessageWhateverTheyAreCalled) {
  constexpr lock::Epoch epoch{1u << 22};
  constexpr lock::LeaseNumber lease{~0ull};
  lockd::Groups groups({executor_, random_, executor_}, transport_, 60s, {});
  groups.install(epoch, lock::layout_of_one(epoch), 0);
  for (std::uint64_t i = 0; i < 256; ++i) {
    const lock::ProgramName called{"t", std::string(lock::program_name_max, static_cast<char>(i))};
    const lock::LockName name = lock::lock_of(called);
    groups.receive(lease, epoch, lock::Named{name, called});
    for (std::uint64_t j = 1; j <= (i == 0 ? 2000 : 1); ++j) {
      groups.receive(lease, epoch,
                     lock::Request{name, lock::Sequence{j}, lock::Mode::exclusive, false,
                                   lock::Range{~j, ~j}});
    }
  }
  for (std::optional place = lockd::ListPlace(); place;) {
    const lockd::ListPage page = list_locks(groups, TimePoint::max(), {.from = *place});
    EXPECT_LT(json::encode(admin::list_of(page)).size(), kib_64);
    place = page.next;
  }
}

}  // namespace
}  // namespace plumeria::access::asker_test
