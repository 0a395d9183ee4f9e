#include "virtual_disk/disk/extent_search.h"

#include <gtest/gtest.h>

#include <random>
#include <set>

#include "runtime/base/coro/async.h"
#include "runtime/base/testing/test_executor.h"
#include "schema/format/expected_data.h"

namespace plumeria::disk {
namespace {

// A segment whose pages have half an object each. Every question takes a second.
class ExtentSearch : public testing::Test {
 protected:
  static constexpr std::uint64_t page = format::expected_unit / 2;

  Task<Result<std::optional<Extent>>> next(std::uint64_t from) {
    co_await sleep_until(executor, executor.now() + 1s);
    const auto first = pages.lower_bound(from / page);
    if (first == pages.end()) co_return std::nullopt;
    co_return Extent{*first * page, page};
  }
  Task<void> collect(Traits traits, SegmentRange range) {
    const NextExtent ask = std::bind_front(&ExtentSearch::next, this);
    const auto extents = co_await search_extents(executor, traits, range, ask);
    for (const SegmentRange& extent : extents.value()) {
      EXPECT_EQ(extent.length(), page);
      found.push_back(extent.offset / page);
    }
  }
  void search(bool is_pool, SegmentRange range, Duration time) {
    Traits traits;
    traits.is_write_through = is_pool;
    found.clear();
    searches.spawn(collect(traits, range));
    executor.advance(time);
    ASSERT_EQ(searches.running(), 0u);
  }

  ManualExecutor executor;
  TaskScope searches;
  std::set<std::uint64_t> pages;
  std::vector<std::uint64_t> found;
};

TEST_F(ExtentSearch, FindsEachPageOfTheRangeOnceAndInOrder) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    std::mt19937_64 random(seed);
    pages.clear();
    for (std::uint64_t at = 0; pages.size() < seed; pages.insert(at)) {
      at += 1 + (random() % 8 == 0 ? random() % 100 : random() % 2);
    }
    const std::uint64_t first = random() % 50, end = first + random() % 2000;
    search(seed % 4 != 0, {Segment{1}, first * page, end * page}, 1000s);
    EXPECT_EQ(found, std::vector(pages.lower_bound(first), pages.lower_bound(end))) << seed;
  }
}

TEST_F(ExtentSearch, AsksAPoolForManyObjectsAtOnce) {
  for (std::uint64_t at = 0; at < 2000; ++at) pages.insert(at);
  pages.insert(std::uint64_t{1} << 40);
  search(true, {Segment{1}, 0, segment_limit}, 100s);
  EXPECT_EQ(found.size(), pages.size());
}

}  // namespace
}  // namespace plumeria::disk
