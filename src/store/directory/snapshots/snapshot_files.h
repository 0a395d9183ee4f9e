// The snapshots of a directory store, as files (docs/format.md, "Snapshots").
//
// The segment files always hold the present. A snapshot keeps what they held before: the first
// change of a range after the newest snapshot copies it away first, durably; a segment that is
// discarded as a whole goes there as a file. So a snapshot costs nothing when it is made, and
// nothing when one reads the present.
//
//   snapshots/list  slot file: which there are
//   snapshots/ID/   store/directory/snapshots/stored_snapshot.h
//
// What a snapshot does not keep was not changed before the next newer one, and is to be found
// there, or at last in the present. So one that is deleted while there are older ones stays as a
// *rest*: it shows nothing, and gives its space back as far as the same range is kept before
// it, back to the nearest one that is no rest. If that is all it has, it goes.
//
// Invariants  The oldest is no rest. While anything is under way that changes the present, what it
//             changes is kept.
// Threads     SnapshotFiles is the executor's; what is marked "blocks" may run in the pool, one at
//             a time for each snapshot.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "disk/disk.h"
#include "store/directory/slot_file.h"
#include "store/directory/snapshots/stored_snapshot.h"

namespace plumeria::stores {

class SnapshotFiles {
 public:
  // Is told a line, as fsck/repair/repair.h has them, of each thing that is given up or put right.
  using Salvage = std::function<void(std::string_view)>;
  // Changes nothing. Errc::corrupt names a file; with `salvage` the snapshots that need it are
  // deleted instead, in memory. Blocks.
  static Result<SnapshotFiles> open(std::string store, bool read_only, bool was_clean,
                                    const Salvage& salvage);
  // Puts what open() has decided into the list: while the store is still marked as it was found,
  // because damage may look like a torn write afterwards. Blocks.
  Status write_decisions();
  // Then, before anything is changed: frees what they, or a crash, have left. Blocks.
  Status tidy(bool was_clean);
  // Before a clean end: both slots of the list get its value, so that either will do. Blocks.
  Status settle();

  bool any() const { return !chain_.empty(); }
  // With those that are deleted, from the oldest on.
  const std::vector<StoredSnapshotPointer>& chain() const { return chain_; }
  StoredSnapshotPointer find(disk::SnapshotId id) const;  // null: it was deleted, or never was
  const StoredSnapshotPointer& newest() const { return chain_.back(); }

  // Whether a change of the range has to wait until something is kept.
  bool needs(disk::Segment segment, Range range) const {
    return any() && !gaps(segment, range).empty();
  }
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
  // All of the range but its gaps: no snapshot reads that from the present.
  std::vector<Range> covered(disk::Segment segment, Range range) const;

  // Where the byte of a snapshot is, and all that follow it up to `end`.
  struct Source {
    enum class Kind : std::uint8_t { zeros, data, whole, present };
    Kind kind = Kind::zeros;
    StoredSnapshotPointer snapshot;  // of `data` and `whole`
    std::uint64_t place = 0;         // in that file
    std::uint64_t end = no_end;
    friend bool operator==(const Source&, const Source&) = default;
  };
  Source where(disk::SnapshotId id, disk::Segment segment, std::uint64_t offset) const;
  // Segments of which something is kept that a snapshot, or an older one, shows.
  absl::btree_set<disk::Segment> segments_since(disk::SnapshotId id) const;

  disk::SnapshotId take_id() { return disk::SnapshotId{next_id_++}; }
  void add(StoredSnapshotPointer snapshot) { chain_.push_back(std::move(snapshot)); }
  // The rests that no older snapshot needs; they are in the chain no more.
  std::vector<StoredSnapshotPointer> take_unneeded();
  // Rests forget, in memory, the ranges and files of which nobody needs anything. Returns what can
  // be given back: of all rests; or of those for which it matters that `deleted` has become one:
  // itself, and the rests that follow it directly.
  std::vector<Unneeded> trim_rests(const StoredSnapshotPointer& deleted = {});
  // The rests that keep nothing after that, but for the newest; they are in the chain no more.
  std::vector<StoredSnapshotPointer> take_empty_rests();

  // To be written to the list, by write_list(), which blocks: also `added`, as the newest, and
  // `deleted` as a rest.
  Bytes encode_list(const StoredSnapshotPointer& added = {},
                    const StoredSnapshotPointer& deleted = {}) const;
  bool list_has_room_for(const std::string& name) const;
  Status write_list(ByteView list);
  void close_list() {
    if (list_) list_->close();
  }

 private:
  Status read_list(bool read_only, bool was_clean, const Salvage& salvage);
  Status read_snapshots(bool was_clean, const Salvage& salvage);

  std::string dir_;
  std::optional<SlotFile> list_;  // none before the first snapshot
  bool list_is_behind_ = false;   // of what open() has decided
  std::uint64_t next_id_ = 1;
  std::vector<StoredSnapshotPointer> chain_;
};

}  // namespace plumeria::stores
