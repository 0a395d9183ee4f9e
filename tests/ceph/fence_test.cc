// The fence is a barrier on real OSDs (docs/design/pool.md, "The fence on a pool"). The cluster has
// three, because the monitor tells one of them about a blocklist entry, and the others learn later.
//
// In each round a victim keeps overwriting 32 objects, and is fenced. A third client then reads
// them, as the replay of a log would, and again when all of the victim's writes have ended. A
// difference is a late write. In every other round the victim stands still from before the fence
// until after the first reading, like a stopped process.
#include "base/testing/fault.h"
#include "tests/ceph/test_cluster.h"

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

}  // namespace
}  // namespace plumeria::stores
