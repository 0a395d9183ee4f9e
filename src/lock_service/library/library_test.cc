// Programs of several threads and a lock server, over real sockets.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <filesystem>
#include <future>
#include <mutex>
#include <optional>
#include <plumeria/lock.hpp>
#include <thread>

#include "node/serve/server.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"
#include "virtual_disk/store/directory/directory_store.h"

namespace plumeria::library {
namespace {

using locks::Client;
using locks::Event;
using locks::Lock;
using locks::Mode;
using testing::ElementsAre;

constexpr Duration lease = 1s;

// A store and its server, on a thread of their own.
class Service {
 public:
  Service() {
    std::string pattern = testing::TempDir() + "plumeria-library-XXXXXX";
    directory_ = ::mkdtemp(pattern.data());
    thread_ = std::thread([this] { run(); });
    address_ = started_.get_future().get();
  }
  ~Service() {
    executor_.stop();
    thread_.join();
    std::filesystem::remove_all(directory_);
  }
  const std::string& address() const { return address_; }
  // Runs on the server's thread.
  template <class Result>
  Result ask(std::function<Result(serve::Server&)> question) {
    std::promise<Result> answer;
    executor_.post_from_any_thread([&] { answer.set_value(question(*server_)); });
    return answer.get_future().get();
  }
  std::uint64_t grants() {
    return ask<std::uint64_t>([](auto& server) { return server.status().locks.grants; });
  }
  std::size_t waiting() {
    return ask<std::size_t>([](auto& server) { return server.status().locks.waiting; });
  }

 private:
  void run() {
    store_ = *stores::DirectoryStore::create(executor_, pool_, directory_ + "/store", {});
    serve::ServerOptions options;
    options.lease_duration = lease;
    options.log_size = 1u << 20;
    options.incarnation = store_->incarnation();
    server_.emplace(World{executor_, random_, executor_}, *store_, transport_, options);
    const Status started = executor_.run_until_done(server_->start());
    EXPECT_TRUE(started.has_value());
    started_.set_value(*transport_.listen("127.0.0.1:0"));
    executor_.run();
    const Status stopped = executor_.run_until_done(server_->stop());
    EXPECT_TRUE(stopped.has_value());
    server_.reset();
    store_.reset();
  }

  std::string directory_, address_;
  std::promise<std::string> started_;
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::ThreadPool pool_{executor_, 2};
  os::AsioTransport transport_{executor_, random_, {}};
  std::unique_ptr<stores::DirectoryStore> store_;
  std::optional<serve::Server> server_;
  std::thread thread_;
};

// What callbacks have told, in order.
class Events {
 public:
  locks::Handler handler() {
    return [this](locks::LockInUse, Event event) { add(event); };
  }
  void add(Event event) {
    const std::lock_guard lock(mutex_);
    all_.push_back(event);
    changed_.notify_all();
  }
  std::vector<Event> wait_for(std::size_t count) {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return all_.size() >= count; });
    return all_;
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<Event> all_;
};

template <class Condition>
void wait_until(Condition condition) {
  while (!condition()) std::this_thread::sleep_for(1ms);
}

class LibraryTest : public testing::Test {
 protected:
  Service service;
  Client a{service.address(), "a"}, b{service.address(), "b"};
};

TEST_F(LibraryTest, ALockIsKeptUntilSomebodyAsks) {
  const std::uint64_t fence = a.acquire("x").fence();
  const std::uint64_t grants = service.grants();
  for (int i = 0; i < 100; ++i) EXPECT_EQ(a.acquire("x").fence(), fence);
  EXPECT_EQ(service.grants(), grants);
  EXPECT_GT(b.acquire("x").fence(), fence);
  EXPECT_GT(a.acquire("x").fence(), fence + 1);
}

TEST_F(LibraryTest, TheCoordinatorIsFoundInAListOfAddresses) {
  Client listing("127.0.0.1:1," + service.address(), "listing");
  const Lock held = listing.acquire("x");
  EXPECT_FALSE(a.try_acquire("x").has_value());
  plumeria_lock_client* client = nullptr;
  EXPECT_EQ(plumeria_lock_open(&client, (service.address() + ",").c_str(), nullptr), EINVAL);
}

TEST_F(LibraryTest, ATryGetsWhatIsOnlyKept) {
  {
    const Lock used = a.acquire("x");
  }
  std::optional<Lock> tried = b.try_acquire("x");
  ASSERT_TRUE(tried.has_value());
  EXPECT_FALSE(a.try_acquire("x").has_value());
  EXPECT_FALSE(a.try_acquire("x", Mode::shared).has_value());
  EXPECT_TRUE(a.try_acquire("x", Mode::exclusive, {}, "another table").has_value());
  EXPECT_TRUE(tried->downgrade());
  EXPECT_TRUE(a.try_acquire("x", Mode::shared).has_value());
}

TEST_F(LibraryTest, RangesConflictWhereTheyOverlapAndWithTheWholeLock) {
  {
    const Lock front = a.acquire({"x", 0, 100}), back = b.acquire({"x", 100, 0});
    EXPECT_TRUE(front.is_held());
    for (Client* client : {&a, &b}) {
      EXPECT_FALSE(client->try_acquire({"x", 99, 1}, Mode::shared).has_value());
      EXPECT_FALSE(client->try_acquire("x", Mode::shared).has_value());
    }
  }
  const Lock whole = a.acquire("x", Mode::shared);
  EXPECT_FALSE(a.try_acquire({"x", 5, 1}).has_value());
  EXPECT_TRUE(b.acquire({"x", 5, 1}, Mode::shared).is_held());
  EXPECT_FALSE(b.acquire_for(20ms, {"x", 5, 1}).has_value());
  wait_until([&] { return service.waiting() == 0; });
  EXPECT_THROW(a.acquire({"x", ~0ull, 2}), std::system_error);
}

TEST_F(LibraryTest, OneGrantServesAllRangesUntilSomebodyAsks) {
  for (std::uint64_t i = 0; i < 100; ++i) a.acquire({"x", i * 4096, 4096});
  EXPECT_EQ(service.grants(), 1u);
}

TEST_F(LibraryTest, OnlyTheRangeThatIsInTheWayIsAsked) {
  Events asked, beside;
  const Lock other = a.acquire({"x", 100, 100}, Mode::exclusive, beside.handler());
  Lock held = a.acquire({"x", 0, 100}, Mode::exclusive, asked.handler());
  std::thread asker([&] {
    b.acquire({"x", 90, 10}, Mode::shared);
    EXPECT_GT(b.acquire({"x", 0, 10}).fence(), held.fence());
  });
  asked.wait_for(1);
  EXPECT_TRUE(held.downgrade());
  EXPECT_THAT(asked.wait_for(2), ElementsAre(Event::downgrade, Event::revoke));
  EXPECT_TRUE(held.release());
  asker.join();
  EXPECT_THAT(beside.wait_for(0), ElementsAre());
}

TEST_F(LibraryTest, AWaitThatWasTooLongLeavesNothing) {
  const Lock held = a.acquire("x");
  EXPECT_FALSE(b.acquire_for(50ms, "x").has_value());
  wait_until([&] { return service.waiting() == 0; });
  EXPECT_FALSE(b.try_acquire("x").has_value());
  EXPECT_TRUE(held.is_held());
}

TEST_F(LibraryTest, HoldersAreAskedToShareAndToGiveUp) {
  Events events;
  Lock writer = a.acquire("x", Mode::exclusive, events.handler());
  auto reader = std::async(std::launch::async, [&] { return b.acquire("x", Mode::shared); });
  EXPECT_THAT(events.wait_for(1), ElementsAre(Event::downgrade));
  EXPECT_TRUE(writer.downgrade());
  Lock shared = reader.get();
  EXPECT_TRUE(writer.is_held());
  auto second = std::async(std::launch::async, [&] {
    return b.acquire("x", Mode::exclusive);  // Behind `shared`, which is its own client's.
  });
  EXPECT_TRUE(shared.release());
  EXPECT_THAT(events.wait_for(2), ElementsAre(Event::downgrade, Event::revoke));
  EXPECT_TRUE(writer.release());
  EXPECT_FALSE(writer.release());
  EXPECT_TRUE(second.get().is_held());
}

TEST_F(LibraryTest, ACallbackMayGiveTheLockUpAndTakeAnother) {
  Events events;
  const auto oblige = [&](locks::LockInUse lock, Event event) {
    {
      const Lock other = a.acquire("y");
    }
    EXPECT_TRUE(lock.release());
    events.add(event);
  };
  const Lock held = a.acquire("x", Mode::exclusive, oblige);
  EXPECT_TRUE(b.acquire("x").is_held());
  EXPECT_THAT(events.wait_for(1), ElementsAre(Event::revoke));
  EXPECT_FALSE(held.is_held());
}

TEST_F(LibraryTest, AWaitEndsForStopsAndSignalsAndLeavesNothing) {
  const Lock held = a.acquire("x");
  std::stop_source source;
  auto stopped = std::async(std::launch::async, [&] {
    try {
      const Lock lock = b.acquire("x", Mode::exclusive, {}, source.get_token());
      return 0;
    } catch (const std::system_error& error) {
      return error.code().value();
    }
  });
  wait_until([&] { return service.waiting() == 1; });
  source.request_stop();
  EXPECT_EQ(stopped.get(), ECANCELED);
  wait_until([&] { return service.waiting() == 0; });

  struct sigaction action{}, before{};
  action.sa_handler = [](int) {};
  action.sa_flags = SA_RESTART;
  ASSERT_EQ(::sigaction(SIGUSR1, &action, &before), 0);
  std::atomic<int> result = -1;
  std::thread waiter([&] {
    try {
      result = b.acquire_for(100s, "x").has_value() ? 0 : ETIMEDOUT;
    } catch (const std::system_error& error) {
      result = error.code().value();
    }
  });
  wait_until([&] { return service.waiting() == 1; });
  while (result == -1) {  // Once it waits in the kernel, it is enough.
    ::pthread_kill(waiter.native_handle(), SIGUSR1);
    std::this_thread::sleep_for(1ms);
  }
  waiter.join();
  EXPECT_EQ(result, EINTR);
  wait_until([&] { return service.waiting() == 0; });
  ::sigaction(SIGUSR1, &before, nullptr);
}

struct Detached {
  struct promise_type {
    Detached get_return_object() { return {}; }
    std::suspend_never initial_suspend() { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
};
Detached acquire_later(Client& client, std::promise<std::uint64_t>& fence) {
  const Lock lock = co_await client.later("x");
  fence.set_value(lock.fence());
}

TEST_F(LibraryTest, ACoroutineWaitsWithoutAThread) {
  std::promise<std::uint64_t> fence;
  std::optional<Lock> held = a.acquire("x");
  const std::uint64_t before = held->fence();
  acquire_later(b, fence);
  wait_until([&] { return service.waiting() == 1; });
  held.reset();
  EXPECT_GT(fence.get_future().get(), before);
}

TEST_F(LibraryTest, ThreadsOfSeveralClientsCountRight) {
  constexpr int rounds = 200;
  int counter = 0;  // Only the lock guards it, which a thread sanitizer does not know.
  std::atomic<int> inside = 0;
  std::vector<std::thread> threads;
  for (Client* client : {&a, &b}) {
    for (int i = 0; i < 3; ++i) {
      threads.emplace_back([&, client] {
        for (int round = 0; round < rounds; ++round) {
          const Lock lock = client->acquire("x");
          EXPECT_EQ(++inside, 1);
          ++counter;
          --inside;
        }
      });
    }
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(counter, 6 * rounds);
}

TEST_F(LibraryTest, AChildHasNoPartInItsParentsClients) {
  plumeria_lock_client* client = nullptr;
  ASSERT_EQ(plumeria_lock_open(&client, service.address().c_str(), nullptr), 0);
  plumeria_lock_request request{};
  request.name = "z";
  plumeria_lock* lock = nullptr;
  ASSERT_EQ(plumeria_lock_acquire(client, &request, &lock), 0);
  const pid_t child = ::fork();
  if (child == 0) {
    plumeria_lock* other = nullptr;
    const bool refused = plumeria_lock_acquire(client, &request, &other) == EPERM &&
                         plumeria_lock_check(lock) == EPERM &&
                         plumeria_lock_release(lock) == EPERM &&
                         plumeria_lock_close(client) == EPERM;
    ::_exit(refused ? 0 : 1);
  }
  int status = -1;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
  EXPECT_EQ(plumeria_lock_check(lock), 0);
  plumeria_lock_free(lock);
  EXPECT_EQ(plumeria_lock_close(client), 0);
}

TEST_F(LibraryTest, MistakesAreNamed) {
  plumeria_lock_client* client = nullptr;
  EXPECT_EQ(plumeria_lock_open(&client, "localhost:99999", nullptr), EINVAL);
  plumeria_lock_options options{};
  options.timeout_ms = 50;
  EXPECT_EQ(plumeria_lock_open(&client, "127.0.0.1:1", &options), ETIMEDOUT);
  EXPECT_EQ(client, nullptr);
  EXPECT_THROW(a.acquire(""), std::system_error);
  EXPECT_THROW(a.acquire(std::string(4097, 'x')), std::system_error);
  EXPECT_TRUE(a.acquire(std::string(4096, 'x')).is_held());
}

TEST_F(LibraryTest, ClosingEndsWaitsAndFreesWhatWasHeld) {
  plumeria_lock_client* client = nullptr;
  ASSERT_EQ(plumeria_lock_open(&client, service.address().c_str(), nullptr), 0);
  const Lock held = a.acquire("x");
  plumeria_lock_request request{};
  request.name = "y";
  plumeria_lock* mine = nullptr;
  ASSERT_EQ(plumeria_lock_acquire(client, &request, &mine), 0);
  auto waiter = std::async(std::launch::async, [&] {
    plumeria_lock_request wanted{};
    wanted.name = "x";
    plumeria_lock* lock = nullptr;
    return plumeria_lock_acquire(client, &wanted, &lock);
  });
  wait_until([&] { return service.waiting() == 1; });
  EXPECT_EQ(plumeria_lock_close(client), 0);
  EXPECT_EQ(waiter.get(), ECANCELED);
  EXPECT_TRUE(b.try_acquire("y").has_value());
  EXPECT_EQ(plumeria_lock_check(mine), ESTALE);
  plumeria_lock_free(mine);
}

}  // namespace
}  // namespace plumeria::library
