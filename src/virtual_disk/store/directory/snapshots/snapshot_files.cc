#include "virtual_disk/store/directory/snapshots/snapshot_files.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <filesystem>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "virtual_disk/store/directory/control_files.h"
#include "virtual_disk/store/directory/overflow_files.h"

namespace plumeria::stores {

using disk::Segment;
using disk::SnapshotId;

namespace {

constexpr std::uint64_t list_magic = 0x31535041'4e53504cu;  // "LPSNAPS1"

// A file of the snapshots that is missing is damage as well.
bool is_damage(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::no_entry;
}

Segment key_of(Segment segment) { return segment; }
Segment key_of(const std::pair<const Segment, CowExtents>& entry) { return entry.first; }

// Shortens `run` so that it ends at the neighbours that `segment` has among `taken`.
void stop_at_neighbours(const auto& taken, Segment segment, Range& run) {
  const auto next = taken.lower_bound(segment);
  if (next != taken.end()) run.end = std::min(run.end, raw(key_of(*next)));
  if (next != taken.begin()) run.from = std::max(run.from, raw(key_of(*std::prev(next))) + 1);
}

// Adds the segments of `more` from `first` on to `found`, which keeps the lowest `limit`.
void add_lowest(const auto& more, Segment first, std::size_t limit,
                absl::btree_set<Segment>& found) {
  for (auto at = more.lower_bound(first); at != more.end(); ++at) {
    const Segment segment = key_of(*at);
    if (found.size() == limit && segment >= *found.rbegin()) return;
    if (!is_stand_in(segment)) found.insert(segment);
    if (found.size() > limit) found.erase(std::prev(found.end()));
  }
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

Result<std::vector<StoredSnapshotPointer>> SnapshotFiles::tidy(bool was_clean) {
  absl::btree_set<SnapshotId> listed;
  for (const StoredSnapshotPointer& snapshot : chain_) {
    listed.insert(snapshot->id);
    if (!was_clean || list_is_behind_) TRY_STATUS(cut_off_unfinished(*snapshot));
  }
  std::vector<StoredSnapshotPointer> unlisted;
  for (const std::string& name : os::names_in(dir_).value_or(std::vector<std::string>())) {
    std::uint64_t number = 0;
    if (name.size() != 16 || !absl::SimpleHexAtoi(name, &number)) continue;
    if (listed.contains(SnapshotId{number})) continue;
    if (number < next_id_) {
      unlisted.push_back(std::make_shared<StoredSnapshot>());
      unlisted.back()->dir = absl::StrCat(dir_, "/", name);
    } else {  // A new snapshot will get this directory, so its removal cannot wait.
      std::error_code ignored;
      std::filesystem::remove_all(absl::StrCat(dir_, "/", name), ignored);
    }
  }
  return unlisted;
}

Status SnapshotFiles::write_both_slots() {
  if (!list_) return {};
  const Bytes list = encode_list();
  TRY_STATUS(write_list(list));
  return write_list(list);
}

StoredSnapshotPointer SnapshotFiles::find(SnapshotId id) const {
  const auto found = std::ranges::lower_bound(chain_, id, {}, &StoredSnapshot::id);
  if (found == chain_.end() || (*found)->id != id) return nullptr;
  return (*found)->is_made && !(*found)->is_rest ? *found : nullptr;
}

std::span<const StoredSnapshotPointer> SnapshotFiles::newest_and_later() const {
  CHECK(any() && !chain_.front()->is_rest);
  auto newest = std::prev(chain_.end());
  while ((*newest)->is_rest) --newest;
  return {newest, chain_.end()};
}

const StoredSnapshotPointer& SnapshotFiles::heir_of(Segment segment) const {
  auto heir = chain_.rbegin();
  while ((*heir)->is_rest && !(*heir)->kept.contains(segment)) ++heir;
  return *heir;
}

StoredSnapshotPointer SnapshotFiles::predecessor_of(const StoredSnapshotPointer& rest) const {
  auto at = std::ranges::lower_bound(chain_, rest->id, {}, &StoredSnapshot::id);
  if (at == chain_.end() || *at != rest) return nullptr;
  while ((*at)->is_rest) --at;
  return *at;
}

std::vector<Range> SnapshotFiles::gaps(Segment segment, Range range) const {
  std::vector<Range> left{range};
  if (!any()) return left;
  for (const StoredSnapshotPointer& snapshot : newest_and_later()) {
    std::vector<Range> next;
    for (const Range& part : left) {
      const std::vector<Range> missing = snapshot->gaps(segment, part);
      next.insert(next.end(), missing.begin(), missing.end());
    }
    left = std::move(next);
  }
  return left;
}

// The run must not hide what a later rest keeps. Nor may it cover a file that has moved into the
// newest snapshot, because a power cut may undo that move.
Range SnapshotFiles::absent_around(Segment segment, const absl::btree_set<Segment>& live) const {
  Range run{std::uint64_t{1} << 63, no_end - 1};
  stop_at_neighbours(live, segment, run);
  for (const StoredSnapshotPointer& snapshot : newest_and_later()) {
    stop_at_neighbours(snapshot->kept, segment, run);
    stop_at_neighbours(snapshot->whole, segment, run);
  }
  return run.from <= raw(segment) && raw(segment) < run.end ? run : Range{};
}

SnapshotFiles::Source SnapshotFiles::where(SnapshotId id, Segment segment,
                                           std::uint64_t offset) const {
  Source source;
  const auto first = std::ranges::lower_bound(chain_, id, {}, &StoredSnapshot::id);
  for (const StoredSnapshotPointer& snapshot : std::span(first, chain_.end())) {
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
        source.path = snapshot->data_path();
        return source;
      }
    }
    if (snapshot->whole.contains(segment)) {
      source.kind = Source::Kind::whole;
      source.place = offset;
      source.path = snapshot->whole_path(segment);
      return source;
    }
    if (snapshot->is_absent(segment)) {
      source.is_beyond_file = true;
      return source;
    }
  }
  source.kind = Source::Kind::present;
  source.place = offset;
  return source;
}

std::vector<Segment> SnapshotFiles::segments_since(SnapshotId id,
                                                   const absl::btree_set<Segment>& live,
                                                   Segment first, std::size_t limit) const {
  absl::btree_set<Segment> found;
  add_lowest(live, first, limit, found);
  for (const StoredSnapshotPointer& snapshot : chain_) {
    if (id == SnapshotId::none || snapshot->id < id) continue;
    add_lowest(snapshot->kept, first, limit, found);
    add_lowest(snapshot->whole, first, limit, found);
  }
  return {found.begin(), found.end()};
}

std::vector<StoredSnapshotPointer> SnapshotFiles::take_unneeded() {
  const auto first = std::find_if(chain_.begin(), chain_.end(),
                                  [](const auto& snapshot) { return !snapshot->is_rest; });
  std::vector<StoredSnapshotPointer> gone(chain_.begin(), first);
  chain_.erase(chain_.begin(), first);
  return gone;
}

std::vector<SavedSpace> SnapshotFiles::take_unsaved_space() {
  std::vector<SavedSpace> all;
  for (const StoredSnapshotPointer& one : chain_) {
    if (one->whole_saved == one->whole.size() || !one->unmeasured.empty()) continue;
    one->whole_saved = one->whole.size();
    all.push_back({one->dir, one->whole_saved, one->whole_bytes});
  }
  return all;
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
