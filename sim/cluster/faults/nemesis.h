// Injects faults, drawn from the seed, into a cluster while a workload runs, and heals them.
//
// This class has the faults of mounts and of the network. Each kind of store adds those of its
// backend in a subclass. The workload is notified when a mount may have lost changes: when the
// mount crashes, and when it had to join again.
//
// Ownership  Borrows the cluster and the workload.
// Threads    One; acts outside of all nodes.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "sim/cluster/cluster.h"
#include "sim/cluster/faults/trouble.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim {

class Nemesis {
 public:
  virtual ~Nemesis();
  Nemesis(const Nemesis&) = delete;
  Nemesis& operator=(const Nemesis&) = delete;

  // Without this, each nemesis of one simulation would make the same choices.
  void reseed(std::uint64_t seed) { random_ = RandomStream(seed); }
  // Begins one fault; it ends by itself after a while.
  void strike();
  // Looks for mounts that lost their lease and joined again, and for the recovery of those that
  // died. To be called often.
  void watch();
  // Ends all faults at once, for good, and starts what is down.
  void heal();

 protected:
  Nemesis(Cluster& cluster, Workload* workload, Trouble trouble);

  std::size_t any_mount() { return random_.below(cluster_.mounts()); }
  Duration short_time();  // too short to cost a lease
  Duration long_time();
  Duration any_time();
  // Does nothing if the run has healed by then.
  void later(Duration delay, std::function<void()> action);
  void heal_network_after(Duration delay);
  void restart_after_each_crash(Node& node);
  void partition(bool is_short);
  void crash();

  Cluster& cluster_;
  Workload* const workload_;
  const Trouble trouble_;
  const Duration lease_;
  RandomStream random_;

 private:
  struct Watched {
    std::uint64_t life = 0, rejoins = 0;
    bool healthy = true;
    Duration healthy_at{};
  };

  // A life that has ended, and whose lease the lock server has not yet recovered.
  struct Dead {
    lock::LeaseNumber lease{};
    std::uint32_t who = 0;
  };

  // The troubles of which Trouble::calm or Trouble::all draws one for each strike.
  virtual std::vector<Trouble> parts_of(Trouble mixture) const = 0;
  virtual Node* coordinator() = 0;  // null while there is none
  // Called at each strike, for processes whose faults no mount may notice.
  virtual void disturb_bystanders() = 0;
  virtual void strike_backend(Trouble trouble, bool is_short) = 0;
  virtual void heal_backend() = 0;

  Trouble draw();
  void shake_network();
  void partition_one_way_then_the_other(const std::string& mount, const std::string& server);
  void hold_answer_up();
  void pause(bool is_short);
  void restart_all();
  void calm_network();
  void mount_died(std::size_t mount);
  void watch_dead();

  const NetworkOptions calm_options_;
  bool healed_ = false;
  Duration held_up_until_{};
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);  // for hooks that outlive us
  std::vector<Watched> watched_;
  std::vector<Dead> dead_;
};

// `workload` may be null; losses are then not reported.
std::unique_ptr<Nemesis> make_disk_nemesis(Cluster& cluster, Workload* workload, Trouble trouble);
std::unique_ptr<Nemesis> make_pool_nemesis(Cluster& cluster, Workload* workload, Trouble trouble);

}  // namespace plumeria::sim
