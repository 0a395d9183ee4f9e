#include "cli/mount_source.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "access/pool/pool_link.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/output/status_report.h"
#include "cli/store.h"
#include "cli/store_reader.h"
#include "disk/remote_disk.h"
#include "disk/snapshot_view.h"
#include "diskd/server.h"
#include "fsck/scan/superblocks.h"
#include "lock/messages.h"
#include "mount/snapshot.h"
#include "net/loopback.h"
#include "serve/server.h"

namespace plumeria::cli {
namespace {

serve::ServerOptions options_of_embedded(const format::Superblock& superblock) {
  serve::ServerOptions options;
  options.log_size = superblock.log_size;
  options.geometry = superblock.geometry;
  options.lease_duration = std::chrono::milliseconds(superblock.lease_milliseconds);
  options.in_process = true;
  return options;
}

constexpr Duration reopen_pause = 1s;  // between attempts to use a broken disk again

class EmbeddedSource final : public MountSource {
 public:
  EmbeddedSource(Runtime& runtime, OpenStore store)
      : world_(runtime.world()),
        store_(std::move(store)),
        loopback_(runtime.executor),
        server_(runtime.world(), *store_.disk, loopback_.server(),
                options_of_embedded(store_.superblock)) {
    store_.disk->keep_ballast();
    store_.disk->on_broken([this](const Error&) {
      if (!is_ending_) reopening_.spawn(reopen());
    });
  }

  Task<Status> start(Duration, const Tell&) override {
    CO_TRY_STATUS(co_await server_.start());
    lock_server_ = loopback_.client().connect("this process");
    co_return Status{};
  }
  // The store is marked clean only if all else has succeeded. Otherwise the next start replays.
  Task<Status> stop() override {
    if (snapshots_) co_await snapshots_->stop();
    CO_TRY_STATUS(co_await server_.stop());
    co_return co_await store_.disk->close();
  }

  void share_snapshots(net::Transport& transport) override {
    diskd::DiskServerOptions options;
    options.snapshots_only = true;
    options.history = store_.disk.get();
    snapshots_.emplace(world_, transport, *store_.disk, store_.disk->incarnation(), options);
  }
  Task<Status> delete_snapshot(std::string name) override {
    return mount::remove_snapshot(*store_.disk, std::move(name), server_.locks().own_lease());
  }
  void ending() override {
    is_ending_ = true;
    store_.disk->ending();
  }
  disk::VirtualDisk& disk() override { return *store_.disk; }
  net::Transport& transport() override { return loopback_.client(); }
  net::PeerId lock_server() override { return lock_server_; }
  void report_to(nlohmann::json& to) override {
    to["store"] = report(*store_.disk, store_.superblock);
    to["server"] = report(server_.status());
    if (!reopen_error_.empty()) to["error"] = reopen_error_;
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
      const Status opened = co_await store_.disk->reopen();
      if (opened) {
        reopen_error_.clear();
        log_warning(absl::StrCat(store_.disk->path(), " can be written again"));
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
  OpenStore store_;
  net::Loopback loopback_;
  serve::Server server_;
  std::optional<diskd::DiskServer> snapshots_;
  net::PeerId lock_server_{};
  bool is_ending_ = false;
  std::string reopen_error_;  // of the last attempt, while the store is broken
  TaskScope reopening_;
};

class RemoteSource final : public MountSource {
 public:
  RemoteSource(Runtime& runtime, os::AsioTransport& transport, std::string address)
      : world_(runtime.world()),
        transport_(transport),
        address_(std::move(address)),
        disk_(runtime.world(), transport, address_, {}) {}

  Task<Status> start(Duration timeout, const Tell& tell) override {
    CO_TRY_STATUS(co_await meet(world_, transport_, disk_, timeout, tell));
    lock_server_ = transport_.connect(address_);
    co_return Status{};
  }
  void ending() override {}
  Task<Status> stop() override { co_return Status{}; }

  disk::VirtualDisk& disk() override { return disk_; }
  net::Transport& transport() override { return transport_; }
  net::PeerId lock_server() override { return lock_server_; }
  lock::SeenPosition* seen_position() override { return &disk_.seen_position(); }
  // An idle connection to a silent server seems to stand. Only the clerk notices the silence, and
  // ends its own connection then.
  bool is_connected() const override {
    return disk_.counters().connected &&
           transport_.contact(lock_server_) == os::AsioTransport::Contact::standing;
  }
  std::optional<CoordinatorAccess> coordinator_access() const override {
    return CoordinatorAccess{address_, nullptr};
  }
  void report_to(nlohmann::json& to) override {
    disk::RemoteDisk::Counters counters = disk_.counters();
    counters.connected = is_connected();
    to["disk"] = report(counters);
    const std::string why = transport_.last_error(lock_server_);
    to["connection"] = counters.connected ? address_ + ", connected"
                                          : absl::StrCat(address_, ", not connected",
                                                         why.empty() ? "" : ": ", why);
    if (disk_.seen_position().is_rolled_back()) to["connection"] = address_ + ", refused";
  }

 private:
  const World world_;
  os::AsioTransport& transport_;
  const std::string address_;
  disk::RemoteDisk disk_;
  net::PeerId lock_server_{};
};

// A snapshot is recovered like a store after a power cut, on an overlay that keeps the changes in
// memory. With an empty name, this class does the same for a store that cannot be written.
class SnapshotSource final : public MountSource {
 public:
  SnapshotSource(Runtime& runtime, std::unique_ptr<StoreReader> below, std::string name)
      : world_(runtime.world()),
        below_(std::move(below)),
        name_(std::move(name)),
        loopback_(runtime.executor) {}

  Task<Status> start(Duration timeout, const Tell& tell) override {
    CO_TRY_STATUS(co_await below_->open(timeout, tell));
    if (!name_.empty()) {
      CO_TRY(const disk::Snapshot snapshot, co_await mount::find_snapshot(below_->disk(), name_));
      id_ = snapshot.id;
    }
    view_.emplace(below_->disk(), id_);
    CO_TRY(const format::Superblock superblock, co_await fsck::read_superblock(*view_));
    serve::ServerOptions options = options_of_embedded(superblock);
    options.of_snapshot = true;
    options.searches_whole_logs = !id_;
    server_.emplace(world_, *view_, loopback_.server(), options);
    CO_TRY_STATUS(co_await server_->start());
    lock_server_ = loopback_.client().connect("this process");
    co_return Status{};
  }
  Task<Status> stop() override {
    const Status stopped = co_await server_->stop();
    co_await below_->close();
    co_return stopped;
  }
  void ending() override {}

  disk::VirtualDisk& disk() override { return *view_; }
  disk::VirtualDisk* disk_with_snapshots() override { return id_ ? nullptr : &below_->disk(); }
  net::Transport& transport() override { return loopback_.client(); }
  net::PeerId lock_server() override { return lock_server_; }
  lock::SeenPosition* seen_position() override { return below_->seen_position(); }
  void report_to(nlohmann::json& to) override {
    to["unchangeable"] = true;
    if (id_) to["snapshot"] = {{"id", static_cast<std::uint64_t>(*id_)}, {"name", name_}};
    below_->report_to(to);
  }

 private:
  const World world_;
  const std::unique_ptr<StoreReader> below_;
  const std::string name_;
  std::optional<disk::SnapshotId> id_;
  std::optional<disk::SnapshotView> view_;
  net::Loopback loopback_;
  std::optional<serve::Server> server_;
  net::PeerId lock_server_{};
};

}  // namespace

Result<std::unique_ptr<MountSource>> make_snapshot_source(Runtime& runtime,
                                                          const SnapshotPlace& place,
                                                          std::string name) {
  TRY(std::unique_ptr<StoreReader> below,
      make_reader(runtime, place, name.empty() ? Reads::present : Reads::snapshots));
  return std::make_unique<SnapshotSource>(runtime, std::move(below), std::move(name));
}

Result<std::unique_ptr<MountSource>> make_source(Runtime& runtime, os::AsioTransport& transport,
                                                 const Target& target, StarterOptions starter) {
  if (target.kind == Target::Kind::server) {
    return std::make_unique<RemoteSource>(runtime, transport, target.text);
  }
  if (target.kind == Target::Kind::pool) {
    return make_pool_source(runtime, target.text, std::move(starter));
  }
  TRY(OpenStore store, open_store(runtime, target.text, /*read_only=*/false));
  return std::make_unique<EmbeddedSource>(runtime, std::move(store));
}

}  // namespace plumeria::cli
