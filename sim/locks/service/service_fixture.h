// What the tests of the lock service begin with: a ServiceWorld in which everybody is up.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "sim/locks/service/service_world.h"

namespace plumeria::lock_test {

inline constexpr LockName lock_seven{lock::LockClass::inode, 7};

class ServiceTest : public ::testing::Test {
 protected:
  ServiceTest() {
    set_log_sink([](Severity, std::string_view) {});
  }

  ServiceWorld& make(ServiceOptions options) {
    world_ = std::make_unique<ServiceWorld>(options);
    world_->start_server();
    for (int i = 0; i < options.members; ++i) world_->start_member(i);
    EXPECT_TRUE(run_until([this] { return world_->all_take_part(); }, 10s));
    for (int i = 0; i < options.clients; ++i) world_->start_client(i);
    EXPECT_TRUE(run_until([this] { return all_joined(); }, 10s));
    return *world_;
  }
  bool all_joined() {
    for (int i = 0; i < world_->clients(); ++i) {
      if (!world_->client(i).joined()) return false;
    }
    return true;
  }
  bool run_until(const std::function<bool()>& done, Duration limit) {
    return world_->simulation().run_until(done, limit);
  }
  // Runs an acquire of client `index` to its end.
  Result<clerk::Pin> acquire(int index, LockName name, Mode mode) {
    return world_->simulation().run(world_->client(index).node(),
                                    world_->client(index).clerk().acquire(name, mode), 100s);
  }
  // Client `index` waits for a lock in the background.
  void wait_for(int index, TaskScope* scope, bool* granted, LockName name = lock_seven) {
    struct Wait {
      static Task<void> run(clerk::Clerk* clerk, LockName wanted, bool* done) {
        Task<Result<clerk::Pin>> taking = clerk->acquire(wanted, Mode::exclusive);
        auto taken = co_await taking;
        *done = taken.has_value();
      }
    };
    Machine& client = world_->client(index);
    client.node().deliver(client.node().life(), [&client, scope, granted, name] {
      scope->spawn(Wait::run(&client.clerk(), name, granted));
    });
  }
  lockd::LeaseStatus lease_status(LeaseNumber lease) {
    for (auto& status : world_->server().status().leases) {
      if (status.lease == lease) return status;
    }
    return {};
  }

  std::unique_ptr<ServiceWorld> world_;
};

}  // namespace plumeria::lock_test
