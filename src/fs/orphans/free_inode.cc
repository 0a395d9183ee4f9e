#include "fs/orphans/free_inode.h"

#include <algorithm>

#include "base/check.h"
#include "fs/data/file/data_cache.h"

namespace plumeria::fs {

std::vector<std::uint64_t> alloc_groups_to_free(ByteView inode_block) {
  const format::InodeView view(inode_block);
  std::vector<std::uint64_t> alloc_groups{format::alloc_group_of(Unit::inode, view.number())};
  if (view.xattr_block() != 0) {
    alloc_groups.push_back(format::alloc_group_of(Unit::directory_block, view.xattr_block()));
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) != 0) {
      alloc_groups.push_back(format::alloc_group_of(Unit::small_block, view.small(page)));
    }
  }
  return alloc_groups;
}

Result<FreedInode> free_inode_in(Core& core, Transaction& transaction, const BlockRef& block,
                                 const BlockRef& xattrs,
                                 const std::vector<PinnedAllocGroup>& alloc_groups) {
  const auto alloc_group_with = [&alloc_groups](std::uint64_t number) -> const PinnedAllocGroup& {
    const auto found =
        std::find_if(alloc_groups.begin(), alloc_groups.end(),
                     [number](const PinnedAllocGroup& p) { return p.number == number; });
    CHECK(found != alloc_groups.end());
    return *found;
  };
  FreedInode freed;
  MutableByteView bytes = transaction.edit(block);
  const format::InodeView view(bytes);
  const std::uint64_t number = view.number();
  const std::uint64_t generation = view.generation();
  const std::uint64_t version = format::version_of(bytes) + 1;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) == 0) continue;
    freed.small_blocks.push_back(view.small(page));
    TRY_STATUS(core.allocator->free(
        transaction, alloc_group_with(format::alloc_group_of(Unit::small_block, view.small(page))),
        Unit::small_block, view.small(page), 0));
  }
  if (xattrs) {
    TRY_STATUS(core.allocator->free(
        transaction,
        alloc_group_with(format::alloc_group_of(Unit::directory_block, view.xattr_block())),
        Unit::directory_block, view.xattr_block(), xattrs->version() + 1));
  }
  if (view.data_segment() != 0) freed.segments.push_back(view.data_segment());
  if (const FileState* file = core.find_file(InodeNumber{number});
      file != nullptr && file->segment != 0) {
    freed.segments.push_back(file->segment);
  }
  format::format_block(bytes, format::BlockType::inode, number, version);
  format::InodeEditor(bytes).generation(generation);
  TRY_STATUS(core.allocator->free(transaction,
                                  alloc_group_with(format::alloc_group_of(Unit::inode, number)),
                                  Unit::inode, number, version));
  return freed;
}

void after_free(Core& core, InodeNumber inode, const FreedInode& freed, LogPosition position) {
  core.allocator->small_blocks_freed(freed.small_blocks, position);
  core.never_shared.erase(inode);
  core.clean_tails.erase(inode);
  core.clerk.deltas().drop(inode_lock(inode));
  core.data_cache->invalidate(inode);
  if (FileState* file = core.find_file(inode)) {
    file->dirty.clear();
    core.count_dirty(*file);
    core.files.erase(inode);
  }
}

}  // namespace plumeria::fs
