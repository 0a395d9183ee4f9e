#include "file_system/backup/source_check.h"

#include "file_system/wal/version_table.h"
#include "runtime/base/log/log.h"

namespace plumeria::backup {

Task<Status> SourceCheck::see(std::vector<Change> changes) {
  const format::Geometry geometry = image_.superblock().geometry;
  for (const Change& change : changes) {
    const std::uint64_t segment = raw(change.range.segment);
    if (format::holds_file_data(segment) || format::is_access_segment(segment)) continue;
    if (change.data.size() % format::block_size != 0) continue;  // the very end of a segment
    const Bytes blocks = geometry.unpack(segment, to_bytes(change.data.view()));
    format::BlockId id{segment, change.range.offset / geometry.stride(segment)};
    for (std::size_t at = 0; at < blocks.size(); at += format::block_size, ++id.number) {
      const ByteView block = ByteView(blocks).subspan(at, format::block_size);
      const std::uint64_t within = id.number % wal::versions_per_page;
      if (const format::BlockId first{segment, id.number - within}; first != page_of_) {
        page_of_ = first;
        CO_TRY(page_,
               co_await wal::read_versions(image_.recovered(), first, wal::versions_per_page));
      }
      if (metadata_) metadata_ = wal::check_version(id, format::version_of(block), page_[within]);
      if (segment != format::alloc_group_segment || !format::verify(block, id)) continue;
      const format::AllocGroupView group(block, id.number);
      CO_TRY_STATUS(co_await check_present(group, format::Unit::inode, format::inode_segment));
      CO_TRY_STATUS(
          co_await check_present(group, format::Unit::directory_block, format::directory_segment));
    }
  }
  co_return Status();
}

// A metadata block that is in use is never a hole.
Task<Status> SourceCheck::check_present(format::AllocGroupView group, format::Unit unit,
                                        std::uint64_t segment) {
  const std::uint64_t stride = image_.superblock().geometry.stride(segment);
  const std::uint64_t bytes = format::units_per_alloc_group(unit) * stride;
  const disk::SegmentRange range{disk::Segment{segment}, group.number() * bytes,
                                 (group.number() + 1) * bytes};
  CO_TRY(const std::vector<disk::SegmentRange> extents, co_await image_.extents(executor_, range));
  std::optional<std::uint64_t> used = group.find_used(unit, 1);
  for (const disk::SegmentRange& extent : extents) {
    if (used && *used * stride >= extent.offset) used = group.find_used(unit, extent.end / stride);
  }
  if (used && metadata_) {
    metadata_ = fail(Errc::corrupt, format::to_string({segment, *used}) + " is missing");
  }
  co_return Status();
}

Status SourceCheck::conclude() const {
  if (metadata_) return {};
  return fail_because(
      Errc::corrupt,
      absl::StrCat(
          "the snapshot seems damaged: ", metadata_.error().what,
          "; see `plumeria fsck --snapshot`; only with --force is such a stream complete"));
}

}  // namespace plumeria::backup
