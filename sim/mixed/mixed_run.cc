#include "sim/mixed/mixed_run.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include <algorithm>

#include "runtime/base/checksum.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/mixed/feature.h"
#include "sim/workloads/tree_run.h"

namespace plumeria::sim::mixed {
namespace {

struct FeatureRow {
  std::string_view name;
  std::unique_ptr<Feature> (*make)();
};

// Within a stage, the features act in this order.
constexpr FeatureRow feature_table[] = {
    {"read_only", make_read_only_mount},
    {"deltas", make_deltas},
    {"ranges", make_ranges},
    {"quotas", make_quotas},
    {"space_back", make_return_of_space},
    {"nearly_full", make_nearly_full_disk},
    {"refusals", make_refused_writes},
    {"lost_leases", make_lost_leases},
    {"crashes", make_crashes},
    {"snapshots", make_snapshots},
    {"send", make_send_and_receive},
    {"rollback", make_rollback},
};

constexpr int rounds = 2;
constexpr Duration progress_limit = 300s;

using Features = std::vector<std::unique_ptr<Feature>>;

class Director {
 public:
  Director(const ClusterOptions& options, Profile profile, Features features)
      : profile_(std::move(profile)), cluster_(options), features_(std::move(features)) {}

  RunReport direct(const RunOptions& options) {
    if (options.trace) simulation_.trace_to(options.trace);
    cluster_.start();
    for (int round = 0; round < rounds && work() && judge(); ++round) restart();
    if (stage(&Feature::finish)) shut_down();
    RunReport report{
        simulation_.violation(), simulation_.trace_hash(), simulation_.events(), 0, run_.now(), {}};
    for (const auto& clients : clients_) report.calls += clients->calls();
    return report;
  }

 private:
  bool is_well() const { return simulation_.violation().empty(); }
  bool stage(void (Feature::*act)(Run&)) {
    for (const auto& feature : features_) {
      if (is_well()) (*feature.*act)(run_);
    }
    return is_well();
  }

  bool work() {
    if (!stage(&Feature::begin)) return false;
    const RandomStream random(run_.random.next());
    Clients& clients =
        *clients_.emplace_back(std::make_unique<Clients>(cluster_, random, profile_));
    run_.clients = &clients;
    clients.prepare();
    std::vector<std::uint64_t> started(cluster_.mounts(), 0);
    const Duration end = run_.now() + run_.random.between(Duration(1s), Duration(12s));
    while (run_.now() < end && stage(&Feature::step)) {
      for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
        if (!cluster_.is_up(i) || started[i] == cluster_.life(i)) continue;
        started[i] = cluster_.life(i);
        clients.start_clients(i);
      }
      simulation_.run_for(Run::step);
      clients.watch();
      run_.expect(clients.violation().empty(), clients.violation());
    }
    if (!stage(&Feature::heal)) return false;
    // A mount may have yet to learn that its lease is over.
    if (profile_.may_lose_leases) simulation_.run_for(cluster_.options().lease / 2);
    cluster_.wait_until_all_up(progress_limit);
    return stage(&Feature::healed);
  }

  bool judge() {
    Clients& clients = *run_.clients;
    clients.stop();
    const bool is_quiet = simulation_.run_until(
        [&] { return clients.is_quiet() && cluster_.all_up(); }, progress_limit);
    if (!run_.expect(is_quiet, "no progress after the faults:" + clients.who_waits())) return false;
    const std::string wrong = clients.verify();
    run_.tree = tree();
    return run_.expect(wrong.empty(), wrong);
  }

  void restart() {
    shut_down();
    if (!stage(&Feature::offline)) return;
    cluster_.wait_until_all_up(progress_limit);
    const std::string found = tree();
    run_.expect(found == run_.tree,
                absl::StrCat("the store has\n", found, "instead of\n", run_.tree));
  }

  void shut_down() {
    const bool is_orderly = run_.random.with_probability(1, 2);
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (is_orderly) run_.expect(cluster_.stop_mount(i), absl::StrCat("stopping mount", i));
      if (!is_orderly) cluster_.crash_mount(i);
    }
    if (run_.is_on_pool()) {
      for (Node* node : cluster_.pool_backend().candidate_nodes()) {
        if (node->alive()) node->crash();
      }
      simulation_.run_for(100ms);  // Their last requests arrive.
    } else {
      cluster_.power_cut();
      cluster_.disk().power_on();
    }
    const std::vector<std::string> problems = cluster_.check();
    run_.expect(problems.empty(), "fsck: " + absl::StrJoin(problems, "\n"));
  }

  std::string tree() { return cluster_.run(0, describe_tree(&cluster_.kernel(0), "")); }

  const Profile profile_;
  Cluster cluster_;
  Simulation& simulation_ = cluster_.simulation();
  Run run_{cluster_, simulation_.stream("mixed")};
  std::vector<std::unique_ptr<Clients>> clients_;  // of each round
  Features features_;
};

}  // namespace

void Run::leave_room(std::uint64_t bytes) {
  if (!is_on_pool()) return cluster.disk().set_capacity(cluster.disk().used_bytes() + bytes);
  SimPool& pool = cluster.pool_backend().pool();
  pool.set_quota(pool.used_bytes() + bytes);
}

bool Run::expect(bool holds, const std::string& otherwise) {
  if (!holds) cluster.simulation().violate(otherwise);
  return holds;
}

std::vector<std::string> draw_features(std::uint64_t seed) {
  std::vector<std::string> names;
  for (const FeatureRow& row : feature_table) {
    if (RandomStream(checksum(as_bytes(row.name), seed)).with_probability(1, 2)) {
      names.emplace_back(row.name);
    }
  }
  return names;
}

std::optional<std::vector<std::string>> parse_features(const std::string& text) {
  std::vector<std::string> names = absl::StrSplit(text, ',');
  if (text == "none") names.clear();
  for (const std::string_view name : names) {
    if (std::ranges::count(feature_table, name, &FeatureRow::name) == 0) return std::nullopt;
  }
  return names;
}

RunReport run(const RunOptions& options) {
  ClusterOptions cluster = cluster_options(options);
  cluster.mounts_without_transfer = ~std::size_t{0};  // These two are features.
  cluster.discards_eagerly = false;
  Profile profile;
  Features features;
  for (const FeatureRow& row : feature_table) {
    if (std::ranges::count(options.features, std::string(row.name)) == 0) continue;
    features.emplace_back(row.make())->configure(cluster, profile);
  }
  return Director(cluster, std::move(profile), std::move(features)).direct(options);
}

}  // namespace plumeria::sim::mixed
