// The fence is a barrier on real OSDs (docs/protocol.md, "A store on a pool"). The cluster has
// three, because the monitor tells one of them about a blocklist entry, and the others learn later.
//
// In each round a victim overwrites 32 objects and is fenced. A third client then reads them, as
// the replay of a log would, and again when all of the victim's writes have ended. A difference is
// a late write, and so is a write that begins after the fence and succeeds. In every other round
// the victim pauses during the fence, like a stopped process.
#include "base/fault.h"
#include "tests/ceph/test_cluster.h"

namespace plumeria::stores {
namespace {

constexpr std::uint64_t fenced_objects = 32;

disk::Address place_of(std::uint64_t object) { return {disk::Segment{2}, object * (4u << 20)}; }

class FenceExperiment : public RealPool {
 public:
  ~FenceExperiment() {
    for (const auto* disk : {&victim_, &reader_, &coordinator_}) (void)wait((*disk)->close());
  }

  bool round_has_late_write() {
    lease_ = disk::LeaseNumber{++round_};
    must(wait(coordinator_->admit(lease_)));
    acknowledged_ = 0;
    is_fenced_ = has_written_after_fence_ = false;
    TaskScope writers;
    for (std::uint64_t i = 0; i < fenced_objects; ++i) writers.spawn(overwrite_until_refused(i));
    CHECK(eventually([&] { return acknowledged_ > 2 * fenced_objects; }));

    is_paused_ = round_ % 2 == 0;
    must(wait(coordinator_->fence(lease_)));
    is_fenced_ = true;
    is_paused_ = false;
    resumes_.notify_all();
    const std::vector<Bytes> at_recovery = read_all();
    CHECK(eventually([&] { return writers.running() == 0; }));
    victim_->forget(lease_);
    return has_written_after_fence_ || read_all() != at_recovery;
  }

 private:
  Task<void> overwrite_until_refused(std::uint64_t object) {
    while (true) {
      while (is_paused_) co_await resumes_.next();
      const bool began_after_fence = is_fenced_;
      Writer stamp;
      stamp.put(++last_stamp_);
      const SharedBytes data(stamp.take());
      const disk::Address place = place_of(object);
      const Status done = co_await victim_->write(place, data, lease_, disk::Durability::retain);
      if (!done) {
        EXPECT_EQ(done.error().code, Errc::fenced) << done.error().message();
        co_return;
      }
      ++acknowledged_;
      has_written_after_fence_ |= began_after_fence;
    }
  }

  std::vector<Bytes> read_all() {
    std::vector<Task<Result<Bytes>>> reads;
    for (std::uint64_t i = 0; i < fenced_objects; ++i) {
      reads.push_back(reader_->read(place_of(i), sizeof last_stamp_));
    }
    std::vector<Bytes> stamps;
    for (Result<Bytes>& read : wait(gather(executor, std::move(reads))))
      stamps.push_back(must(read));
    return stamps;
  }

  const std::unique_ptr<disk::ObjectDisk> coordinator_ = create_disk();
  const std::unique_ptr<disk::ObjectDisk> victim_ = open_disk(), reader_ = open_disk();
  std::uint32_t round_ = 0;
  disk::LeaseNumber lease_{};
  std::uint64_t last_stamp_ = 0, acknowledged_ = 0;
  bool is_paused_ = false, is_fenced_ = false, has_written_after_fence_ = false;
  Event resumes_{executor};
};

int rounds_with_late_write() {
  const int rounds = std::getenv("PLUMERIA_LONG") != nullptr ? 100 : 20;
  FenceExperiment experiment;
  int late = 0;
  for (int round = 0; round < rounds; ++round) late += experiment.round_has_late_write();
  std::printf("a write landed after the fence in %d of %d rounds\n", late, rounds);
  return late;
}

TEST(Fence, NoWriteLandsAfterIt) { EXPECT_EQ(rounds_with_late_write(), 0); }

TEST(Fence, WritesLandAfterItWithoutTheReadOfEachPlacementGroup) {
  plant(Fault::fence_without_barrier);
  EXPECT_GT(rounds_with_late_write(), 0);
  plant(Fault::none);
}

}  // namespace
}  // namespace plumeria::stores
