// What one snapshot of a directory store keeps, and its files (docs/format.md, "Snapshots"). How the
// snapshots depend on each other: store/directory/snapshots/snapshot_files.h.
//
//   snapshots/ID/index      what is kept, a record for each range
//   snapshots/ID/data       its bytes
//   snapshots/ID/registers  as they were
//   snapshots/ID/segments/  segment files that were discarded as a whole since
//
// Threads: what is marked "blocks" may run in the pool, one at a time for each snapshot.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "disk/disk.h"
#include "store/directory/segment_files.h"
#include "store/directory/snapshots/cow_extents.h"

namespace plumeria::stores {

using Registers = std::map<std::string, disk::Register, std::less<>>;

struct StoredSnapshot {
  disk::SnapshotId id{};
  std::string name;
  WallTime created{};
  bool is_made = false;  // else a crash takes it back
  bool is_rest = false;  // it was deleted
  std::string dir;
  std::uint64_t index_length = 0, data_length = 0;  // of what counts
  Registers registers;
  absl::btree_map<disk::Segment, CowExtents> kept;
  absl::btree_set<disk::Segment> whole;  // a file in segments/ has what `kept` has not

  // Opened for each use: a store may have more snapshots than a process has descriptors.
  std::string index_path() const { return dir + "/index"; }
  std::string data_path() const { return dir + "/data"; }
  std::string whole_path(disk::Segment segment) const;
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
};
using StoredSnapshotPointer = std::shared_ptr<StoredSnapshot>;

// A range of the present that is to be kept. Beyond `stored` there is nothing; then `file` may be
// null.
struct ToKeep {
  disk::Segment segment{};
  Range range;
  SegmentFilePointer file;
  std::uint64_t stored = 0;
};
struct NowKept {
  disk::Segment segment{};
  Range range;
  std::uint64_t place = 0;
};

// `dir`: that of all snapshots.
std::string directory_of_snapshot(const std::string& dir, disk::SnapshotId id);
// All that older snapshots need of it. Errc::corrupt or Errc::no_entry name a file. Blocks.
Status read_kept(StoredSnapshot& snapshot, bool was_clean);
Status read_registers(StoredSnapshot& snapshot);  // The same, for what it alone needs.
// What a round of copying has left that did not come to its end must never count. Blocks.
Status cut_off_unfinished(const StoredSnapshot& snapshot);

// Copies all of it, durably. After an error nothing of it is kept. Errc::corrupt: the present
// cannot be read, which does no harm to the snapshot; Errc::io: its files are in doubt. Blocks.
Result<std::vector<NowKept>> copy_away(StoredSnapshot& snapshot, const std::vector<ToKeep>& all);
// The files of a new snapshot, durably, but not in the list. Blocks.
Result<StoredSnapshotPointer> make_snapshot_files(const std::string& store, disk::SnapshotId id,
                                                  std::string name, WallTime created,
                                                  Registers registers);
void remove_snapshot_files(const StoredSnapshot& snapshot);  // Blocks.
// Bytes of the host's disk that its files take. Blocks.
std::uint64_t space_of(const StoredSnapshot& snapshot);

// What of a rest nobody needs.
struct Unneeded {
  StoredSnapshotPointer rest;
  std::vector<Range> of_data;
  std::vector<disk::Segment> whole;                            // files
  std::map<disk::Segment, std::vector<Range>> parts_of_whole;  // holes to be made in files
};
void give_back(const Unneeded& unneeded);  // Blocks.

}  // namespace plumeria::stores
