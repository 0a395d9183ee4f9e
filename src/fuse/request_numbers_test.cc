#include "fuse/request_numbers.h"

#include <gtest/gtest.h>

namespace plumeria::fuse {
namespace {

TEST(RequestNumbersTest, AGapIsShownOnce) {
  RequestNumbers numbers;
  EXPECT_FALSE(numbers.shows_gap(FUSE_INIT, 2));
  EXPECT_TRUE(numbers.shows_gap(FUSE_FLUSH, 6));
  EXPECT_FALSE(numbers.shows_gap(FUSE_RELEASE, 8));
}

TEST(RequestNumbersTest, WhatOvertakesOthersMakesNoGapAndHidesNone) {
  RequestNumbers numbers;
  EXPECT_FALSE(numbers.shows_gap(FUSE_INIT, 2));
  EXPECT_FALSE(numbers.shows_gap(FUSE_BATCH_FORGET, 10));
  EXPECT_FALSE(numbers.shows_gap(FUSE_READ, 4));
  EXPECT_FALSE(numbers.shows_gap(FUSE_INTERRUPT, 5));
  EXPECT_TRUE(numbers.shows_gap(FUSE_FLUSH, 8));
  EXPECT_FALSE(numbers.shows_gap(FUSE_RELEASE, 12));
}

}  // namespace
}  // namespace plumeria::fuse
