#include "sim/cluster/runs/rollback_run.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <vector>

#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim {
namespace {

class Rollback {
 public:
  Rollback(Cluster& cluster, Workload& workload, RandomStream random)
      : cluster_(cluster),
        simulation_(cluster.simulation()),
        workload_(workload),
        random_(random),
        copy_(simulation_, DiskOptions{}, "copy") {}

  std::string run() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) workload_.start_clients(i);
    if (!write(0, "before")) return "the first file cannot be written";
    simulation_.run_for(random_.between(Duration(1ms), Duration(2s)));
    make_copy();
    if (!write(random_.below(cluster_.mounts()), "after")) return "no file can be written";
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      const auto seen = cluster_.run(i, cluster_.kernel(i).stat("after"));
      if (!seen) return absl::StrCat("mount", i, " does not see the new file");
      lost_inode_ = seen->inode;
    }
    if (!workload_.violation().empty()) return workload_.violation();
    serve_copy();
    const std::string wrong = check_old_mounts();
    return wrong.empty() ? check_new_mounts() : wrong;
  }

 private:
  bool write(std::size_t mount, const std::string& name) {
    return cluster_
        .run(mount, losing::write_file(&cluster_.kernel(mount), name, 0, losing::filled(5000, 'a')))
        .has_value();
  }

  void start_server() {
    cluster_.start_server();
    if (simulation_.run_until([this] { return cluster_.server_is_up(); }, losing::limit)) return;
    simulation_.fail("the server does not come up");
  }

  void make_copy() {
    switch (random_.below(3)) {
      case 0:
        rarely<"world: the store of a stopped server is copied">();
        CHECK(cluster_.stop_server().has_value());
        copy_.become_copy_after_power_cut(cluster_.disk(), Unflushed::kept);
        return start_server();
      case 1:
        rarely<"world: the store of a running server is copied">();
        return copy_.become_copy_after_power_cut(cluster_.disk(), Unflushed::kept);
      default:
        rarely<"world: a snapshot of the host's disk is made">();
        copy_.become_copy_after_power_cut(cluster_.disk());
        // What follows such a copy more closely is not told from the loss by a power cut.
        return simulation_.run_for(SimHistory::sync_interval);
    }
  }

  void serve_copy() {
    std::vector<std::string> clients;
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) clients.push_back(cluster_.node(i).name());
    for (std::size_t i = 0; i < cluster_.disk_backend().lock_servers(); ++i) {
      clients.push_back(cluster_.disk_backend().lock_server_node(i).name());
    }
    const std::string& server = cluster_.server_node().name();
    cluster_.crash_server();
    workload_.disk_fails(true);
    workload_.stop();
    for (const std::string& client : clients) cluster_.network().cut_both(client, server);
    cluster_.disk().become_copy_after_power_cut(copy_, Unflushed::kept);
    start_server();
    // Its incarnation, epoch and lease numbers reach and pass those that the clients know.
    for (std::uint64_t times = random_.below(2) * random_.below(8); times > 0; --times) {
      rarely<"world: the copy is served elsewhere first">();
      CHECK(cluster_.stop_server().has_value());
      start_server();
    }
    tried_before_ = cluster_.disk().counts();
    while (!clients.empty()) {
      clients.erase(clients.begin() + static_cast<std::ptrdiff_t>(random_.below(clients.size())));
      cluster_.network().heal();
      for (const std::string& client : clients) cluster_.network().cut_both(client, server);
      simulation_.run_for(random_.between(Duration(0), Duration(1s)));
    }
  }

  std::string check_old_mounts() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      const std::string name = cluster_.node(i).name();
      const auto has_noticed = [&] { return cluster_.mount(i).status().rolled_back; };
      if (!simulation_.run_until(has_noticed, losing::limit)) return name + " has not noticed";
      const auto has_forgotten = [&] {
        return cluster_.kernel(i).what_is_cached(lost_inode_).empty();
      };
      if (!simulation_.run_until(has_forgotten, 10s)) return name + " still caches the lost file";
      for (const char* path : {"before", "after"}) {
        const auto seen = cluster_.run(i, cluster_.kernel(i).stat(path));
        if (seen || seen.error().code != Errc::io) return name + " does not fail with EIO";
      }
    }
    if (!simulation_.run_until([this] { return workload_.is_quiet(); }, losing::limit)) {
      return absl::StrCat("calls hang after the rollback:", workload_.who_waits());
    }
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (cluster_.stop_mount(i)) return absl::StrCat("mount", i, " ends without an error");
    }
    const LeaseNumber of_server = cluster_.server().locks().own_lease();
    for (const auto& [lease, count] : cluster_.disk().counts()) {
      if (lease == of_server || count.tried == tried_before_[lease].tried) continue;
      return absl::StrCat("a change under lease ", raw(lease), " was sent to the copy");
    }
    return "";
  }

  std::string check_new_mounts() {
    cluster_.start();
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      const auto before = cluster_.run(i, losing::read_file(&cluster_.kernel(i), "before", 5000));
      if (!before || *before != losing::filled(5000, 'a')) return "the copy lacks an older file";
      if (cluster_.run(i, cluster_.kernel(i).stat("after"))) return "the copy has the newer file";
      if (!write(i, absl::StrCat("new", i))) return "the copy cannot be written";
    }
    const auto all_have_groups = [this] {
      const auto servers = cluster_.server().status().locks.servers;
      return servers.size() == 1 + cluster_.disk_backend().lock_servers() &&
             std::ranges::all_of(servers, [](const auto& one) { return one.groups > 0; });
    };
    if (!simulation_.run_until(all_have_groups, losing::limit)) return "a lock server stays away";
    return simulation_.violation();
  }

  Cluster& cluster_;
  Simulation& simulation_;
  Workload& workload_;
  RandomStream random_;
  SimDisk copy_;
  InodeNumber lost_inode_{};
  std::map<LeaseNumber, LeaseCount> tried_before_;
};

}  // namespace

std::string run_rollback(Cluster& cluster, Workload& workload, RandomStream random) {
  return Rollback(cluster, workload, random).run();
}

}  // namespace plumeria::sim
