// One snapshot of a directory store and its files (docs/reference/format.md, "Snapshots").
// snapshot_files.h explains how snapshots depend on each other.
//
//   snapshots/ID/index      a record for each copy-on-write extent, and each run of absent segments
//   snapshots/ID/length     how long the index is at least
//   snapshots/ID/data       the bytes of those extents
//   snapshots/ID/registers  the registers at the time of the snapshot
//   snapshots/ID/segments/  segment files that were discarded as a whole since then
//   snapshots/ID/space      how much space those files took when they were last counted
//
// Threads     Calls marked "Blocks" may run in the pool, one at a time for each snapshot.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/segment_files.h"
#include "virtual_disk/store/directory/snapshots/cow_extents.h"

namespace plumeria::stores {

using Registers = std::map<std::string, disk::Register, std::less<>>;

// A record of a snapshot's index. `place` is as in CowExtents. If it is CowExtents::absent, then
// `range` holds the numbers of segments, and `segment` is 0.
struct NowKept {
  disk::Segment segment{};
  Range range;
  std::uint64_t place = 0;
};

struct StoredSnapshot {
  disk::SnapshotId id{};
  std::string name;
  WallTime created{};
  bool is_made = false;     // until then a crash undoes its creation
  bool is_rest = false;     // It was deleted, but older snapshots may still need what it keeps.
  bool is_trimmed = false;  // This rest has freed what the snapshot before it has too.
  std::string dir;
  std::uint64_t index_length = 0, data_length = 0;  // valid bytes of the two files
  Registers registers;

  // What it keeps. A byte is looked for in these three, in this order.
  absl::btree_map<disk::Segment, CowExtents> kept;
  absl::btree_set<disk::Segment> whole;  // segments/ has a file with what `kept` lacks
  CowExtents absent;                     // runs of the numbers of segments that had no file

  absl::btree_set<disk::Segment> flat;            // those of `whole` that lie in no subdirectory
  absl::btree_set<disk::Segment> unmeasured;      // those of `whole` that `whole_bytes` leaves out
  std::uint64_t kept_bytes = 0, whole_bytes = 0;  // of the host's disk
  std::size_t whole_saved = 0;                    // how many files the file `space` has counted

  // The files are opened for each use, because a store may have more snapshots than a process has
  // descriptors.
  std::string index_path() const { return dir + "/index"; }
  std::string length_path() const { return dir + "/length"; }
  std::string data_path() const { return dir + "/data"; }
  std::string whole_path(disk::Segment segment) const;
  bool is_absent(disk::Segment segment) const;
  // The parts of the range that this snapshot does not keep itself.
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
  // The parts of the range that it keeps.
  std::vector<Range> covered(disk::Segment segment, Range range) const;

  // Notes a record that is in the index. Requires: it overlaps no other.
  void add(const NowKept& record);
  // Renames the host file `from` to be this snapshot's file of the segment, and leaves it
  // unmeasured. With `may_spread`, all but the first files go into subdirectories. Returns the
  // directories of this snapshot that have changed.
  Result<std::vector<std::string>> take_file(disk::Segment segment, const std::string& from,
                                             bool may_spread);
  void forget_file(disk::Segment segment);
};
using StoredSnapshotPointer = std::shared_ptr<StoredSnapshot>;

// A range to copy. Without `place` it is live data: the segment has no data beyond offset `stored`,
// and if the whole range lies there, `file` may be null. With `place` it is a record as in NowKept,
// and `file` is the data file of the snapshot that has it.
struct ToKeep {
  disk::Segment segment{};
  Range range;
  SegmentFilePointer file;
  std::uint64_t stored = 0;
  std::optional<std::uint64_t> place = std::nullopt;
};

// Whether a host file of this length has been cut, given that a snapshot still needs `gap` of it.
// What lies beyond a file's last page is kept in one extent without an end, and host files never
// shrink. So a gap that ends out there shows that the file was longer once.
inline bool shows_cut(std::uint64_t length, Range gap) {
  return gap.end != no_end &&
         gap.end > (length + os::host_block - 1) / os::host_block * os::host_block;
}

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

// What copy_away() does with a page that the host can neither read nor share between two files. It
// fails, leaves the page out, or records it as CowExtents::unreadable. Recording requires that the
// store's format has been set to store_format_unreadable.
enum class UnreadablePages : std::uint8_t { fail, skip, record };

// Copies all the ranges into the snapshot, durably. After an error none of them is kept.
// Errc::corrupt: the live data cannot be read, and the snapshot is unharmed. Errc::io: the state of
// the snapshot's files is unknown. Blocks.
Result<std::vector<NowKept>> copy_away(StoredSnapshot& snapshot, const std::vector<ToKeep>& all,
                                       UnreadablePages pages);
// Durably creates the files of a new snapshot, without adding it to the list. Blocks.
Result<StoredSnapshotPointer> make_snapshot_files(const std::string& store, disk::SnapshotId id,
                                                  std::string name, WallTime created,
                                                  Registers registers);
// The file `space` saves a restarted store from measuring a snapshot's files. It is not synced,
// because a missing or outdated one is noticed.
struct SavedSpace {
  std::string dir;
  std::uint64_t files = 0, bytes = 0;
};
void save_space(const SavedSpace& space);  // Errors are ignored. Blocks.

// Frees the ranges of a file, and returns the bytes of the host's disk that it still takes. Errors
// are ignored. Blocks.
std::uint64_t punch_and_measure(const std::string& path, const std::vector<Range>& ranges);

// Removes a snapshot's directory in steps. Errors are ignored: the next opening of the store finds
// what is left.
class SnapshotRemoval {
 public:
  explicit SnapshotRemoval(StoredSnapshotPointer snapshot) : snapshot_(std::move(snapshot)) {}
  // Removes up to `files` files, and returns whether any may be left. Blocks.
  bool step(std::size_t files);

 private:
  StoredSnapshotPointer snapshot_;  // until the first step, which frees its memory
  std::string dir_;
  std::filesystem::recursive_directory_iterator next_;
};

}  // namespace plumeria::stores
