#include "schema/format/contents.h"

#include "schema/format/alloc_group.h"
#include "schema/format/directory.h"
#include "schema/format/inode.h"
#include "schema/format/quota.h"
#include "schema/format/xattrs.h"

namespace plumeria::format {
namespace {

// check_inode() lets these pass, because a repair can mend them and keep the file.
Status check_data_places(const InodeView& inode) {
  if (inode.is_free()) return {};
  const bool has_blocks = inode.has_small_blocks() || inode.data_segment() != 0;
  bool is_possible = !has_blocks || (inode.is_regular() && inode.inline_length() == 0);
  for (std::size_t page = 0; page < small_count; ++page) {
    is_possible &= alloc_group_of(Unit::small_block, inode.small(page)) < alloc_group_limit;
  }
  if (is_possible) return {};
  return fail(Errc::corrupt, absl::StrCat("inode ", inode.number(), " (impossible data blocks)"));
}

}  // namespace

Status check_contents(ByteView block, BlockId id) {
  if (type_of(block) == BlockType::none && all_zero(block)) return {};
  switch (id.segment) {
    case inode_segment:
      TRY_STATUS(check_inode_strictly(block, id.number));
      if (raw(InodeView(block).quota_id()) >= quota_id_limit) {
        return fail(Errc::corrupt, to_string(id) + " (impossible quota id)");
      }
      return check_data_places(InodeView(block));
    case alloc_group_segment:
      return check_alloc_group(block, id.number);
    case directory_segment:
      if (type_of(block) == BlockType::xattrs) return check_xattr_block(block, id, owner_of(block));
      return check_directory_block(block, id, owner_of(block));
    case account_segment:
      return check_account(block, id);
    default:
      break;
  }
  if (is_ledger_segment(id.segment)) return check_ledger(block, id);
  if (id.segment >= orphan_segment_base && id.segment < orphan_segment_base + slot_limit) {
    const auto slot = static_cast<std::uint32_t>(id.segment - orphan_segment_base);
    return check_orphan_list(block, id, slot);
  }
  return {};
}

}  // namespace plumeria::format
