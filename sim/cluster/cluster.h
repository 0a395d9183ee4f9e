// A whole cluster of production code in one simulation: some mounts, each under a model of a
// kernel, on a backend that has the store and its coordinator.
//
//   mount node i     StoreLink ── mount::Mount ── Kernel
//   the others       see backends/disk_backend.h and backends/pool_backend.h
//
// A process can crash (kill -9), be paused, or stop cleanly. It can then be restarted, as a new
// process on the same node. A mount's Kernel and file descriptors die with it.
//
// Ownership  The cluster owns everything; applications are tasks that run in a mount's process
//            (spawn) and are destroyed with it.
// Errors     A cluster that does not come up in time fails the simulation.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "node/mount/mount.h"
#include "sim/cluster/backends/backend.h"
#include "sim/cluster/backends/disk_backend.h"
#include "sim/cluster/cluster_options.h"
#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {

class PoolBackend;

class Cluster {
 public:
  // An empty store and no process yet.
  explicit Cluster(ClusterOptions options);
  ~Cluster();
  Cluster(const Cluster&) = delete;
  Cluster& operator=(const Cluster&) = delete;

  Simulation& simulation() { return simulation_; }
  const Simulation& simulation() const { return simulation_; }
  SimNetwork& network() { return network_; }
  const ClusterOptions& options() const { return options_; }
  std::size_t mounts() const { return mounts_.size(); }

  Backend& backend() const { return *backend_; }
  // Each requires a store of its kind.
  DiskBackend& disk_backend() const;
  PoolBackend& pool_backend() const;

  // Starts everything that is down and waits until it is up.
  void start();
  // Starts what is down, or could not start; returns at once.
  void restart_what_is_down();
  // Whether everything is up, and nothing paused or joining again.
  bool all_up() const;
  void wait_until_all_up(Duration limit);

  // Mounts.
  bool is_up(std::size_t mount) const;
  bool is_read_only(std::size_t mount) const {
    return mount + options_.read_only_mounts >= options_.mounts;
  }
  // Why its process ended instead of coming up; nothing if it has not.
  std::optional<Error> start_error(std::size_t mount) const;
  Kernel& kernel(std::size_t mount);  // Requires: is_up.
  // The lease of the current process, or of the one that just died; none if it never had one.
  lock::LeaseNumber lease_of(std::size_t mount) const;
  mount::Mount& mount(std::size_t mount);
  Node& node(std::size_t mount) { return *mounts_[mount].node; }
  std::uint64_t life(std::size_t mount) const { return mounts_[mount].node->life(); }
  // When the mount last resumed after a pause.
  Duration resumed_at(std::size_t mount) const { return mounts_[mount].resumed_at; }
  void crash_mount(std::size_t mount);
  void start_mount(std::size_t mount);  // Requires: down. Returns at once.
  // Like start_mount(), but as the successor of the daemon that has crashed, if that has left its
  // risks (Mount::suffer). No descriptor survives, because the Kernel has died too.
  void start_successor(std::size_t mount);
  // The machine has died, and its journal is of an earlier boot. Requires: down.
  void lose_journal(std::size_t mount) { ++mounts_[mount].boot; }
  Status stop_mount(std::size_t mount);  // Cleanly; it is down afterwards.
  void pause_mount(std::size_t mount);
  void resume_mount(std::size_t mount);
  // Runs in the mount's process until it ends or the process dies. Requires: is_up.
  void spawn(std::size_t mount, Task<void> task);
  // Runs to its end; nothing if the process died meanwhile.
  template <class T>
  std::optional<T> try_run(std::size_t mount, Task<T> task) {
    return simulation_.try_run(*mounts_[mount].node, std::move(task));
  }
  template <class T>
  T run(std::size_t mount, Task<T> task) {
    return simulation_.run(*mounts_[mount].node, std::move(task));
  }

  // Shorthands for a disk and its server (embedded: the one process).
  SimDisk& disk() { return disk_backend().disk(); }
  Node& server_node() { return disk_backend().server_node(); }
  bool server_is_up() const;
  serve::Server& server() { return disk_backend().server(); }  // Requires: server_is_up.
  void crash_server() { server_node().crash(); }
  void start_server();  // Requires: down.
  Status stop_server() { return disk_backend().stop_server(); }
  // The server's machine loses its power: unflushed writes are kept, dropped and torn, the server
  // (embedded: the mount) dies. start_server() (start_mount(0)) turns it on again.
  void power_cut() { disk().power_cut(); }

  // The store for checks, from a machine that no fault strikes.
  disk::VirtualDisk& inspection() { return backend_->inspection(); }
  Node& inspector() { return inspector_; }

  // Problems of the store as fsck sees it now, and what a checker of the world has seen so far
  // (Simulation::violate); every process must be down or quiet.
  std::vector<std::string> check();
  // What fsck would find if the power failed at this moment, of all machines. At any time: it looks
  // at a copy, outside of the simulation.
  std::vector<std::string> check_after_imagined_power_cut(std::uint64_t seed) const;

 private:
  struct MountProcess;
  // Checks at every grant that no two mounts use a lock in conflicting modes, and that no kernel
  // caches what another mount has locked exclusively. Checks the lock order at every request.
  struct LockChecker;
  struct MountSlot {
    Node* node = nullptr;
    std::unique_ptr<LockChecker> checker;
    std::vector<std::uint64_t> journal_memory;
    std::uint64_t boot = 1;
    std::unique_ptr<MountProcess> process;
    Duration resumed_at{};
  };

  void check_grant(std::size_t mount, lock::LockName name, lock::Range range, lock::Mode mode);
  void format();
  struct Death {
    mount::Risks risks;
    lock::LeaseNumber lease_of_file_locks{};
  };
  fs::JournalMemory journal_memory_of(std::size_t mount);
  void start_process(std::size_t mount, std::optional<Death> succeeded);
  void bury_mount(std::size_t mount);
  Task<Status> bring_up(std::size_t mount, MountProcess* process);
  Task<void> run_mount(std::size_t mount, MountProcess* process);

  const ClusterOptions options_;
  Simulation simulation_;
  SimNetwork network_;
  RandomStream random_;
  Node& inspector_;
  std::unique_ptr<Backend> backend_;
  std::vector<MountSlot> mounts_;
};

}  // namespace plumeria::sim
