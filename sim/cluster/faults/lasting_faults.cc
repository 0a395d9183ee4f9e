#include "sim/cluster/faults/lasting_faults.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "sim/cluster/backends/pool_backend.h"

namespace plumeria::sim {

LastingFaults::LastingFaults(Cluster& cluster, const Workload& workload, bool was_calm)
    : cluster_(cluster),
      workload_(workload),
      was_calm_(was_calm),
      began_(cluster.simulation().now()),
      random_(cluster.simulation().stream("lasting faults")),
      term_(term()) {
  const std::vector<Machine> machines = cluster.pool_backend().machines();
  const std::size_t mounts = cluster.mounts();
  const auto coordinates = [&](const Machine& one) {
    return std::ranges::count(one, cluster.pool_backend().coordinator()) > 0;
  };
  const std::size_t coordinator = std::ranges::find_if(machines, coordinates) - machines.begin();
  std::vector<bool> is_sick(machines.size());
  for (std::size_t i = 0; i < (mounts - 1) / 2; ++i) {
    const bool takes_coordinator = i == 0 && coordinator < mounts && random_.with_probability(1, 2);
    is_sick[takes_coordinator ? coordinator : random_.below(mounts)] = true;
  }
  for (std::size_t i = mounts; i < machines.size(); ++i)
    is_sick[i] = random_.with_probability(1, 2);
  keeps_coordinator_ = was_calm && coordinator < machines.size() && !is_sick[coordinator];
  for (std::size_t i = 0; i < machines.size(); ++i) {
    if (!is_sick[i] && i < mounts) healthy_.push_back({i, cluster.lease_of(i)});
    if (!is_sick[i]) continue;
    const std::uint64_t kind = random_.below(3);
    if (kind != 0) cut_pool(machines[i]);
    for (std::size_t other = 0; other < machines.size() && kind != 1; ++other) {
      if (other == i || (is_sick[other] && random_.with_probability(1, 2))) continue;
      cut_peers(machines[i], machines[other]);
    }
  }
}

void LastingFaults::cut_peers(const Machine& sick, const Machine& other) {
  const std::uint64_t ways = random_.below(3);
  for (const Node* here : sick) {
    for (const Node* there : other) {
      if (ways != 0) cluster_.network().cut(here->name(), there->name());
      if (ways != 1) cluster_.network().cut(there->name(), here->name());
    }
  }
}

void LastingFaults::cut_pool(const Machine& sick) {
  constexpr std::uint32_t osds = 4;
  SimPool& pool = cluster_.pool_backend().pool();
  const std::uint64_t kind = random_.below(4), osd = random_.below(osds);
  for (const Node* node : sick) {
    if (kind == 0) pool.set_cut_off(*node, true);
    if (kind == 1) pool.cut_from(*node, SimPool::monitors);
    for (std::uint32_t group = 0; group < pool.placement_groups() && kind > 1; ++group) {
      if (group % osds == osd) pool.cut_from(*node, group);
    }
  }
}

lock::LeaseNumber LastingFaults::term() const {
  const auto status = cluster_.pool_backend().coordinator_status();
  return status ? status->own_lease : lock::LeaseNumber::none;
}

std::string LastingFaults::check() {
  const Duration lease = cluster_.options().lease, now = cluster_.simulation().now();
  const Duration settled_at = began_ + settling_leases * lease;
  const bool has_settled = now > settled_at;
  const auto broken = [&](const auto&... words) {
    return absl::StrCat((now - began_) / 1ms, " ms after links broke for good, ", words...);
  };
  if (std::exchange(term_, term()) != term() && (has_settled || keeps_coordinator_)) {
    return broken("the coordinator changes");
  }
  const Duration wait_max = lease * 3 / 2 * static_cast<int>(cluster_.mounts() - healthy_.size());
  for (Healthy& one : healthy_) {
    const lock::LeaseNumber before = std::exchange(one.lease, cluster_.lease_of(one.mount));
    if (!has_settled && !was_calm_) continue;
    if (!cluster_.is_up(one.mount) || one.lease != before || before == lock::LeaseNumber::none) {
      return broken("the healthy mount", one.mount, " is without its lease");
    }
    const Duration since = workload_.oldest_call(one.mount);
    if (has_settled && (since <= began_ || now - std::max(since, settled_at - lease) > wait_max)) {
      return broken("the healthy mount", one.mount, " still waits:", workload_.who_waits());
    }
  }
  return "";
}

}  // namespace plumeria::sim
