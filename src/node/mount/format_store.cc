#include <sys/stat.h>

#include "node/mount/mount.h"
#include "schema/format/alloc_group.h"
#include "schema/format/inode.h"
#include "schema/format/superblock.h"
#include "schema/lock/view.h"

namespace plumeria::mount {
namespace {

Task<Status> write_block(disk::VirtualDisk& disk, format::BlockId id, Bytes block,
                         const FormatOptions& options) {
  format::seal(block, id);
  const disk::Address to{disk::Segment{id.segment}, options.geometry.offset(id)};
  SharedBytes stored(options.geometry.pack(id.segment, std::move(block)));
  return disk.write(to, std::move(stored), options.lease, disk::Durability::retain);
}

Bytes root_directory(const FormatOptions& options) {
  Bytes block(format::block_size);
  format::format_block(block, format::BlockType::inode, raw(fs::root_inode), 1);
  format::InodeEditor root(block);
  root.stored_size(options.geometry.inode_size);
  root.generation(1);
  root.mode(S_IFDIR | 0755);
  root.links(2);
  root.uid(options.uid);
  root.gid(options.gid);
  root.parent(raw(fs::root_inode));
  const std::int64_t now = raw(options.now);
  root.atime(now);
  root.mtime(now);
  root.ctime(now);
  root.btime(now);
  return block;
}

}  // namespace

Task<Status> format_store(disk::VirtualDisk& disk, FormatOptions options) {
  if (options.label.size() > format::label_max) {
    co_return fail(Errc::invalid, absl::StrCat("the label is longer than ", format::label_max));
  }
  if (options.log_size < wal::log_size_min || options.log_size % format::block_size != 0) {
    co_return fail(Errc::invalid,
                   absl::StrCat("log size ", options.log_size, " is not a multiple of ",
                                format::block_size, " of at least ", wal::log_size_min, " bytes"));
  }
  const std::uint64_t inode_size = options.geometry.inode_size;
  if (!format::is_inode_size(inode_size)) {
    co_return fail(Errc::invalid,
                   absl::StrCat("inode size ", inode_size, " is not 512, 1024, 2048 or 4096"));
  }
  const disk::Address start{disk::Segment{format::superblock_segment}, 0};
  CO_TRY(const Bytes old, co_await disk.read(start, format::block_size));
  if (!all_zero(old)) co_return fail_because(Errc::exist, "the store already holds a file system");
  Bytes alloc_group(format::block_size);
  format::format_alloc_group(alloc_group, 0, 1);
  format::AllocGroupEditor(alloc_group).set_used(format::Unit::inode, raw(fs::root_inode), true);
  CO_TRY_STATUS(
      co_await write_block(disk, format::alloc_group_block(0), std::move(alloc_group), options));
  CO_TRY_STATUS(co_await write_block(disk, format::inode_block(raw(fs::root_inode)),
                                     root_directory(options), options));
  Bytes view = lock::encode_view({.release = own_release});
  CO_TRY_STATUS(
      co_await disk.write_register(lock::view_register, 0, std::move(view), options.lease));
  CO_TRY_STATUS(co_await disk.flush());
  format::Superblock superblock;
  superblock.features = format::basic_features;
  if (inode_size != format::block_size) superblock.features |= format::feature_small_inodes;
  superblock.geometry = options.geometry;
  superblock.log_size = options.log_size;
  superblock.lease_milliseconds = static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(options.lease_duration).count());
  superblock.hash_seed = options.hash_seed;
  superblock.created = raw(options.now);
  superblock.uuid = {options.hash_seed * 0x9e3779b97f4a7c15u, options.hash_seed};
  superblock.label = options.label;
  superblock.has_spare = true;
  // The superblock comes last, so an interrupted mkfs leaves either no store or a complete one that
  // lacks one copy of the superblock.
  const SharedBytes block(format::encode_superblock(superblock));
  for (const format::BlockId id : {format::superblock_id, format::spare_superblock_id}) {
    const disk::Address to{disk::Segment{id.segment}, id.offset()};
    CO_TRY_STATUS(co_await disk.write(to, block, options.lease, disk::Durability::retain));
  }
  co_return co_await disk.flush();
}

}  // namespace plumeria::mount
