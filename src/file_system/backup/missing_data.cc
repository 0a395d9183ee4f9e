#include "file_system/backup/missing_data.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstring>
#include <set>

#include "file_system/backup/compare.h"
#include "file_system/fsck/scan/data_scan.h"
#include "file_system/fsck/scan/store_reader.h"
#include "file_system/fsck/scan/superblocks.h"
#include "runtime/base/log/log.h"
#include "schema/format/expected_data.h"
#include "schema/format/inode.h"
#include "virtual_disk/disk/keeps_index.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::backup {
namespace {

using Ranges = std::vector<disk::SegmentRange>;

// Returns the places of the inodes that differ between the images, and of their neighbours that own
// one of `segments`, which are taken out of that set. The disk may list a thousand inodes for one.
Task<Result<Ranges>> changed_inodes(World world, Image& one, Image& other,
                                    format::Geometry geometry, std::set<disk::Segment>& segments) {
  CO_TRY(Ranges listed, co_await list_all_changes(one, other));
  listed = clipped(joined(std::move(listed)), all_inodes);
  CO_TRY(Ranges ranges, co_await list_extents(world.executor, one, listed));
  CO_TRY(const Ranges more, co_await list_extents(world.executor, other, listed));
  ranges.insert(ranges.end(), more.begin(), more.end());
  ranges = joined(std::move(ranges));
  Ranges found;
  for (const disk::SegmentRange& range : ranges) {
    for (std::uint64_t from = range.offset; from < range.end; from += change_data_max) {
      const disk::SegmentRange part{range.segment, from,
                                    std::min(range.end, from + change_data_max)};
      CO_TRY(const Bytes first, co_await one.read(part));
      CO_TRY(const Bytes second, co_await other.read(part));
      const std::uint64_t size = geometry.inode_size;
      for (std::uint64_t at = 0; at + size <= part.length(); at += size) {
        const ByteView a = ByteView(first).subspan(at, size),
                       b = ByteView(second).subspan(at, size);
        std::size_t owned = 0;
        for (const ByteView inode : {a, b}) {
          const std::uint64_t segment = format::InodeView(inode).data_segment();
          owned += segments.erase(disk::Segment{segment}) +
                   segments.erase(disk::Segment{format::length_table_of(segment)});
        }
        if (owned > 0 || std::memcmp(a.data(), b.data(), size) != 0) {
          found.push_back({range.segment, from + at, from + at + size});
        }
      }
    }
  }
  co_return joined(std::move(found));
}

// Returns the ranges of the segment of inodes that hold the files which may differ between the
// images. Normally those are the inodes that have changed. But a data segment can change without
// its inode, as when the store loses it. Its owner is then unknown, so all inodes are returned.
Task<Result<Ranges>> inodes_to_examine(World world, Image* older, Image& newer,
                                       format::Geometry geometry) {
  const Ranges all(1, all_inodes);
  if (older == nullptr) co_return all;
  CO_TRY(Ranges changes, co_await list_all_changes(*older, newer));
  changes = joined(std::move(changes));
  std::set<disk::Segment> unexplained;
  for (const disk::SegmentRange& range : changes) {
    if (format::is_data_segment(raw(range.segment)) && holds_contents(range.segment)) {
      unexplained.insert(range.segment);
    }
  }
  CO_TRY(const Ranges inodes, co_await changed_inodes(world, *older, newer, geometry, unexplained));
  // A directory store also lists segments as changed that have never existed. So only a segment
  // of the older image counts.
  for (const disk::Segment segment : unexplained) {
    const disk::Address first = clipped(changes, {segment, 0, disk::segment_limit}).front().start();
    CO_TRY(const bool has_existed, co_await older->may_have_segment(first));
    if (has_existed) co_return all;
  }
  co_return inodes;
}

Task<Result<Ranges>> missing_in(World world, Image& image, format::Geometry geometry, Ranges inodes,
                                bool with_small_blocks) {
  fsck::StoreReader reader(world, image.recovered(), geometry, {});
  fsck::DataScan scan(world.executor, image.recovered(), image.disk().traits());
  const InodeVisitor see = [&scan](format::BlockId id, ByteView block) { scan.see(id, block); };
  CO_TRY_STATUS(co_await visit_inodes(world, image, geometry, std::move(inodes), see));
  CO_TRY_STATUS(co_await scan.find_short_segments(reader));
  if (with_small_blocks) CO_TRY_STATUS(co_await scan.read_small_blocks(reader));
  co_return scan.missing();
}

// `lost` are ranges that were missing before a restore. Returns those parts of them that the given
// inodes of `image` still expect, and that the restore has not filled completely with data.
Task<Result<Ranges>> still_lost(World world, Image& image, format::Geometry geometry, Ranges inodes,
                                Ranges lost) {
  Ranges expected, found;
  if (lost.empty()) co_return found;
  std::vector<std::pair<disk::SegmentRange, format::ExpectedData>> files;
  const InodeVisitor see = [&](format::BlockId, ByteView block) {
    const format::InodeView inode(block);
    const disk::SegmentRange all{disk::Segment{inode.data_segment()}, 0, inode.size()};
    if (!clipped(lost, all).empty()) files.emplace_back(all, format::ExpectedData::of(inode));
  };
  CO_TRY_STATUS(co_await visit_inodes(world, image, geometry, std::move(inodes), see));
  for (const auto& file : files) {
    CO_TRY(const format::ExpectedData data,
           co_await disk::with_length_table(image.recovered(), file.second, file.first));
    for (const auto range : data.ranges()) {
      std::ranges::copy(clipped(lost, {file.first.segment, range.begin, range.end}),
                        std::back_inserter(expected));
    }
  }
  for (const disk::SegmentRange& range : expected) {
    Ranges data(1, range);
    CO_TRY(data, co_await list_extents(world.executor, image, data));
    if (clipped(joined(std::move(data)), range) != Ranges(1, range)) found.push_back(range);
  }
  co_return joined(std::move(found));
}

}  // namespace

Task<Result<Ranges>> find_missing_data(World world, Image* base, Image& image) {
  const format::Geometry geometry = image.superblock().geometry;
  CO_TRY(const Ranges inodes, co_await inodes_to_examine(world, base, image, geometry));
  co_return co_await missing_in(world, image, geometry, inodes, /*with_small_blocks=*/true);
}

Task<Result<std::vector<disk::Segment>>> find_unindexed(World world, Image& image, Image* other,
                                                        format::Geometry geometry) {
  auto* const index = dynamic_cast<disk::KeepsIndex*>(&image.disk());
  if (index == nullptr) co_return std::vector<disk::Segment>();
  if (other == nullptr) co_return co_await index->find_unindexed(image.id());
  CO_TRY(Ranges ranges, co_await list_all_changes(image, *other));
  std::set<disk::Segment> none;
  CO_TRY(const Ranges inodes, co_await changed_inodes(world, image, *other, geometry, none));
  std::erase_if(ranges, [](const auto& range) { return !holds_contents(range.segment); });
  // An object that is new, and has lost its key, is not listed as changed. A region has its new
  // objects behind those that have changed, and a file's inode tells of the file's.
  for (disk::SegmentRange& range : ranges) {
    if (!format::is_data_segment(raw(range.segment)) && range.end < disk::segment_limit)
      ++range.end;
  }
  const InodeVisitor add_expected = [&ranges](format::BlockId id, ByteView block) {
    const format::InodeView inode(block);
    if (!inode.is_regular() || !format::verify(block, id)) return;
    const format::ExpectedData expected = format::ExpectedData::of(inode);
    for (const auto range : expected.ranges()) {
      ranges.push_back({disk::Segment{inode.data_segment()}, range.begin, range.end});
    }
  };
  CO_TRY_STATUS(co_await visit_inodes(world, image, geometry, inodes, add_expected));
  co_return co_await index->find_unindexed_in(image.id(), joined(std::move(ranges)));
}

Task<Status> check_index(World world, Image& image, Image* other) {
  CO_TRY(const std::vector<disk::Segment> unindexed,
         co_await find_unindexed(world, image, other, image.superblock().geometry));
  if (unindexed.empty()) co_return Status();
  co_return fail_because(
      Errc::corrupt,
      absl::StrCat("the pool's index lacks objects of segment ", absl::Hex(raw(unindexed.front())),
                   ", which would become zeros; run `plumeria fsck --repair`, "
                   "and use a snapshot made after that"));
}

Task<Status> check_nothing_lost(World world, Image& base, Change inodes) {
  const format::Geometry geometry = base.superblock().geometry;
  if ((inodes.range.offset | inodes.range.end) % format::block_size != 0) co_return Status();
  Result<Ranges> lost = co_await missing_in(world, base, geometry, Ranges(1, inodes.range),
                                            /*with_small_blocks=*/true);
  // The stream replaces an inode that cannot be read.
  if (!lost) co_return lost.error().code == Errc::io ? Status() : fail(lost.error());
  if (lost->empty()) co_return Status();
  *lost = joined(*std::move(lost));
  const Bytes blocks = geometry.unpack(format::inode_segment, to_bytes(inodes.data.view()));
  for (std::size_t at = 0; at < blocks.size(); at += format::block_size) {
    const format::InodeView inode(ByteView(blocks).subspan(at, format::block_size));
    if (!inode.is_regular() || inode.links() == 0) continue;
    Ranges kept(1, {disk::Segment{inode.data_segment()}, 0, inode.size()});
    for (std::size_t page = 0; page < format::small_count; ++page) {
      const std::uint64_t offset = format::small_block(inode.small(page)).offset();
      kept.push_back({disk::Segment{format::small_segment}, offset, offset + format::block_size});
    }
    if (std::ranges::all_of(kept, [&](auto one) { return clipped(*lost, one).empty(); })) continue;
    co_return fail_because(
        Errc::corrupt,
        absl::StrCat("the store has lost data of inode ", inode.number(),
                     ", which the stream builds on; `plumeria scrub` names the file; send a full "
                     "stream to a new store"));
  }
  co_return Status();
}

Task<Result<Ranges>> find_short_files(World world, disk::VirtualDisk& disk, Image& snapshot) {
  const format::Geometry geometry = snapshot.superblock().geometry;
  Image present(disk, disk::SnapshotId::none);
  present.tolerate(Image::Tolerance::segments);
  CO_TRY(const Ranges changes, co_await list_all_changes(snapshot, present));
  const Ranges inodes = clipped(joined(changes), all_inodes);
  co_return co_await missing_in(world, snapshot, geometry, inodes, /*with_small_blocks=*/false);
}

Task<Result<std::vector<Change>>> find_missing_ends(World world, disk::VirtualDisk& disk,
                                                    Image* origin) {
  std::vector<Change> ends;
  CO_TRY(const format::Superblock superblock, co_await fsck::read_superblock(disk));
  const format::Geometry geometry = superblock.geometry;
  Image present(disk, disk::SnapshotId::none);
  present.tolerate(Image::Tolerance::segments);
  CO_TRY(const Ranges inodes, co_await inodes_to_examine(world, origin, present, geometry));
  CO_TRY(const Ranges missing, co_await missing_in(world, present, geometry, inodes, false));
  Ranges lost;
  if (origin != nullptr) {
    CO_TRY(lost, co_await missing_in(world, *origin, geometry, inodes, false));
    lost = joined(std::move(lost));
  }
  CO_TRY(lost, co_await still_lost(world, present, geometry, inodes, std::move(lost)));
  const SharedBytes zero{Bytes(1)};
  for (const disk::SegmentRange& range : missing) {
    // A host file with a loss may have been removed, with the ranges that were sound.
    const disk::SegmentRange file{range.segment, 0, disk::segment_limit};
    if (!clipped(lost, disk.traits().is_write_through ? range : file).empty()) continue;
    ends.push_back({{range.segment, range.end - 1, range.end}, zero});
  }
  const Ranges evident = joined(missing);
  for (const disk::SegmentRange& range : lost) {
    log_warning(absl::StrCat("the store lacks data in segment ", disk::to_string(range.start()),
                             ", so one file gives EIO; `plumeria scrub` names it"));
    if (clipped(evident, range) == Ranges(1, range)) continue;
    disk::SegmentRange place{range.segment, 0, disk::segment_limit};
    if (disk.traits().is_write_through) {
      place.offset = format::unit_start(range.offset);
      place.end = format::unit_start(range.end - 1) + format::expected_unit;
    }
    ends.push_back({place, {}});
  }
  co_return ends;
}

}  // namespace plumeria::backup
