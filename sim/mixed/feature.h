// What takes part in a mixed run. To add a feature, derive from Feature, override the stages it
// acts in, and give it a row in the table of mixed_run.cc. Each row is drawn by itself, so a seed
// keeps its other features.
//
// Errors     A feature reports what is wrong through Run::expect().
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "sim/cluster/snapshot_look.h"
#include "sim/mixed/clients.h"

namespace plumeria::sim::mixed {

struct KnownSnapshot {
  std::string name;
  SnapshotLook look;
};

// What the features of one run share.
struct Run {
  Cluster& cluster;
  RandomStream random;
  Clients* clients = nullptr;                 // of the present round
  std::vector<KnownSnapshot> snapshots = {};  // that exist and have been checked, oldest first
  std::string tree = {};                      // what the store must hold when it is next mounted

  Duration now() const { return cluster.simulation().now(); }
  bool is_on_pool() const { return cluster.options().store == StoreKind::pool; }
  // Whether something that happens about once in `interval` does so in this step.
  bool about_every(Duration interval) { return random.between(Duration{0}, interval) < step; }
  // Others take all space of the store but for `bytes`, or give it back.
  void leave_room(std::uint64_t bytes);
  // These fail the run unless all is well, and return whether it is.
  bool expect(bool holds, const std::string& otherwise);
  template <class T>
  bool expect(const Result<T>& result, const std::string& what) {
    return result || expect(false, what + ": " + result.error().message());
  }

  static constexpr Duration step = 20ms;
  static constexpr std::uint64_t plenty = 1u << 30;  // bytes
};

class Feature {
 public:
  virtual ~Feature() = default;

  virtual void configure(ClusterOptions&, Profile&) {}

  // The stages of each round, in their order.
  virtual void begin(Run&) {}    // Everything is up, and no application works yet.
  virtual void step(Run&) {}     // Called every Run::step while the applications work.
  virtual void heal(Run&) {}     // Ends the feature's faults.
  virtual void healed(Run&) {}   // Everything is up, and the applications still work.
  virtual void offline(Run&) {}  // Everything was synced, and no process runs.

  virtual void finish(Run&) {}  // After the last round, with everything up again.
};

// conditions.cc
std::unique_ptr<Feature> make_deltas();
std::unique_ptr<Feature> make_ranges();
std::unique_ptr<Feature> make_read_only_mount();
std::unique_ptr<Feature> make_return_of_space();
std::unique_ptr<Feature> make_nearly_full_disk();
std::unique_ptr<Feature> make_refused_writes();
std::unique_ptr<Feature> make_lost_leases();
std::unique_ptr<Feature> make_crashes();
// backups.cc
std::unique_ptr<Feature> make_snapshots();
std::unique_ptr<Feature> make_send_and_receive();
std::unique_ptr<Feature> make_rollback();
// quotas.cc
std::unique_ptr<Feature> make_quotas();

}  // namespace plumeria::sim::mixed
