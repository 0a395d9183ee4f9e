// How many bytes of one file to keep in flight, to or from the disk. It does no I/O.
//
// A long link needs a wide window to be busy. On a slow link the same window is only a queue,
// behind which small requests and revokes wait. So the window follows the delay, as in TCP Vegas:
// it grows while a request among others takes little longer than one alone, and shrinks otherwise.
// All files of a mount report to one window, because they share the link.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "runtime/base/time.h"

namespace plumeria::cache {

class TransferWindow {
 public:
  struct Request {
    std::uint64_t bytes = 0;
    std::uint64_t bytes_ahead = 0;  // in flight when it began
    TimePoint began{};
  };

  TransferWindow(std::uint64_t bytes_min, std::uint64_t bytes_max)
      : bytes_min_(bytes_min), bytes_max_(bytes_max), bytes_(bytes_min) {}

  std::uint64_t bytes() const { return bytes_; }
  // Whether the window is wider than `bytes_min`, at which it starts.
  bool has_grown() const { return bytes_ > bytes_min_; }

  // Each request must be passed to end(), once.
  [[nodiscard]] Request begin(TimePoint now, std::uint64_t bytes) {
    in_flight_ += bytes;
    return {bytes, in_flight_ - bytes, now};
  }
  void end(TimePoint now, const Request& request, bool has_succeeded) {
    // A window that is not used says nothing about a wider one (RFC 7661).
    const bool is_used = 2 * std::max(in_flight_, request.bytes_ahead + request.bytes) >= bytes_;
    const Duration delay = now - request.began;
    const Duration pause = now - std::exchange(last_end_, now);
    in_flight_ -= request.bytes;
    if (!has_succeeded) {
      bytes_ = bytes_min_;
    } else if (request.bytes_ahead == 0 && pause >= delay) {
      delay_alone_ = delay;
    } else if (delay > delay_alone_ * 3 / 2 + jitter) {
      bytes_ -= std::min(request.bytes, bytes_ - bytes_min_);
    } else {
      delay_alone_ = std::min(delay_alone_, delay);
      // After a longer pause the request has had the link to itself for most of its way.
      if (is_used && pause <= delay / 2) bytes_ = std::min(bytes_ + 2 * request.bytes, bytes_max_);
    }
  }

 private:
  static constexpr Duration jitter = 2ms;

  const std::uint64_t bytes_min_, bytes_max_;
  std::uint64_t bytes_, in_flight_ = 0;
  TimePoint last_end_{};
  // The estimate of a request's delay on an idle link: the least delay since a request last had the
  // link to itself. That may never happen if a reader always has two in flight, so the estimate
  // starts high and falls with every shorter delay.
  Duration delay_alone_ = 1h;
};

}  // namespace plumeria::cache
