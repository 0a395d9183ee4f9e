#include "schema/format/expected_data.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "schema/format/geometry.h"

namespace plumeria::format {
namespace {

constexpr std::size_t flags_at = 316, sentinels_at = inline_at;
constexpr std::size_t ranges_at = sentinels_at + 2 * small_count;
constexpr std::size_t area_end = ranges_at + 16 * expected_ranges_max;
static_assert(area_end <= inode_size_min);

constexpr std::uint8_t flag_present = 1, flag_incomplete = 2, flag_table = 4;

}  // namespace

ExpectedData ExpectedData::of(const InodeView& inode) {
  ExpectedData found;
  const std::byte* const block = inode.block().data();
  const auto flags = load<std::uint8_t>(block + flags_at);
  if (!inode.is_regular() || inode.inline_length() > 0 || (flags & flag_present) == 0) return found;
  for (std::size_t page = 0; page < small_count; ++page) {
    const auto place = load<std::uint16_t>(block + sentinels_at + 2 * page);
    if (inode.small(page) != 0 && place <= block_size) found.sentinels_[page] = place;
  }
  for (std::size_t at = ranges_at; at < area_end && inode.data_segment() != 0; at += 16) {
    found.add_range(load<std::uint64_t>(block + at), load<std::uint64_t>(block + at + 8));
  }
  found.cut(inode.size());
  found.is_incomplete_ = (flags & flag_incomplete) != 0;
  found.has_table_ = (flags & flag_table) != 0 && inode.data_segment() != 0;
  return found;
}

void ExpectedData::store(MutableByteView inode) const {
  const bool is_inline = InodeView(inode).inline_length() > 0;
  ExpectedData kept = *this;
  kept.take_overflow();
  const std::uint8_t flags =
      flag_present | (kept.is_incomplete_ ? flag_incomplete : 0) | (has_table_ ? flag_table : 0);
  plumeria::store(&inode[flags_at], is_inline || empty() ? std::uint8_t{0} : flags);
  if (is_inline) return;
  plumeria::store(&inode[sentinels_at], sentinels_);
  for (std::size_t i = 0; i < expected_ranges_max; ++i) {
    const Range range = i < kept.ranges_.size() ? kept.ranges_[i] : Range();
    plumeria::store(&inode[ranges_at + 16 * i], range.begin);
    plumeria::store(&inode[ranges_at + 16 * i + 8], range.end);
  }
}

void ExpectedData::add(const ExpectedData& other, std::uint64_t size) {
  is_incomplete_ |= other.is_incomplete_;
  for (const Range range : other.ranges_) add_range(range.begin, std::min(range.end, size));
  for (std::size_t page = 0; page < small_count; ++page) {
    if (sentinels_[page] == 0 && other.sentinel(page).value_or(size) < size) {
      sentinels_[page] = other.sentinels_[page];
    }
  }
}

void ExpectedData::cut(std::uint64_t size) {
  punch(size, ~std::uint64_t{0});
  erase_sentinels(size, small_limit);
  if (size == 0) is_incomplete_ = has_table_ = false;
}

// ---- Ranges ----

bool ExpectedData::find(std::uint64_t offset, std::uint64_t& length) const {
  const auto next = std::ranges::upper_bound(ranges_, offset, {}, &Range::end);
  if (next == ranges_.end()) return false;
  const bool is_within = next->begin <= offset;
  length = std::min(length, (is_within ? next->end : next->begin) - offset);
  return is_within;
}

bool ExpectedData::covers(std::uint64_t begin, std::uint64_t end) const {
  std::uint64_t length = end - begin;
  return find(begin, length) && length == end - begin;
}

std::uint64_t ExpectedData::end_within(std::uint64_t begin, std::uint64_t end) const {
  std::uint64_t last = begin;
  for (const Range range : ranges_) {
    if (range.begin < end) last = std::max(last, std::min(range.end, end));
  }
  return last;
}

void ExpectedData::add_range(std::uint64_t begin, std::uint64_t end) {
  if (begin >= end) return;
  Range joined{unit_start(begin), end};
  const auto first = std::ranges::lower_bound(ranges_, joined.begin, {}, &Range::end);
  auto last = first;
  for (; last != ranges_.end() && last->begin <= joined.end; ++last) {
    joined = {std::min(joined.begin, last->begin), std::max(joined.end, last->end)};
  }
  ranges_.insert(ranges_.erase(first, last), joined);
}

// The last range shows any cut of a host file, even without a table. The first one is where the
// ranges of a file that has become dense are joined.
ExpectedData ExpectedData::take_overflow() {
  ExpectedData overflow;
  if (ranges_.size() <= expected_ranges_max) return overflow;
  std::ranges::stable_sort(ranges_.begin() + 1, ranges_.end() - 1, std::greater(),
                           [](Range range) { return range.end - range.begin; });
  overflow.ranges_.assign(ranges_.begin() + expected_ranges_max - 1, ranges_.end() - 1);
  ranges_.erase(ranges_.begin() + expected_ranges_max - 1, ranges_.end() - 1);
  std::ranges::sort(ranges_, {}, &Range::begin);
  std::ranges::sort(overflow.ranges_, {}, &Range::begin);
  is_incomplete_ = true;
  return overflow;
}

void ExpectedData::punch(std::uint64_t begin, std::uint64_t end) {
  for (const Range range : std::exchange(ranges_, {})) {
    const std::uint64_t gone_until = end >= range.end ? range.end : unit_start(end);
    if (begin >= gone_until) {
      add_range(range.begin, range.end);
    } else {
      add_range(range.begin, begin);
      add_range(std::max(range.begin, gone_until), range.end);
    }
  }
}

// ---- Sentinels ----

std::optional<std::uint64_t> ExpectedData::sentinel(std::size_t page) const {
  if (sentinels_[page] == 0) return std::nullopt;
  return page * block_size + sentinels_[page] - 1;
}

void ExpectedData::choose_sentinel(std::uint64_t offset, ByteView bytes) {
  const std::size_t page = offset / block_size, within = offset % block_size;
  CHECK(page < small_count && within + bytes.size() <= block_size);
  if (const std::optional<std::uint64_t> at = sentinel(page)) {
    if (*at < offset || *at - offset >= bytes.size() || bytes[*at - offset] != std::byte{0}) return;
  }
  std::size_t length = bytes.size();
  while (length > 0 && bytes[length - 1] == std::byte{0}) --length;
  sentinels_[page] = static_cast<std::uint16_t>(length == 0 ? 0 : within + length);
}

// If [begin, end) covers only a part of a page, the rest of the page may have another byte that
// could be its sentinel. The value is then marked as incomplete, so that a later commit looks for
// one.
void ExpectedData::erase_sentinels(std::uint64_t begin, std::uint64_t end) {
  for (std::size_t page = 0; page < small_count; ++page) {
    const std::optional<std::uint64_t> at = sentinel(page);
    if (!at || *at < begin || *at >= end) continue;
    sentinels_[page] = 0;
    is_incomplete_ |= begin > page * block_size || end < (page + 1) * block_size;
  }
}

void ExpectedData::erase_sentinels(std::uint64_t offset, ByteView bytes) {
  for (std::size_t page = 0; page < small_count; ++page) {
    const std::optional<std::uint64_t> at = sentinel(page);
    if (at && *at >= offset && *at - offset < bytes.size() && bytes[*at - offset] == std::byte{0}) {
      erase_sentinels(*at, *at + 1);
    }
  }
}

std::optional<std::uint64_t> ExpectedData::find_lost_page(std::uint64_t offset,
                                                          ByteView bytes) const {
  for (std::size_t page = 0; page < small_count; ++page) {
    const std::optional<std::uint64_t> at = sentinel(page);
    std::uint64_t begin = std::max(offset, page * block_size);
    std::uint64_t end = std::min(offset + bytes.size(), (page + 1) * block_size);
    if (!at || begin >= end) continue;
    if (begin <= *at && *at < end) begin = *at, end = *at + 1;
    if (all_zero(bytes.subspan(begin - offset, end - begin))) return page * block_size;
  }
  return std::nullopt;
}

}  // namespace plumeria::format
