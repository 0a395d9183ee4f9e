// How DataCache reads many small files together, for a program that reads a whole tree. Files that
// were written together lie next to each other on the disk, so a few requests bring them all.
#include <algorithm>
#include <cstring>
#include <utility>

#include "file_system/fs/data/file/data_cache.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// A larger file is worth a round trip of its own, and has read-ahead.
constexpr std::uint64_t prefetched_file_max = 128u << 10;
// Two parts go into one request if so few bytes lie between them, and it gets no longer than this.
constexpr std::uint64_t joined_gap_max = 8u << 10, joined_read_max = 1u << 20;

}  // namespace

void DataCache::prefetch(const std::vector<BlockRef>& inodes) {
  std::vector<Prefetch> files;
  std::uint64_t bytes_left = capacity() / 4;
  for (const BlockRef& block : inodes) {
    const InodeView view(block.bytes());
    if (!view.is_regular() || view.size() > prefetched_file_max) continue;
    const FileRange missing = missing_of(block, within_file(block, 0, prefetched_file_max));
    if (missing.empty() || upcalls_.may_have_pages(InodeNumber{missing.file})) continue;
    Places places = places_of(block, missing);
    if (places.parts.empty() || !clean_.fills_of(missing).empty()) continue;
    if (missing.size() > bytes_left) break;
    const std::optional<FillId> fill = begin_fill(missing, Destination::page_cache);
    if (!fill) break;
    bytes_left -= missing.size();
    files.push_back({*fill, missing, std::move(places)});
  }
  if (files.empty()) return;
  rarely<"fs: the data of small files are fetched ahead">();
  tasks_.spawn(fill_together(std::move(files)));
}

// The requests are read into one buffer, as if they were the parts of one file.
Task<void> DataCache::fill_together(std::vector<Prefetch> files) {
  struct Placed {
    Part part;
    std::size_t file = 0;  // in `files`
    std::uint64_t in_buffer = 0;
  };
  std::vector<Placed> parts;
  for (std::size_t i = 0; i < files.size(); ++i) {
    for (const Part& part : files[i].places.parts) parts.push_back({part, i, 0});
  }
  std::stable_sort(parts.begin(), parts.end(),
                   [](const Placed& a, const Placed& b) { return a.part.from < b.part.from; });
  std::vector<Part> requests;
  FileRange whole{0, 0, 0};
  for (Placed& placed : parts) {
    const disk::Address from = placed.part.from;
    const std::uint64_t end = from.offset + placed.part.length;
    const bool is_expected = placed.part.is_expected;
    const auto continues = [from, end, is_expected](const Part& last) {
      return last.from.segment == from.segment && last.is_expected == is_expected &&
             from.offset <= last.from.offset + last.length + joined_gap_max &&
             end <= last.from.offset + joined_read_max;
    };
    if (requests.empty() || !continues(requests.back())) {
      requests.push_back({whole.end, from, 0, is_expected});
    }
    Part& request = requests.back();
    request.length = std::max(request.length, end - request.from.offset);
    placed.in_buffer = request.offset + (from.offset - request.from.offset);
    whole.end = request.offset + request.length;
  }

  const Result<Bytes> buffer = co_await read_parts(whole, std::move(requests));
  std::vector<Bytes> data(files.size());
  // Reads are not fenced: past the lease, the disk may show what another mount has written.
  if (buffer && clerk_.lasts()) {
    for (const Placed& placed : parts) {
      const FileRange range = files[placed.file].range;
      Bytes& to = data[placed.file];
      to.resize(range.size());  // Holes stay zero.
      std::memcpy(to.data() + (placed.part.offset - range.begin), buffer->data() + placed.in_buffer,
                  placed.part.length);
    }
  }
  for (std::size_t i = 0; i < files.size(); ++i) {
    if (files[i].places.expected.find_lost_page(files[i].range.begin, data[i])) data[i].clear();
    end_fill(files[i].fill, SharedBytes(std::move(data[i])));
  }
}

}  // namespace plumeria::fs
