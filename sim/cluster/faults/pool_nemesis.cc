// The faults of a pool, and of the candidates for its coordinator.
#include "runtime/base/testing/rare.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/faults/nemesis.h"

namespace plumeria::sim {
namespace {

class PoolNemesis final : public Nemesis {
 public:
  PoolNemesis(Cluster& cluster, Workload* workload, Trouble trouble)
      : Nemesis(cluster, workload, trouble),
        backend_(cluster.pool_backend()),
        pool_(backend_.pool()),
        candidates_(backend_.candidate_nodes()) {
    for (std::size_t i = 0; i < cluster.options().lock_servers; ++i) {
      restart_after_each_crash(*candidates_[i]);
    }
    if (trouble == Trouble::cleared_blocklist) backend_.open_gaps_in_blocklist();
  }
  ~PoolNemesis() override { call_plans_off(); }

 private:
  std::vector<Trouble> parts_of(Trouble mixture) const override;
  Node* coordinator() override { return backend_.coordinator(); }
  void disturb_bystanders() override;
  void strike_backend(Trouble trouble, bool is_short) override;
  void heal_backend() override;

  void strike_coordinator(Trouble trouble, Node& node, Duration time);
  void pause_for(Node& node, Duration time);
  void cut_from_pool(Node& node, Duration time);
  void cut_from_clerks(Node& node, Duration time);
  void kill_machine(Node& node);
  void strike_next_replay();
  void black_out();
  void isolate_mount(Duration time);
  void provoke_late_writes();
  void stall(Duration time);
  void send_monitors_away(Duration time);
  void call_plans_off();

  PoolBackend& backend_;
  SimPool& pool_;
  const std::vector<Node*> candidates_;
  Duration isolated_until_{};  // Until then provoke_late_writes() cuts off no further mount.
};

std::vector<Trouble> PoolNemesis::parts_of(Trouble mixture) const {
  std::vector<Trouble> parts = {Trouble::network,
                                Trouble::partition,
                                Trouble::pause,
                                Trouble::coordinator_crash,
                                Trouble::coordinator_pause,
                                Trouble::coordinator_without_pool,
                                Trouble::stall,
                                Trouble::monitors};
  if (mixture == Trouble::all) {
    parts.insert(parts.end(),
                 {Trouble::crash, Trouble::coordinator_without_clerks, Trouble::machine,
                  Trouble::replayer, Trouble::blackout, Trouble::mount_without_pool});
  }
  return parts;
}

// Candidates that do not coordinate die and hang too. A permanent one has some of the locks.
void PoolNemesis::disturb_bystanders() {
  Node& node = *candidates_[random_.below(candidates_.size())];
  if (trouble_ != Trouble::all || !node.alive() || &node == coordinator()) return;
  rarely<"world: a candidate that does not coordinate dies or hangs">();
  if (random_.with_probability(1, 2)) return node.crash();
  pause_for(node, any_time());
}

void PoolNemesis::strike_backend(Trouble trouble, bool is_short) {
  // However long a coordinator or the pool is away, that must cost no lease.
  const Duration time = is_short && trouble_ != Trouble::calm ? short_time() : long_time();
  switch (trouble) {
    case Trouble::none:
      return;
    case Trouble::replayer:
      return strike_next_replay();
    case Trouble::blackout:
      return black_out();
    case Trouble::mount_without_pool:
      return isolate_mount(time);
    case Trouble::cleared_blocklist:
      return provoke_late_writes();
    case Trouble::stall:
      return stall(time);
    case Trouble::monitors:
      return send_monitors_away(time);
    default:
      if (Node* node = coordinator()) strike_coordinator(trouble, *node, time);
  }
}

void PoolNemesis::strike_coordinator(Trouble trouble, Node& node, Duration time) {
  switch (trouble) {
    case Trouble::coordinator_crash:
      rarely<"world: crash of the coordinator">();
      return node.crash();
    case Trouble::coordinator_pause:
      rarely<"world: pause of the coordinator">();
      return pause_for(node, time);
    case Trouble::coordinator_without_pool:
      rarely<"world: the coordinator is cut off from the pool">();
      return cut_from_pool(node, time);
    case Trouble::coordinator_without_clerks:
      rarely<"world: the coordinator is cut off from the clerks">();
      return cut_from_clerks(node, time);
    default:
      CHECK(trouble == Trouble::machine);
      return kill_machine(node);
  }
}

void PoolNemesis::pause_for(Node& node, Duration time) {
  if (node.paused()) return;
  node.pause();
  later(time, [&node, life = node.life()] {
    if (node.alive() && node.life() == life && node.paused()) node.resume();
  });
}

void PoolNemesis::cut_from_pool(Node& node, Duration time) {
  pool_.set_cut_off(node, true);
  later(time, [this, &node] { pool_.set_cut_off(node, false); });
}

void PoolNemesis::cut_from_clerks(Node& node, Duration time) {
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    cluster_.network().cut_both(node.name(), cluster_.node(i).name());
  }
  heal_network_after(time);
}

void PoolNemesis::kill_machine(Node& node) {
  rarely<"world: crash of the coordinator together with mounts">();
  node.crash();
  crash();
  if (random_.with_probability(1, 2)) crash();
}

// Kills a mount, and strikes whoever replays its log among the first writes of that replay.
void PoolNemesis::strike_next_replay() {
  constexpr Trouble kinds[] = {Trouble::coordinator_crash, Trouble::coordinator_pause,
                               Trouble::coordinator_without_pool};
  const Trouble kind = kinds[random_.below(std::size(kinds))];
  backend_.at_next_replay([this, kind](Node& node) {
    pool_.call_plan_off();
    pool_.after_requests(node, random_.below(4), [this, kind, &node] {
      if (!node.alive()) return;
      rarely<"world: the coordinator is struck while it replays">();
      strike_coordinator(kind, node, long_time());
      // That holds up the successor's fence of the replayer, but perhaps not its replay.
      if (random_.with_probability(1, 2)) stall(long_time());
    });
  });
  crash();
}

void PoolNemesis::black_out() {
  rarely<"world: crash of all mounts and candidates">();
  for (Node* node : candidates_) {
    if (node->alive()) node->crash();
  }
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    if (cluster_.node(i).alive()) cluster_.crash_mount(i);
  }
}

// If the mount loses its lease meanwhile, its writes in flight arrive after the fence.
void PoolNemesis::isolate_mount(Duration time) {
  rarely<"world: a mount is cut off from the pool">();
  Node& node = cluster_.node(any_mount());
  cut_from_pool(node, time);
  if (random_.with_probability(1, 3)) return;
  for (Node* candidate : candidates_) cluster_.network().cut_both(node.name(), candidate->name());
  heal_network_after(time);
}

// In most cases this cuts a mount off while it is sending, and for so long that other mounts take
// over its files. Its writes then arrive late. The other cases disturb the replay and the messages
// by which the other mounts hear of the fence.
void PoolNemesis::provoke_late_writes() {
  switch (random_.below(10)) {
    case 0:
      return strike_next_replay();
    case 1:
      return strike_backend(Trouble::coordinator_crash, /*is_short=*/true);
    case 2:
      return cut_from_pool(cluster_.node(any_mount()), short_time());
    default:
      break;
  }
  if (cluster_.simulation().now() < isolated_until_) return;
  Node& node = cluster_.node(any_mount());
  pool_.after_requests(node, random_.below(8), [this, &node] {
    const Duration time = 3 * cluster_.options().lease / 2 + long_time();
    isolated_until_ = cluster_.simulation().now() + time / 2;
    cut_from_pool(node, time);
    for (Node* candidate : candidates_) cluster_.network().cut_both(node.name(), candidate->name());
    heal_network_after(time);
  });
}

void PoolNemesis::stall(Duration time) {
  rarely<"world: a placement group stalls">();
  const auto group = static_cast<std::uint32_t>(random_.below(pool_.placement_groups()));
  pool_.set_stalled(group, true);
  later(time, [this, group] { pool_.set_stalled(group, false); });
}

void PoolNemesis::send_monitors_away(Duration time) {
  rarely<"world: the monitors are away">();
  pool_.set_monitors_away(true);
  later(time, [this] { pool_.set_monitors_away(false); });
}

void PoolNemesis::call_plans_off() {
  backend_.at_next_replay({});
  pool_.call_plan_off();
}

void PoolNemesis::heal_backend() {
  call_plans_off();
  pool_.heal();
  for (Node* node : candidates_) {
    if (node->alive() && node->paused()) node->resume();
  }
}

}  // namespace

std::unique_ptr<Nemesis> make_pool_nemesis(Cluster& cluster, Workload* workload, Trouble trouble) {
  return std::make_unique<PoolNemesis>(cluster, workload, trouble);
}

}  // namespace plumeria::sim
