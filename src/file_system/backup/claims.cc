#include "file_system/backup/claims.h"

#include <algorithm>
#include <utility>

#include "file_system/backup/compare.h"
#include "schema/format/alloc_group.h"
#include "schema/format/expected_data.h"
#include "schema/format/inode.h"
#include "schema/format/xattrs.h"

namespace plumeria::backup {
namespace {

struct ChainStart {
  std::uint64_t inode = 0, block = 0;
  bool is_linked = false;
};

// Damage can make two files share a block, and the longer claim then counts.
void claim(Claims::Lengths& lengths, std::uint64_t number, std::uint64_t bytes) {
  std::uint64_t& claimed = lengths[number];
  claimed = std::max(claimed, bytes);
}

void claim_data(const format::InodeView& inode, Claims& claims) {
  const std::uint64_t size = inode.links() == 0 ? 0 : inode.size();
  if (inode.data_segment() != 0) claim(claims.segments, inode.data_segment(), size);
  if (format::ExpectedData::of(inode).has_table()) {
    claim(claims.segments, format::length_table_of(inode.data_segment()),
          format::length_table_size(size));
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    const std::uint64_t number = inode.small(page);
    if (number == 0 || number >= disk::segment_limit / format::block_size) continue;
    const std::uint64_t rest = size - std::min(size, page * format::block_size);
    claim(claims.small_blocks, number, std::min(rest, format::block_size));
  }
}

Task<Status> find_spare_blocks(Image& image, ChainStart start, Claims& claims) {
  if (start.block >= disk::segment_limit / format::block_size) co_return Status();
  format::XattrChain chain(start.inode, start.block);
  while (const std::optional<format::BlockId> id = chain.next()) {
    const disk::SegmentRange place{disk::Segment{id->segment}, id->offset(),
                                   id->offset() + format::block_size};
    CO_TRY(const Bytes block, co_await image.read(place));
    const bool is_spare = !start.is_linked || chain.has_ended();
    if (!format::verify(block, *id) || !chain.add(block)) break;
    if (is_spare) claims.spare_xattr_blocks.insert(id->number);
  }
  co_return Status();
}

}  // namespace

Task<Result<Claims>> read_claims(World world, Image& image,
                                 std::vector<disk::SegmentRange> inodes) {
  Claims claims;
  std::vector<ChainStart> chains;
  const InodeVisitor see = [&](format::BlockId id, ByteView block) {
    if (all_zero(block)) return;
    if (!format::verify(block, id) || !format::check_inode(block, id.number)) {
      claims.has_damaged_inodes = true;
      return;
    }
    const format::InodeView inode(block);
    if (inode.is_free()) return;
    claim_data(inode, claims);
    if (inode.xattr_block() != 0 && (inode.links() == 0 || inode.more_xattr_blocks() > 0)) {
      chains.push_back({id.number, inode.xattr_block(), inode.links() > 0});
    }
  };
  CO_TRY_STATUS(
      co_await visit_inodes(world, image, image.superblock().geometry, std::move(inodes), see));
  for (const ChainStart start : chains) {
    CO_TRY_STATUS(co_await find_spare_blocks(image, start, claims));
  }
  co_return claims;
}

}  // namespace plumeria::backup
