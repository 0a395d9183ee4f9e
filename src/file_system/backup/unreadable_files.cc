#include "file_system/backup/unreadable_files.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>
#include <utility>

#include "file_system/backup/pipeline.h"
#include "file_system/fsck/scan/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "schema/format/inode.h"

namespace plumeria::backup {
namespace {

using BlockNumbers = std::vector<std::uint64_t>;

constexpr std::size_t inode_reads_in_flight = 32;

// Returns the numbers of the small blocks of the regular files whose intact inodes lie in `range`.
Task<Result<std::set<std::uint64_t>>> small_blocks_in(Image& image, disk::SegmentRange range) {
  const format::Geometry geometry = image.superblock().geometry;
  CO_TRY(Bytes stored, co_await image.read(range));
  const Bytes blocks = geometry.unpack(format::inode_segment, std::move(stored));
  std::set<std::uint64_t> numbers;
  format::BlockId id = format::inode_block(range.offset / geometry.inode_size);
  for (std::size_t at = 0; at < blocks.size(); at += format::block_size, ++id.number) {
    const ByteView block = ByteView(blocks).subspan(at, format::block_size);
    const format::InodeView inode(block);
    if (!inode.is_regular() || !format::verify(block, id)) continue;
    for (std::size_t page = 0; page < format::small_count; ++page) {
      const std::uint64_t number = inode.small(page);
      if (number != 0 && number < disk::segment_limit / format::block_size) numbers.insert(number);
    }
  }
  co_return numbers;
}

Task<Result<BlockNumbers>> new_small_blocks_in(Image& base, Image& image,
                                               disk::SegmentRange range) {
  CO_TRY(const std::set<std::uint64_t> before, co_await small_blocks_in(base, range));
  CO_TRY(const std::set<std::uint64_t> after, co_await small_blocks_in(image, range));
  BlockNumbers added;
  std::ranges::set_difference(after, before, std::back_inserter(added));
  co_return added;
}

}  // namespace

Task<Result<Unreadable>> find_unreadable(World world, Image& image) {
  Unreadable found;
  if (image.failures().empty()) co_return found;
  found.has_metadata = std::ranges::any_of(image.failures(), [](const auto& failure) {
    return !format::holds_file_data(raw(failure.first.segment));
  });
  fsck::Options options;
  options.snapshot = image.id();
  options.scrub.emplace().reads_data = false;
  options.known_failures = image.failures();
  CO_TRY(const fsck::Report report, co_await fsck::run(world, image.disk(), options));
  for (const auto& [inode, file] : report.unreadable) {
    if (!file.ranges.empty()) found.files.emplace(inode, file.path);
  }
  co_return found;
}

Error report_unreadable(const Unreadable& unreadable, const Image& image) {
  for (const auto& [inode, path] : unreadable.files) {
    log_warning(absl::StrCat("unreadable: inode ", inode, " (", absl::Utf8SafeCEscape(path), ")"));
  }
  const std::size_t count = unreadable.files.size();
  std::string what = unreadable.has_metadata ? "metadata" : "";
  if (count > 0) {
    absl::StrAppend(&what, what.empty() ? "" : " and ", count, count == 1 ? " file" : " files");
  }
  return fail_because(Errc::corrupt,
                      absl::StrCat("the snapshot has ", what, " that cannot be read (",
                                   image.failures().begin()->second, "); see `plumeria scrub`; ",
                                   "only with --force is such a stream complete"))
      .error();
}

Task<Status> add_new_small_blocks(Executor& executor, Image& base, Image& image,
                                  std::vector<Difference>& differences) {
  std::set<std::uint64_t> numbers;
  Pipeline<BlockNumbers> reads(executor, inode_reads_in_flight, [&numbers](BlockNumbers some) {
    numbers.insert(some.begin(), some.end());
    return Task<Status>::ready();
  });
  Status status;
  for (auto one = differences.begin(); status && one != differences.end(); ++one) {
    if (one->is_hole || raw(one->range.segment) != format::inode_segment) continue;
    if (one->range.length() % format::block_size != 0) continue;  // the very end of the segment
    status = co_await reads.push(new_small_blocks_in(base, image, one->range));
  }
  CO_TRY_STATUS(co_await reads.finish(status));

  const disk::Segment small{format::small_segment};
  for (const Difference& one : differences) {
    if (one.range.segment != small) continue;
    numbers.erase(numbers.lower_bound(one.range.offset / format::block_size),
                  numbers.upper_bound((one.range.end - 1) / format::block_size));
  }
  for (const std::uint64_t number : numbers) {
    differences.push_back(
        {{small, number * format::block_size, (number + 1) * format::block_size}});
  }
  std::ranges::sort(differences, {}, &Difference::range);
  co_return Status();
}

}  // namespace plumeria::backup
