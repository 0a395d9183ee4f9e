#include "schema/format/geometry.h"

#include <cstring>

#include "runtime/base/check.h"
#include "schema/format/inode.h"

namespace plumeria::format {

Bytes Geometry::unpack(std::uint64_t segment, Bytes stored) const {
  const std::uint64_t each = stride(segment);
  if (each == block_size) return stored;
  CHECK(stored.size() % each == 0);
  const std::size_t count = stored.size() / each;
  Bytes blocks(count * block_size);
  for (std::size_t i = 0; i < count; ++i) {
    std::memcpy(&blocks[i * block_size], &stored[i * each], each);
  }
  return blocks;
}

Bytes Geometry::pack(std::uint64_t segment, Bytes blocks) const {
  const std::uint64_t each = stride(segment);
  if (each == block_size) return blocks;
  CHECK(blocks.size() % block_size == 0);
  const std::size_t count = blocks.size() / block_size;
  Bytes stored(count * each);
  for (std::size_t i = 0; i < count; ++i) {
    const ByteView block = ByteView(blocks).subspan(i * block_size, block_size);
    CHECK(all_zero(block.subspan(each)));
    std::memcpy(&stored[i * each], block.data(), each);
  }
  return stored;
}

bool Geometry::fits(ByteView block, BlockId id) const {
  const ByteView rest = block.subspan(stride(id.segment));
  return rest.empty() || all_zero(rest);
}

Status Geometry::check_size(ByteView block, BlockId id) const {
  if (id.segment != inode_segment || type_of(block) != BlockType::inode) return {};
  const InodeView inode(block);
  if (inode.is_free() || inode.stored_size() == inode_size) return {};
  return fail(Errc::corrupt, absl::StrCat(to_string(id), " (not of this store's inode size)"));
}

}  // namespace plumeria::format
