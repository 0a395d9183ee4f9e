#include "schema/stats/activity.h"

#include <gtest/gtest.h>

#include <set>
#include <string>

namespace plumeria::stats::activity_test {
namespace {

std::size_t bucket_of(Duration latency) {
  Histogram histogram;
  histogram.add(latency);
  return static_cast<std::size_t>(std::ranges::find(histogram.buckets, 1u) -
                                  histogram.buckets.begin());
}

TEST(HistogramTest, ABucketIncludesItsUpperBound) {
  EXPECT_EQ(bucket_of(0ns), 0u);
  for (std::size_t i = 0; i + 1 < Histogram::bucket_count; ++i) {
    EXPECT_EQ(bucket_of(Histogram::upper_bound(i)), i);
    EXPECT_EQ(bucket_of(Histogram::upper_bound(i) + 1ns), i + 1);
  }
  EXPECT_EQ(bucket_of(1000h), Histogram::bucket_count - 1);
}

TEST(HistogramTest, AQuantileLiesInTheBucketOfItsCall) {
  Histogram histogram;
  EXPECT_EQ(histogram.quantile(0.5), 0ns);
  for (int i = 0; i < 98; ++i) histogram.add(100us);
  for (int i = 0; i < 2; ++i) histogram.add(1s);
  EXPECT_EQ(bucket_of(histogram.quantile(0.5)), bucket_of(100us));
  EXPECT_EQ(bucket_of(histogram.quantile(0.99)), bucket_of(1s));
  EXPECT_EQ(histogram.mean(), 20'098us);
}

TEST(ActivityTest, SubtractionUndoesAddition) {
  Activity first, second;
  first.of(Operation::read).latency.add(5us);
  second.of(Operation::write).latency.add(7ms);
  second.of(Operation::write).errors = second.no_space_errors = 1;
  second.bytes_written = 10;
  Activity both = first;
  both += second;
  EXPECT_EQ(both.of_all().latency.count(), 2u);
  both -= first;
  EXPECT_EQ(both, second);
}

TEST(ActivityTest, EveryOperationHasANameOfItsOwn) {
  EXPECT_STREQ(operation_name(Operation::fsync), "fsync");
  EXPECT_STREQ(operation_name(Operation::other), "other");
  std::set<std::string> names;
  for (std::size_t i = 0; i < operation_count; ++i) {
    names.insert(operation_name(static_cast<Operation>(i)));
  }
  EXPECT_EQ(names.size(), operation_count);
}

}  // namespace
}  // namespace plumeria::stats::activity_test
