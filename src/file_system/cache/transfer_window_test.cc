#include "file_system/cache/transfer_window.h"

#include <gtest/gtest.h>

#include <vector>

namespace plumeria::cache {
namespace {

// Sends a whole window at once, in requests of one byte, and returns the window after that.
std::uint64_t after_round(TransferWindow& window, TimePoint& now, Duration round_trip,
                          Duration byte_time) {
  std::vector<TransferWindow::Request> requests(window.bytes());
  for (auto& request : requests) request = window.begin(now, 1);
  now += round_trip;
  for (const auto& request : requests) window.end(now += byte_time, request, true);
  return window.bytes();
}

TEST(TransferWindow, FollowsALinkThatChanges) {
  TransferWindow window(2, 16);
  TimePoint now{};
  for (const std::uint64_t expected : {4, 10, 16})
    EXPECT_EQ(after_round(window, now, 20ms, 0ms), expected);
  EXPECT_EQ(after_round(window, now, 20ms, 100ms), 2u);
  EXPECT_EQ(after_round(window, now, 900ms, 0ms), 4u);
  window.end(now, window.begin(now, 1), /*has_succeeded=*/false);
  EXPECT_EQ(window.bytes(), 2u);
}

TEST(TransferWindow, GrowsAlthoughNoRequestIsEverAlone) {
  TransferWindow window(2, 16);
  const TimePoint began{};
  const auto first = window.begin(began, 1), second = window.begin(began, 1);
  window.end(began + 20ms, second, /*has_succeeded=*/true);
  window.end(began + 20ms, first, /*has_succeeded=*/true);
  EXPECT_TRUE(window.has_grown());
}

}  // namespace
}  // namespace plumeria::cache
