// One snapshot of a directory store and its files (docs/reference/format.md, "Snapshots").
// snapshot_files.h explains how snapshots depend on each other.
//
//   snapshots/ID/index      a record for each copy-on-write extent
//   snapshots/ID/data       the bytes of those extents
//   snapshots/ID/registers  the registers at the time of the snapshot
//   snapshots/ID/segments/  segment files that were discarded as a whole since then
//
// Threads     Calls marked "Blocks" may run in the pool, one at a time for each snapshot.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/segment_files.h"
#include "virtual_disk/store/directory/snapshots/cow_extents.h"

namespace plumeria::stores {

using Registers = std::map<std::string, disk::Register, std::less<>>;

struct StoredSnapshot {
  disk::SnapshotId id{};
  std::string name;
  WallTime created{};
  bool is_made = false;  // until then a crash undoes its creation
  bool is_rest = false;  // It was deleted, but older snapshots may still need what it keeps.
  std::string dir;
  std::uint64_t index_length = 0, data_length = 0;  // valid bytes of the two files
  Registers registers;
  absl::btree_map<disk::Segment, CowExtents> kept;
  absl::btree_set<disk::Segment> whole;  // segments/ has a file with what `kept` lacks

  // The files are opened for each use, because a store may have more snapshots than a process has
  // descriptors.
  std::string index_path() const { return dir + "/index"; }
  std::string data_path() const { return dir + "/data"; }
  std::string whole_path(disk::Segment segment) const;
  // The parts of the range that this snapshot does not keep itself.
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
};
using StoredSnapshotPointer = std::shared_ptr<StoredSnapshot>;

// A range of live data to copy. The segment has no data beyond offset `stored`. If the whole range
// lies there, `file` may be null.
struct ToKeep {
  disk::Segment segment{};
  Range range;
  SegmentFilePointer file;
  std::uint64_t stored = 0;
};
// A range that copy_away() has saved. `place` is as in CowExtents.
struct NowKept {
  disk::Segment segment{};
  Range range;
  std::uint64_t place = 0;
};

// `dir` is the directory that holds all snapshots.
std::string directory_of_snapshot(const std::string& dir, disk::SnapshotId id);
// Reads the part of the snapshot that older snapshots depend on too. Errc::corrupt and
// Errc::no_entry name a file. Blocks.
Status read_kept(StoredSnapshot& snapshot, bool was_clean);
// Reads the registers, which only this snapshot needs. Errors as for read_kept(). Blocks.
Status read_registers(StoredSnapshot& snapshot);
// Truncates what an interrupted round of copying left in the files, so that it is never taken for
// valid. Blocks.
Status cut_off_unfinished(const StoredSnapshot& snapshot);

// What copy_away() does with a page of live data that the host cannot read. It either fails, or
// records the page as CowExtents::unreadable. Recording requires that the store's format has been
// set to store_format_unreadable.
enum class UnreadablePages : std::uint8_t { fail, record };

// Copies all the ranges into the snapshot, durably. After an error none of them is kept.
// Errc::corrupt: the live data cannot be read, and the snapshot is unharmed. Errc::io: the state of
// the snapshot's files is unknown. Blocks.
Result<std::vector<NowKept>> copy_away(StoredSnapshot& snapshot, const std::vector<ToKeep>& all,
                                       UnreadablePages pages);
// Durably creates the files of a new snapshot, without adding it to the list. Blocks.
Result<StoredSnapshotPointer> make_snapshot_files(const std::string& store, disk::SnapshotId id,
                                                  std::string name, WallTime created,
                                                  Registers registers);
void remove_snapshot_files(const StoredSnapshot& snapshot);  // Blocks.
// Bytes of the host's disk that its files take. Blocks.
std::uint64_t space_of(const StoredSnapshot& snapshot);

// The parts of a rest that no snapshot needs. give_back() frees their space.
struct Unneeded {
  StoredSnapshotPointer rest;
  std::vector<Range> of_data;
  std::vector<disk::Segment> whole;                            // files
  std::map<disk::Segment, std::vector<Range>> parts_of_whole;  // holes to be made in files
};
void give_back(const Unneeded& unneeded);  // Blocks.

}  // namespace plumeria::stores
