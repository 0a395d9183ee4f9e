// Metadata blocks of every region: as they come, and with a checksum that fits.
// Also extended attributes, and the access control lists in them.
#include <algorithm>

#include "file_system/fs/xattr/acl.h"
#include "fuzz.h"
#include "schema/format/block.h"
#include "schema/format/contents.h"
#include "schema/format/layout.h"
#include "schema/format/log_chunk.h"
#include "schema/format/superblock.h"
#include "schema/format/xattrs.h"

namespace plumeria::fuzz {

void run(ByteView bytes) {
  using namespace format;
  if (const auto acl = fs::decode_acl(bytes)) CHECK(fs::encode_acl(*acl) == to_bytes(bytes));
  if (bytes.size() < 2) return;
  // The first bytes choose the place.
  constexpr std::uint64_t segments[] = {superblock_segment, alloc_group_segment, inode_segment,
                                        directory_segment, log_segment(3)};
  const BlockId id{segments[static_cast<std::size_t>(bytes[0]) % std::size(segments)],
                   static_cast<std::uint64_t>(bytes[1])};
  bytes = bytes.subspan(2);
  Bytes block(block_size);
  std::copy_n(bytes.begin(), std::min(bytes.size(), block.size()), block.begin());
  if (verify(block, id)) (void)check_contents(block, id);
  store(block.data(), block_magic);
  seal(block, id);
  (void)decode_superblock(block);
  (void)decode_log_header(block, id);
  if (verify(block, id)) (void)check_contents(block, id);
  XattrChain chain(owner_of(block), 1);  // Whatever it leads to is this block again.
  while (chain.next()) {
    if (!chain.add(block)) return;
  }
  set_xattr_part(block, encode_xattrs(chain.xattrs()));
  XattrChain again(owner_of(block), 1);
  CHECK(again.add(block) && again.xattrs() == chain.xattrs());
}

}  // namespace plumeria::fuzz
