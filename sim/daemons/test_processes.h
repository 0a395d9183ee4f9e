// For tests: simulated shells around the production daemons, and the line of a command to them.
//
// Each starts its daemon at once. Its node must have crashed before it is destroyed.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "file_system/fs/operations.h"
#include "file_system/fsck/scan/superblocks.h"
#include "node/mount/kernel_cache.h"
#include "node/serve/server.h"
#include "programs/access/link.h"
#include "programs/admin/client.h"
#include "programs/admin/inquiry.h"
#include "programs/admin/message.h"
#include "programs/admin/status.h"
#include "programs/daemon/candidate_daemon.h"
#include "programs/daemon/dead_daemon.h"
#include "programs/daemon/member_daemon.h"
#include "programs/daemon/mount_daemon.h"
#include "programs/daemon/process.h"
#include "programs/daemon/server_daemon.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/number.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "runtime/net/loopback.h"
#include "runtime/net/transport.h"
#include "schema/format/superblock.h"
#include "schema/lock/ballot.h"
#include "schema/stats/activity.h"
#include "schema/stats/meters.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/pending_calls.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "sim/world/objects.h"
#include "sim/world/world.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/object/object_disk.h"
#include "virtual_disk/disk/remote_disk.h"

namespace plumeria::sim {

class SimProcess : public daemon::Process {
 public:
  SimProcess(SimNetwork& network, Node& its_node) : node(its_node), transport_(network, its_node) {}

  World world() override { return node.world(); }
  int id() const override { return 100 + static_cast<int>(node.index()); }
  void ready(const std::string&) override { is_ready = true; }
  void die(const Error& error) override {
    outcome = fail(error);
    node.crash();
  }
  void begin_again(const Error& error) override { die(error); }
  void offer_metrics(std::function<observe::DaemonSample()> sample) override { metrics = sample; }
  void stop_metrics() override { metrics = nullptr; }

  Node& node;
  bool is_ready = false;
  std::optional<Status> outcome;
  std::function<observe::DaemonSample()> metrics;

 protected:
  Task<void> keep_outcome(Task<Status> running) {
    const Status ended = co_await running;
    if (!outcome) outcome = ended;
  }

  SimTransport transport_;
};

class ServerProcess final : public SimProcess, daemon::ServerHost {
 public:
  ServerProcess(SimNetwork& network, Node& its_node, SimDisk& disk, serve::ServerOptions options)
      : SimProcess(network, its_node), disk_(disk.open(node)) {
    options.incarnation = disk.begin_incarnation();
    daemon::ServerHost& host = *this;
    tasks_.spawn(keep_outcome(daemon_.emplace(*this, host, options).run()));
  }
  void stop() { daemon_->stop(); }

 private:
  disk::VirtualDisk& disk() override { return *disk_; }
  admin::StoreReport store_report() override { return {"/store"}; }
  Task<Status> announce_end() override { return Task<Status>::ready(); }
  Task<Status> close_store() override { return disk_->flush(); }
  net::Transport& transport() override { return transport_; }
  Result<std::string> listen() override { return node.name(); }
  void set_discoverable(bool) override {}

  const std::unique_ptr<disk::VirtualDisk> disk_;
  std::optional<daemon::ServerDaemon> daemon_;
  TaskScope tasks_;
};

class MemberProcess final : public SimProcess {
 public:
  MemberProcess(SimNetwork& network, Node& its_node) : SimProcess(network, its_node) {
    tasks_.spawn(keep_outcome(daemon_.run(30s)));
  }
  void stop() { daemon_.stop(); }

 private:
  daemon::MemberDaemon daemon_{*this, transport_, node.name(), "server"};
  TaskScope tasks_;
};

class CandidateProcess final : public SimProcess, access::Seat {
 public:
  CandidateProcess(SimNetwork& network, Node& its_node, SimPool& pool)
      : SimProcess(network, its_node) {
    tasks_.spawn(keep_outcome(run(pool)));
  }
  void stop() { daemon_->stop(); }

  bool has_lost_address = false;

 private:
  Task<Status> run(SimPool& pool) {
    CO_TRY(disk_, co_await disk::ObjectDisk::open(world(), pool.open(node), "pool"));
    CO_TRY(superblock_, co_await fsck::read_superblock(*disk_));
    daemon::CandidateDaemonOptions options{"pool", 30s};
    options.candidate.label = admin::coordinator_label(node.name(), id());
    options.candidate.machine = lock::MachineId{node.index()};
    access::Seat& seat = *this;
    co_return co_await daemon_.emplace(*this, seat, options).run();
  }

  disk::VirtualDisk& disk() override { return *disk_; }
  const format::Superblock& superblock() const override { return superblock_; }
  net::Transport& transport() override { return transport_; }
  std::string address() const override { return node.name(); }
  bool has_moved() override { return has_lost_address; }
  Task<Result<std::vector<std::string>>> restore_blocklist() override {
    return disk_->restore_blocklist();
  }
  Task<Status> close() override { return disk_->close(); }

  std::unique_ptr<disk::ObjectDisk> disk_;
  format::Superblock superblock_;
  std::optional<daemon::CandidateDaemon> daemon_;
  TaskScope tasks_;
};

class LinkToServer final : public access::Link {
 public:
  LinkToServer(World world, SimTransport& transport)
      : transport_(transport),
        disk_(world, transport, "server", {}),
        server_(transport.connect("server")) {}

  Traits traits() const override { return {.is_shared = true}; }
  disk::VirtualDisk& disk() override { return disk_; }
  net::Transport& transport() override { return transport_; }
  net::PeerId lock_server() override { return server_; }
  bool is_connected() const override { return transport_.connected(server_); }
  std::string coordinator_address() const override { return "server"; }
  net::Transport* admin_transport() override { return &transport_; }

 private:
  SimTransport& transport_;
  disk::RemoteDisk disk_;
  const net::PeerId server_;
};

class KernelWithoutCache final : public mount::KernelCache {
 public:
  void hold(fs::InodeNumber) override {}
  Task<void> drop(fs::InodeNumber, mount::Invalidation) override { co_return; }
  void release(fs::InodeNumber) override {}
  Task<bool> invalidate_all(TimePoint) override { co_return true; }
  void on_held_up(HeldUp) override {}
  void attributes_changed(fs::InodeNumber) override {}
  void lost_data(fs::InodeNumber) override {}
  std::uint64_t cached_generation(fs::InodeNumber) const override { return 0; }
  fs::Credentials credentials_of(const fs::Caller&, const fs::Permissions&) const override {
    return {};
  }
  bool may_take_effect(std::uint64_t) override { return true; }
  bool is_rename_source(fs::Dentry, fs::InodeNumber) const override { return false; }
};

// Its kernel makes one call at a time.
class MountProcess final : public SimProcess, public daemon::MountHost {
 public:
  static constexpr std::uint32_t caller = 4711;

  MountProcess(SimNetwork& network, Node& its_node) : SimProcess(network, its_node) {
    tasks_.spawn(keep_outcome(daemon_.run()));
  }

  daemon::DaemonName name() const {
    return {node.name() + ":/mnt", static_cast<std::uint32_t>(id())};
  }
  access::Link& link() { return link_; }
  net::Transport& socket() { return socket_.client(); }
  void terminate() { daemon_.insist_on_stop(); }
  // Both are about a directory in the root.
  void begin_mkdir(std::string entry) { tasks_.spawn(mkdir(std::move(entry))); }
  Task<bool> has(std::string entry) {
    const auto found = co_await operations_->lookup(fs::root_inode, entry);
    co_return found.value().attributes.has_value();
  }

  std::size_t running() const override { return calls_.size(); }
  void abort() override {
    if (ended_) std::exchange(ended_, nullptr)();
  }

  bool has_open_files = false;
  Duration watchdog{};

 private:
  Task<void> mkdir(std::string entry) {
    const stats::Call call{stats::Operation::mkdir, caller, 0, raw(root()), world().clock.now()};
    calls_.push_back({++last_call_, call, entry});
    const fs::Caller by;
    const auto made = co_await operations_->mkdir(root(), entry, 0755, by);
    CHECK(made.has_value());
    meters_.calls.finished(call, world().clock.now(), stats::Outcome::ok, 0);
    calls_.clear();
  }

  stats::Meters& meters() override { return meters_; }
  std::vector<stats::PendingCall> pending_calls() override { return calls_; }
  mount::KernelCache& kernel_cache() override { return kernel_; }
  fs::InodeNumber root() const override { return fs::root_inode; }
  stats::Process process_with(std::uint32_t thread, std::uint32_t uid, std::size_t) const override {
    return {thread, uid};
  }
  stats::Process daemon_process() const override { return {name().id}; }
  Task<Status> show_only(fs::Operations&, std::string path) override {
    co_return fail(Errc::no_entry, path);
  }
  void start(fs::Operations& operations, Duration, Callback ended) override {
    operations_ = &operations;
    ended_ = std::move(ended);
  }
  Task<Status> sync(bool) override { return operations_->sync_everything(); }
  Task<Status> unmount(bool lazily) override {
    if (!has_open_files) abort();
    return Task<Status>::ready(!has_open_files || lazily ? Status() : fail(Errc::busy));
  }
  Task<void> flush_mappings() override { co_return; }
  bool is_connected() override { return ended_ != nullptr; }
  void arm_watchdog(Duration timeout) override { watchdog = timeout; }
  net::Transport& admin_transport() override { return socket_.server(); }
  void listen() override {}
  void report_to(admin::StatusReport&) override {}

  net::Loopback socket_{world().executor};
  LinkToServer link_{world(), transport_};
  KernelWithoutCache kernel_;
  stats::Meters meters_;
  std::vector<stats::PendingCall> calls_;
  std::uint64_t last_call_ = 0;
  fs::Operations* operations_ = nullptr;
  Callback ended_;
  daemon::MountDaemon daemon_{
      *this,
      *this,
      link_,
      {.store = "server", .directory = "/mnt", .mount = {name().label, name().id}}};
  TaskScope tasks_;
};

// Its calls run the simulation.
class SimInquiry final : public admin::Inquiry {
 public:
  SimInquiry(Node& node, net::Transport& transport) : node_(node), transport_(transport) {
    (void)find_coordinator();
  }

  std::string store() const override { return "server"; }
  Result<admin::Whereabouts> find_coordinator() override {
    client_.emplace(node_.world(), transport_, admin::ClientOptions());
    return admin::Whereabouts{"server"};
  }
  Result<std::string> exchange(const std::string& address, admin::Request request,
                               Duration timeout) override {
    return node_.simulation().run(node_, client_->exchange(address, std::move(request), timeout));
  }
  Result<std::string> next_answer(const std::string& address, Duration timeout) {
    return node_.simulation().run(node_, client_->next_answer(address, timeout));
  }
  TimePoint now() const override { return node_.world().clock.now(); }
  void pause(Duration duration) override { node_.simulation().run_for(duration); }

 private:
  Node& node_;
  net::Transport& transport_;
  std::optional<admin::Client> client_;
};

}  // namespace plumeria::sim
