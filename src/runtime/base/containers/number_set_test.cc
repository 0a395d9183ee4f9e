#include "runtime/base/containers/number_set.h"

#include <gtest/gtest.h>

namespace plumeria {
namespace {

enum class Number : std::uint64_t {};

TEST(NumberSetTest, KnowsWhatWasPutInAndNotTakenOut) {
  NumberSet<Number> set;
  for (std::uint64_t i = 0; i < 1000; i += 3) set.insert(Number{i});
  for (std::uint64_t i = 0; i < 1000; i += 2) set.erase(Number{i});
  for (std::uint64_t i = 0; i < 1100; ++i) {
    EXPECT_EQ(set.contains(Number{i}), i < 1000 && i % 3 == 0 && i % 2 != 0) << i;
  }
}

}  // namespace
}  // namespace plumeria
