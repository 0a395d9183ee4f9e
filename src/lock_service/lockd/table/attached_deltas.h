// The deltas that are attached to the locks of one lock server (docs/design/file-data.md, "Dirty
// transfer"). This is a part of the lock table, which decides whose messages count. It does no I/O.
//
// A delta that was handed over with a lock stays *attached* to it here, and goes with its later
// grants. Its *base* is the version of the inode that it applies to. A *keeper* is a lease that has
// sent or was granted a delta with the same base as the attached one, and so may have a copy.
//
// Invariant   Every attached delta has a keeper. It is dropped with the last one, because nobody
//             would commit it then, and it must not outlast a restore of the store.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <memory>
#include <vector>

#include "schema/lock/delta.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"

namespace plumeria::lockd {

class AttachedDeltas {
 public:
  // What goes with a grant. Either may be null.
  struct Cargo {
    std::shared_ptr<const lock::Delta> delta;
    std::shared_ptr<const lock::InodeImage> image;
  };

  // A lease that keeps this many deltas or more takes no part in dirty transfer: files pass to and
  // from it through the disk.
  static constexpr std::size_t kept_to_transfer_max = 256;
  // A lease that brings more than this is refused. The margin is for revokes in flight, and for the
  // deltas of other lock servers, which a rebuild brings together.
  static constexpr std::size_t kept_max = 1024;

  // The number of attached deltas of which `lease` is a keeper.
  std::size_t kept_by(lock::LeaseNumber lease) const;
  bool has(lock::LockName name) const { return all_.contains(name); }
  // Requires: has(name).
  const absl::btree_set<lock::LeaseNumber>& keepers(lock::LockName name) const;

  // Attaches the delta, unless a newer one is attached. `from` becomes a keeper if its delta has
  // the base of the one that is attached afterwards.
  void take(lock::LockName name, lock::LeaseNumber from, const lock::Delta& delta);
  // Keeps the image for the next call of grant(). Does nothing if no delta is attached.
  void take_image(lock::LockName name, const lock::InodeImage& image);
  // The inode has at least this version on the disk, so a delta of a lower base is void.
  void drop_below(lock::LockName name, std::uint64_t version);
  // Returns what is attached, and makes `to` a keeper if that is a delta. The delta stays attached,
  // but the image is returned only once.
  Cargo grant(lock::LockName name, lock::LeaseNumber to);

  // Removes the lease as a keeper. Drops the deltas that have lost their last keeper, and returns
  // their locks.
  std::vector<lock::LockName> gone(lock::LeaseNumber lease);
  void forget(const lock::GroupSet& groups);

 private:
  struct Attached {
    Cargo cargo;
    absl::btree_set<lock::LeaseNumber> keepers;
  };

  void add_keeper(Attached& attached, lock::LeaseNumber lease);
  void clear_keepers(Attached& attached);

  absl::btree_map<lock::LockName, Attached> all_;
  absl::btree_map<lock::LeaseNumber, std::size_t> kept_;
};

}  // namespace plumeria::lockd
