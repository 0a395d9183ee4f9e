#include "node/fuse/protocol/request.h"

#include <gtest/gtest.h>

#include <string_view>

namespace plumeria::fuse::request_test {
namespace {

using namespace std::string_view_literals;

bool is_whole(std::string_view bytes) { return is_whole_name(Arguments(as_bytes(bytes))); }

TEST(RequestTest, ANameThatARenameHasReplacedInFlightIsNotWhole) {
  EXPECT_TRUE(is_whole("here\0"sv));
  EXPECT_FALSE(is_whole("there"sv)) << "the length of `here`";
  EXPECT_FALSE(is_whole("here\0\0"sv)) << "the length of `there`";
  EXPECT_FALSE(is_whole("\0"sv));
}

}  // namespace
}  // namespace plumeria::fuse::request_test
