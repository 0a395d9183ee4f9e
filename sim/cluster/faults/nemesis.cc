#include "sim/cluster/faults/nemesis.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::sim {

Nemesis::Nemesis(Cluster& cluster, Workload* workload, Trouble trouble)
    : cluster_(cluster),
      workload_(workload),
      trouble_(trouble),
      lease_(cluster.options().lease),
      random_(cluster.simulation().stream("nemesis")),
      calm_options_(cluster.network().options()),
      watched_(cluster.mounts()) {
  for (std::size_t i = 0; i < cluster.mounts(); ++i) {
    watched_[i].life = cluster.life(i);
    watched_[i].healthy_at = cluster.simulation().now();
    cluster.node(i).on_crash([this, i, alive = alive_] {
      if (*alive) mount_died(i);
    });
  }
}

Nemesis::~Nemesis() { *alive_ = false; }

void Nemesis::restart_after_each_crash(Node& node) {
  node.on_crash([this, alive = alive_] {
    if (*alive) later(any_time(), [this] { restart_all(); });
  });
}

Duration Nemesis::short_time() { return random_.between(Duration(1ms), lease_ / 4); }
Duration Nemesis::long_time() { return random_.between(lease_ / 4, lease_ * 3); }
Duration Nemesis::any_time() { return random_.with_probability(1, 2) ? short_time() : long_time(); }

Trouble Nemesis::draw() {
  if (trouble_ != Trouble::calm && trouble_ != Trouble::all) return trouble_;
  const std::vector<Trouble> parts = parts_of(trouble_);
  return parts[random_.below(parts.size())];
}

void Nemesis::strike() {
  if (healed_) return;
  disturb_bystanders();
  const bool is_short = trouble_ == Trouble::calm || random_.with_probability(1, 2);
  switch (const Trouble trouble = draw()) {
    case Trouble::network:
      return shake_network();
    case Trouble::partition:
      return partition(is_short);
    case Trouble::pause:
      return pause(is_short);
    case Trouble::crash:
      return crash();
    case Trouble::held_answer:
      return hold_answer_up();
    default:
      return strike_backend(trouble, is_short);
  }
}

void Nemesis::later(Duration delay, std::function<void()> action) {
  cluster_.simulation().after(delay, [this, action = std::move(action)] {
    if (!healed_) action();
  });
}

void Nemesis::shake_network() {
  rarely<"world: bad network">();
  NetworkOptions bad = calm_options_;
  if (random_.with_probability(1, 2)) bad.lost = static_cast<std::uint32_t>(random_.below(100'000));
  if (random_.with_probability(1, 2))
    bad.doubled = static_cast<std::uint32_t>(random_.below(100'000));
  if (random_.with_probability(1, 2))
    bad.reordered = static_cast<std::uint32_t>(random_.below(300'000));
  if (random_.with_probability(1, 3))
    bad.delayed_long = static_cast<std::uint32_t>(random_.below(20'000));
  if (random_.with_probability(1, 3)) {
    bad.connection_broken = static_cast<std::uint32_t>(random_.below(20'000));
  }
  bad.long_delay_max = trouble_ == Trouble::calm ? lease_ / 8 : lease_ * 2;
  cluster_.network().set_options(bad);
  later(short_time(), [this] { calm_network(); });
}

void Nemesis::calm_network() { cluster_.network().set_options(calm_options_); }

void Nemesis::partition(bool is_short) {
  const std::string& mount = cluster_.node(any_mount()).name();
  if (coordinator() == nullptr) return;
  const std::string& server = coordinator()->name();
  if (mount == server) return;
  if (!is_short && random_.with_probability(1, 3))
    return partition_one_way_then_the_other(mount, server);
  const std::uint64_t ways = random_.below(3);
  if (ways != 0) cluster_.network().cut(mount, server);
  if (ways != 1) cluster_.network().cut(server, mount);
  if (is_short) {
    rarely<"world: short partition">();
  } else {
    rarely<"world: partition">();
  }
  heal_network_after(is_short ? short_time() : long_time());
}

// Answers are held up for a while; when they come through, nothing gets to the server any more. Who
// counts a lease from the answer believes in it for too long.
void Nemesis::partition_one_way_then_the_other(const std::string& mount,
                                               const std::string& server) {
  rarely<"world: partition one way, then the other">();
  cluster_.network().cut(server, mount);
  const Duration first = random_.between(lease_ / 4, lease_ * 3 / 4);
  later(first, [this, mount, server] {
    cluster_.network().heal();
    cluster_.network().cut(mount, server);
  });
  heal_network_after(first + random_.between(lease_, lease_ * 2));
}

// The answer to a renewal is held up, and nothing gets to the server any more; then the answer
// comes through, the last thing to do so. A mount that counts a lease from the answer believes in
// it for too long.
void Nemesis::hold_answer_up() {
  const std::string& mount = cluster_.node(any_mount()).name();
  if (coordinator() == nullptr) return;
  const std::string& server = coordinator()->name();
  if (mount == server || cluster_.simulation().now() < held_up_until_) return;
  SimNetwork& network = cluster_.network();
  const Duration renewed = random_.between(lease_ / 8, lease_ / 4);
  const Duration held = renewed + random_.between(lease_ / 8, lease_ / 4);
  const Duration until = held + random_.between(lease_, lease_ * 2);
  held_up_until_ = cluster_.simulation().now() + until;
  network.cut(server, mount);
  later(renewed, [&network, mount, server] { network.cut(mount, server); });
  later(held, [&network, mount, server] {
    network.heal();
    network.cut(mount, server);
  });
  later(held + lease_ / 20, [&network, mount, server] { network.cut(server, mount); });
  heal_network_after(until);
}

void Nemesis::heal_network_after(Duration delay) {
  later(delay, [this] { cluster_.network().heal(); });
}

void Nemesis::pause(bool is_short) {
  const std::size_t mount = any_mount();
  if (!cluster_.is_up(mount) || cluster_.node(mount).paused()) return;
  cluster_.pause_mount(mount);
  if (is_short) {
    rarely<"world: short pause">();
  } else {
    rarely<"world: pause">();
  }
  const std::uint64_t life = cluster_.life(mount);
  const Duration time = is_short ? short_time() : long_time();
  cluster_.simulation().after(time, [this, mount, life] {
    Node& node = cluster_.node(mount);
    if (node.alive() && node.life() == life && node.paused()) cluster_.resume_mount(mount);
  });
}

void Nemesis::mount_died(std::size_t mount) {
  if (healed_) return;
  // If its lease may have been over by then, the loss began earlier.
  const Watched& watched = watched_[mount];
  const Duration from = watched.healthy ? cluster_.simulation().now() : watched.healthy_at;
  if (workload_ != nullptr) {
    dead_.push_back(Dead{cluster_.lease_of(mount), workload_->died(mount, from)});
  }
  later(any_time(), [this] { restart_all(); });
}

void Nemesis::crash() {
  const std::size_t mount = any_mount();
  if (!cluster_.node(mount).alive()) return;
  if (cluster_.is_up(mount)) {
    rarely<"world: crash of a mount">();
  } else {
    rarely<"world: crash of a mount that starts">();
  }
  cluster_.crash_mount(mount);
}

void Nemesis::restart_all() {
  cluster_.restart_what_is_down();
  // What cannot start yet (the server is not up) is started again.
  if (!cluster_.all_up()) later(lease_, [this] { restart_all(); });
}

void Nemesis::watch_dead() {
  std::erase_if(dead_, [&](const Dead& dead) {
    const bool is_recovered = cluster_.backend().has_recovered(dead.lease);
    if (is_recovered) workload_->recovered(dead.who);
    return is_recovered;
  });
}

void Nemesis::watch() {
  watch_dead();
  const Duration now = cluster_.simulation().now();
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    Watched& watched = watched_[i];
    if (!cluster_.is_up(i)) continue;
    if (watched.life != cluster_.life(i)) watched = Watched{cluster_.life(i), 0, true, now};
    const mount::MountStatus status = cluster_.mount(i).status();
    if (status.rolled_back) {
      cluster_.simulation().violate(absl::StrCat("mount", i, " takes its store for an older copy"));
    }
    if (status.rejoins != watched.rejoins && !status.rejoining) {
      rarely<"world: lease lost and joined again">();
      watched.rejoins = status.rejoins;
      if (costs_no_lease(trouble_)) {
        cluster_.simulation().violate(
            absl::StrCat("mount", i, " has lost its lease, though nobody kept it from renewing"));
      }
      if (workload_ != nullptr) workload_->lost(i, watched.healthy_at, now);
    }
    const clerk::ClerkStatus& clerk = status.clerk;
    const bool healthy = clerk.join_result.lease != LeaseNumber::none && !clerk.suspended &&
                         !clerk.lost && clerk.lease_left > Duration{0} && !status.rejoining;
    if (clerk.suspended) rarely<"world: suspended">();
    watched.healthy = healthy && !cluster_.node(i).paused();
    if (watched.healthy) watched.healthy_at = now;
  }
}

void Nemesis::heal() {
  healed_ = true;
  calm_network();
  cluster_.network().heal();
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    if (cluster_.node(i).alive() && cluster_.node(i).paused()) cluster_.resume_mount(i);
  }
  heal_backend();
  cluster_.restart_what_is_down();
}

}  // namespace plumeria::sim
