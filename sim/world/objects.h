// The simulated pool: it gives the guarantees of disk/object/object_store.h and no others.
//
// Requests take time and overtake each other. A placement group learns of a blocklist entry late,
// unless an instance that knows of the entry sends it a request. Objects are cloned by snapshot
// context, and a deleted snapshot reads as a missing object or as the present state. Notifications
// get lost. What the pool has acknowledged is never lost.
//
// A SimPool is the cluster, and open() connects an instance for a process. A request that has been
// sent does not depend on its sender: it is carried out even if the node has crashed or is paused
// by then, possibly much later. Only the answer is lost or has to wait.
//
// The cluster can also have an erasure-coded data pool, with placement groups and snapshot ids of
// its own. Its objects have no keys and show no holes. Both pools draw on one quota.
//
// Ownership  The SimPool outlives its instances and the simulation's last event.
// Threads    One, like all of sim.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "sim/world/stored_object.h"
#include "sim/world/world.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::sim {

struct PoolOptions {
  std::uint64_t quota = 1ull << 40;  // bytes
  std::uint32_t placement_groups = 8;
  Duration trip_time_max = 300us;         // of a request, and again of its answer
  std::optional<Duration> trip_time_min;  // by default a tenth of the maximum
  // Requests per million that take up to straggler_time_max instead.
  std::uint32_t stragglers = 2'000;
  Duration straggler_time_max = 30ms;
  Duration monitor_time_max = 20ms;  // of a call that needs the monitors
  Duration map_delay_max = 2s;       // until a placement group learns of a blocklist entry unasked
  std::uint32_t missed_notifications = 50'000;  // per million
  bool reports_holes = true;                    // within an object, as BlueStore does
  bool has_data_pool = false;  // with as many placement groups again; not with `hardware`
  // If set, it decides how long requests take. Its placement groups are those of the pool.
  Hardware* hardware = nullptr;
};

// Requests that have been sent, by all instances.
struct PoolCounts {
  std::uint64_t reads = 0;    // read(), extents(), may_differ() and list_objects()
  std::uint64_t changes = 0;  // change()
  std::uint64_t others = 0;
  std::uint64_t refused = 0;  // because the sender was blocklisted; also counted above
  std::uint64_t missed = 0;   // changes that clear_blocklist_for() has let past the blocklist
  std::uint64_t requests() const { return reads + changes + others; }
};

// A change that is being applied.
struct AppliedChange {
  const Node& node;            // that sent it
  const std::string& address;  // of the instance that sent it
  const std::string& object;
  const std::vector<disk::ObjectChange::Step>& steps;
};

class SimPool {
 public:
  static constexpr std::string_view default_namespace = "store";

  SimPool(Simulation& simulation, PoolOptions options, std::string name = "pool");
  ~SimPool();
  SimPool(const SimPool&) = delete;
  SimPool& operator=(const SimPool&) = delete;

  // An instance for the present life of `node`; to be destroyed with the node's other objects.
  std::unique_ptr<disk::ObjectStore> open(Node& node, std::string_view space = default_namespace);
  // Like open(), but the instance uses the data pool already, if the cluster has one.
  std::unique_ptr<disk::ObjectStore> open_for_mkfs(Node& node,
                                                   std::string_view space = default_namespace);
  // What the calls below take as `space` for that namespace of the data pool.
  static std::string in_data_pool(std::string_view space = default_namespace) {
    return std::string(space) + "/data";
  }

  // While a placement group is stalled, its requests wait. Those of the data pool come last.
  std::uint32_t placement_groups() const {
    return options_.placement_groups * (options_.has_data_pool ? 2 : 1);
  }
  std::uint32_t placement_group_of(std::string_view object,
                                   std::string_view space = default_namespace) const;
  void set_stalled(std::uint32_t placement_group, bool is_stalled);
  // While the monitors are away, the calls that need them wait. Reads and changes go on.
  void set_monitors_away(bool are_away);
  // While a node is cut off, its requests and their answers wait, also those in flight, and it
  // misses notifications. Requests that wait arrive afterwards even if the node has crashed.
  void set_cut_off(const Node& node, bool is_cut_off);
  // Until heal(), the node's requests to one placement group, or to the monitors, wait.
  static constexpr std::uint32_t monitors = ~0u;
  void cut_from(const Node& node, std::uint32_t part);
  // Ends all stalls, absences and cuts.
  void heal();
  void set_quota(std::uint64_t bytes) { options_.quota = bytes; }
  void set_full(disk::Pool which, bool is_full) { is_full_[which] = is_full; }  // at any quota
  // Without figures usage() fails with Errc::unavailable, as in a cluster without a manager.
  void set_has_figures(bool has_figures) { has_figures_ = has_figures; }

  // Lets `node` send `requests` more requests. Once it has sent the next one, calls `action` from
  // outside the node, so that it may crash or pause it. One such plan exists at a time.
  void after_requests(const Node& node, std::uint64_t requests, std::function<void()> action);
  // Cancels that plan. Returns whether it was still to come.
  bool call_plan_off();
  // Calls `callback` after each change that is applied, in the middle of whatever goes on.
  void on_change(std::function<void(const AppliedChange&)> callback) {
    on_change_ = std::move(callback);
  }

  void clear_blocklist() { blocklist_.clear(); }  // as an operator may
  // Lets single changes past the blocklist, as if it were cleared just for them. `is_missed` is
  // asked about each change of a blocklisted instance, and returns true to let it past.
  void clear_blocklist_for(std::function<bool(const AppliedChange&)> is_missed) {
    is_missed_by_blocklist_ = std::move(is_missed);
  }
  // Each instance that has a recorder gets a new address before its next change. Requires: none
  // then has another call in flight.
  // With `leaves_strays`, the former address has sent that change too, and is blocklisted. That
  // copy of the change, a stray, stays in flight until deliver_strays(), which returns the outcome
  // of each stray.
  void reconnect_writers(bool leaves_strays = false) {
    ++reconnections_;
    leaves_strays_ = leaves_strays;
  }
  std::vector<Status> deliver_strays();

  // For tests and checkers: outside of time, without effect on the trace.
  std::vector<std::string> objects(std::string_view space = default_namespace) const;  // sorted
  // Null if neither pool has the object. Changing it is damage.
  ObjectState* peek(std::string_view object, std::string_view space = default_namespace);
  // Loses the object with all its clones, as an OSD may.
  void lose(std::string_view object, std::string_view space = default_namespace);
  // Holds the objects and snapshots that `other` holds. Requires: nothing is under way here.
  void become_copy_of(const SimPool& other);
  std::uint64_t used_bytes() const { return used_bytes_; }  // without clones
  std::size_t clones() const;
  std::size_t snapshot_ids() const { return snapshots_.size(); }  // created and not removed
  std::size_t blocklist_entries() const { return blocklist_.size(); }
  std::size_t instances() const { return instances_; }  // that are connected
  const PoolCounts& counts() const { return counts_; }

 private:
  class Instance;
  using Epoch = std::uint64_t;  // of the cluster map; each blocklist entry begins a new one
  using StoredName = std::pair<std::string, std::string>;  // namespace and object

  // The pools' snapshot ids are far apart, so that one in the wrong pool is noticed.
  static constexpr std::uint64_t data_snapshots_above = 1u << 30;
  static bool belongs_to(disk::Pool which, disk::PoolSnapshot id) {
    return id == disk::PoolSnapshot::head ||
           (id > disk::PoolSnapshot{data_snapshots_above}) == (which == disk::Pool::data);
  }

  // The sender of a request. It outlives its instance while requests are in flight.
  struct Client {
    Node& node;
    std::uint64_t life = 0;
    std::string space, address;
    Epoch epoch = 0;
    std::optional<std::string> watched;
    Instance* instance = nullptr;  // null once it is destroyed
    bool uses_data_pool = false;

    disk::Pool resolve(disk::Pool which) const { return uses_data_pool ? which : disk::Pool::main; }
    std::string space_in(disk::Pool which) const {
      return resolve(which) == disk::Pool::data ? in_data_pool(space) : space;
    }
  };
  struct PlacementGroup {
    Epoch epoch = 0;
    bool is_stalled = false;
    std::vector<Callback> waiting;
  };
  struct Cut {
    const Node* node = nullptr;
    std::vector<Callback> waiting;  // requests and answers
  };
  struct Stray {
    Client from;
    disk::ObjectName object;
    disk::ObjectChange change;
  };
  struct Plan {
    const Node* node = nullptr;
    std::uint64_t requests = 0;  // that still come before it
    std::function<void()> action;
  };

  Duration trip_time();
  // Each calls `arrive` at the other end, when time and faults allow. `takes` stands in for the
  // usual time of a trip.
  void travel(const Node& node, Callback arrive, std::optional<Duration> takes = {});
  Callback unless_cut(const Node& node, std::uint32_t part, Callback arrive);
  void to_placement_group(const Client& from, std::uint32_t placement_group, std::uint64_t bytes,
                          Callback arrive);
  void to_monitors(const Client& from, Callback arrive);
  void to_instance(std::shared_ptr<Client> to, Callback arrive, std::optional<Duration> takes = {});
  void count(const Client& from, std::uint64_t& counter);

  Status check_blocklist(const Client& from, std::uint32_t placement_group);
  void add_to_blocklist(Client& from, const std::string& address);
  const ObjectState* find(const Client& from, const disk::ObjectName& object,
                          disk::PoolSnapshot snapshot);
  Status apply(const Client& from, const disk::ObjectName& object,
               const disk::ObjectChange& change);
  void remove_snapshot(disk::PoolSnapshot id);

  Simulation& simulation_;
  PoolOptions options_;
  const std::string name_;
  RandomStream random_;
  std::map<StoredName, StoredObject> objects_;
  std::uint64_t used_bytes_ = 0;
  std::set<disk::PoolSnapshot> snapshots_;
  disk::PerPool<std::uint64_t> last_snapshot_{0, data_snapshots_above};
  disk::PerPool<bool> is_full_;
  std::vector<PlacementGroup> placement_groups_;
  Epoch epoch_ = 0;
  std::uint64_t reconnections_ = 0;
  bool leaves_strays_ = false;
  std::vector<Stray> strays_;
  std::map<std::string, Epoch> blocklist_;                           // by address: since when
  std::map<std::string, std::shared_ptr<Client>> watches_;           // by address
  std::map<std::uint64_t, Cut> cut_off_;                             // by Node::index()
  std::optional<std::vector<Callback>> waiting_for_monitors_;        // nothing: they are there
  std::map<std::pair<std::uint64_t, std::uint32_t>, Cut> cut_from_;  // by node and part
  bool has_figures_ = true;
  std::uint64_t last_instance_ = 0;
  std::size_t instances_ = 0;
  PoolCounts counts_;
  std::optional<Plan> plan_;
  std::function<void(const AppliedChange&)> on_change_;
  std::function<bool(const AppliedChange&)> is_missed_by_blocklist_;
};

}  // namespace plumeria::sim
