// A simulated disk behind one server, or under one embedded mount.
//
//   server node      SimDisk ── serve::Server ── SimTransport
//   mount node i     SimTransport ── disk::RemoteDisk
//   lock server i    SimTransport ── lockd::Member
//   embedded         SimDisk ── serve::Server ── net::Loopback
//
// A power cut of the disk kills the server, or the embedded mount. Its next start turns the power
// on again.
#pragma once

#include <memory>
#include <vector>

#include "lock_service/lockd/members/member.h"
#include "node/serve/server.h"
#include "sim/cluster/backends/backend.h"
#include "sim/cluster/cluster_options.h"

namespace plumeria::sim {

class DiskBackend final : public Backend {
 public:
  DiskBackend(SimNetwork& network, Node& inspector, const ClusterOptions& options);
  ~DiskBackend() override;

  Node& mount_node(std::size_t mount) override { return *mount_nodes_[mount]; }
  std::unique_ptr<StoreLink> link(std::size_t mount) override;
  void start() override;
  bool is_up() const override;
  void restart_what_is_down() override;
  std::optional<lockd::LockServerStatus> coordinator_status() const override;
  bool has_recovered(LeaseNumber lease) override;
  disk::VirtualDisk& inspection() override { return *inspection_; }
  std::unique_ptr<StoreCopy> copy_after_power_cut(Node& elsewhere) const override;
  void on_change(std::function<void(Place)> callback) override;
  void add_marks(Marks& marks) override;

  SimDisk& disk() { return disk_; }

  // The server, which may be part of the embedded mount.
  Node& server_node() { return *server_node_; }
  bool server_is_up() const { return running_ != nullptr && server_node_->alive(); }
  serve::Server& server();  // Requires: server_is_up().
  void start_server();      // Requires: it is down, and not embedded.
  Status stop_server();     // Requires: it is up, and not embedded.

  // Lock servers beside the server. start() starts them; nobody waits for them.
  std::size_t lock_servers() const { return lock_servers_.size(); }
  Node& lock_server_node(std::size_t index) { return *lock_servers_[index].node; }
  void start_lock_server(std::size_t index);  // Replaces its process, if it has one.
  void stop_lock_server(std::size_t index);   // It gives its locks back, and ends when told to.
  bool lock_server_stops(std::size_t index) const { return lock_servers_[index].stops; }

 private:
  class EmbeddedLink;
  struct ServerProcess;
  struct LockServerSlot {
    Node* node = nullptr;
    std::unique_ptr<SimTransport> transport;
    std::unique_ptr<lockd::Member> member;
    bool stops = false;
    std::unique_ptr<TaskScope> tasks;
  };

  serve::ServerOptions server_options() const;
  void bury_server();
  void bury_lock_server(LockServerSlot& slot);
  Task<void> run_server(ServerProcess* process);

  const ClusterOptions& options_;
  Simulation& simulation_;
  SimNetwork& network_;
  SimDisk disk_;
  std::unique_ptr<disk::VirtualDisk> inspection_;
  Node* server_node_ = nullptr;
  std::unique_ptr<ServerProcess> server_process_;  // embedded: none
  serve::Server* running_ = nullptr;               // the server, once it has started
  std::vector<Node*> mount_nodes_;
  std::vector<LockServerSlot> lock_servers_;
};

}  // namespace plumeria::sim
