#include "sim/cluster/backends/disk_backend.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/net/loopback.h"
#include "virtual_disk/disk/remote_disk.h"

namespace plumeria::sim {
namespace {

constexpr const char* server_name = "server";

class ServedLink final : public StoreLink {
 public:
  ServedLink(SimNetwork& network, Node& node)
      : transport_(network, node),
        disk_(node.world(), transport_, server_name, disk::RemoteDisk::Options{}),
        coordinator_(transport_.connect(server_name)) {}

  disk::VirtualDisk& disk() override { return disk_; }
  net::Transport& transport() override { return transport_; }
  net::PeerId coordinator() const override { return coordinator_; }
  lock::SeenPosition* seen_position() override { return &disk_.seen_position(); }

 private:
  SimTransport transport_;
  disk::RemoteDisk disk_;
  const net::PeerId coordinator_;
};

class DiskCopy final : public StoreCopy {
 public:
  DiskCopy(Node& node, const SimDisk& original) : copy_(node.simulation(), DiskOptions{}) {
    copy_.become_copy_after_power_cut(original);
    handle_ = copy_.open(node);
  }
  disk::VirtualDisk& disk() override { return *handle_; }

 private:
  SimDisk copy_;
  std::unique_ptr<disk::VirtualDisk> handle_;
};

}  // namespace

class DiskBackend::EmbeddedLink final : public StoreLink {
 public:
  EmbeddedLink(DiskBackend& backend, Node& node)
      : backend_(backend),
        node_(node),
        disk_(backend.disk_.open(node)),
        loopback_(node.world().executor),
        server_(node.world(), *disk_, loopback_.server(), backend.server_options()),
        coordinator_(loopback_.client().connect(server_name)) {}
  ~EmbeddedLink() override { backend_.running_ = nullptr; }

  Task<Status> open() override {
    CO_TRY_STATUS(co_await server_.start());
    backend_.running_ = &server_;
    co_return Status();
  }
  disk::VirtualDisk& disk() override { return *disk_; }
  net::Transport& transport() override { return loopback_.client(); }
  net::PeerId coordinator() const override { return coordinator_; }
  Status close() override {
    const auto stopped = node_.simulation().try_run(node_, server_.stop());
    return stopped ? *stopped : fail(Errc::shut_down, "the mount died while it stopped");
  }

 private:
  DiskBackend& backend_;
  Node& node_;
  std::unique_ptr<disk::VirtualDisk> disk_;
  net::Loopback loopback_;
  serve::Server server_;
  const net::PeerId coordinator_;
};

// The members are destroyed from the last one up: tasks first.
struct DiskBackend::ServerProcess {
  ServerProcess(DiskBackend& backend, Node& node, serve::ServerOptions options)
      : disk(backend.disk_.open(node)),
        transport(backend.network_, node),
        server(node.world(), *disk, transport, options) {}
  std::unique_ptr<disk::VirtualDisk> disk;
  SimTransport transport;
  serve::Server server;
  bool ended = false;
  TaskScope tasks;
};

DiskBackend::DiskBackend(SimNetwork& network, Node& inspector, const ClusterOptions& options)
    : options_(options),
      simulation_(inspector.simulation()),
      network_(network),
      disk_(simulation_, options.disk),
      inspection_(disk_.open(inspector, Attachment::outside)),
      lock_servers_(options.lock_servers) {
  CHECK(!options.embedded || (options.mounts == 1 && options.lock_servers == 0));
  if (!options.embedded) server_node_ = &simulation_.add_node(server_name);
  for (std::size_t i = 0; i < options.mounts; ++i) {
    mount_nodes_.push_back(&simulation_.add_node(absl::StrCat("mount", i)));
  }
  if (options.embedded) server_node_ = mount_nodes_[0];
  for (std::size_t i = 0; i < lock_servers_.size(); ++i) {
    lock_servers_[i].node = &simulation_.add_node(absl::StrCat("lockd", i));
  }
}

DiskBackend::~DiskBackend() {
  // Nothing may resume what is destroyed.
  for (LockServerSlot& slot : lock_servers_) {
    if (slot.node->alive()) slot.node->crash();
    bury_lock_server(slot);
  }
  if (server_node_->alive()) server_node_->crash();
  bury_server();
}

std::unique_ptr<StoreLink> DiskBackend::link(std::size_t mount) {
  Node& node = *mount_nodes_[mount];
  if (options_.embedded && !disk_.power_is_on()) disk_.power_on();
  if (!node.alive()) node.start();
  if (options_.embedded) return std::make_unique<EmbeddedLink>(*this, node);
  return std::make_unique<ServedLink>(network_, node);
}

void DiskBackend::start() {
  for (std::size_t i = 0; i < lock_servers_.size(); ++i) {
    if (!lock_servers_[i].member) start_lock_server(i);
  }
}

bool DiskBackend::is_up() const { return server_is_up() && !server_node_->paused(); }

void DiskBackend::restart_what_is_down() {
  if (options_.embedded) return;
  if (server_process_ && server_process_->ended && server_node_->alive()) server_node_->crash();
  if (!server_process_ || !server_node_->alive()) start_server();
}

std::optional<lockd::LockServerStatus> DiskBackend::coordinator_status() const {
  if (!server_is_up()) return std::nullopt;
  return running_->status().locks;
}

bool DiskBackend::has_recovered(LeaseNumber lease) {
  if (!server_is_up()) return false;
  const std::vector<lockd::LeaseStatus> known = server().status().locks.leases;
  return std::ranges::none_of(known, [lease](const auto& one) { return one.lease == lease; });
}

std::unique_ptr<StoreCopy> DiskBackend::copy_after_power_cut(Node& elsewhere) const {
  return std::make_unique<DiskCopy>(elsewhere, disk_);
}

void DiskBackend::on_change(std::function<void(Place)> callback) {
  disk_.on_change(std::move(callback));
}

void DiskBackend::add_marks(Marks& marks) {
  for (const auto& [lease, count] : disk_.counts()) {
    marks["world: write refused by a fence"] += count.refused;
  }
  if (!server_is_up()) return;
  const serve::ServerStatus status = server().status();
  marks["lock server: log of a dead mount replayed"] += status.replays;
  marks["lock server: logs replayed at a start"] += status.first.logs;
  marks["lock server: lease expired"] += status.locks.expired;
}

// --- The server ----------------------------------------------------------------------------------

serve::Server& DiskBackend::server() {
  CHECK(server_is_up());
  return *running_;
}

serve::ServerOptions DiskBackend::server_options() const {
  serve::ServerOptions options;
  options.lease_duration = options_.lease;
  options.silence_limit = options_.silence_limit;
  options.log_size = options_.log_size;
  options.geometry = options_.geometry;
  options.in_process = options_.embedded;
  return options;
}

void DiskBackend::bury_server() {
  running_ = nullptr;
  server_process_.reset();
}

void DiskBackend::start_server() {
  CHECK(!options_.embedded);
  CHECK(!server_process_ || !server_node_->alive());
  bury_server();
  if (!disk_.power_is_on()) disk_.power_on();
  if (!server_node_->alive()) server_node_->start();
  serve::ServerOptions options = server_options();
  options.incarnation = disk_.begin_incarnation();
  options.history = &disk_.history();
  server_process_ = std::make_unique<ServerProcess>(*this, *server_node_, options);
  server_process_->tasks.spawn(run_server(server_process_.get()));
}

Task<void> DiskBackend::run_server(ServerProcess* process) {
  const Status started = co_await process->server.start();
  if (started) {
    simulation_.trace(server_name, "is up");
    running_ = &process->server;
    co_return;
  }
  simulation_.trace(server_name, absl::StrCat("cannot start: ", started.error().message()));
  process->ended = true;
}

Status DiskBackend::stop_server() {
  CHECK(server_is_up() && !options_.embedded);
  running_ = nullptr;
  const auto stopped = simulation_.try_run(*server_node_, server_process_->server.stop());
  if (server_node_->alive()) server_node_->crash();  // The end of the process.
  bury_server();
  return stopped ? *stopped : fail(Errc::shut_down, "the server died while it stopped");
}

// --- Lock servers beside the server --------------------------------------------------------------

void DiskBackend::bury_lock_server(LockServerSlot& slot) {
  slot.tasks.reset();
  slot.member.reset();
  slot.transport.reset();
  slot.stops = false;
}

void DiskBackend::start_lock_server(std::size_t index) {
  LockServerSlot& slot = lock_servers_[index];
  if (slot.node->alive() && slot.member) slot.node->crash();
  bury_lock_server(slot);
  if (!slot.node->alive()) slot.node->start();
  slot.tasks = std::make_unique<TaskScope>();
  slot.transport = std::make_unique<SimTransport>(network_, *slot.node);
  const net::PeerId coordinator = slot.transport->connect(server_name);
  slot.member = std::make_unique<lockd::Member>(slot.node->world(), *slot.transport, coordinator,
                                                lockd::MemberOptions{.address = slot.node->name()});
  slot.node->deliver(slot.node->life(), [&slot] { slot.member->start(); });
}

void DiskBackend::stop_lock_server(std::size_t index) {
  LockServerSlot& slot = lock_servers_[index];
  CHECK(slot.node->alive() && slot.member && !slot.stops);
  slot.stops = true;
  struct Leave {
    static Task<void> run(lockd::Member* member) { (void)co_await member->leave(); }
  };
  slot.node->deliver(slot.node->life(),
                     [&slot] { slot.tasks->spawn(Leave::run(slot.member.get())); });
}

}  // namespace plumeria::sim
