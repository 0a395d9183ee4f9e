// The fence is a barrier on real OSDs (docs/design/pool.md, "The fence on a pool"). The cluster has
// three, because the monitor tells one of them about a blocklist entry, and the others learn later.
//
// In each round a victim keeps overwriting 32 objects, and is fenced. A third client then reads
// them, as the replay of a log would, and again when all of the victim's writes have ended. A
// difference is a late write. In every other round the victim stands still from before the fence
// until after the first reading, like a stopped process.
#include "runtime/base/testing/fault.h"
#include "tests/ceph/test_cluster.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::stores {
namespace {

constexpr std::uint64_t fenced_objects = 32;

disk::Address place_of(std::uint64_t object) { return {disk::Segment{2}, object * (4u << 20)}; }

// A client that writes only while the executor of its RealPool runs.
class Victim {
 public:
  explicit Victim(RealPool& pool) : pool_(pool), disk_(pool.open_disk()) {}
  ~Victim() { (void)pool_.wait(disk_->close()); }

  // Returns when its writes are in full flow.
  void start(disk::LeaseNumber lease) {
    lease_ = lease;
    acknowledged_ = 0;
    for (std::uint64_t i = 0; i < fenced_objects; ++i) writers_.spawn(overwrite_until_refused(i));
    CHECK(pool_.eventually([&] { return acknowledged_ > 2 * fenced_objects; }));
  }
  void run_until_refused() {
    CHECK(pool_.eventually([&] { return writers_.running() == 0; }));
    disk_->forget(lease_);
  }

 private:
  Task<void> overwrite_until_refused(std::uint64_t object) {
    const disk::Address place = place_of(object);
    while (true) {
      Writer stamp;
      stamp.put(pool_.random.next());
      const SharedBytes data(stamp.take());
      const Status done = co_await disk_->write(place, data, lease_, disk::Durability::retain);
      if (!done) {
        EXPECT_EQ(done.error().code, Errc::fenced) << done.error().message();
        co_return;
      }
      ++acknowledged_;
    }
  }

  RealPool& pool_;
  const std::unique_ptr<disk::ObjectDisk> disk_;
  disk::LeaseNumber lease_{};
  std::uint64_t acknowledged_ = 0;
  TaskScope writers_;
};

class Fence : public testing::Test, public RealPool {
 protected:
  ~Fence() override {
    (void)wait(reader_->close());
    (void)wait(coordinator_->close());
  }

  int rounds_with_late_write() {
    const int rounds = std::getenv("PLUMERIA_LONG") != nullptr ? 100 : 20;
    RealPool apart;
    apart.url = url;
    Victim running(*this), stopped(apart);
    int late = 0;
    for (int i = 0; i < rounds; ++i) late += has_late_write(i % 2 == 0 ? running : stopped);
    std::printf("a write landed after the fence in %d of %d rounds\n", late, rounds);
    return late;
  }

 private:
  bool has_late_write(Victim& victim) {
    const disk::LeaseNumber lease{++leases_};
    must(wait(coordinator_->admit(lease)));
    victim.start(lease);
    must(wait(coordinator_->fence(lease)));
    const std::vector<Bytes> at_recovery = read_stamps();
    victim.run_until_refused();
    return read_stamps() != at_recovery;
  }

  std::vector<Bytes> read_stamps() {
    std::vector<Task<Result<Bytes>>> reads;
    for (std::uint64_t i = 0; i < fenced_objects; ++i) {
      reads.push_back(reader_->read(place_of(i), sizeof(std::uint64_t)));
    }
    std::vector<Bytes> stamps;
    for (Result<Bytes>& read : wait(gather(executor, std::move(reads)))) {
      stamps.push_back(must(std::move(read)));
    }
    return stamps;
  }

  const std::unique_ptr<disk::ObjectDisk> coordinator_ = create_disk(), reader_ = open_disk();
  std::uint64_t leases_ = 0;
};

TEST_F(Fence, NoWriteLandsAfterIt) { EXPECT_EQ(rounds_with_late_write(), 0); }

TEST_F(Fence, WritesLandAfterItWithoutTheReadOfEachPlacementGroup) {
  plant(Fault::fence_without_barrier);
  // It is a race, which the victim wins in only some of the rounds.
  int late = 0;
  for (int attempt = 0; attempt < 5 && late == 0; ++attempt) late = rounds_with_late_write();
  EXPECT_GT(late, 0);
  plant(Fault::none);
}

// The main pool has one placement group here, so one OSD serves only the data pool. That OSD is
// stopped, with a write of the victim in its socket, when the fence begins.
class ErasureFence : public testing::Test, public RealPool {
 protected:
  ErasureFence() { url.pool = main_.name(); }

  // Whether the fence ends before the OSD has seen the write, and the write lands all the same.
  bool accepts_late_write() {
    url.name = fresh_name();
    const std::string all = "012";
    const std::string osd = all.substr(all.find_first_not_of(osds_of(url.pool, "any")), 1);
    auto object = disk::object::ObjectId::data(disk::Segment{1ull << 63}, 0);
    while (!osds_of(erasure_coded_pool, object.name()).starts_with(osd)) ++object.number;
    const disk::Address place{object.segment, object.number * disk::object::object_size};

    const disk::LeaseNumber lease{1};
    const auto coordinator = create_disk(erasure_coded_pool), victim = open_disk();
    const auto write = [&](std::string_view text) {
      return victim->write(place, SharedBytes::copy_of(as_bytes(text)), lease,
                           disk::Durability::retain);
    };
    must(wait(coordinator->admit(lease)));
    must(wait(write("old")));

    std::optional<Status> written, fenced;
    std::optional<StoppedDaemon> stopped(std::in_place, "osd." + osd);
    tasks_.spawn(keep(write("new"), &written));
    tasks_.spawn(keep(coordinator->fence(lease), &fenced));
    const TimePoint until = executor.now() + 3s;
    CHECK(eventually([&] { return fenced || executor.now() > until; }));
    const bool has_ended_early = fenced.has_value();
    stopped.reset();
    CHECK(eventually([&] { return tasks_.running() == 0; }));
    must(*fenced);
    const Bytes found = must(wait(coordinator->read(place, 3)));
    (void)wait(victim->close());
    (void)wait(coordinator->close());
    return has_ended_early && as_text(found) == "new";
  }

 private:
  static Task<void> keep(Task<Status> task, std::optional<Status>* result) {
    result->emplace(co_await task);
  }
  // A text that begins with their numbers, the primary first, and has no others.
  std::string osds_of(const std::string& pool, const std::string& object) const {
    const std::string map =
        ceph_command("osd map", absl::StrCat(R"("pool": ")", pool, R"(", "object": ")", object,
                                             R"(", "nspace": ")", url.name, "\""));
    return map.substr(map.rfind('[') + 1);
  }

  const ExtraPool main_;
  TaskScope tasks_;
};

TEST_F(ErasureFence, NoWriteLandsAfterIt) {
  for (int round = 0; round < 5; ++round) EXPECT_FALSE(accepts_late_write());
}

TEST_F(ErasureFence, WritesLandAfterItIfOnlyOnePoolIsProbed) {
  plant(Fault::fence_probes_one_pool);
  // The OSD that wakes up finds both the write and the new map.
  int rounds = 1;
  while (rounds <= 20 && !accepts_late_write()) ++rounds;
  std::printf("the first late write landed in round %d\n", rounds);
  EXPECT_LE(rounds, 20);
  plant(Fault::none);
}

}  // namespace
}  // namespace plumeria::stores
