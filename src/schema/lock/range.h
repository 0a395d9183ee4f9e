// Value types for the byte ranges of a lock, and for the mode that is held on each byte
// (docs/design/locks.md, "Byte ranges").
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::uint64_t last_byte = std::numeric_limits<std::uint64_t>::max();

// A range includes both ends, so it is never empty. The default range has all bytes.
struct Range {
  std::uint64_t first = 0, last = last_byte;

  bool overlaps(Range other) const { return first <= other.last && other.first <= last; }
  bool contains(Range other) const { return first <= other.first && other.last <= last; }
  void fields(auto& wire) {
    wire(first, last);
    wire.require(first <= last);
  }
  friend bool operator==(const Range&, const Range&) = default;
};
constexpr Range all_bytes;

// The least range that contains both.
constexpr Range hull(Range a, Range b) {
  return {std::min(a.first, b.first), std::max(a.last, b.last)};
}
// The offset that follows the range, or last_byte if there is none.
constexpr std::uint64_t end_of(Range range) { return range.last + (range.last != last_byte); }

// The text form is "0-99", or "100-" for all bytes from 100 on.
std::string to_string(Range range);
std::optional<Range> parse_range(std::string_view text);

// Shrinks `outer` so that it does not overlap `obstacle`, but never cuts into `core`. Requires:
// outer.contains(core).
Range shrink_to_avoid(Range outer, Range core, Range obstacle);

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

  // lower() limits these bytes to at most `to`, and raise() lifts them to at least `to`.
  void lower(Range range, Mode to) { clamp(range, Mode::none, to); }
  void raise(Range range, Mode to) { clamp(range, to, Mode::exclusive); }

  RangeModes within(Range range) const;  // All other bytes have Mode::none.
  // The highest and the lowest mode of any byte in `range`. A byte outside all spans has
  // Mode::none.
  Mode strongest(Range range) const;
  Mode weakest(Range range) const;
  // The spans in which this has a stronger mode than `limit`. Each carries the mode that `limit`
  // has there, which may be none.
  std::vector<Span> beyond(const RangeModes& limit) const;

  bool empty() const { return spans_.empty(); }
  const std::vector<Span>& spans() const { return spans_; }
  friend bool operator==(const RangeModes&, const RangeModes&) = default;

 private:
  void clamp(Range range, Mode least, Mode most);

  std::vector<Span> spans_;
};

}  // namespace plumeria::lock
