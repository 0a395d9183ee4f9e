#include "admin/server.h"

#include <gtest/gtest.h>

#include <thread>

#include "cli/output/lock_report.h"
#include "lockd/members/groups.h"

namespace plumeria::cli {
namespace {

constexpr std::size_t kib_64 = 64u << 10;

class AdminTest : public testing::Test {
 protected:
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::AsioTransport transport_{executor_, random_, {}};
};

TEST_F(AdminTest, AnswersOfAnyLengthComeOverOneConnection) {
  const AdminServer server(executor_, transport_, {}, [](const nlohmann::json& question) {
    return nlohmann::json(std::string(question["size"].get<std::size_t>(), 'x'));
  });
  int connections = 0;
  transport_.on_connection(net::Channel::admin, [&](net::PeerId, bool up) { connections += up; });
  AdminClient client(transport_.listen("127.0.0.1:0").value());
  std::thread serving([this] { executor_.run(); });
  for (const std::size_t size : {kib_64 - 3, kib_64 - 2, kib_64 - 1, net::message_size_max}) {
    const auto answer = client.ask({{"ask", "locks"}, {"size", size}}, 100s);
    EXPECT_TRUE(answer && *answer == std::string(size, 'x')) << size;
  }
  executor_.stop();
  serving.join();
  EXPECT_EQ(connections, 1);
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
    const auto replace = nlohmann::json::error_handler_t::replace;
    EXPECT_LT(page_to_json(page).dump(-1, ' ', false, replace).size(), kib_64);
    place = page.next;
  }
}

}  // namespace
}  // namespace plumeria::cli
