#include "schema/lock/range.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>
#include <span>

namespace plumeria::lock {
namespace {

using Span = RangeModes::Span;

// Visits every byte of `range` once, in order. The gaps between spans have Mode::none.
template <class See>
void walk(std::span<const Span> spans, Range range, See see) {
  auto span = std::partition_point(spans.begin(), spans.end(), [range](const Span& one) {
    return one.range.last < range.first;
  });
  std::uint64_t next = range.first;
  for (; span != spans.end() && span->range.first <= range.last; ++span) {
    if (span->range.first > next) see(Span{{next, span->range.first - 1}, Mode::none});
    const Range common{std::max(next, span->range.first), std::min(range.last, span->range.last)};
    see(Span{common, span->mode});
    if (common.last == range.last) return;
    next = common.last + 1;
  }
  see(Span{{next, range.last}, Mode::none});
}

void append(std::vector<Span>& spans, Span span) {
  if (span.mode == Mode::none) return;
  if (!spans.empty() && spans.back().mode == span.mode &&
      spans.back().range.last + 1 == span.range.first) {
    spans.back().range.last = span.range.last;
  } else {
    spans.push_back(span);
  }
}

bool parse_number(std::string_view text, std::uint64_t& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && end == text.data() + text.size();
}

}  // namespace

std::string to_string(Range range) {
  return absl::StrCat(range.first, "-", range.last == last_byte ? "" : absl::StrCat(range.last));
}

std::optional<Range> parse_range(std::string_view text) {
  const std::size_t dash = text.find('-');
  Range range;
  if (dash == text.npos || !parse_number(text.substr(0, dash), range.first)) return std::nullopt;
  if (dash + 1 < text.size() && !parse_number(text.substr(dash + 1), range.last))
    return std::nullopt;
  if (range.first > range.last) return std::nullopt;
  return range;
}

Range shrink_to_avoid(Range outer, Range core, Range obstacle) {
  if (obstacle.first < core.first) {
    outer.first = std::max(outer.first, std::min(obstacle.last, core.first - 1) + 1);
  }
  if (obstacle.last > core.last) {
    outer.last = std::min(outer.last, std::max(obstacle.first, core.last + 1) - 1);
  }
  return outer;
}

// Replaces the spans that overlap `range`, and one on each side, with which they may merge.
void RangeModes::clamp(Range range, Mode least, Mode most) {
  auto from = std::ranges::partition_point(
      spans_, [range](const Span& one) { return one.range.last < range.first; });
  auto to = std::partition_point(
      from, spans_.end(), [range](const Span& one) { return one.range.first <= range.last; });
  if (from != spans_.begin()) --from;
  if (to != spans_.end()) ++to;
  const std::span<const Span> before(from, to);
  std::vector<Span> after;
  after.reserve(before.size() + 2);
  const auto add = [&after](Span span) { append(after, span); };
  if (range.first > 0) walk(before, {0, range.first - 1}, add);
  walk(before, range, [&](Span span) { add({span.range, std::clamp(span.mode, least, most)}); });
  if (range.last < last_byte) walk(before, {range.last + 1, last_byte}, add);
  spans_.insert(spans_.erase(from, to), after.begin(), after.end());
}

RangeModes RangeModes::within(Range range) const {
  RangeModes part;
  walk(spans_, range, [&part](Span span) { append(part.spans_, span); });
  return part;
}

Mode RangeModes::strongest(Range range) const {
  Mode mode = Mode::none;
  walk(spans_, range, [&mode](Span span) { mode = std::max(mode, span.mode); });
  return mode;
}

Mode RangeModes::weakest(Range range) const {
  Mode mode = Mode::exclusive;
  walk(spans_, range, [&mode](Span span) { mode = std::min(mode, span.mode); });
  return mode;
}

std::vector<Span> RangeModes::beyond(const RangeModes& limit) const {
  std::vector<Span> found;
  for (const Span& own : spans_) {
    walk(limit.spans_, own.range, [&](Span allowed) {
      if (own.mode > allowed.mode) found.push_back(allowed);
    });
  }
  return found;
}

}  // namespace plumeria::lock
