#include "node/mount/changes/change_listing.h"

#include <sys/stat.h>

#include <algorithm>

#include "runtime/base/number.h"

namespace plumeria::mount {
namespace {

// A call stamps its file before it ends, and the mounts' ideas of the store's time differ a little.
constexpr Duration listing_margin = 1s;
constexpr std::size_t listed_at_once = 256;

lock::ChangeRecord record_of_change_to(const fs::Attributes& file) {
  return {.kind = S_ISREG(file.mode) ? lock::ChangeKind::modified : lock::ChangeKind::attributes,
          .is_directory = S_ISDIR(file.mode),
          .file = {raw(file.inode), file.generation}};
}

}  // namespace

ChangeListing::ChangeListing(fs::Operations& operations, fs::InodeNumber watched, WallTime since)
    : operations_(operations),
      watched_(watched),
      since_{raw(std::max(since, WallTime())) - listing_margin.count()} {}

Task<std::vector<lock::ChangeRecord>> ChangeListing::next() {
  return directory_ ? look_at_entries() : look_at_inode();
}

Task<std::vector<lock::ChangeRecord>> ChangeListing::look_at_inode() {
  std::vector<lock::ChangeRecord> records;
  const auto found = co_await operations_.getattr(watched_);
  is_done_ = !found || !S_ISDIR(found->value.mode);
  if (!found) co_return records;
  const fs::Attributes& file = found->value;
  directory_ = {raw(watched_), file.generation};
  if (file.ctime >= since_) records.push_back(record_of_change_to(file));
  if (file.links == 0 && !records.empty()) records[0].kind = lock::ChangeKind::removed;
  co_return records;
}

Task<std::vector<lock::ChangeRecord>> ChangeListing::look_at_entries() {
  std::vector<lock::ChangeRecord> records;
  auto listing = co_await operations_.readdir(watched_, cookie_, listed_at_once, /*plus=*/true);
  is_done_ = !listing || listing->value.empty();
  if (is_done_) co_return records;
  listing->pins.clear();
  cookie_ = listing->value.back().cookie;
  for (fs::DirectoryEntry& entry : listing->value) {
    if (!lock::is_entry_name(entry.name)) continue;
    if (!entry.attributes) {
      const auto found = co_await operations_.getattr(entry.inode);
      if (found) entry.attributes = found->value;
    }
    if (!entry.attributes || entry.attributes->ctime < since_) continue;
    lock::ChangeRecord record = record_of_change_to(*entry.attributes);
    record.name = {*directory_, entry.name};
    if (entry.attributes->btime >= since_) {
      records.push_back({.kind = lock::ChangeKind::created,
                         .is_directory = record.is_directory,
                         .name = record.name});
    }
    records.push_back(std::move(record));
  }
  co_return records;
}

}  // namespace plumeria::mount
