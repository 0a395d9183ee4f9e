#include "file_system/fs/data/file/data_cache.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "lock_service/clerk/ranges/ranges.h"
#include "runtime/base/buffer_pool.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::fs {
namespace {

// The bounds of the window of read-ahead. A write-through disk always needs the widest to reach its
// bandwidth (disk::Traits).
constexpr std::uint64_t read_window_min = 4u << 20, read_window_max = 16u << 20;
// A kernel that asks for this much at once has had its own read-ahead enlarged, to suit the least
// window of the disk.
constexpr std::uint64_t large_page_read = 512u << 10;
// A read or write of so many bytes counts as a part of a stream.
constexpr std::uint64_t streamed_min = 128u << 10;

// Whether `bytes`, read at `offset` of a segment, may have zeros in place of bytes that the disk
// lacks. Those reach to the end of the unit, or in a snapshot to a page of which it has a copy.
bool may_be_padded(std::uint64_t offset, ByteView bytes) {
  while (!bytes.empty()) {
    const ByteView page = bytes.first(std::min(bytes.size(), page_up(offset + 1) - offset));
    offset += page.size();
    bytes = bytes.subspan(page.size());
    const bool is_last = bytes.empty() || offset % format::expected_unit == 0;
    if (all_zero(is_last ? page.last(1) : page)) return true;
  }
  return false;
}

}  // namespace

std::unexpected<Error> missing_data(std::uint64_t inode, std::uint64_t offset) {
  return fail_because(Errc::io, absl::StrCat("the store has lost data of inode ", inode,
                                             " at byte ", offset, "; see `plumeria scrub`"));
}

DataCache::DataCache(DataCacheUses uses)
    : DataCacheUses(uses),
      window_(disk_.traits().is_write_through ? read_window_max : read_window_min,
              read_window_max) {
  cache_.on_growth([this] { trim(); });
}

DataCache::~DataCache() { cache_.on_growth({}); }

Task<Result<Bytes>> DataCache::read(InodeNumber inode, std::uint64_t offset, std::uint32_t length,
                                    Destination destination, BlockRef block) {
  if (!block) {
    CO_TRY(block, co_await inodes_.load(inode));
  }
  CO_TRY_STATUS(files_.check_handles(block));
  const FileRange range = within_file(block, offset, length);
  if (range.empty()) co_return Bytes();
  const FileRange missing = missing_of(block, range);
  // Only a read that read_if_cached() cannot answer would have to wait for an fdatasync.
  if (!missing.empty() || destination == Destination::page_cache) {
    if (const FileRef file = files_.find(inode)) file->note_read();
  }
  const Destination kept_as = keeps_copy_of_pages(block) ? Destination::application : destination;
  if (missing.empty()) {
    Bytes bytes = read_memory(block, range, kept_as);
    read_ahead(block, range, /*is_miss=*/false, destination);  // Not before: it may evict them.
    co_return bytes;
  }
  const std::vector<FillId> fills = clean_.fills_of(missing);
  read_ahead(block, range, /*is_miss=*/fills.empty(), destination);
  for (const FillId fill : fills) {
    rarely<"fs: a read waits for data that are on their way">();
    while (clean_.is_filling(fill)) co_await fill_ended_.next();
  }
  co_return co_await read_memory_and_disk(block, within_file(block, offset, length), kept_as);
}

std::optional<Bytes> DataCache::read_if_cached(InodeNumber inode, std::uint64_t offset,
                                               std::uint32_t length) {
  const BlockRef block = inodes_.find(inode);
  if (!block || !files_.check_handles(block)) return std::nullopt;
  const FileRange range = within_file(block, offset, length);
  if (!missing_of(block, range).empty()) return std::nullopt;
  return read_memory(block, range, Destination::application);
}

bool DataCache::is_cached(InodeNumber inode, std::uint64_t offset, std::uint32_t length) {
  const BlockRef block = inodes_.find(inode);
  return block && missing_of(block, within_file(block, offset, length)).empty();
}

void DataCache::written_back(const File& file, const cache::DirtyData& written) {
  const InodeNumber inode = file.inode();
  const bool may_be_read = file.handles().mappers > 0 && !upcalls_.caches_writes(inode);
  for (const auto& [offset, data] : written.runs()) {
    // The final size of a growing file is not known, so its stream gets half of the cache.
    const std::uint64_t end = offset + data.size();
    if (may_be_read && (data.size() < streamed_min || end <= cache_size_ / 2)) {
      clean_.insert(raw(inode), offset, data);
    } else {
      invalidate(inode, offset, end);
    }
  }
  trim();
}

void DataCache::keep(InodeNumber inode, const cache::DirtyData& data) {
  for (const auto& [offset, bytes] : data.runs()) clean_.insert(raw(inode), offset, bytes);
  trim();
}

void DataCache::invalidate(InodeNumber inode, std::uint64_t begin, std::uint64_t end) {
  clean_.erase({raw(inode), begin, end});
}

void DataCache::invalidate(InodeNumber inode) {
  invalidate(inode, 0, FileRange::no_end);
  streams_.forget(raw(inode));
}

bool DataCache::retain(InodeNumber inode) {
  if (!clean_.has_any({raw(inode), 0, FileRange::no_end})) {
    invalidate(inode);  // Some may be on their way.
    return false;
  }
  retained_.insert(inode);
  streams_.forget(raw(inode));
  return true;
}

void DataCache::granted(InodeNumber inode, bool is_intact) {
  if (!retained_.contains(inode)) return;
  retained_.erase(inode);
  if (!is_intact) return invalidate(inode, 0, FileRange::no_end);
  rarely<"fs: cached data have outlasted a revoke">();
}

// The kernel loses the pages of an open file at each revoke, and those of any file with its name.
// A file that would displace all others is not worth the copying.
bool DataCache::keeps_copy_of_pages(const BlockRef& block) const {
  return clerk_.held(presence_lock) != Mode::exclusive &&
         files_.view(block.bytes()).size() <= capacity() / 2;
}

// To keep a stream through such a file would displace all else, and its end would displace its
// beginning. So its data are dropped once they are read, like those for the page cache.
bool DataCache::exceeds_cache(const BlockRef& block) const {
  return files_.view(block.bytes()).size() > capacity();
}

std::uint64_t DataCache::capacity() const {
  const std::uint64_t others = cache_.peak_blocks() * cache::block_memory + budget_.bytes();
  return cache_size_ - std::min(cache_size_, others);
}

DataCache::FileRange DataCache::within_file(const BlockRef& block, std::uint64_t offset,
                                            std::uint64_t length) const {
  const std::uint64_t file = InodeView(block.bytes()).number();
  const std::uint64_t size = files_.view(block.bytes()).size();
  const std::uint64_t begin = std::min(offset, size);
  return {file, begin, begin + std::min(length, size - begin)};
}

// The least part of the range that contains all that is neither inline, clean nor dirty.
DataCache::FileRange DataCache::missing_of(const BlockRef& block, FileRange range) const {
  const File& file = file_of(range);
  std::vector<FileRange> gaps;
  if (!FileView(block.bytes(), file).is_inline()) gaps = clean_.gaps(range);
  std::erase_if(gaps, [&file](FileRange gap) { return file.data().covers(gap.begin, gap.end); });
  if (gaps.empty()) return {range.file, range.begin, range.begin};
  return {range.file, gaps.front().begin, gaps.back().end};
}

DataCache::Places DataCache::places_of(const BlockRef& block, FileRange range) const {
  const FileView map(block.bytes(), file_of(range));
  Places places{{}, format::ExpectedData::of(InodeView(block.bytes()))};
  for (std::uint64_t at = range.begin; at < range.end;) {
    std::uint64_t length = range.end - at;
    const disk::Address from = map.find(at, length);
    const bool is_expected =
        format::is_data_segment(raw(from.segment)) && places.expected.find(at, length);
    if (raw(from.segment) != 0) places.parts.push_back({at, from, length, is_expected});
    at += length;
  }
  return places;
}

// What is missing reads as zeros.
Bytes DataCache::read_memory(const BlockRef& block, FileRange range, Destination destination) {
  const File& file = file_of(range);
  const bool is_inline = FileView(block.bytes(), file).is_inline();
  if (exceeds_cache(block)) destination = Destination::page_cache;
  Bytes bytes = is_inline ? Bytes(range.size()) : clean_.over_zeros(range, destination);
  const ByteView data = is_inline ? InodeView(block.bytes()).inline_data() : ByteView();
  if (range.begin < data.size()) {
    std::copy_n(data.begin() + range.begin, std::min(range.end, data.size()) - range.begin,
                bytes.begin());
  }
  file.data().overlay(range.begin, bytes);
  return bytes;
}

Task<Result<Bytes>> DataCache::read_memory_and_disk(BlockRef block, FileRange range,
                                                    Destination destination) {
  const FileRange missing = missing_of(block, range);
  if (missing.empty()) co_return read_memory(block, range, destination);
  Result<Bytes> bytes;
  if (missing == range) {
    bytes = co_await read_disk(block, range, destination);
    if (!bytes) co_return bytes;
  } else {
    bytes = read_memory(block, range, destination);
    CO_TRY(const Bytes rest, co_await read_disk(block, missing, destination));
    std::ranges::copy(rest, bytes->begin() + (missing.begin - range.begin));
  }
  // A write that is answered under a revoke does not wait for readers.
  file_of(range).data().overlay(range.begin, *bytes);
  co_return bytes;
}

Task<Result<Bytes>> DataCache::read_disk(BlockRef block, FileRange range, Destination destination) {
  // A downgrade does not wait for readers. So dirty data can be written back during this read, and
  // the disk may answer with the older bytes.
  const cache::DirtyData dirty = file_of(range).data().overlapping(range.begin, range.end);
  const FileRange pages =
      within_file(block, page_down(range.begin), page_up(range.end) - page_down(range.begin));
  std::optional<FillId> fill;
  const bool is_streamed = range.size() >= streamed_min && exceeds_cache(block);
  if (destination == Destination::application && !is_streamed) {
    fill = begin_fill(pages, destination);
  }
  // Small blocks are read as whole pages, so that their sentinels can be checked.
  const FileRange wanted = fill || range.begin < format::small_limit ? pages : range;
  Result<Bytes> bytes;
  // During the read, a write may withdraw a sentinel and then overwrite it with a zero, which would
  // look like a loss. So a failed read is repeated if the inode has changed meanwhile.
  for (bool is_outdated = true; is_outdated;) {
    const std::uint64_t version = block->version();
    Task<Result<Bytes>> reading = read_places(wanted, places_of(block, wanted));
    bytes = co_await reading;
    is_outdated = !bytes && block->version() != version;
  }
  if (bytes || bytes.error().code == Errc::io) {
    Status confirmed = co_await cache_.confirm_lease();
    if (!confirmed) bytes = fail(std::move(confirmed).error());
  }
  SharedBytes kept;
  if (bytes && (fill || wanted != range)) {
    kept = share_and_recycle(*std::move(bytes));
    bytes = uncleared_buffer(range.size());
    std::memcpy(bytes->data(), &kept.view()[range.begin - pages.begin], range.size());
  }
  if (fill) end_fill(*fill, std::move(kept));
  if (bytes) dirty.overlay(range.begin, *bytes);
  co_return bytes;
}

Task<Result<Bytes>> DataCache::read_places(FileRange range, Places places) {
  std::vector<Part> unlisted;
  if (places.expected.may_have_more()) unlisted = places.parts;
  CO_TRY(Bytes bytes, co_await read_parts(range, std::move(places.parts)));
  for (const Part& part : unlisted) {
    const ByteView read = ByteView(bytes).subspan(part.offset - range.begin, part.length);
    if (part.is_expected || !format::is_data_segment(raw(part.from.segment)) ||
        !may_be_padded(part.offset, read)) {
      continue;
    }
    const disk::SegmentRange where{part.from.segment, part.offset, part.offset + part.length};
    CO_TRY(const auto gone, co_await disk::find_lost_bytes(disk_, places.expected, where));
    if (gone) co_return missing_data(range.file, gone->offset);
  }
  const std::optional<std::uint64_t> lost = places.expected.find_lost_page(range.begin, bytes);
  if (lost) co_return missing_data(range.file, *lost);
  co_return bytes;
}

Task<Result<Bytes>> DataCache::read_expected(std::uint64_t inode, Part part) {
  CO_TRY(Bytes bytes, co_await disk_.read_stored(disk::SnapshotId::none, part.from, part.length));
  if (bytes.size() < part.length) co_return missing_data(inode, part.from.offset + bytes.size());
  co_return bytes;
}

Task<Result<Bytes>> DataCache::read_parts(FileRange range, std::vector<Part> parts) {
  const auto read = [this, range](const Part& part) {
    return part.is_expected ? read_expected(range.file, part) : disk_.read(part.from, part.length);
  };
  if (parts.size() == 1 && parts[0].length == range.size()) {
    const auto request = window_.begin(world_.clock.now(), range.size());
    Result<Bytes> whole = co_await read(parts[0]);
    window_.end(world_.clock.now(), request, whole.has_value());
    co_return whole;
  }
  std::vector<Task<Result<Bytes>>> reads;
  for (const Part& part : parts) reads.push_back(read(part));
  auto results = co_await gather(world_.executor, std::move(reads));
  Bytes bytes(range.size());
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (!results[i]) co_return fail(std::move(results[i]).error());
    std::memcpy(bytes.data() + (parts[i].offset - range.begin), results[i]->data(),
                parts[i].length);
  }
  co_return bytes;
}

bool DataCache::may_cache(LockName name, FileRange range) const {
  return clerk_.held(name) != Mode::none ||
         clerk_.ranges().files().covers(name, {range.begin, range.end - 1}, Mode::shared);
}

// The places of the data are looked up now, while the reader holds the lock.
void DataCache::read_ahead(const BlockRef& block, FileRange range, bool is_miss,
                           Destination destination) {
  const bool is_speculative =
      destination == Destination::page_cache && range.size() >= large_page_read;
  const std::uint64_t window_max =
      is_speculative && !window_.has_grown() ? 0 : std::min(window_.bytes(), capacity() / 4);
  const cache::ReadAhead::Read read{range, files_.view(block.bytes()).size(), is_miss,
                                    world_.clock.now(), is_speculative};
  for (const FileRange request : streams_.follow(read, window_max)) {
    if (lease_.is_stopping() || clerk_.revoking(block->lock())) return;
    const FileRange missing = missing_of(block, request);
    if (missing.empty() || !clean_.fills_of(missing).empty()) continue;
    if (!may_cache(block->lock(), missing)) return;
    Places places = places_of(block, missing);
    if (places.parts.empty()) continue;
    const std::optional<FillId> fill =
        begin_fill(missing, exceeds_cache(block) ? Destination::page_cache : destination);
    if (!fill) return;
    rarely<"fs: file data are read ahead">();
    tasks_.spawn(fill_in_background(*fill, missing, std::move(places)));
  }
}

Task<void> DataCache::fill_in_background(FillId fill, FileRange range, Places places) {
  co_await yield_to(world_.executor);  // The reader's own request, or its reply, goes first.
  SharedBytes data;
  if (clean_.is_filling(fill)) {
    Result<Bytes> bytes = co_await read_places(range, std::move(places));
    // Reads are not fenced: past the lease, the disk may show what another mount has written.
    if (bytes && clerk_.lasts()) data = share_and_recycle(*std::move(bytes));
  }
  end_fill(fill, std::move(data));
}

// Fills cannot be evicted, so they get only half of the memory.
std::optional<DataCache::FillId> DataCache::begin_fill(FileRange range, Destination destination) {
  if (clean_.fill_bytes() + range.size() > capacity() / 2) return std::nullopt;
  const FillId fill = clean_.begin_fill(range, destination);
  trim();
  return fill;
}

void DataCache::end_fill(FillId fill, SharedBytes data) {
  clean_.end_fill(fill, std::move(data));
  trim();
  fill_ended_.notify_all();
}

}  // namespace plumeria::fs
