#include "file_system/fsck/scan/superblocks.h"

#include "file_system/fsck/scan/flipped_bit.h"
#include "runtime/base/log/log.h"

namespace plumeria::fsck {
namespace {

Task<Result<Bytes>> read_copy(disk::VirtualDisk& disk, format::BlockId id) {
  return disk.read({disk::Segment{id.segment}, id.offset()}, format::block_size);
}

Result<format::Superblock> decode_copy(const Result<Bytes>& block) {
  if (!block) return fail(block.error());
  return format::decode_superblock(*block);
}

bool is_damage(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::not_a_store || error.code == Errc::io;
}

}  // namespace

Task<Result<format::Superblock>> read_superblock(disk::VirtualDisk& disk) {
  const Result<Bytes> block = co_await read_copy(disk, format::superblock_id);
  const Result<format::Superblock> first = decode_copy(block);
  if (first || !is_damage(first.error())) co_return first;
  std::optional<Bytes> right;
  if (first.error().code == Errc::corrupt && block) {
    right = without_flipped_bit(*block, format::superblock_id);
  }
  if (!right) {
    Result<Bytes> spare = co_await read_copy(disk, format::spare_superblock_id);
    if (!decode_copy(spare)) co_return first;
    right = *std::move(spare);
  }
  log_warning("the superblock is damaged, but what it said is known: see `plumeria fsck`");
  co_return format::decode_superblock(*right);
}

Task<Result<std::vector<format::BlockId>>> damaged_superblocks(disk::VirtualDisk& disk,
                                                               format::Superblock superblock) {
  std::vector<format::BlockId> damaged;
  for (const format::BlockId id : {format::superblock_id, format::spare_superblock_id}) {
    if (id == format::spare_superblock_id && !superblock.has_spare) continue;
    const Result<Bytes> block = co_await read_copy(disk, id);
    if (!block && !is_damage(block.error())) co_return fail(block.error());
    const Result<format::Superblock> copy = decode_copy(block);
    if (!copy || encode_superblock(*copy) != encode_superblock(superblock)) damaged.push_back(id);
  }
  co_return damaged;
}

}  // namespace plumeria::fsck
