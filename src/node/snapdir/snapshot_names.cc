#include "node/snapdir/snapshot_names.h"

#include "node/snapdir/snapshot_tree.h"

namespace plumeria::snapdir {

Task<Result<bool>> SnapshotNames::has_directory() {
  if (!has_appeared_) CO_TRY_STATUS(co_await list());
  co_return has_appeared_;
}

Task<Result<std::vector<disk::Snapshot>>> SnapshotNames::list() {
  CO_TRY(std::vector<disk::Snapshot> all, co_await store_.list());
  std::erase_if(all, [](const disk::Snapshot& one) { return one.id > snapshot_id_max; });
  last_list_.clear();
  for (const disk::Snapshot& one : all) last_list_[one.name] = one.id;
  if (!all.empty()) has_appeared_ = true;
  co_return all;
}

// A snapshot keeps its name for as long as it exists, so a known name needs no new list.
Task<Result<std::optional<disk::SnapshotId>>> SnapshotNames::find(std::string name) {
  const std::optional<disk::SnapshotId> known = last_listed(name);
  if (known) {
    CO_TRY(const bool exists, co_await store_.exists(*known));
    if (exists) co_return known;
  }
  CO_TRY_STATUS(co_await list());
  co_return last_listed(name);
}

std::optional<disk::SnapshotId> SnapshotNames::last_listed(const std::string& name) const {
  const auto found = last_list_.find(name);
  if (found == last_list_.end()) return std::nullopt;
  return found->second;
}

}  // namespace plumeria::snapdir
