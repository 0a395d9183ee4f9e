#include "os/snapshot_files.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <filesystem>

#include "base/number.h"
#include "os/store_directory.h"

namespace plumeria::os {

using disk::Segment;
using disk::SnapshotId;

namespace {

constexpr std::uint64_t list_magic = 0x31535041'4e53504cu;  // "LPSNAPS1"

// A file of the snapshots that is missing is damage as well.
bool is_damage(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::no_entry;
}

void remove_unlisted(const std::string& folder, const std::vector<KeptSnapshotPointer>& listed) {
  for (const std::string& name : names_in(folder).value_or(std::vector<std::string>())) {
    std::uint64_t number = 0;
    if (name.size() != 16 || !absl::SimpleHexAtoi(name, &number)) continue;
    const auto is_it = [&](const KeptSnapshotPointer& s) { return raw(s->id) == number; };
    if (std::any_of(listed.begin(), listed.end(), is_it)) continue;
    std::error_code ignored;
    std::filesystem::remove_all(absl::StrCat(folder, "/", name), ignored);
  }
}

}  // namespace

Result<SnapshotFiles> SnapshotFiles::open(std::string store, bool read_only, bool was_clean,
                                          const Salvage& salvage) {
  SnapshotFiles files;
  files.folder_ = std::move(store) + "/snapshots";
  Status read = files.read_list(read_only, was_clean, salvage);
  if (!read && salvage && is_damage(read.error())) {
    salvage(absl::StrCat("lost: all snapshots, ", read.error().what));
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
  const std::string path = folder_ + "/list";
  if (const auto length = length_of(path); !length) {
    if (length.error().code != Errc::no_entry) return fail(length.error());
    // The first one did not come about, unless something was kept for it.
    const auto names = names_in(folder_);
    if (!names) return is_damage(names.error()) ? Status() : fail(names.error());
    for (const std::string& name : *names) {
      const auto kept = length_of(absl::StrCat(folder_, "/", name, "/index"));
      if (!kept && kept.error().code == Errc::io) return fail(kept.error());
      if (kept.value_or(0) > 0) return fail(Errc::corrupt, absl::StrCat(path, " (missing)"));
    }
    return {};
  }
  TRY(SlotFile list, SlotFile::open(folder_, "list", read_only));
  const Bytes value = list.take_value();
  if (list.one_slot_damaged()) {
    if (was_clean && !salvage) return fail(Errc::corrupt, path);
    if (was_clean) salvage(absl::StrCat("repaired: ", path, ": one of its two copies"));
    list_is_behind_ = true;
  }
  Reader reader(value);
  const auto magic = reader.get<std::uint64_t>();
  next_id_ = reader.get<std::uint64_t>();
  while (reader.left() > 0) {
    auto snapshot = std::make_shared<KeptSnapshot>();
    snapshot->id = reader.get<SnapshotId>();
    snapshot->created = reader.get<WallTime>();
    snapshot->is_rest = reader.get<std::uint8_t>() == 0;
    snapshot->is_made = true;
    snapshot->name = reader.get_text();
    snapshot->folder = folder_of_snapshot(folder_, snapshot->id);
    chain_.push_back(std::move(snapshot));
  }
  if (!reader.finished() || magic != list_magic) return fail(Errc::corrupt, path);
  list_ = std::move(list);
  // Before they are read: a crash may have come in the middle of their removal.
  list_is_behind_ |= !take_unneeded().empty();
  return {};
}

Status SnapshotFiles::read_snapshots(bool was_clean, const Salvage& salvage) {
  for (std::size_t i = 0; i < chain_.size(); ++i) {
    KeptSnapshot& snapshot = *chain_[i];
    std::size_t first_lost = 0;  // Older ones read what it keeps, but have their own registers.
    Status read = read_kept(snapshot, was_clean);
    if (read && !snapshot.is_rest) {
      first_lost = i;
      read = read_registers(snapshot);
    }
    if (read) continue;
    if (!salvage || !is_damage(read.error())) return read;
    for (std::size_t lost = first_lost; lost <= i; ++lost) {
      if (std::exchange(chain_[lost]->is_rest, true)) continue;
      salvage(absl::StrCat("lost: snapshot ", chain_[lost]->name, ", ", read.error().what));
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
  remove_unlisted(folder_, chain_);
  if (was_clean && !list_is_behind_) return {};
  for (const KeptSnapshotPointer& snapshot : chain_) TRY_STATUS(cut_off_unfinished(*snapshot));
  for (const Unneeded& unneeded : unneeded_parts()) give_back(unneeded);
  return {};
}

Status SnapshotFiles::settle() {
  if (!list_) return {};
  const Bytes list = encode_list();
  TRY_STATUS(write_list(list));
  return write_list(list);
}

KeptSnapshotPointer SnapshotFiles::find(SnapshotId id) const {
  for (const KeptSnapshotPointer& snapshot : chain_) {
    if (snapshot->id == id && snapshot->is_made && !snapshot->is_rest) return snapshot;
  }
  return nullptr;
}

// What a rest keeps is for the older ones alone, and they need nothing that they have.
std::vector<Range> SnapshotFiles::gaps_before(std::size_t end, Segment segment, Range range) const {
  std::vector<Range> left{range};
  for (auto it = chain_.rend() - static_cast<std::ptrdiff_t>(end);
       it != chain_.rend() && !left.empty(); ++it) {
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

std::vector<Range> SnapshotFiles::covered_before(std::size_t end, Segment segment,
                                                 Range range) const {
  std::vector<Range> found;
  std::uint64_t at = range.from;
  for (const Range& gap : gaps_before(end, segment, range)) {
    if (at < gap.from) found.push_back({at, gap.from});
    at = gap.end;
  }
  if (at < range.end) found.push_back({at, range.end});
  return found;
}

SnapshotFiles::Source SnapshotFiles::where(SnapshotId id, Segment segment,
                                           std::uint64_t offset) const {
  Source source;
  for (const KeptSnapshotPointer& snapshot : chain_) {
    if (snapshot->id < id) continue;
    const auto ranges = snapshot->kept.find(segment);
    if (ranges != snapshot->kept.end()) {
      const KeptRanges::Found found = ranges->second.find(offset);
      source.end = std::min(source.end, found.end);
      if (found.is_kept) {
        if (found.place == KeptRanges::zeros) return source;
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
  for (const KeptSnapshotPointer& snapshot : chain_) {
    if (snapshot->id < id) continue;
    for (const auto& [segment, ranges] : snapshot->kept) {
      if (ranges.has_bytes()) found.insert(segment);
    }
    found.insert(snapshot->whole.begin(), snapshot->whole.end());
  }
  return found;
}

std::vector<KeptSnapshotPointer> SnapshotFiles::take_unneeded() {
  const auto first = std::find_if(chain_.begin(), chain_.end(),
                                  [](const auto& snapshot) { return !snapshot->is_rest; });
  std::vector<KeptSnapshotPointer> gone(chain_.begin(), first);
  chain_.erase(chain_.begin(), first);
  return gone;
}

std::vector<Unneeded> SnapshotFiles::unneeded_parts(const KeptSnapshotPointer& deleted) const {
  std::vector<Unneeded> all;
  const std::size_t first = deleted ? std::ranges::find(chain_, deleted) - chain_.begin() : 1;
  for (std::size_t i = first; i < chain_.size(); ++i) {
    if (!chain_[i]->is_rest && deleted) break;
    if (!chain_[i]->is_rest) continue;
    Unneeded unneeded;
    unneeded.rest = chain_[i];
    for (const auto& [segment, ranges] : chain_[i]->kept) {
      for (const auto& [range, place] : ranges.with_bytes()) {
        for (const Range& part : covered_before(i, segment, range)) {
          const std::uint64_t from = place + (part.from - range.from);
          unneeded.of_data.push_back({from, from + (part.end - part.from)});
        }
      }
    }
    for (const Segment segment : chain_[i]->whole) {
      const std::vector<Range> parts = covered_before(i, segment, {0, no_end});
      if (parts == std::vector<Range>{{0, no_end}}) {
        unneeded.whole.push_back(segment);
      } else {
        unneeded.parts_of_whole[segment] = parts;
      }
    }
    all.push_back(std::move(unneeded));
  }
  return all;
}

Bytes SnapshotFiles::encode_list(const KeptSnapshotPointer& added,
                                 const KeptSnapshotPointer& deleted) const {
  Writer writer;
  writer.put(list_magic);
  writer.put(next_id_);
  const auto put = [&](const KeptSnapshotPointer& snapshot) {
    const bool shows = snapshot->is_made && !snapshot->is_rest && snapshot != deleted;
    writer.put(snapshot->id);
    writer.put(snapshot->created);
    writer.put(static_cast<std::uint8_t>(shows));
    writer.put_text(snapshot->name);
  };
  for (const KeptSnapshotPointer& snapshot : chain_) put(snapshot);
  if (added) put(added);
  return writer.take();
}

Status SnapshotFiles::write_list(ByteView list) {
  if (list_) return list_->write(list);
  TRY(list_, SlotFile::create(folder_, "list", list, 1));
  return {};
}

}  // namespace plumeria::os
