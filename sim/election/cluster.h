// Candidates and clerks on simulated machines that all reach one disk directly, as on a pool. While
// time passes, it checks that no two clerks believe that they hold `contested`.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "node/serve/candidate.h"
#include "node/serve/coordinator_finder.h"
#include "sim/election/gated_disk.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "sim/world/world.h"

namespace plumeria::election_test {

using Role = serve::Candidate::Role;

constexpr Duration lease_time = 10s;
constexpr Duration process_start_time = 100ms;
constexpr lock::LockName contested{lock::LockClass::inode, 7};

class Cluster;

// A provisional candidate is on the machine of its starter.
inline std::string machine_of(const std::string& process) {
  return process.substr(0, process.find('-'));
}

// One process on a machine of its own. Its name is also its address.
struct Process {
  Process(Cluster& cluster, const std::string& its_name);

  // Runs `task` in the background, and stores its result.
  template <class T>
  void start(TaskScope& scope, Task<T> task, std::optional<T>& result) {
    node.deliver(node.life(), [&scope, kept = keep(std::move(task), &result)]() mutable {
      scope.spawn(std::move(kept));
    });
  }
  template <class T>
  static Task<void> keep(Task<T> task, std::optional<T>* result) {
    result->emplace(co_await task);
  }

  const std::string name;
  sim::Node& node;
  sim::SimTransport transport;
  GatedDisk disk;
};

// `plumeria lockd`, or a provisional candidate. Its process exits when the candidate has ended.
struct Lockd : Process {
  Lockd(Cluster& cluster, const serve::CandidateOptions& options);

  bool coordinates() const { return node.alive() && candidate.role() == Role::coordinator; }
  bool has_groups() const {
    return candidate.role() == Role::member && candidate.member().status().groups > 0;
  }

  serve::Candidate candidate;
  std::optional<Status> ended;
  TaskScope scope;
};

struct MountOptions {
  bool starts_candidates = false;
  std::vector<std::string> addresses;  // If there are any, it uses these instead of the view.
};

// The clerk of a mount, without a file system.
struct Mount : Process, clerk::RevokeHandler {
  Mount(Cluster& cluster, const std::string& its_name, const MountOptions& options);

  LeaseNumber lease() const { return clerk->join_result().lease; }
  bool is_joined() const { return joined && joined->has_value(); }
  bool holds(lock::LockName lock) const {
    return node.alive() && clerk->lasts() && clerk->held(lock) == lock::Mode::exclusive;
  }
  // Asks for the lock in the background. The clerk keeps it until it is revoked.
  void want(lock::LockName lock);

  void revoke_begins(lock::LockName, lock::Mode) override {}
  Task<void> prepare_release(lock::LockName, lock::Mode) override;
  void revoke_ended(lock::LockName, lock::Mode) override {}
  bool may_take(lock::LockName) override { return true; }
  Task<void> suspended(TimePoint) override;
  void resumed() override {}
  void lost(std::string_view) override { is_lost = true; }

  bool can_write_back = true;
  bool is_discarding = false, is_stalled = false;
  std::uint64_t progress = 0;
  int suspensions = 0;
  bool is_lost = false;
  std::unique_ptr<net::Transport> route;  // to the coordinator
  std::optional<clerk::Clerk> clerk;
  std::optional<Result<clerk::JoinResult>> joined;
  TaskScope scope;
};

class Cluster {
 public:
  explicit Cluster(std::uint64_t seed = 1);
  ~Cluster();

  Lockd& start_lockd(const std::string& name, Duration lease_duration = lease_time);
  void start_provisional(const std::string& starter, const serve::Vacancy& vacancy);
  Mount& start_mount(const std::string& name, const MountOptions& options = {});
  Process& start_process(const std::string& name);

  // These return when the process has the role, or the lease, or the lock.
  Lockd& add_coordinator(const std::string& name);
  Lockd& add_member(const std::string& name);
  Mount& add_mount(const std::string& name, const MountOptions& options = {});
  // Returns how long it took. The test fails after `limit`.
  Duration acquire(Mount& mount, lock::LockName lock, Duration limit = 3 * lease_time);

  // Blocks messages from the processes of one mount's machine to those of another's.
  void cut_machines(const std::string& from, const std::string& to);

  bool run_until(const std::function<bool()>& done, Duration limit);
  void run_for(Duration duration);

  lock::View view() const;
  // The number of calls of this kind that the process has begun.
  std::size_t calls(Call::Kind kind, const std::string& by) const;
  std::size_t running_candidates() const;

  Duration silence_limit = lock::silence_limit_default;  // of the servers that start from now on
  sim::Simulation simulation;
  sim::SimNetwork network{simulation, {}};
  sim::SimDisk disk{simulation, {}};
  Gate gate;
  std::list<Lockd> lockds;
  std::list<Mount> mounts;
  std::list<Process> others;

 private:
  void check_exclusion();

  bool has_two_holders_ = false;
};

}  // namespace plumeria::election_test
