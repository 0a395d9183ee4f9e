// The features of a mixed run that set how mounts work, and what happens to them.
#include <optional>

#include "file_system/fsck/scan/check.h"
#include "schema/format/alloc_group.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/runs/run.h"
#include "sim/mixed/feature.h"
#include "sim/workloads/posix.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::sim::mixed {
namespace {

struct Deltas final : Feature {
  void configure(ClusterOptions& options, Profile&) override {
    options.mounts_without_transfer = options.mounts > 3 ? 1 : 0;
  }
};

struct Ranges final : Feature {
  void configure(ClusterOptions& options, Profile& profile) override {
    options.kernel.direct_may_map = profile.works_in_parts = true;
  }
};

struct ReadOnlyMount final : Feature {
  void configure(ClusterOptions& options, Profile&) override {
    if (!options.embedded) options.mounts += options.read_only_mounts = 1;
  }
};

// In the end all files are removed, and their segments must go, whatever has happened to them.
class ReturnOfSpace final : public Feature {
  void configure(ClusterOptions& options, Profile& profile) override {
    options.discards_eagerly = profile.uses_scratch = true;
  }
  void finish(Run& run) override {
    Cluster& cluster = run.cluster;
    for (const char* directory : {"scratch", ""}) {
      run.expect(cluster.run(0, remove_files(&cluster.kernel(0), directory)), "removing files");
    }
    for (const Duration end = run.now() + 120s; run.now() < end;) {
      cluster.simulation().run_for(1s);
      const auto is_back = cluster.simulation().run(cluster.inspector(), is_space_back(&cluster));
      if (!run.expect(is_back, "looking for segments") || *is_back) return;
    }
    run.expect(false, "the space of a removed file does not come back");
  }
  // A crash can take back the record that handed a segment out. Such a segment is unused, and stays
  // until its number is handed out again.
  static Task<Result<bool>> is_space_back(Cluster* cluster) {
    disk::VirtualDisk& disk = cluster->inspection();
    CO_TRY(const auto left, co_await disk.list_segments(Segment{format::data_segment_bit}, 1000));
    if (left.empty()) co_return true;
    for (const Segment segment : left) {
      const std::uint64_t group = format::alloc_group_of_segment(raw(segment));
      const Address place{Segment{format::alloc_group_segment}, group * format::block_size};
      CO_TRY(const Bytes block, co_await disk.read(place, format::block_size));
      const std::uint64_t next = format::AllocGroupView(block).next_segment();
      if (raw(segment) < format::make_data_segment(group, next)) co_return false;
    }
    const fsck::Options defaults;
    const auto report = co_await fsck::run(cluster->inspector().world(), disk, defaults);
    co_return report && report->leaks.size() == left.size();
  }
  static Task<Status> remove_files(Kernel* kernel, std::string directory) {
    CO_TRY(const std::vector<ListedName> all, co_await kernel->list(directory));
    for (const ListedName& one : all) {
      const std::string path = directory.empty() ? one.name : directory + "/" + one.name;
      if (one.type != type_directory) CO_TRY_STATUS(co_await kernel->unlink(path));
    }
    co_return Status();
  }
};

// Calls fail, but the reserve for metadata is left, so nothing that was accepted may be lost.
class NearlyFullDisk final : public Feature {
  void configure(ClusterOptions&, Profile& profile) override {
    profile.expected.insert(Errc::no_space);
  }
  void step(Run& run) override {
    if (run.about_every(2s)) run.leave_room(disk::metadata_reserve + run.random.below(400'000));
  }
  void heal(Run& run) override { run.leave_room(Run::plenty); }
};

// For a while the disk is full to the last block, or fails the writes of file data.
class RefusedWrites final : public Feature {
  void configure(ClusterOptions& options, Profile& profile) override {
    profile.expected.insert({Errc::no_space, Errc::io});
    if (options.store == StoreKind::disk) profile.may_lose_leases = true;  // Metadata are refused.
  }
  void step(Run& run) override {
    if (since_ && run.now() > until_) heal(run);
    if (!since_ && run.about_every(2s)) {
      since_ = run.now();
      until_ =
          run.now() + run.random.between(Duration{0}, run.random.with_probability(1, 2) ? 1s : 12s);
      is_full_ = run.is_on_pool() || run.random.with_probability(1, 2);
      run.cluster.simulation().trace("the disk", is_full_ ? "is full" : "refuses data");
      if (!is_full_) run.cluster.disk().refuse_file_data(Errc::io);
    }
    if (since_ && is_full_) run.leave_room(0);
  }
  void heal(Run& run) override {
    if (!since_) return;
    run.cluster.simulation().trace("the disk", "takes writes again");
    run.leave_room(Run::plenty);
    if (!is_full_) run.cluster.disk().refuse_file_data({});
    // A refusal may still be on its way.
    run.clients->ledger().disk_refuses(*std::exchange(since_, {}), run.now() + 100ms);
  }

  std::optional<Duration> since_;
  Duration until_{};
  bool is_full_ = false;
};

// Strikes with those of its troubles that the kind of store has.
class Faults final : public Feature {
 public:
  explicit Faults(std::vector<Trouble> troubles) : troubles_(std::move(troubles)) {}

 private:
  void configure(ClusterOptions& options, Profile& profile) override {
    std::erase_if(troubles_, [&](Trouble one) { return !applies_to(one, options.store); });
    profile.may_lose_leases = true;
    profile.expected.insert(Errc::io);  // A loss is reported under the next lease too.
  }
  void step(Run& run) override {
    if (!run.about_every(2500ms)) return;
    const Trouble trouble = troubles_[run.random.below(troubles_.size())];
    Nemesis& nemesis = *strikers_.emplace_back(make_nemesis(run.cluster, nullptr, trouble));
    nemesis.reseed(run.random.next());
    nemesis.strike();
  }
  void heal(Run&) override {
    for (; healed_ < strikers_.size(); ++healed_) strikers_[healed_]->heal();
  }

  std::vector<Trouble> troubles_;
  std::vector<std::unique_ptr<Nemesis>> strikers_;  // They stay for their timers.
  std::size_t healed_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_deltas() { return std::make_unique<Deltas>(); }
std::unique_ptr<Feature> make_ranges() { return std::make_unique<Ranges>(); }
std::unique_ptr<Feature> make_read_only_mount() { return std::make_unique<ReadOnlyMount>(); }
std::unique_ptr<Feature> make_return_of_space() { return std::make_unique<ReturnOfSpace>(); }
std::unique_ptr<Feature> make_nearly_full_disk() { return std::make_unique<NearlyFullDisk>(); }
std::unique_ptr<Feature> make_refused_writes() { return std::make_unique<RefusedWrites>(); }
std::unique_ptr<Feature> make_lost_leases() {
  return std::make_unique<Faults>(std::vector{Trouble::partition, Trouble::pause,
                                              Trouble::held_answer, Trouble::mount_without_pool});
}
std::unique_ptr<Feature> make_crashes() {
  return std::make_unique<Faults>(std::vector{
      Trouble::crash, Trouble::crash, Trouble::restart, Trouble::power, Trouble::coordinator_crash,
      Trouble::machine, Trouble::replayer, Trouble::blackout});
}

}  // namespace plumeria::sim::mixed
