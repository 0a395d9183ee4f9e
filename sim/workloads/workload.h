// What applications do in a simulated run, and what must be true of what they saw.
//
// A workload runs clients on each mount's kernel. A client is a coroutine that dies with its
// mount's process, and its calls in flight then have an unknown outcome. Verdicts rest on the
// recorded calls only, not on the code under test.
//
// Ownership  Borrows the cluster.
// Threads    One.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "sim/checkers/history.h"
#include "sim/checkers/order_search.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// The start of a verdict that proves nothing. sim::run() then makes the run smaller.
constexpr const char* too_tangled = "too tangled to be judged: ";

// Turns the result of a search for an order of the calls on `what` into a message. Empty if there
// is an order.
std::string verdict(const CheckResult& result, const std::string& what);

// The calls on many keys, by key.
class Recorder {
 public:
  using Ticket = std::pair<std::string, std::size_t>;

  explicit Recorder(Simulation& simulation) : simulation_(simulation) {}

  // A call begins; its outcome is unknown until returned() or withdraw().
  Ticket called(const std::string& key, std::uint32_t mount, Action action,
                std::uint64_t argument = 0);
  void returned(const Ticket& ticket);
  void returned(const Ticket& ticket, Action action, std::uint64_t argument) {
    returned(ticket, action, argument, simulation_.now());
  }
  void returned(const Ticket& ticket, Action action, std::uint64_t argument, Duration when);
  void failed(const Ticket& ticket);    // An error: whatever it did it has done.
  void withdraw(const Ticket& ticket);  // It surely changed nothing and says nothing.
  // What was seen, by a call that began at `begin` and returns now.
  void seen(const std::string& key, std::uint32_t mount, Action action, std::uint64_t argument,
            Duration begin);
  // What `mount` had not made durable may be lost, between the two times.
  void crashed(std::uint32_t mount, Duration from, Duration until);
  // It died; what it had not made durable may be lost from then on, until recovered() is called.
  void died(std::uint32_t mount, Duration from);
  void recovered(std::uint32_t mount);
  // All keys that begin with `prefix`: `mount` made its changes durable.
  void synced(const std::string& prefix, std::uint32_t mount, Duration begin);

  // The first key whose calls no order explains; empty if there is none. `of_files`: the keys are
  // parts of files, whose changes may travel in deltas.
  std::string check(bool of_files = false) const;
  // Checks the calls that `sizes` has recorded on the size of the file `path`, with the losses
  // and syncs that are recorded here (sim/checkers/size_history.h).
  std::string check_size_of(const std::string& path, const Recorder& sizes) const;
  // `history`, of sim/checkers/whole_history.h and about `key`, with what its mounts lost and made
  // durable.
  template <class Operation>
  std::vector<Operation> with_losses(std::vector<Operation> history, const std::string& key) const;
  std::size_t size() const { return size_; }

 private:
  struct Call {
    Operation operation;
    bool withdrawn = false;
  };
  void trace(const std::string& key, std::uint32_t mount, const char* how, Action action,
             std::uint64_t argument);
  Operation& at(const Ticket& ticket) { return calls_.at(ticket.first)[ticket.second].operation; }

  Simulation& simulation_;
  std::map<std::string, std::vector<Call>> calls_;
  std::vector<Operation> crashes_;
  struct Sync {
    std::string prefix;
    Operation operation;
  };
  std::vector<Sync> syncs_;
  std::size_t size_ = 0;
};

template <class Operation>
std::vector<Operation> Recorder::with_losses(std::vector<Operation> history,
                                             const std::string& key) const {
  std::set<std::uint32_t> mounts;
  for (const Operation& operation : history) mounts.insert(operation.mount);
  const auto add = [&](const sim::Operation& what, typename Operation::Kind kind) {
    if (!mounts.contains(what.mount)) return;
    Operation operation;
    operation.mount = what.mount;
    operation.kind = kind;
    operation.called = what.called;
    operation.returned = what.returned;
    history.push_back(std::move(operation));
  };
  for (const sim::Operation& crash : crashes_) {
    add(crash, crash.action == Action::death ? Operation::Kind::death : Operation::Kind::crash);
  }
  for (const Sync& sync : syncs_) {
    if (key.starts_with(sync.prefix)) add(sync.operation, Operation::Kind::sync);
  }
  return history;
}

class Workload {
 public:
  Workload(Cluster& cluster, RandomStream random)
      : cluster_(cluster), random_(random), recorder_(cluster.simulation()) {}
  virtual ~Workload() = default;

  virtual std::string name() const = 0;
  // Makes what the clients need, through mount 0, durably.
  virtual void prepare() = 0;
  // Starts clients on a mount that came up.
  virtual void start_clients(std::size_t mount) = 0;
  // Looks at everything through each mount once all is quiet, and judges. Empty: all is well.
  virtual std::string verify() = 0;

  // A mount lost its lease with what only it knew, and goes on.
  void lost(std::size_t mount, Duration from, Duration until);
  // Records that a mount's process has died. Returns its identity, for recovered().
  std::uint32_t died(std::size_t mount, Duration from);
  // Records that the dead mount `who` has been recovered: none of its changes can still take
  // effect.
  void recovered(std::uint32_t who) { recorder_.recovered(who); }
  // Makes the pauses between calls so many times as long. Fewer calls then overlap a fault.
  void slow_down(int factor) { slowness_ = factor; }
  void stop() { stopping_ = true; }
  // Makes calls rare while the disk fails them at once. Each failed call may have taken effect,
  // which multiplies the orders that the checker must try.
  void disk_fails(bool fails) {
    disk_fails_ = fails;
    disk_has_failed_ = true;
  }
  // Whether the clients of all mounts have ended.
  bool is_quiet() const;
  // What the clients that have not ended are waiting for.
  std::string who_waits() const;
  // When the longest of the calls that the clients of a mount are making began.
  Duration oldest_call(std::size_t mount) const;
  std::uint64_t calls() const { return calls_; }
  // The first thing seen that can never be right; empty if there is none.
  const std::string& violation() const { return violation_; }

 protected:
  struct Client {
    std::size_t mount = 0;
    std::uint64_t life = 0;
    bool ended = false;
    std::string doing;  // its latest call, for messages
    mutable Duration called_at{};
  };
  // The number that stands for the mount's current life in the history.
  std::uint32_t identity(std::size_t mount) const {
    return static_cast<std::uint32_t>(mount * 1000 + cluster_.life(mount));
  }
  void spawn_client(std::size_t mount, Task<void> (*body)(Workload*, Client*));
  bool goes_on(const Client& client) const {
    return !stopping_ && cluster_.life(client.mount) != 0;
  }
  // Between two calls; a client of a mount that was stopped lets its daemon go first.
  Task<void> pause_between_calls(const Client& client);
  void violate(std::string what);

  Cluster& cluster_;
  RandomStream random_;
  Recorder recorder_;
  std::uint64_t calls_ = 0;
  int slowness_ = 1;
  bool stopping_ = false, disk_fails_ = false, disk_has_failed_ = false;
  std::set<std::uint32_t> losers_;  // identities of those that may have
  std::vector<std::unique_ptr<Client>> clients_;
  std::string violation_;
};

// Files whose cells are registers: written, read, truncated and mapped on all mounts; one list of
// appended records.
std::unique_ptr<Workload> make_file_workload(Cluster& cluster, RandomStream random);
// One file, of which each mount mostly reads and writes a part of its own, and which grows.
std::unique_ptr<Workload> make_part_workload(Cluster& cluster, RandomStream random);
// Names that are created, removed, renamed, looked up and listed on all mounts.
std::unique_ptr<Workload> make_name_workload(Cluster& cluster, RandomStream random);
// Every operation on names, attributes and space, in one small tree.
std::unique_ptr<Workload> make_operation_workload(Cluster& cluster, RandomStream random);
// Files that grow, shrink and move in and beside trees with tight quotas, all below "quotas".
std::unique_ptr<Workload> make_quota_workload(Cluster& cluster, RandomStream random);

// What histories call the file that has these: neither 0 nor a name of something unseen.
std::uint64_t identity_of(const Attributes& attributes);

}  // namespace plumeria::sim
