// The faults of a disk, of its server, and of the lock servers beside it.
#include <utility>

#include "runtime/base/testing/rare.h"
#include "sim/cluster/faults/nemesis.h"

namespace plumeria::sim {
namespace {

class DiskNemesis final : public Nemesis {
 public:
  DiskNemesis(Cluster& cluster, Workload* workload, Trouble trouble)
      : Nemesis(cluster, workload, trouble),
        backend_(cluster.disk_backend()),
        lock_servers_random_(cluster.simulation().stream("lock servers")) {
    if (!cluster.options().embedded) restart_after_each_crash(backend_.server_node());
  }

 private:
  std::vector<Trouble> parts_of(Trouble mixture) const override;
  Node* coordinator() override { return &backend_.server_node(); }
  void disturb_bystanders() override {
    if (backend_.lock_servers() > 0) disturb_a_lock_server();
  }
  void strike_backend(Trouble trouble, bool is_short) override;
  void heal_backend() override;

  void restart();
  void power();
  void disk_errors();
  void disk_works();
  void disturb_a_lock_server();

  DiskBackend& backend_;
  RandomStream lock_servers_random_;  // of its own, so that lock servers change no other choice
  std::optional<Duration> disk_fails_since_;
  int disk_failures_ = 0;
};

std::vector<Trouble> DiskNemesis::parts_of(Trouble mixture) const {
  if (mixture == Trouble::calm) {
    return {Trouble::network, Trouble::pause, Trouble::partition, Trouble::restart, Trouble::power};
  }
  return {Trouble::network, Trouble::partition, Trouble::pause,
          Trouble::crash,   Trouble::restart,   Trouble::power};
}

void DiskNemesis::strike_backend(Trouble trouble, bool) {
  if (trouble == Trouble::restart) restart();
  if (trouble == Trouble::power) power();
  if (trouble == Trouble::disk) disk_errors();
}

void DiskNemesis::heal_backend() {
  cluster_.disk().never_cut_power();
  for (std::size_t i = 0; i < backend_.lock_servers(); ++i) {
    Node& node = backend_.lock_server_node(i);
    if (node.alive() && node.paused()) node.resume();
    if (!node.alive() || backend_.lock_server_stops(i)) backend_.start_lock_server(i);
  }
  disk_works();
}

void DiskNemesis::restart() {
  if (!cluster_.server_node().alive()) return;
  rarely<"world: crash of the server">();
  cluster_.crash_server();
  // Not all come back to the new one at the same time.
  if (random_.with_probability(1, 2)) partition(true);
}

void DiskNemesis::power() {
  if (!cluster_.disk().power_is_on()) return;
  if (cluster_.disk().unflushed() > 0) {
    rarely<"world: power cut with unflushed writes">();
  } else {
    rarely<"world: power cut">();
  }
  if (random_.with_probability(1, 2)) {
    cluster_.power_cut();
  } else {
    // In the middle of what is being written.
    constexpr Place places[] = {Place::anywhere, Place::log_header, Place::log_ring,
                                Place::metadata, Place::file_data};
    const Place place = places[random_.below(std::size(places))];
    const std::uint64_t changes = place == Place::log_header ? 0 : random_.below(30);
    cluster_.disk().cut_power_after(changes, place);
  }
}

void DiskNemesis::disk_errors() {
  // Each may lose something of every file; more than two cannot be judged.
  constexpr int failures_max = 2;
  if (disk_fails_since_ || disk_failures_ == failures_max) return;
  ++disk_failures_;
  disk_fails_since_ = cluster_.simulation().now();
  // Of a million: none, some, all.
  constexpr std::uint32_t rates[] = {0, 0, 10'000, 200'000, 1'000'000};
  const auto rate = [&] { return rates[random_.below(std::size(rates))]; };
  const std::uint32_t reads = rate(), writes = rate(), flushes = rate();
  rarely<"world: the disk fails for a while">();
  cluster_.disk().set_error_rates(reads, writes, flushes);
  if (workload_ != nullptr) workload_->disk_fails(true);
  later(any_time(), [this] { disk_works(); });
}

// What a mount could not write is lost, file by file, and at last with its lease.
void DiskNemesis::disk_works() {
  cluster_.disk().set_error_rates(0, 0, 0);
  if (!disk_fails_since_ || workload_ == nullptr) return;
  workload_->disk_fails(false);
  constexpr int losses_max = 3;
  const Duration from = *std::exchange(disk_fails_since_, std::nullopt);
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    for (int loss = 0; loss < losses_max; ++loss) {
      workload_->lost(i, from, cluster_.simulation().now());
    }
  }
}

// They come and go, and under faults hang, die, and cannot be reached; no mount loses anything by
// it.
void DiskNemesis::disturb_a_lock_server() {
  RandomStream& random = lock_servers_random_;
  const std::size_t one = random.below(backend_.lock_servers());
  Node& node = backend_.lock_server_node(one);
  if (!node.alive() || backend_.lock_server_stops(one)) return backend_.start_lock_server(one);
  if (node.paused()) return node.resume();
  const std::uint64_t kinds = trouble_ == Trouble::none ? 2 : 7;
  const std::string& server = cluster_.server_node().name();
  const std::string& mount = cluster_.node(random.below(cluster_.mounts())).name();
  switch (random.below(kinds)) {
    case 0:
      rarely<"world: a lock server leaves">();
      return backend_.stop_lock_server(one);
    case 1:
      return;
    case 2:
    case 3:
      rarely<"world: crash of a lock server">();
      return node.crash();
    case 4:
      rarely<"world: pause of a lock server">();
      return node.pause();
    default:
      // The ends of other faults heal the whole network, which may be too soon, but never too late.
      if (trouble_ == Trouble::held_answer) return;
      rarely<"world: a lock server cannot be reached">();
      cluster_.network().cut_both(node.name(), random.with_probability(1, 2) ? server : mount);
      later(random.between(lease_ / 4, lease_ * 6), [this] { cluster_.network().heal(); });
  }
}

}  // namespace

std::unique_ptr<Nemesis> make_disk_nemesis(Cluster& cluster, Workload* workload, Trouble trouble) {
  return std::make_unique<DiskNemesis>(cluster, workload, trouble);
}

}  // namespace plumeria::sim
