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
  // Errc::invalid if the names would not be allowed.
  static Result<SnapshotSeries> of(std::string prefix);

  std::string name_at(WallTime time) const;
  // The names to delete so that the newest `keep` of the series stay. `all` is oldest first; the
  // times in the names do not count, because a clock may have been wrong.
  std::vector<std::string> surplus(const std::vector<disk::Snapshot>& all, std::size_t keep) const;

 private:
  explicit SnapshotSeries(std::string prefix) : prefix_(std::move(prefix)) {}

  std::string prefix_;
};

// Makes the snapshot of this second, or else of one of the next.
Result<admin::NewSnapshot> create_next(Store& store, const SnapshotSeries& series);
// Deletes all but the newest `keep`. Appends their names to `deleted`, also if it fails in the end.
Status prune_series(Store& store, const SnapshotSeries& series, std::size_t keep,
                    std::vector<std::string>& deleted);

}  // namespace plumeria::access
