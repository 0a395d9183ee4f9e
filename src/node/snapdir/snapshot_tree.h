// What the directory .snapshots and the trees below it look like to the kernel
// (docs/design/kernel.md, "The snapshot directory"). Does no I/O.
//
// The number of a file in a snapshot is made of the snapshot's id and the file's own number:
//
//   bit  63   62 ............ 37   36 ................. 0
//        0    id of the snapshot   number in the snapshot
//
// Ids start at 1 and are never reused. So such a number differs from those of all live files and of
// all files in other snapshots, is the same on every mount, and needs no table.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/number.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::snapdir {

constexpr std::string_view snapshot_directory_name = ".snapshots";
constexpr int inode_number_bits = 37;
constexpr disk::SnapshotId snapshot_id_max{(1ull << (63 - inode_number_bits)) - 1};

// A file of a snapshot, by its number in that snapshot.
struct SnapshotInode {
  disk::SnapshotId snapshot{};
  fs::InodeNumber inode{};

  // The reverse of number().
  static constexpr SnapshotInode of(fs::InodeNumber number) {
    return {disk::SnapshotId{raw(number) >> inode_number_bits},
            fs::InodeNumber{raw(number) % (1ull << inode_number_bits)}};
  }
  // The number that the kernel has for it. Requires: snapshot <= snapshot_id_max.
  constexpr fs::InodeNumber number() const {
    return fs::InodeNumber{raw(snapshot) << inode_number_bits |
                           raw(inode) % (1ull << inode_number_bits)};
  }
};

// The number of .snapshots itself. No file has the number 0 in any snapshot.
constexpr fs::InodeNumber snapshot_directory = SnapshotInode{disk::SnapshotId{1}, {}}.number();

// Whether the number is that of .snapshots, or of a file below it.
constexpr bool is_in_snapshots(fs::InodeNumber number) {
  const disk::SnapshotId id = SnapshotInode::of(number).snapshot;
  return id != disk::SnapshotId::none && id <= snapshot_id_max;
}

// Both replace the inode numbers in a snapshot's answer with those that the kernel is given. The
// parent of a snapshot's root becomes .snapshots. `directory` is the one that has the entry.
fs::Attributes renumbered(disk::SnapshotId snapshot, fs::Attributes attributes);
fs::DirectoryEntry renumbered(SnapshotInode directory, fs::DirectoryEntry entry);

// The entries of .snapshots after `cookie` (0: from the start). A listing that is under way loses
// and repeats nothing when snapshots come and go. Requires: `snapshots` is in the order of its ids.
std::vector<fs::DirectoryEntry> list_snapshot_directory(
    const std::vector<disk::Snapshot>& snapshots, std::uint64_t cookie);

// Whether the mode makes a program run as its owner or its group.
bool is_set_id_program(std::uint32_t mode);

}  // namespace plumeria::snapdir
