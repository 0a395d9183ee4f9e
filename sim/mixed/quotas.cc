// Quotas in a mixed run. The workload "quotas" fills its trees beside the other applications. The
// root of the store gets and loses a quota without limits, so the walk meets all their files.
#include <absl/strings/str_join.h>

#include "sim/checkers/quota_usage.h"
#include "sim/mixed/feature.h"

namespace plumeria::sim::mixed {
namespace {

class Quotas final : public Feature {
  void configure(ClusterOptions& options, Profile&) override { options.has_quotas = true; }

  void begin(Run& run) override {
    fillers_.push_back(make_quota_workload(run.cluster, RandomStream(run.random.next())));
    fillers_.back()->prepare();
    lives_.assign(run.cluster.mounts(), 0);
  }
  void step(Run& run) override {
    Cluster& cluster = run.cluster;
    for (std::size_t mount = 0; mount < cluster.mounts(); ++mount) {
      const std::uint64_t life = cluster.is_up(mount) ? cluster.life(mount) : 0;
      const std::uint64_t before = std::exchange(lives_[mount], life);
      if (life != before && before != 0) check_after_crash(run);
      if (life == 0 || cluster.is_read_only(mount)) continue;
      if (life != before) fillers_.back()->start_clients(mount);
      if (run.about_every(4s)) {
        cluster.spawn(mount, change_root(cluster, mount, run.random.with_probability(2, 3)));
      }
    }
  }
  void healed(Run& run) override {
    Workload& filler = *fillers_.back();
    filler.stop();
    const bool is_quiet =
        run.cluster.simulation().run_until([&] { return filler.is_quiet(); }, 300s);
    const std::string wrong = is_quiet ? filler.verify() : "no progress:" + filler.who_waits();
    run.expect(wrong.empty(), wrong);
  }
  // A rollback may have brought back files of the trees, and a walk that was under way.
  void finish(Run& run) override {
    run.expect(run.cluster.run(0, set_quota(run.cluster, 0, "", {})), "setting the root's quota");
    std::string wrong = fillers_.back()->verify();
    if (wrong.empty()) wrong = check_usage(run.cluster, 0, "", 12s, /*may_have_xattrs=*/true);
    run.expect(wrong.empty(), wrong);
  }

  static void check_after_crash(Run& run) {
    const auto problems = run.cluster.check_after_imagined_power_cut(run.random.next());
    run.expect(problems.empty(), "fsck after a crash: " + absl::StrJoin(problems, "\n"));
  }
  static Task<void> change_root(Cluster& cluster, std::size_t mount, bool sets) {
    Task<Status> change =
        sets ? set_quota(cluster, mount, "", {}) : remove_quota(cluster, mount, "");
    (void)co_await change;
  }

  std::vector<std::unique_ptr<Workload>> fillers_;  // of each round
  std::vector<std::uint64_t> lives_;                // of the mounts at the last step; 0: down
};

}  // namespace

std::unique_ptr<Feature> make_quotas() { return std::make_unique<Quotas>(); }

}  // namespace plumeria::sim::mixed
