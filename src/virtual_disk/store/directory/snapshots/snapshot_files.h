// The snapshots of a directory store (docs/reference/format.md, "Snapshots").
//
// The segment files always hold the live data. Before a range is first changed after a snapshot,
// its old content is copied, durably, into the newest snapshot, which then "keeps" it. A segment
// that is discarded as a whole moves there as a file. A range that a snapshot does not keep is
// found in the next newer snapshot, or finally in the live data.
//
// So creating a snapshot copies nothing, reading live data costs the same however many snapshots
// there are, and the oldest is deleted by removing a directory. The price is a copy and two syncs
// before the first change of a range. Concurrent writers share the syncs, and sequential writes are
// copied ahead by up to 1 MiB. Writing new data elsewhere instead, as LVM's thin pools do, would
// save the copy, but every later read would pass through the generations, and deletion would have
// to move data. Reflinks would avoid both, but ext4 has none.
//
//   snapshots/list  slot file: the list of snapshots
//   snapshots/ID/   see stored_snapshot.h
//
// Older snapshots may depend on one that is deleted. It then stays in the chain as a *rest*: a
// remnant that cannot be read by itself. A rest frees each range that is also kept by an older
// member of the chain, back to the nearest one that is not a rest. An empty rest is removed.
//
// Invariant   The oldest snapshot is not a rest. While a change of live data is in progress, the
//             range that it changes is kept.
// Threads     Calls come from the executor's thread. Those marked "Blocks" may run in the pool, one
//             at a time for each snapshot.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/salvage.h"
#include "virtual_disk/store/directory/slot_file.h"
#include "virtual_disk/store/directory/snapshots/stored_snapshot.h"

namespace plumeria::stores {

class SnapshotFiles {
 public:
  // Reads the snapshots and changes nothing on disk. Errc::corrupt names a damaged file. With
  // `salvage`, the snapshots that need that file are deleted in memory instead. Blocks.
  static Result<SnapshotFiles> open(std::string store, bool read_only, bool was_clean,
                                    const Salvage& salvage);
  // Writes the list if open() has found it out of date or damaged. Call it before the store is
  // marked unclean, because afterwards damage could be mistaken for a torn write. Blocks.
  Status write_decisions();
  // Frees the space of snapshots that open() has dropped, and what a crash has left behind. Call it
  // after write_decisions() and before any change. Blocks.
  Status tidy(bool was_clean);
  // Writes the list to both of its slots before a clean shutdown, so that either suffices. Blocks.
  Status write_both_slots();

  bool any() const { return !chain_.empty(); }
  // All snapshots including rests, oldest first.
  const std::vector<StoredSnapshotPointer>& chain() const { return chain_; }
  StoredSnapshotPointer find(disk::SnapshotId id) const;  // null: it was deleted, or never was
  const StoredSnapshotPointer& newest() const { return chain_.back(); }

  // Whether part of the range must be copied before the range may change.
  bool needs(disk::Segment segment, Range range) const {
    return any() && !gaps(segment, range).empty();
  }
  // The parts of the range that some snapshot still reads from the live data.
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
  // The range without its gaps(): the parts that no snapshot reads from the live data.
  std::vector<Range> covered(disk::Segment segment, Range range) const;

  // Where a snapshot's byte is stored, along with the bytes that follow it up to `end`.
  struct Source {
    // `data` is the data file of `snapshot`, `whole` is the segment file that has moved into
    // `snapshot`, and `present` is the live segment file. The other two kinds have no file.
    enum class Kind : std::uint8_t { zeros, unreadable, data, whole, present };
    Kind kind = Kind::zeros;
    StoredSnapshotPointer snapshot;  // of `data` and `whole`
    std::uint64_t place = 0;         // the byte's offset in the file
    std::uint64_t end = no_end;
    // For Kind::zeros: whether the byte lay beyond the end of the segment's host file, and not in a
    // hole.
    bool is_beyond_file = false;
    friend bool operator==(const Source&, const Source&) = default;
  };
  Source where(disk::SnapshotId id, disk::Segment segment, std::uint64_t offset) const;
  // The segments for which snapshot `id` may find data in itself or in a newer snapshot.
  absl::btree_set<disk::Segment> segments_since(disk::SnapshotId id) const;

  disk::SnapshotId take_id() { return disk::SnapshotId{next_id_++}; }
  void add(StoredSnapshotPointer snapshot) { chain_.push_back(std::move(snapshot)); }
  // Removes from the chain, and returns, the rests that no older snapshot needs.
  std::vector<StoredSnapshotPointer> take_unneeded();
  // Drops from the rests, in memory, the ranges and files that no snapshot needs, and returns the
  // space that can be freed. With `deleted`, which has just become a rest, the result covers only
  // that one and the rests that directly follow it.
  std::vector<Unneeded> trim_rests(const StoredSnapshotPointer& deleted = {});
  // Removes from the chain, and returns, the rests that are empty after trim_rests(). The newest
  // member of the chain stays.
  std::vector<StoredSnapshotPointer> take_empty_rests();

  // Encodes the list for write_list(), which blocks. The list includes `added` as the newest
  // snapshot, and shows `deleted` as a rest.
  Bytes encode_list(const StoredSnapshotPointer& added = {},
                    const StoredSnapshotPointer& deleted = {}) const;
  // Whether the list has room for one more snapshot with this name.
  bool list_can_hold(const std::string& name) const;
  Status write_list(ByteView list);
  void close_list() {
    if (list_) list_->close();
  }

 private:
  Status read_list(bool read_only, bool was_clean, const Salvage& salvage);
  Status read_snapshots(bool was_clean, const Salvage& salvage);

  std::string dir_;
  std::optional<SlotFile> list_;  // none before the first snapshot
  bool list_is_behind_ = false;   // the list on disk lacks what open() has decided
  std::uint64_t next_id_ = 1;
  std::vector<StoredSnapshotPointer> chain_;
};

}  // namespace plumeria::stores
