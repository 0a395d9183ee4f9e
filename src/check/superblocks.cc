#include "check/superblocks.h"

#include "check/flipped_bit.h"

namespace plumeria::check {
namespace {

Task<Result<Bytes>> read_copy(disk::VirtualDisk& disk, format::BlockId id) {
  return disk.read({disk::Segment{id.segment}, id.offset()}, format::block_size);
}

}  // namespace

Task<Result<format::Superblock>> read_superblock_at(disk::VirtualDisk& disk, format::BlockId id) {
  CO_TRY(const Bytes block, co_await read_copy(disk, id));
  co_return format::decode_superblock(block);
}

Task<Result<format::Superblock>> read_superblock(disk::VirtualDisk& disk) {
  auto superblock = co_await read_superblock_at(disk, format::superblock_id);
  if (superblock || !is_damage(superblock.error())) co_return superblock;
  const auto spare = co_await read_superblock_at(disk, format::spare_superblock_id);
  if (!spare) co_return superblock;
  co_return fail(Errc::corrupt,
                 "superblock (`plumeria fsck --repair` puts its spare in its place)");
}

Task<Result<format::Superblock>> salvage_superblock(disk::VirtualDisk& disk) {
  CO_TRY(const Bytes block, co_await read_copy(disk, format::superblock_id));
  auto superblock = format::decode_superblock(block);
  if (superblock || !is_damage(superblock.error())) co_return superblock;
  auto spare = co_await read_superblock_at(disk, format::spare_superblock_id);
  if (spare || !is_damage(spare.error())) co_return spare;
  if (superblock.error().code != Errc::corrupt) co_return superblock;
  const auto right = without_flipped_bit(block, format::superblock_id);
  co_return right ? format::decode_superblock(*right) : superblock;
}

}  // namespace plumeria::check
