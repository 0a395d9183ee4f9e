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
// Older snapshots may depend on one that is deleted. It then stays in the chain as a *rest*, which
// cannot be read by itself and gets no more copies, until it has been merged into the snapshot
// before it (directory_store_deletion.cc).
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
#include <span>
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
  // Cuts off what a crash has left in the snapshots' files. Returns the snapshots that are not in
  // the list but still have files, for the caller to remove. Call it after write_decisions() and
  // before any change. Blocks.
  Result<std::vector<StoredSnapshotPointer>> tidy(bool was_clean);
  // Writes the list to both of its slots before a clean shutdown, so that either suffices. Blocks.
  Status write_both_slots();

  bool any() const { return !chain_.empty(); }
  // All snapshots including rests, oldest first.
  const std::vector<StoredSnapshotPointer>& chain() const { return chain_; }
  StoredSnapshotPointer find(disk::SnapshotId id) const;  // null: it was deleted, or never was
  // The newest one that is no rest, which gets the copies. Requires: any().
  const StoredSnapshotPointer& newest() const { return *newest_and_later().begin(); }
  // Which one gets the segment's file when it is discarded. That is newest(), unless a later rest
  // has extents of the segment, which the file would hide. Requires: any().
  const StoredSnapshotPointer& heir_of(disk::Segment segment) const;
  // The nearest older one that is no rest. Null if `rest` has left the chain.
  StoredSnapshotPointer predecessor_of(const StoredSnapshotPointer& rest) const;

  // Whether part of the range must be copied before the range may change.
  bool needs(disk::Segment segment, Range range) const {
    return any() && !gaps(segment, range).empty();
  }
  // The parts of the range that some snapshot still reads from the live data.
  std::vector<Range> gaps(disk::Segment segment, Range range) const;
  // Returns the longest run of data segments around `segment` that are neither in `live`, nor have
  // extents or a file in newest() or a later rest. It is empty if `segment` is not such a one.
  Range absent_around(disk::Segment segment, const absl::btree_set<disk::Segment>& live) const;

  // Where a snapshot's byte is stored, along with the bytes that follow it up to `end`.
  struct Source {
    // `data` is the data file of a snapshot, `whole` is a segment file that has moved into a
    // snapshot, and `present` is the live segment file. The other two kinds have no file.
    enum class Kind : std::uint8_t { zeros, unreadable, data, whole, present };
    Kind kind = Kind::zeros;
    std::string path;         // of `data` and `whole`
    std::uint64_t place = 0;  // the byte's offset in the file
    std::uint64_t end = no_end;
    // For Kind::zeros: whether the byte lay beyond the end of the segment's host file, and not in a
    // hole.
    bool is_beyond_file = false;
    // For the first byte of a segment: whether the segment had no host file.
    bool is_absent() const { return kind == Kind::zeros && end == no_end; }
    friend bool operator==(const Source&, const Source&) = default;
  };
  Source where(disk::SnapshotId id, disk::Segment segment, std::uint64_t offset) const;
  // Returns the first `limit` segments from `first` on for which snapshot `id` may find a file: in
  // itself, in a newer snapshot, or in `live`. It leaves out stand-ins (overflow_files.h).
  // SnapshotId::none finds only those in `live`.
  std::vector<disk::Segment> segments_since(disk::SnapshotId id,
                                            const absl::btree_set<disk::Segment>& live,
                                            disk::Segment first, std::size_t limit) const;

  disk::SnapshotId take_id() { return disk::SnapshotId{next_id_++}; }
  void add(StoredSnapshotPointer snapshot) { chain_.push_back(std::move(snapshot)); }
  // Removes from the chain, and returns, the rests that no older snapshot needs.
  std::vector<StoredSnapshotPointer> take_unneeded();
  void remove(const StoredSnapshotPointer& rest) { std::erase(chain_, rest); }
  // Returns the figures that have changed since the last call, for save_space().
  std::vector<SavedSpace> take_unsaved_space();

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
  std::span<const StoredSnapshotPointer> newest_and_later() const;
  Status read_list(bool read_only, bool was_clean, const Salvage& salvage);
  Status read_snapshots(bool was_clean, const Salvage& salvage);

  std::string dir_;
  std::optional<SlotFile> list_;  // none before the first snapshot
  bool list_is_behind_ = false;   // the list on disk lacks what open() has decided
  std::uint64_t next_id_ = 1;
  std::vector<StoredSnapshotPointer> chain_;
};

}  // namespace plumeria::stores
