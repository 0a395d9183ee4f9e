// The snapshots that `plumeria snapshot create --keep` makes and prunes.
//
// Their names are PREFIX-YYYY-MM-DD-HHMMSS, in UTC. Only a name of exactly that form belongs to the
// series, so `daily` never prunes `daily-before-upgrade`, nor the series `daily-db`.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "programs/access/store.h"
#include "programs/admin/questions.h"
#include "runtime/base/time.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::access {

class SnapshotSeries {
 public:
  // Errc::invalid if `prefix` is not a valid name for a snapshot, or is too long for the time to be
  // appended.
  static Result<SnapshotSeries> of(std::string prefix);

  std::string name_at(WallTime time) const;
  // The names to delete so that the newest `keep` of the series stay. `all` is oldest first; the
  // times in the names do not count, because a clock may have been wrong.
  std::vector<std::string> surplus(const std::vector<disk::Snapshot>& all, std::size_t keep) const;

 private:
  explicit SnapshotSeries(std::string prefix) : prefix_(std::move(prefix)) {}

  std::string prefix_;
};

// Creates a snapshot that is named after the present time. If the name exists, it sleeps for a
// second and tries again with the new time. After ten attempts it returns Errc::exist.
Result<admin::NewSnapshot> create_next(Store& store, const SnapshotSeries& series);
// Deletes all snapshots of the series but the newest `keep`, the oldest first. It skips one that
// somebody else has deleted meanwhile, and stops at any other error. The name of each snapshot that
// it has deleted is appended to `deleted`, even if an error follows.
Status prune_series(Store& store, const SnapshotSeries& series, std::size_t keep,
                    std::vector<std::string>& deleted);

}  // namespace plumeria::access
