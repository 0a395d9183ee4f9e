#include "file_system/fs/xattr/xattr_blocks.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/directory.h"

namespace plumeria::fs {
namespace {

// An ordinary operation's log reservation covers this many attribute blocks, besides the inode and
// the allocation group.
constexpr std::size_t xattr_blocks_usual = 8;
constexpr std::uint64_t xattr_log_bytes =
    operation_log_bytes + (format::xattr_blocks_max - xattr_blocks_usual) * format::block_size;
static_assert(xattr_log_bytes <= wal::record_size_max);

Result<BlockRef> add_xattr_block(Allocator& allocator, Transaction& transaction,
                                 std::uint64_t inode, const PinnedAllocGroup& alloc_group) {
  TRY(const std::uint64_t number, allocator.take(transaction, alloc_group, Unit::directory_block));
  BlockRef fresh =
      transaction.create(format::directory_block(number), inode_lock(InodeNumber{inode}));
  format::format_block(transaction.edit(fresh), format::BlockType::xattrs, inode,
                       alloc_group.next_version());
  return fresh;
}

void note_chain(Transaction& transaction, const BlockRef& inode_block,
                const std::vector<BlockRef>& blocks) {
  InodeEditor editor(transaction.edit(inode_block));
  editor.xattr_block(blocks.front()->id().number);
  editor.more_xattr_blocks(static_cast<std::uint32_t>(blocks.size() - 1));
}

// Blocks behind the one in which the row ends stay as they are.
void put_row(Transaction& transaction, const std::vector<BlockRef>& blocks,
             const format::Xattrs& xattrs) {
  const Bytes row = format::encode_xattrs(xattrs);
  ByteView rest = row;
  for (const BlockRef& block : blocks) {
    const ByteView part = rest.first(std::min(rest.size(), format::xattr_part_max));
    format::set_xattr_part(transaction.edit(block), part);
    rest = rest.subspan(part.size());
    if (part.size() < format::xattr_part_max) break;
  }
  CHECK(rest.empty());
}

}  // namespace

std::uint32_t XattrBlocks::blocks_missing() const {
  return static_cast<std::uint32_t>(std::max(format::blocks_for(xattrs), blocks.size()) -
                                    blocks.size());
}

// Loads the chain of blocks, only up to the name `last` if that is given.
Task<Result<XattrBlocks>> XattrStore::load_chain(BlockRef inode_block, const std::string* last) {
  const InodeView inode(inode_block.bytes());
  const LockName lock = inode_lock(InodeNumber{inode.number()});
  format::XattrChain chain(inode.number(), inode.xattr_block());
  XattrBlocks all;
  while (chain.next() && (last == nullptr || !chain.has_passed(*last))) {
    CO_TRY(BlockRef block, co_await cache_.get(*chain.next(), lock));
    CO_TRY_STATUS(chain.add(block.bytes()));
    all.blocks.push_back(std::move(block));
  }
  all.xattrs = std::move(chain.xattrs());
  if (all.blocks.size() > 1 && format::blocks_for(all.xattrs) > format::xattr_blocks_max) {
    co_return fail(Errc::corrupt,
                   absl::StrCat(to_string(all.blocks.front()->id()),
                                " (more extended attributes than this store allows)"));
  }
  co_return all;
}

Task<Result<XattrBlocks>> XattrStore::load_xattrs(BlockRef inode_block) {
  return load_chain(std::move(inode_block), nullptr);
}

Task<Result<std::optional<Bytes>>> XattrStore::load_xattr(BlockRef inode_block, std::string name) {
  CO_TRY(XattrBlocks some, co_await load_chain(std::move(inode_block), &name));
  const auto found = some.xattrs.find(name);
  if (found == some.xattrs.end()) co_return std::nullopt;
  co_return std::move(found->second);
}

bool XattrStore::may_have(const format::Xattrs& xattrs) {
  return format::blocks_for(xattrs) <= format::xattr_blocks_max;
}

// Uses the log's reserve for revokes: the caller pins a lock, for which others may be waiting while
// they hold reservations.
Task<Status> XattrStore::reserve_log_to_save(const XattrBlocks* all,
                                             wal::Reservation* reservation) {
  if (format::blocks_for(all->xattrs) <= xattr_blocks_usual) co_return Status();
  rarely<"fs: extended attributes need a long record">();
  *reservation = {};  // A caller must hold no reservation while it waits for one.
  CO_TRY(*reservation, co_await log_.reserve(xattr_log_bytes, /*for_revoke=*/true));
  co_return Status();
}

Status XattrStore::save_xattrs(Transaction& transaction, const BlockRef& inode_block,
                               const XattrBlocks& all, const PinnedAllocGroup* alloc_group) {
  CHECK(may_have(all.xattrs));
  const std::uint64_t inode = InodeView(inode_block.bytes()).number();
  std::vector<BlockRef> blocks = all.blocks;
  for (std::uint32_t missing = all.blocks_missing(); missing > 0; --missing) {
    CHECK(alloc_group != nullptr);
    TRY(BlockRef fresh, add_xattr_block(allocator_, transaction, inode, *alloc_group));
    if (!blocks.empty()) {
      format::set_next_xattr_block(transaction.edit(blocks.back()), fresh->id().number);
    }
    blocks.push_back(std::move(fresh));
  }
  if (blocks.size() > all.blocks.size()) note_chain(transaction, inode_block, blocks);
  put_row(transaction, blocks, all.xattrs);
  return {};
}

Task<Status> XattrStore::free_spare_xattr_blocks(BlockRef inode_block, XattrBlocks* all) {
  const std::size_t needed = std::max<std::size_t>(1, format::blocks_for(all->xattrs));
  std::vector<BlockRef>& blocks = all->blocks;
  while (blocks.size() > needed) {
    const BlockRef spare = blocks.back();
    const std::uint64_t number = spare->id().number;
    CO_TRY(wal::Reservation reservation, co_await log_.reserve(operation_log_bytes, true));
    CO_TRY(const PinnedAllocGroup alloc_group,
           co_await allocator_.pin_number(format::alloc_group_of(Unit::directory_block, number)));
    Transaction transaction(cache_);
    blocks.pop_back();
    format::set_next_xattr_block(transaction.edit(blocks.back()), 0);
    note_chain(transaction, inode_block, blocks);
    put_row(transaction, blocks, all->xattrs);
    CO_TRY_STATUS(allocator_.free(transaction, alloc_group, Unit::directory_block, number,
                                  spare->version() + 1));
    CO_TRY_STATUS(transaction.commit(reservation));
    allocator_.block_freed(spare);
  }
  co_return Status();
}

}  // namespace plumeria::fs
