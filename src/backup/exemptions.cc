#include "backup/exemptions.h"

#include <algorithm>
#include <map>

#include "backup/compare.h"
#include "fsck/scan/missing_data.h"
#include "fsck/scan/superblocks.h"

namespace plumeria::backup {
namespace {

using Exemptions = std::map<std::uint64_t, Bytes>;  // by inode

// The entries that would exempt the doubtful files in these ranges of the region of inodes.
Task<Result<Exemptions>> exemptions_in(World world, Image& image,
                                       std::vector<disk::SegmentRange> ranges) {
  CO_TRY(const format::Superblock superblock, co_await fsck::read_superblock(image.recovered()));
  const format::Geometry geometry = superblock.geometry;
  fsck::StoreReader reader(world, image.recovered(), geometry, {});
  fsck::MissingData missing(world.executor, image.recovered(), reader, image.disk().traits());
  CO_TRY(ranges, co_await list_extents(world.executor, image, ranges));
  for (const disk::SegmentRange& range : ranges) {
    format::BlockId id = format::inode_block(range.offset / geometry.stride(format::inode_segment));
    for (std::uint64_t from = range.offset; from < range.end; from += change_data_max) {
      const disk::SegmentRange part{range.segment, from,
                                    std::min(range.end, from + change_data_max)};
      if (part.length() % format::block_size != 0) break;  // the very end of the segment
      CO_TRY(Bytes stored, co_await image.read(part));
      const Bytes blocks = geometry.unpack(id.segment, std::move(stored));
      for (std::size_t at = 0; at < blocks.size(); at += format::block_size, ++id.number) {
        missing.see(id, ByteView(blocks).subspan(at, format::block_size));
      }
    }
  }
  CO_TRY(const fsck::MissingData::Doubts doubts, co_await missing.find());
  Exemptions exemptions;
  for (const auto& doubt : doubts) {
    CO_TRY(exemptions[doubt.first], co_await missing.exemption_for(doubt.first));
  }
  co_return exemptions;
}

}  // namespace

Task<Result<std::vector<Change>>> find_exemptions(World world, disk::VirtualDisk& disk,
                                                  Image* origin, bool is_first) {
  Image present(disk, disk::SnapshotId::none);
  CO_TRY(const bool has_none, co_await fsck::lacks_exemptions(disk, present.id()));
  CO_TRY(const std::vector<disk::Snapshot> snapshots, co_await disk.list_snapshots());
  const disk::SegmentRange inodes{disk::Segment{format::inode_segment}, 0, disk::segment_limit};
  std::vector<disk::SegmentRange> ranges(1, inodes);
  if (!snapshots.empty() && (is_first || !has_none)) {
    Image newest(disk, snapshots.back().id);
    CO_TRY(ranges, co_await list_all_changes(newest, present));
    ranges = clipped(joined(std::move(ranges)), inodes);
  }
  CO_TRY(Exemptions exemptions, co_await exemptions_in(world, present, ranges));
  Exemptions losses;
  if (origin != nullptr && !exemptions.empty()) {
    CO_TRY(const bool expects_doubts, co_await fsck::lacks_exemptions(disk, origin->id()));
    if (!expects_doubts) {
      CO_TRY(losses, co_await exemptions_in(world, *origin, ranges));
    }
  }
  if (has_none) exemptions[0] = Bytes(1, std::byte{1});
  // Entry 0 comes last, because it says that the others are there.
  std::vector<Change> changes;
  for (auto one = exemptions.rbegin(); one != exemptions.rend(); ++one) {
    if (losses[one->first] == one->second) continue;
    const disk::Address to = fsck::exemption_of(one->first);
    changes.push_back({{to.segment, to.offset, to.offset + one->second.size()},
                       SharedBytes::copy_of(one->second)});
  }
  co_return changes;
}

}  // namespace plumeria::backup
