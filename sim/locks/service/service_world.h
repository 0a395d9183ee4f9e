// Lock servers and clerks on simulated machines, with operations that take locks, faults, and
// checkers that stand outside: what everybody believes is compared at each pin.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/program_pin.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "lock_service/lockd/members/member.h"
#include "lock_service/lockd/server.h"
#include "sim/locks/service/file_lock_workload.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "sim/world/world.h"

namespace plumeria::lock_test {

using lock::LeaseNumber;
using lock::LockName;
using lock::Mode;

struct ServiceOptions {
  std::uint64_t seed = 1;
  int clients = 3;
  int members = 0;  // lock servers beside the coordinator
  int workers = 3;  // operations of each client that run side by side
  std::uint64_t locks = 5;
  Duration lease = 2s;
  Duration silence_limit = lock::silence_limit_default;
  Duration program_deadline{};
  bool in_process = false;
  bool programs =
      false;  // the clients have no logs, and work on locks of programs and their ranges
  bool file_locks = false;   // the clients work on flock and fcntl locks
  bool wild_clocks = false;  // far beyond the configured ratio: only the fence is promised
  sim::NetworkOptions network;
};

// One machine with a clerk.
class Machine;

class ServiceWorld final : public lockd::Recoverer {
 public:
  explicit ServiceWorld(ServiceOptions options);
  ~ServiceWorld() override;

  // The server.
  void start_server();
  void crash_server();
  void set_lease(Duration lease) { options_.lease = lease; }  // of the next server
  bool server_is_up() const { return server_ != nullptr; }
  lockd::LockServer& server() { return *server_; }
  sim::Node& server_node() { return server_node_; }
  Task<Status> recover(LeaseNumber dead, std::uint32_t slot) override;
  void set_recovery_fails(bool fails) { recovery_fails_ = fails; }
  // As a percentage of attempts.
  void set_recovery_failures(std::uint64_t percent) { recovery_failures_ = percent; }

  // The other lock servers, from 0 on: nodes member0, member1, …
  int members() const { return options_.members; }
  void start_member(int index);
  void crash_member(int index);
  bool member_is_up(int index) const { return other(index).member != nullptr; }
  lockd::Member& member(int index) { return *other(index).member; }
  sim::Node& member_node(int index) { return *other(index).node; }
  Status leave_member(int index);  // It is down afterwards.
  // All that are up have groups, and grant.
  bool all_take_part() const;

  // Clients, from 0 on.
  int clients() const { return options_.clients; }
  Machine& client(int index) { return *machines_.at(static_cast<std::size_t>(index)); }
  void crash_client(int index);
  void start_client(int index);  // joins in the background
  void start_workers();
  void stop_workers() { working_ = false; }
  std::uint64_t operations(int index) const;
  // Runs until every client has done `more` operations from now on; fails the run otherwise.
  void demand_progress(std::uint64_t more, Duration within);
  // Stops the workers, and runs until each of their requests is answered; fails the run otherwise.
  void demand_answers(Duration within);
  // The most grants of one lock that were used while one operation waited for it, since the last
  // call. Of programs: those for any of its bytes, for each request that it may need.
  std::uint64_t take_most_overtaken() { return std::exchange(most_overtaken_, 0); }

  sim::Simulation& simulation() { return simulation_; }
  sim::SimNetwork& network() { return network_; }
  sim::SimDisk& disk() { return disk_; }
  std::uint64_t recoveries() const { return recoveries_; }
  // Whether the lease has been recovered, and no server keeps its locks any more.
  bool is_gone(LeaseNumber lease) const;

 private:
  friend class Machine;
  struct OtherServer {
    sim::Node* node = nullptr;
    std::unique_ptr<sim::SimTransport> transport;
    std::unique_ptr<lockd::Member> member;
  };
  OtherServer& other(int index) { return others_.at(static_cast<std::size_t>(index)); }
  const OtherServer& other(int index) const { return others_.at(static_cast<std::size_t>(index)); }
  static Task<void> bring_up(ServiceWorld* self, bool* up);
  void check_pin(const Machine& machine, LockName name, Mode mode);
  struct ProgramPin {
    LockName name;
    lock::Range range;
    Mode mode = Mode::none;
    LeaseNumber lease{};
    std::uint64_t fence = 0;
  };
  void check_program_fence(const ProgramPin& pin);
  void count_overtakers(const ProgramPin& pin, std::size_t grants_before, std::uint64_t requests);
  void check_program_pin(const Machine& machine, const ProgramPin& pin);
  bool lacks_fence(LeaseNumber lease) const;
  void check_disk();

  ServiceOptions options_;
  sim::Simulation simulation_;
  sim::SimNetwork network_;
  sim::SimDisk disk_;
  sim::Node& server_node_;
  sim::RandomStream random_;
  FileLockWorkload file_locks_{*this, random_};
  std::unique_ptr<sim::SimTransport> server_transport_;
  std::unique_ptr<disk::VirtualDisk> server_disk_;
  std::unique_ptr<lockd::LockServer> server_;
  std::vector<OtherServer> others_;
  std::vector<std::unique_ptr<Machine>> machines_;
  bool working_ = false, recovery_fails_ = false;
  std::uint64_t recovery_failures_ = 0, recoveries_ = 0;
  std::uint64_t instances_ = 0;
  // Locks of clients that have died, until their lease is recovered.
  std::map<LeaseNumber, std::map<LockName, Mode>> frozen_;
  std::set<LeaseNumber> recovered_;
  // Each lock guards eight bytes of the disk, where its exclusive holders write their fence number.
  std::vector<std::uint64_t> fences_on_disk_;
  std::map<LockName, absl::flat_hash_set<std::uint64_t>> grants_used_;
  // Of programs: the bytes that each grant was asked for, and the pins that no later one covers.
  std::map<LockName, std::vector<lock::Range>> ranges_granted_;
  std::map<LockName, std::vector<ProgramPin>> past_pins_;
  std::uint64_t most_overtaken_ = 0;
};

class Machine final : public clerk::RevokeHandler {
 public:
  Machine(ServiceWorld& world, int index);
  ~Machine() override;

  void start();
  void crash();
  void abandon();  // It tells the coordinator that its lease has ended, and crashes.
  bool joined() const { return joined_; }
  clerk::Clerk& clerk() { return *clerk_; }
  sim::Node& node() { return node_; }
  std::uint64_t operations() const { return operations_; }
  int suspensions() const { return suspensions_; }
  int resumptions() const { return resumptions_; }
  bool is_lost() const { return lost_; }

  void revoke_begins(LockName name, Mode keep) override;
  Task<void> prepare_release(LockName name, Mode keep) override;
  void revoke_ended(LockName name, Mode keep) override;
  bool may_take(LockName) override { return world_.random_.with_probability(1, 2); }
  Task<void> suspended(TimePoint deadline) override;
  void resumed() override { ++resumptions_; }
  void lost(std::string_view reason) override;

 private:
  friend class ServiceWorld;
  static Task<void> join(Machine* self);
  static Task<void> work(Machine* self);
  static Task<void> operate(Machine* self, LockName first, LockName second, Mode mode);
  static Task<void> operate_on_file_locks(Machine* self);
  static Task<void> operate_as_program(Machine* self, std::uint64_t number, Mode mode);
  static Task<Result<clerk::ProgramPin>> wait_as_program(Machine* self, clerk::ProgramWish wish);
  static Task<void> write_fence(Machine* self, LockName name, std::uint64_t fence);

  ServiceWorld& world_;
  const int index_;
  sim::Node& node_;
  std::unique_ptr<sim::SimTransport> transport_;
  std::unique_ptr<clerk::Clerk> clerk_;
  std::unique_ptr<disk::VirtualDisk> disk_;
  std::unique_ptr<TaskScope> scope_;
  std::list<ServiceWorld::ProgramPin> program_pins_;
  net::PeerId coordinator_{};
  std::uint64_t last_request_ = 0;
  std::map<LockName, std::uint64_t> waiting_for_whole_;
  int operating_ = 0;
  std::map<LockName, std::multiset<Mode>> pins_;
  std::map<LockName, Mode> leaving_;    // revokes under way and what they keep
  std::map<LockName, Mode> releasing_;  // of these, those that write back
  bool joined_ = false, lost_ = false;
  std::uint64_t operations_ = 0;
  int suspensions_ = 0, resumptions_ = 0;
};

}  // namespace plumeria::lock_test
