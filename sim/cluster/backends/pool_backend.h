// A simulated pool, which every process reaches directly, and the candidates for its coordinator.
//
//   mount node i     SimPool ── disk::ObjectDisk;  SimTransport ── serve::CoordinatorFinder
//   candidate        SimPool ── disk::ObjectDisk ── serve::Candidate ── SimTransport
//
// The permanent candidates stand for `plumeria lockd`, and are restarted like any other process. A
// provisional one is started by a mount that finds no coordinator. It is a node of its own, because
// it outlives a crash of that mount, and it is gone once it ends.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "node/serve/candidate.h"
#include "node/serve/coordinator_finder.h"
#include "sim/checkers/pool_writers.h"
#include "sim/cluster/backends/backend.h"
#include "sim/cluster/cluster_options.h"
#include "sim/cluster/faults/blocklist_gaps.h"
#include "virtual_disk/disk/object/object_disk.h"

namespace plumeria::sim {

class PoolBackend final : public Backend {
 public:
  // Creates an empty disk in the pool.
  PoolBackend(SimNetwork& network, Node& inspector, const ClusterOptions& options);
  ~PoolBackend() override;

  Node& mount_node(std::size_t mount) override { return *mount_nodes_[mount]; }
  std::unique_ptr<StoreLink> link(std::size_t mount) override;
  bool is_up() const override;
  void restart_what_is_down() override;
  // Provisional candidates must end by themselves, and permanent ones when they are stopped.
  Status finish() override;
  bool has_recovered(LeaseNumber lease) override { return writers_.is_gone(lease); }
  disk::VirtualDisk& inspection() override { return *inspection_; }
  std::unique_ptr<StoreCopy> copy_after_power_cut(Node& elsewhere) const override;
  void on_change(std::function<void(Place)> callback) override { on_change_ = std::move(callback); }
  void add_marks(Marks& marks) override;

  SimPool& pool() { return pool_; }
  void open_gaps_in_blocklist() { gaps_.emplace(pool_, writers_); }

  // The nodes of all candidates, whether they run or not. The permanent ones come first.
  std::vector<Node*> candidate_nodes() const;
  // The nodes of each mount's machine, and then those of the permanent candidates' machines.
  std::vector<std::vector<Node*>> machines() const;
  // The living candidate that coordinates the newest epoch; null if there is none. It may have been
  // replaced without knowing it yet.
  Node* coordinator() const;
  std::optional<lockd::LockServerStatus> coordinator_status() const override;
  // How many provisional candidates the mounts have started so far.
  std::uint64_t provisional_starts() const { return provisional_starts_; }
  // Calls `callback` once, when a coordinator is about to write what it replays. The callback runs
  // in the middle of a request, so it may only make plans.
  void at_next_replay(std::function<void(Node& replayer)> callback) {
    at_next_replay_ = std::move(callback);
  }

 private:
  class Link;
  struct CandidateProcess;
  struct CandidateSlot {
    Node* node = nullptr;
    std::optional<std::size_t> starter;  // the mount of a provisional candidate
    std::unique_ptr<CandidateProcess> process;

    bool runs() const { return process != nullptr && node->alive(); }
    bool coordinates() const;
  };

  void fill_vacancy(std::size_t mount, const serve::Vacancy& vacancy);
  void start_candidate(CandidateSlot& slot, const serve::Vacancy& vacancy);
  Task<Status> stand(CandidateSlot* slot, serve::Vacancy vacancy);
  Task<void> run_candidate(CandidateSlot* slot, serve::Vacancy vacancy);
  void changed(const AppliedChange& change);

  const ClusterOptions& options_;
  Simulation& simulation_;
  SimNetwork& network_;
  Node& inspector_;
  RandomStream random_;
  SimPool pool_;
  PoolWriters writers_;
  std::optional<BlocklistGaps> gaps_;
  std::unique_ptr<disk::ObjectDisk> inspection_;
  std::vector<Node*> mount_nodes_;
  std::vector<CandidateSlot> candidates_;  // never resized after the start
  std::uint64_t provisional_starts_ = 0;
  std::function<void(Place)> on_change_;
  std::function<void(Node&)> at_next_replay_;
};

}  // namespace plumeria::sim
