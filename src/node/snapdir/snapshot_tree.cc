#include "node/snapdir/snapshot_tree.h"

#include <sys/stat.h>

#include <utility>

#include "schema/format/alloc_group.h"

namespace plumeria::snapdir {

static_assert(format::alloc_group_limit * format::units_per_alloc_group(format::Unit::inode) <=
              1ull << inode_number_bits);

fs::Attributes renumbered(disk::SnapshotId snapshot, fs::Attributes attributes) {
  attributes.parent = attributes.inode == fs::root_inode
                          ? snapshot_directory
                          : SnapshotInode{snapshot, attributes.parent}.number();
  attributes.inode = SnapshotInode{snapshot, attributes.inode}.number();
  return attributes;
}

fs::DirectoryEntry renumbered(SnapshotInode directory, fs::DirectoryEntry entry) {
  const bool leads_out = directory.inode == fs::root_inode && entry.name == "..";
  entry.inode =
      leads_out ? snapshot_directory : SnapshotInode{directory.snapshot, entry.inode}.number();
  if (entry.attributes) entry.attributes = renumbered(directory.snapshot, *entry.attributes);
  return entry;
}

std::vector<fs::DirectoryEntry> list_snapshot_directory(
    const std::vector<disk::Snapshot>& snapshots, std::uint64_t cookie) {
  std::vector<fs::DirectoryEntry> entries;
  const auto add = [&](std::string name, fs::InodeNumber inode, std::uint64_t its_cookie) {
    if (its_cookie > cookie) entries.push_back({std::move(name), inode, S_IFDIR, its_cookie, {}});
  };
  add(".", snapshot_directory, 1);
  add("..", fs::root_inode, 2);
  for (const disk::Snapshot& one : snapshots) {
    add(one.name, SnapshotInode{one.id, fs::root_inode}.number(), 2 + raw(one.id));
  }
  return entries;
}

bool is_set_id_program(std::uint32_t mode) {
  return (mode & S_ISUID) != 0 || ((mode & S_ISGID) != 0 && (mode & S_IXGRP) != 0);
}

}  // namespace plumeria::snapdir
