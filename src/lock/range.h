// Byte ranges of a lock, and which mode is held where (docs/protocol.md, "Byte ranges"). Values.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "lock/name.h"

namespace plumeria::lock {

constexpr std::uint64_t last_byte = std::numeric_limits<std::uint64_t>::max();

// Both ends belong to it, so it is never empty. By default it has all bytes.
struct Range {
  std::uint64_t first = 0, last = last_byte;

  bool overlaps(Range other) const { return first <= other.last && other.first <= last; }
  bool contains(Range other) const { return first <= other.first && other.last <= last; }
  friend bool operator==(const Range&, const Range&) = default;
};
constexpr Range all_bytes;

// "0-99", "100-".
std::string to_string(Range range);
std::optional<Range> parse_range(std::string_view text);

// What is left of `room` around `core` if it ends at `obstacle`; all of `core` in any case.
// Requires: room.contains(core).
Range room_beside(Range room, Range core, Range obstacle);

// A mode for each byte.
//
// Invariant  Spans ascend and do not overlap; none has Mode::none; two that touch differ in mode.
class RangeModes {
 public:
  struct Span {
    Range range;
    Mode mode = Mode::none;
    friend bool operator==(const Span&, const Span&) = default;
  };

  RangeModes() = default;
  RangeModes(Range range, Mode mode) { raise(range, mode); }

  // Afterwards these bytes have at most, or at least, this mode.
  void lower(Range range, Mode to) { clamp(range, Mode::none, to); }
  void raise(Range range, Mode to) { clamp(range, to, Mode::exclusive); }

  RangeModes within(Range range) const;  // All other bytes have Mode::none.
  Mode strongest(Range range) const;
  Mode weakest(Range range) const;
  // Where this has more than `limit`, with the mode that `limit` has there (which may be none).
  std::vector<Span> beyond(const RangeModes& limit) const;

  bool empty() const { return spans_.empty(); }
  const std::vector<Span>& spans() const { return spans_; }
  friend bool operator==(const RangeModes&, const RangeModes&) = default;

 private:
  void clamp(Range range, Mode least, Mode most);

  std::vector<Span> spans_;
};

}  // namespace plumeria::lock
