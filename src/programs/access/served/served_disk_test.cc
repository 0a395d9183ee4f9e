// Runs the virtual disk's contract tests over a real store, the disk server and real sockets, which
// together are the disk of a served mount.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <string>

#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"
#include "virtual_disk/disk/remote_disk.h"
#include "virtual_disk/disk/test_contract.h"
#include "virtual_disk/diskd/server.h"
#include "virtual_disk/store/directory/directory_store.h"

namespace plumeria::access {
namespace {

// A directory, its server and one client, connected over TCP on loopback. Both ends share one
// thread, as nothing in either waits for the other but through its socket.
class ServedHarness final : public disk::ContractHarness {
 public:
  // The connection is broken every `cut_every`, or never if that is zero.
  explicit ServedHarness(Duration cut_every) : cut_every_(cut_every) {
    std::string pattern = testing::TempDir() + "plumeria-served-XXXXXX";
    directory_ = ::mkdtemp(pattern.data());
    store_ = *stores::DirectoryStore::create(executor_, pool_, directory_ + "/store", {});
    server_.emplace(World{executor_, random_, executor_}, server_transport_, *store_,
                    store_->incarnation(), diskd::DiskServerOptions{});
    server_transport_.on_connection(net::Channel::lock, [this](net::PeerId peer, bool connected) {
      if (connected) client_ = peer;
    });
    const std::string address = *server_transport_.listen("127.0.0.1:0");
    remote_.emplace(World{executor_, random_, executor_}, client_transport_, address,
                    disk::RemoteDisk::Options{});
    if (cut_every_ > Duration{}) cut();
  }
  ~ServedHarness() override {
    executor_.run_until_done(remote_->stop());
    executor_.run_until_done(server_->stop());
    remote_.reset();
    server_.reset();
    std::filesystem::remove_all(directory_);
  }

  disk::VirtualDisk& disk() override { return *remote_; }
  disk::VirtualDisk& owner() override { return *store_; }
  Executor& executor() override { return executor_; }
  void run(Task<void> task) override { executor_.run_until_done(std::move(task)); }

 private:
  void cut() {
    executor_.at(executor_.now() + cut_every_, [this] {
      server_transport_.disconnect(client_, "cut by the test");
      cut();
    });
  }

  const Duration cut_every_;
  std::string directory_;
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::ThreadPool pool_{executor_, 3};
  std::unique_ptr<stores::DirectoryStore> store_;
  os::AsioTransport server_transport_{executor_, random_, {}};
  os::AsioTransport client_transport_{executor_, random_, {.retry_min = 1ms, .retry_max = 2ms}};
  net::PeerId client_{};
  std::optional<diskd::DiskServer> server_;
  std::optional<disk::RemoteDisk> remote_;
};

}  // namespace
}  // namespace plumeria::access

namespace plumeria::disk {
INSTANTIATE_TEST_SUITE_P(
    Served, DiskContract,
    testing::Values(
        ContractCase{"served", [] { return std::make_unique<access::ServedHarness>(0ms); }},
        // The interval must exceed the longest transfer under a sanitizer, or that transfer never
        // completes.
        ContractCase{"interrupted", [] { return std::make_unique<access::ServedHarness>(300ms); }}),
    contract_case_name);
}  // namespace plumeria::disk
