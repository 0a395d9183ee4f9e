#include "virtual_disk/store/directory/snapshots/snapshot_files.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <filesystem>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "virtual_disk/store/directory/control_files.h"

namespace plumeria::stores {

using disk::Segment;
using disk::SnapshotId;

namespace {

constexpr std::uint64_t list_magic = 0x31535041'4e53504cu;  // "LPSNAPS1"

// A file of the snapshots that is missing is damage as well.
bool is_damage(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::no_entry;
}

void remove_unlisted(const std::string& dir, const std::vector<StoredSnapshotPointer>& listed) {
  absl::btree_set<SnapshotId> ids;
  for (const StoredSnapshotPointer& snapshot : listed) ids.insert(snapshot->id);
  for (const std::string& name : os::names_in(dir).value_or(std::vector<std::string>())) {
    std::uint64_t number = 0;
    if (name.size() != 16 || !absl::SimpleHexAtoi(name, &number)) continue;
    if (ids.contains(SnapshotId{number})) continue;
    std::error_code ignored;
    std::filesystem::remove_all(absl::StrCat(dir, "/", name), ignored);
  }
}

// Returns `range` without `parts`, which lie within it in ascending order.
std::vector<Range> all_but(Range range, const std::vector<Range>& parts) {
  std::vector<Range> found;
  std::uint64_t at = range.from;
  for (const Range& part : parts) {
    if (at < part.from) found.push_back({at, part.from});
    at = part.end;
  }
  if (at < range.end) found.push_back({at, range.end});
  return found;
}

// A walk through the rests that follow a snapshot, from the oldest on.
struct RestWalk {
  StoredSnapshotPointer shown;
  absl::btree_map<Segment, CowExtents> passed;  // what the rests so far keep, without places

  // Returns what the snapshot needs of a range that the next rest keeps.
  std::vector<Range> pass(Segment segment, Range range) {
    std::vector<Range> needed;
    CowExtents& before = passed[segment];
    for (const Range& part : before.gaps(range.from, range.end)) {
      before.insert(part, CowExtents::zeros);
      const std::vector<Range> missing = shown->gaps(segment, part);
      needed.insert(needed.end(), missing.begin(), missing.end());
    }
    return needed;
  }
};

Unneeded trim_rest(RestWalk& walk, const StoredSnapshotPointer& rest, bool forgets) {
  Unneeded unneeded;
  unneeded.rest = rest;
  absl::btree_map<Segment, CowExtents> left;
  for (const auto& [segment, ranges] : rest->kept) {
    for (const auto& [range, place] : ranges.all()) {
      const std::vector<Range> needed = walk.pass(segment, range);
      if (!needed.empty()) left[segment].insert(range, place);
      if (!CowExtents::is_in_data_file(place)) continue;
      for (const Range& part : all_but(range, needed)) {
        const std::uint64_t from = place + (part.from - range.from);
        unneeded.of_data.push_back({from, from + (part.end - part.from)});
      }
    }
  }
  for (const Segment segment : rest->whole) {
    const std::vector<Range> needed = walk.pass(segment, {0, no_end});
    if (needed.empty()) {
      unneeded.whole.push_back(segment);
    } else {
      unneeded.parts_of_whole[segment] = all_but({0, no_end}, needed);
    }
  }
  if (forgets) {
    rest->kept = std::move(left);
    for (const Segment segment : unneeded.whole) rest->whole.erase(segment);
  }
  return unneeded;
}

}  // namespace

Result<SnapshotFiles> SnapshotFiles::open(std::string store, bool read_only, bool was_clean,
                                          const Salvage& salvage) {
  SnapshotFiles files;
  files.dir_ = std::move(store) + "/snapshots";
  Status read = files.read_list(read_only, was_clean, salvage);
  if (!read && salvage && is_damage(read.error())) {
    salvage(Salvaged::lost, absl::StrCat("all snapshots, ", read.error().what));
    files.chain_.clear();
    files.list_is_behind_ = true;
    return files;
  }
  if (read) read = files.read_snapshots(was_clean, salvage);
  if (read) return files;
  if (!is_damage(read.error())) return fail(read.error());
  return fail(Errc::corrupt, absl::StrCat(read.error().what,
                                          " (only snapshots need it; `plumeria fsck --repair` "
                                          "deletes those, and keeps the rest)"));
}

Status SnapshotFiles::read_list(bool read_only, bool was_clean, const Salvage& salvage) {
  const std::string path = dir_ + "/list";
  if (const auto length = os::length_of(path); !length) {
    if (length.error().code != Errc::no_entry) return fail(length.error());
    // There is no list. Either the first snapshot was never completed, or, if data were copied for
    // a snapshot, the list has been lost.
    const auto names = os::names_in(dir_);
    if (!names) return is_damage(names.error()) ? Status() : fail(names.error());
    for (const std::string& name : *names) {
      const auto kept = os::length_of(absl::StrCat(dir_, "/", name, "/index"));
      if (!kept && kept.error().code == Errc::io) return fail(kept.error());
      if (kept.value_or(0) > 0) return fail(Errc::corrupt, absl::StrCat(path, " (missing)"));
    }
    return {};
  }
  TRY(SlotFile list, SlotFile::open(dir_, "list", read_only));
  const Bytes value = list.take_value();
  if (list.one_slot_damaged()) {
    if (was_clean && !salvage) return fail(Errc::corrupt, path);
    if (was_clean) salvage(Salvaged::repaired, absl::StrCat(path, ": one of its two copies"));
    list_is_behind_ = true;
  }
  Reader reader(value);
  const auto magic = reader.get<std::uint64_t>();
  next_id_ = reader.get<std::uint64_t>();
  while (reader.left() > 0) {
    auto snapshot = std::make_shared<StoredSnapshot>();
    snapshot->id = reader.get<SnapshotId>();
    snapshot->created = reader.get<WallTime>();
    snapshot->is_rest = reader.get<std::uint8_t>() == 0;
    snapshot->is_made = true;
    snapshot->name = reader.get_text();
    snapshot->dir = directory_of_snapshot(dir_, snapshot->id);
    chain_.push_back(std::move(snapshot));
  }
  if (!reader.finished() || magic != list_magic) return fail(Errc::corrupt, path);
  list_ = std::move(list);
  // Drop unneeded rests before reading them: a crash may have interrupted their removal.
  list_is_behind_ |= !take_unneeded().empty();
  return {};
}

Status SnapshotFiles::read_snapshots(bool was_clean, const Salvage& salvage) {
  for (std::size_t i = 0; i < chain_.size(); ++i) {
    StoredSnapshot& snapshot = *chain_[i];
    // Older snapshots depend on this one's data, but not on its registers.
    std::size_t first_lost = 0;
    Status read = read_kept(snapshot, was_clean);
    if (read && !snapshot.is_rest) {
      first_lost = i;
      read = read_registers(snapshot);
    }
    if (read) continue;
    if (!salvage || !is_damage(read.error())) return read;
    for (std::size_t lost = first_lost; lost <= i; ++lost) {
      if (std::exchange(chain_[lost]->is_rest, true)) continue;
      salvage(Salvaged::lost,
              absl::StrCat("snapshot ", chain_[lost]->name, ", ", read.error().what));
    }
    list_is_behind_ = true;
  }
  (void)take_unneeded();
  return {};
}

Status SnapshotFiles::write_decisions() {
  return list_is_behind_ ? write_list(encode_list()) : Status();
}

Status SnapshotFiles::tidy(bool was_clean) {
  remove_unlisted(dir_, chain_);
  const std::vector<Unneeded> parts = trim_rests();
  if (was_clean && !list_is_behind_) return {};
  for (const StoredSnapshotPointer& snapshot : chain_) TRY_STATUS(cut_off_unfinished(*snapshot));
  for (const Unneeded& unneeded : parts) give_back(unneeded);
  return {};
}

Status SnapshotFiles::write_both_slots() {
  if (!list_) return {};
  const Bytes list = encode_list();
  TRY_STATUS(write_list(list));
  return write_list(list);
}

StoredSnapshotPointer SnapshotFiles::find(SnapshotId id) const {
  for (const StoredSnapshotPointer& snapshot : chain_) {
    if (snapshot->id == id && snapshot->is_made && !snapshot->is_rest) return snapshot;
  }
  return nullptr;
}

// A rest keeps data only for older snapshots, and those do not need a range that they keep
// themselves. So the search continues through rests, up to the first real snapshot.
std::vector<Range> SnapshotFiles::gaps(Segment segment, Range range) const {
  std::vector<Range> left{range};
  for (auto it = chain_.rbegin(); it != chain_.rend() && !left.empty(); ++it) {
    std::vector<Range> next;
    for (const Range& part : left) {
      const std::vector<Range> missing = (*it)->gaps(segment, part);
      next.insert(next.end(), missing.begin(), missing.end());
    }
    left = std::move(next);
    if (!(*it)->is_rest) break;
  }
  return left;
}

std::vector<Range> SnapshotFiles::covered(Segment segment, Range range) const {
  return all_but(range, gaps(segment, range));
}

SnapshotFiles::Source SnapshotFiles::where(SnapshotId id, Segment segment,
                                           std::uint64_t offset) const {
  Source source;
  for (const StoredSnapshotPointer& snapshot : chain_) {
    if (snapshot->id < id) continue;
    const auto ranges = snapshot->kept.find(segment);
    if (ranges != snapshot->kept.end()) {
      const CowExtents::Found found = ranges->second.find(offset);
      source.end = std::min(source.end, found.end);
      if (found.is_kept) {
        if (found.place == CowExtents::unreadable) source.kind = Source::Kind::unreadable;
        source.is_beyond_file = found.place == CowExtents::zeros && found.end == no_end;
        if (!CowExtents::is_in_data_file(found.place)) return source;
        source.kind = Source::Kind::data;
        source.place = found.place;
        source.snapshot = snapshot;
        return source;
      }
    }
    if (snapshot->whole.contains(segment)) {
      source.kind = Source::Kind::whole;
      source.place = offset;
      source.snapshot = snapshot;
      return source;
    }
  }
  source.kind = Source::Kind::present;
  source.place = offset;
  return source;
}

absl::btree_set<Segment> SnapshotFiles::segments_since(SnapshotId id) const {
  absl::btree_set<Segment> found;
  for (const StoredSnapshotPointer& snapshot : chain_) {
    if (snapshot->id < id) continue;
    for (const auto& [segment, ranges] : snapshot->kept) {
      if (ranges.had_file()) found.insert(segment);
    }
    found.insert(snapshot->whole.begin(), snapshot->whole.end());
  }
  return found;
}

std::vector<StoredSnapshotPointer> SnapshotFiles::take_unneeded() {
  const auto first = std::find_if(chain_.begin(), chain_.end(),
                                  [](const auto& snapshot) { return !snapshot->is_rest; });
  std::vector<StoredSnapshotPointer> gone(chain_.begin(), first);
  chain_.erase(chain_.begin(), first);
  return gone;
}

std::vector<Unneeded> SnapshotFiles::trim_rests(const StoredSnapshotPointer& deleted) {
  std::vector<Unneeded> all;
  const auto first = deleted ? std::ranges::find(chain_, deleted) : chain_.begin();
  if (first == chain_.end()) return all;
  CHECK(!chain_.front()->is_rest);
  auto it = first;
  while ((*it)->is_rest) --it;
  RestWalk walk{*it, {}};
  while (++it != chain_.end()) {
    if (!(*it)->is_rest) {
      if (deleted) break;
      walk = {*it, {}};
      continue;
    }
    // The newest one remembers its ranges. Every change consults it first, and would otherwise have
    // to search the older ones too.
    Unneeded unneeded = trim_rest(walk, *it, /*forgets=*/*it != newest());
    if (it >= first) all.push_back(std::move(unneeded));
  }
  return all;
}

std::vector<StoredSnapshotPointer> SnapshotFiles::take_empty_rests() {
  std::vector<StoredSnapshotPointer> gone, left;
  for (const StoredSnapshotPointer& one : chain_) {
    const bool is_empty = one->is_rest && one->kept.empty() && one->whole.empty();
    (is_empty && one != newest() ? gone : left).push_back(one);
  }
  chain_ = std::move(left);
  return gone;
}

Bytes SnapshotFiles::encode_list(const StoredSnapshotPointer& added,
                                 const StoredSnapshotPointer& deleted) const {
  Writer writer;
  writer.put(list_magic);
  writer.put(next_id_);
  const auto put = [&](const StoredSnapshotPointer& snapshot) {
    const bool shows = snapshot->is_made && !snapshot->is_rest && snapshot != deleted;
    writer.put(snapshot->id);
    writer.put(snapshot->created);
    writer.put(static_cast<std::uint8_t>(shows));
    writer.put_text(snapshot->name);
  };
  for (const StoredSnapshotPointer& snapshot : chain_) put(snapshot);
  if (added) put(added);
  return writer.take();
}

bool SnapshotFiles::list_can_hold(const std::string& name) const {
  const auto added = std::make_shared<StoredSnapshot>();
  added->name = name;
  return encode_list(added).size() <= SlotFile::value_size_max;
}

Status SnapshotFiles::write_list(ByteView list) {
  if (list_) return list_->write(list);
  TRY(list_, SlotFile::create(dir_, "list", list, 1));
  return {};
}

}  // namespace plumeria::stores
