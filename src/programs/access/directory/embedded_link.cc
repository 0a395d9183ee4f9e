#include "programs/access/directory/embedded_link.h"

#include <absl/strings/str_cat.h>

#include "lock_service/lockd/server.h"
#include "node/mount/snapshot.h"
#include "node/serve/store_options.h"
#include "programs/admin/status.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/net/loopback.h"
#include "runtime/net/transport.h"
#include "schema/lock/messages.h"
#include "virtual_disk/diskd/server.h"
#include "virtual_disk/store/directory/directory_store.h"

namespace plumeria::access {
namespace {

serve::ServerOptions options_of_embedded(const format::Superblock& superblock) {
  serve::ServerOptions options = serve::options_for(superblock);
  options.in_process = true;
  return options;
}

constexpr Duration reopen_pause = 1s;  // between attempts to use a broken disk again

class EmbeddedLink final : public Link {
 public:
  EmbeddedLink(Runtime& runtime, std::unique_ptr<OpenDirectory> store)
      : world_(runtime.world()),
        store_(std::move(store)),
        loopback_(runtime.executor),
        server_(runtime.world(), disk_, loopback_.server(),
                options_of_embedded(store_->superblock())) {
    disk_.prepare_to_serve();
    disk_.on_broken([this](const Error&) {
      if (!is_ending_) reopening_.spawn(reopen());
    });
  }

  Task<Status> start() {
    CO_TRY_STATUS(co_await server_.start());
    lock_server_ = loopback_.client().connect("this process");
    co_return Status{};
  }
  // The store is marked clean only if all else has succeeded. Otherwise the next start replays.
  Task<Status> stop() override {
    if (snapshots_) co_await snapshots_->stop();
    CO_TRY_STATUS(co_await server_.stop());
    co_return co_await disk_.close();
  }

  void share_snapshots(net::Transport& transport) override {
    diskd::DiskServerOptions options;
    options.snapshots_only = true;
    options.history = &disk_;
    snapshots_.emplace(world_, transport, disk_, disk_.incarnation(), options);
  }
  Task<Status> delete_snapshot(std::string name) override {
    return mount::remove_snapshot(disk_, std::move(name), server_.locks().own_lease());
  }
  lock::LeaseNumber server_lease() override { return server_.locks().own_lease(); }
  Task<Result<lockd::UpgradeReport>> upgrade(ReleaseNumber wanted) override {
    return server_.locks().upgrade(wanted);
  }
  void ending() override {
    is_ending_ = true;
    disk_.ending();
  }
  Traits traits() const override { return {.holds_store = true}; }
  disk::VirtualDisk& disk() override { return disk_; }
  net::Transport& transport() override { return loopback_.client(); }
  net::PeerId lock_server() override { return lock_server_; }
  void report_to(admin::StatusReport& to) override {
    to.store = store_->report();
    to.server = server_.status();
    to.error = reopen_error_;
  }

 private:
  // Ends every lease, so that its log is replayed as after a power cut. Any unflushed write may
  // have been lost, including blocks that an idle mount believes to be written back.
  void end_leases() {
    for (const lockd::LeaseStatus& one : server_.status().locks.leases) {
      lock::Outbox outbox;
      outbox.add(lock::Abandon{"the disk was broken"});
      for (Bytes& bytes : outbox.take({lock::Direction::from_clerk, lock::Epoch{}, one.lease})) {
        loopback_.client().send(lock_server_, net::Channel::lock, std::move(bytes));
      }
    }
  }
  Task<void> reopen() {
    while (!is_ending_) {
      co_await sleep_for(world_, reopen_pause);
      const Status opened = co_await disk_.reopen();
      if (opened) {
        reopen_error_.clear();
        log_warning(absl::StrCat(disk_.path(), " can be written again"));
        end_leases();
        co_return;
      }
      std::string why = opened.error().message();
      if (opened.error().code == Errc::stale) {
        why = absl::StrCat(opened.error().what, "; put the right one back, or unmount");
      }
      if (why == std::exchange(reopen_error_, why)) continue;
      log_error(absl::StrCat("cannot go on yet: ", why));
    }
  }

  const World world_;
  const std::unique_ptr<OpenDirectory> store_;
  stores::DirectoryStore& disk_ = store_->disk();
  net::Loopback loopback_;
  serve::Server server_;
  std::optional<diskd::DiskServer> snapshots_;
  net::PeerId lock_server_{};
  bool is_ending_ = false;
  std::string reopen_error_;  // of the last attempt, while the store is broken
  TaskScope reopening_;
};

}  // namespace

Result<std::unique_ptr<Link>> start_embedded_link(Runtime& runtime,
                                                  std::unique_ptr<OpenDirectory> store) {
  auto link = std::make_unique<EmbeddedLink>(runtime, std::move(store));
  TRY_STATUS(runtime.run(link->start()));
  return link;
}

}  // namespace plumeria::access
