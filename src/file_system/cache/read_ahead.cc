#include "file_system/cache/read_ahead.h"

#include <algorithm>
#include <bit>

namespace plumeria::cache {
namespace {

constexpr std::uint64_t window_per_byte_read = 4;
constexpr std::uint64_t speculative_length_min = 4u << 20;

}  // namespace

std::vector<FileRange> ReadAhead::follow(const Read& read, std::uint64_t window_max) {
  const FileRange range = read.range;
  const bool is_last = range.end == read.file_size;
  const auto found = std::ranges::find_if(
      streams_, [range](const Stream& stream) { return stream.is_continued_by(range); });
  if (found == streams_.end()) {
    if (!read.is_miss || is_last) return {};
    if (streams_.size() == streams_max) streams_.erase(streams_.begin());
    streams_.push_back({.file = range.file, .position = range.end, .length = range.size()});
    return {};
  }
  if (range.end <= found->position) return {};
  Stream stream = *found;
  streams_.erase(found);
  if (is_last) return {};
  if (read.is_miss && range.end <= stream.requested) stream.requested = stream.length = 0;
  stream.length += range.end - std::max(range.begin, stream.position);
  stream.position = range.end;
  if (is_paused(read.now, range.file)) window_max = 0;
  return streams_.emplace_back(stream).fill_window(read, window_max);
}

void ReadAhead::revoked(TimePoint now, FileRange lost) {
  const std::uint64_t file = lost.file;
  const auto is_ahead = [lost](const Stream& stream) {
    return stream.requested > stream.position &&
           lost.overlaps({stream.file, stream.position, stream.requested});
  };
  if (!is_paused(now, file) && std::ranges::none_of(streams_, is_ahead)) return;
  std::erase_if(pauses_,
                [now, file](const Pause& one) { return one.file == file || one.until <= now; });
  if (pauses_.size() == streams_max) pauses_.erase(pauses_.begin());
  pauses_.push_back({file, now + pause_after_revoke});
}

bool ReadAhead::is_paused(TimePoint now, std::uint64_t file) const {
  return std::ranges::any_of(
      pauses_, [now, file](const Pause& one) { return one.file == file && now < one.until; });
}

void ReadAhead::forget(std::uint64_t file) {
  std::erase_if(streams_, [file](const Stream& stream) { return stream.file == file; });
}

// Two reads that are in flight together may arrive in the wrong order. So a read may leave a gap of
// its own size, and the next one may fill that gap.
bool ReadAhead::Stream::is_continued_by(FileRange range) const {
  return range.file == file && range.begin <= position + range.size() &&
         position <= range.end + range.size();
}

// A request ends at a multiple of its size, so that it does not span two objects of a pool. For
// speculative reads it ends where one of them will, whose reply then needs no copy.
std::vector<FileRange> ReadAhead::Stream::fill_window(const Read& read, std::uint64_t window_max) {
  std::vector<FileRange> requests;
  if (window_max < window_min) return requests;
  if (read.is_speculative && length < speculative_length_min) return requests;
  const std::uint64_t window = std::clamp(window_per_byte_read * length, window_min, window_max);
  const std::uint64_t step = std::min(std::bit_floor(window / 2), request_max);
  requested = std::max(requested, position);
  const std::uint64_t origin = read.is_speculative ? position : 0;
  while (requested < read.file_size) {
    const std::uint64_t end =
        std::min(requested + step - (requested - origin) % step, read.file_size);
    if (end > position + window) break;
    requests.push_back({file, requested, end});
    requested = end;
  }
  return requests;
}

}  // namespace plumeria::cache
