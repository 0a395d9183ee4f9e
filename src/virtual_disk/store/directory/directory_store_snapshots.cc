// What DirectoryStore does for snapshots.
#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/snapshot_name.h"
#include "virtual_disk/disk/space.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {
namespace {

// The most bytes that one round copies to a snapshot.
constexpr std::uint64_t kept_at_once_max = 32u << 20;
constexpr std::uint64_t discard_step = 4u << 20;
// A sequential writer is likely to continue, so up to this many bytes are copied ahead of it.
constexpr std::uint64_t keep_ahead_max = 1u << 20;
constexpr std::uint64_t new_segments_ahead = 64;
// A listing opens so many files before it lets other requests run.
constexpr std::size_t files_per_turn = 32;

// For a store that cannot record runs of absent segments. Data segments are allocated in ascending
// order. So when one is new, the same sync records that the following ones were empty too. Errors
// are ignored here: a write to that segment meets them again.
void add_next_new_segments(SegmentFiles& files, std::vector<std::pair<Segment, Range>>& wanted) {
  const auto is_new = [&files](Segment segment) {
    if (directory_of(segment) == regions_directory || is_stand_in(segment)) return false;
    const Result<SegmentFilePointer> file = files.find(segment);
    return file && !*file;
  };
  const Segment last = wanted.back().first;
  if (!is_new(last)) return;
  for (std::uint64_t i = 1; i < new_segments_ahead && is_new(Segment{raw(last) + i}); ++i) {
    wanted.emplace_back(Segment{raw(last) + i}, Range{0, no_end});
  }
}

}  // namespace

// Logs and metadata may have to be copied in full before they can be overwritten.
std::uint64_t DirectoryStore::State::snapshot_reserve() const {
  const auto regions = os::space_in(segment_directory(path, regions_directory));
  return std::min(regions.value_or(disk::snapshot_reserve_max), disk::snapshot_reserve_max);
}

Task<Status> DirectoryStore::State::keep(Segment segment, Range range) {
  // A shared round may fail because of another caller's range, or one that is copied ahead. This
  // range is then retried on its own.
  bool is_retry = false;
  while (snapshots.needs(segment, range)) {
    if (!is_retry) to_keep.emplace_back(segment, range);
    if (keeping) {
      co_await keep_ended.next();
      continue;
    }
    keeping = true;
    std::vector<std::pair<Segment, Range>> wanted{{segment, range}};
    if (!is_retry) wanted = std::exchange(to_keep, {});
    const Status kept = co_await keep_round(std::move(wanted), /*looks_ahead=*/!is_retry);
    keeping = false;
    // A range that this round has covered would otherwise be copied for the next snapshot.
    std::erase_if(to_keep,
                  [this](const auto& one) { return !snapshots.needs(one.first, one.second); });
    keep_ended.notify_all();
    if (!kept && (broken || std::exchange(is_retry, true))) co_return kept;
  }
  if (broken) co_return fail(*broken);
  co_return Status();
}

Task<Status> DirectoryStore::State::keep_end(Segment segment) {
  CO_TRY(const SegmentFilePointer file, find(segment));
  const std::uint64_t page_end =
      file ? (file->length + os::host_block - 1) / os::host_block * os::host_block : 0;
  co_return co_await keep(segment, {page_end, no_end});
}

// Returns the offset up to which to copy: beyond the range if the segment is written sequentially.
std::uint64_t DirectoryStore::State::look_ahead(Segment segment, Range range) {
  constexpr std::size_t remembered_max = 1000;
  if (ahead.size() > remembered_max) ahead.clear();
  Ahead& last = ahead[segment];
  const bool follows = last.end != 0 && last.end / os::host_block == range.from / os::host_block;
  last.window =
      follows ? std::clamp<std::uint64_t>(2 * last.window, 4 * os::host_block, keep_ahead_max) : 0;
  const std::uint64_t end = range.end > no_end - last.window ? no_end : range.end + last.window;
  last.end = end;
  return end;
}

Task<Status> DirectoryStore::State::keep_round(std::vector<std::pair<Segment, Range>> wanted,
                                               bool looks_ahead) {
  // The round may record that a segment has no file. A power cut must not then undo the move of
  // that file to the previous snapshot, which the new one's flush has not covered yet.
  if (!snapshots.newest()->is_made && !dirty_heirs.empty()) {
    const Status synced = co_await heir_syncs.sync();
    if (!synced) co_return break_down(synced.error());
  }
  bool records_runs = has_large_format;
  if (records_runs) {
    const Status loaded = co_await index.load();
    records_runs = loaded.has_value();
  }
  CO_TRY_STATUS(check_path());
  const StoredSnapshotPointer to = snapshots.newest();
  if (looks_ahead && !records_runs) add_next_new_segments(files, wanted);
  std::vector<ToKeep> round;
  std::uint64_t bytes = 0;
  std::map<Segment, CowExtents> planned;
  CowExtents planned_runs;
  for (const auto& [segment, range] : wanted) {
    CO_TRY(const SegmentFilePointer file, files.find(segment));
    const std::uint64_t length = file ? file->length : 0;
    const Range run =
        records_runs && !file ? snapshots.absent_around(segment, index.candidates()) : Range{};
    for (const Range& gap : to->absent.gaps(run.from, run.end)) {
      for (const Range& part : planned_runs.gaps(gap.from, gap.end)) {
        planned_runs.insert(part, CowExtents::absent);
        round.push_back({Segment{}, part, nullptr, 0, CowExtents::absent});
      }
    }
    if (run.from < run.end) continue;
    Range whole{range.from / os::host_block * os::host_block,
                range.end > no_end - os::host_block ? no_end : range.end};
    if (whole.end < no_end)
      whole.end = (whole.end + os::host_block - 1) / os::host_block * os::host_block;
    if (looks_ahead && whole.end < length) whole.end = look_ahead(segment, whole);
    // The file has no data beyond its end, so one extent can cover the remainder of the segment.
    if (whole.end >= length) whole.end = no_end;
    if (whole.from > length)
      whole.from = (length + os::host_block - 1) / os::host_block * os::host_block;
    for (const Range& gap : snapshots.gaps(segment, whole)) {
      for (Range part : planned[segment].gaps(gap.from, gap.end)) {
        const std::uint64_t stored = std::clamp(length, part.from, part.end) - part.from;
        if (bytes + stored > kept_at_once_max) {
          if (bytes >= kept_at_once_max) break;
          part.end = part.from + (kept_at_once_max - bytes) / os::host_block * os::host_block;
          if (part.from >= part.end) break;
        }
        bytes += std::min(stored, part.end - part.from);
        planned[segment].insert(part, CowExtents::zeros);
        round.push_back({segment, part, file, length});
      }
    }
  }
  // Recording a live page as unreadable is final, so that is done only in a retry. A retry does not
  // look ahead, and so copies only pages that are really about to change.
  const UnreadablePages pages = looks_ahead ? UnreadablePages::fail : UnreadablePages::record;
  co_return co_await keep_in(to, std::move(round), pages);
}

Task<Status> DirectoryStore::State::keep_in(StoredSnapshotPointer to, std::vector<ToKeep> round,
                                            UnreadablePages pages) {
  if (round.empty()) co_return Status();
  const auto copy = [this, to, &round](UnreadablePages unreadable) {
    return pool.run([to, round, unreadable] { return copy_away(*to, round, unreadable); });
  };
  Result<std::vector<NowKept>> done = co_await copy(UnreadablePages::fail);
  if (!done && done.error().code == Errc::corrupt && pages != UnreadablePages::fail) {
    CO_TRY_STATUS(co_await set_format(store_format_unreadable));
    done = co_await copy(pages);
  }
  if (!done && done.error().code == Errc::io) co_return break_down(done.error());
  if (!done && done.error().code == Errc::corrupt) co_return fail(Errc::io, done.error().what);
  if (!done) co_return fail(done.error());
  const std::uint64_t bytes_before = to->kept_bytes;
  for (const NowKept& one : *done) to->add(one);
  bytes_changed += to->kept_bytes - bytes_before;
  co_return Status();
}

// Copying a step takes as much space as discarding it frees. So a discard needs little more than
// one step of free space, however full the disk is. Holes stay holes and need no copy.
Task<Result<std::uint64_t>> DirectoryStore::State::keep_and_discard_some(Segment segment,
                                                                         Range range,
                                                                         LeaseNumber lease) {
  const Mutex::Guard locked = co_await discard_mutex.lock();
  // Thousands of consecutive steps might otherwise run without ever suspending.
  co_await yield_to(executor);
  for (;;) {
    co_await until_no_snapshot_waits();
    CO_TRY_STATUS(may_change(lease));
    CO_TRY(const SegmentFilePointer file, files.find(segment));
    if (!file) co_return range.end;
    // No snapshot may come or go between the seek and the punch.
    std::optional<ChangeInPool> changing(std::in_place, *this);
    Task<Result<std::uint64_t>> seeking = seekers.run([file, range]() -> Result<std::uint64_t> {
      const off_t found = ::lseek(file->file.get(), static_cast<off_t>(range.from), SEEK_DATA);
      if (found < 0 && errno != ENXIO) return fail(os::host_error(errno, "seek", file->path));
      return found < 0 ? range.end : std::min(static_cast<std::uint64_t>(found), range.end);
    });
    CO_TRY(const std::uint64_t data, co_await seeking);
    CO_TRY(const SegmentFilePointer live, files.find(segment));
    if (live != file) continue;  // It may belong to a snapshot now.
    const Range step{data,
                     std::min(range.end, data / os::host_block * os::host_block + discard_step)};
    if (step.from < step.end && snapshots.needs(segment, step)) {
      changing.reset();
      CO_TRY_STATUS(co_await keep(segment, step));
      continue;
    }
    CO_TRY_STATUS(co_await free_range(file, {range.from, step.end}));
    co_return step.end;
  }
}

// A segment that is discarded as a whole goes to the snapshot that needs it, as a file.
Task<Status> DirectoryStore::State::move_to_snapshot(Segment segment) {
  // Let a round that may be copying from this file finish first.
  while (keeping) co_await keep_ended.next();
  CO_TRY_STATUS(check_path());
  if (!snapshots.needs(segment, {0, no_end})) {
    CO_TRY_STATUS(files.unlink(segment));
    file_gone(segment);
    co_return Status();
  }
  const StoredSnapshotPointer heir = snapshots.heir_of(segment);
  CO_TRY(const SegmentFilePointer file, files.find(segment));
  if (!file) co_return Status();
  CO_TRY_STATUS(give_file_to(*heir, segment, file->path));
  files.forget(segment);
  moved_from[directory_of(segment)] = segments_version;
  // A snapshot that is being made still needs the file's data to be flushed.
  if (!heir->is_made && dirty_files.contains(segment)) too_many_dirty = true;
  file_gone(segment);
  std::vector<Segment> moved(1, segment);
  co_await measure(heir, std::move(moved));
  co_return Status();
}

Status DirectoryStore::State::give_file_to(StoredSnapshot& heir, Segment segment,
                                           const std::string& from) {
  // A subdirectory must not take one of the inodes that are kept back.
  TRY(const disk::Usage left, usage());
  const bool may_spread = has_large_format && (!left.inodes || left.inodes->available > 0);
  TRY(const std::vector<std::string> changed, heir.take_file(segment, from, may_spread));
  for (const std::string& dir : changed) dirty_heirs[dir] = ++segments_version;
  return {};
}

Task<void> DirectoryStore::State::measure(StoredSnapshotPointer snapshot,
                                          std::vector<Segment> segments) {
  if (segments.empty()) co_return;
  std::vector<std::pair<std::string, std::vector<Range>>> holes;
  for (const Segment segment : segments) {
    const auto extents = snapshot->kept.find(segment);
    const bool has_holes = extents != snapshot->kept.end() && !options.read_only;
    holes.emplace_back(snapshot->whole_path(segment),
                       has_holes ? extents->second.covered(0, no_end) : std::vector<Range>());
  }
  Task<std::vector<std::uint64_t>> measuring = pool.run([holes = std::move(holes)] {
    std::vector<std::uint64_t> sizes;
    for (const auto& [file, ranges] : holes) sizes.push_back(punch_and_measure(file, ranges));
    return sizes;
  });
  const std::vector<std::uint64_t> sizes = co_await measuring;
  for (std::size_t i = 0; i < segments.size(); ++i) {
    if (snapshot->unmeasured.erase(segments[i]) > 0) snapshot->whole_bytes += sizes[i];
  }
}

Task<void> DirectoryStore::State::measure_all() {
  constexpr std::size_t files_per_job = 256;
  const std::vector<StoredSnapshotPointer> all = snapshots.chain();
  for (const StoredSnapshotPointer& snapshot : all) {
    const absl::btree_set<Segment>& left = snapshot->unmeasured;
    while (!left.empty() && !is_ending && !broken) {
      std::vector<Segment> some;
      std::copy_n(left.begin(), std::min(left.size(), files_per_job), std::back_inserter(some));
      co_await measure(snapshot, std::move(some));
    }
  }
}

// After an error the disk may hold the old list or the new one. The store breaks, so that nothing
// changes until the list has been read again.
Task<Status> DirectoryStore::State::write_snapshot_list(Bytes encoded) {
  if (broken) co_return fail(*broken);
  const auto list = std::make_shared<const Bytes>(std::move(encoded));
  Task<Status> writing =
      run_and_count([files = &snapshots, list] { return files->write_list(*list); });
  const Status written = co_await writing;
  co_return written ? written : break_down(written.error());
}

Task<Result<disk::SnapshotId>> DirectoryStore::create_snapshot(std::string name, WallTime created,
                                                               LeaseNumber lease) {
  State& state = *state_;
  CO_TRY_STATUS(disk::check_snapshot_name(name));
  CO_TRY_STATUS(state.may_change(lease));
  const State::UnderWay guard(state, lease);
  const Mutex::Guard locked = co_await state.snapshots_mutex.lock();
  CO_TRY_STATUS(state.check_path());
  for (const StoredSnapshotPointer& other : state.snapshots.chain()) {
    if (!other->is_rest && other->name == name) {
      co_return fail(Errc::exist, absl::StrCat("snapshot ", name));
    }
  }
  if (!state.snapshots.list_can_hold(name)) {
    co_return fail(
        Errc::no_space,
        absl::StrCat("the list of snapshots of ", state.path,
                     " is full, counting deleted ones that older ones need; delete the oldest"));
  }
  // Require the reserve. Without space for copies of what they overwrite, the logs could not be
  // written any more.
  struct statvfs space{};
  if (::statvfs(state.path.c_str(), &space) != 0) {
    co_return fail(os::host_error(errno, "statvfs", state.path));
  }
  const std::uint64_t needed = state.snapshot_reserve();
  if (static_cast<std::uint64_t>(space.f_bavail) * space.f_frsize < needed) {
    co_return fail(Errc::no_space,
                   absl::StrCat("a snapshot of ", state.path, " needs ", (needed >> 20) + 1,
                                " MiB of its disk to begin with"));
  }
  CO_TRY_STATUS(co_await state.set_format(store_format_large));
  state.has_large_format = true;
  CO_TRY_STATUS(co_await state.make_snapshot(std::move(name), created));
  co_return state.snapshots.newest()->id;
}

// Data are copied for a snapshot from the moment it is in the chain. The list on disk shows it as a
// rest until everything is durable. So a crash leaves no visible snapshot, but preserves the copies
// that older snapshots may need by then.
Task<Status> DirectoryStore::State::make_snapshot(std::string name, WallTime created) {
  Registers registers;
  {
    const Mutex::Guard locked = co_await registers_mutex.lock();
    for (const auto& [register_name, stored] : directory.registers) {
      registers.emplace(register_name, stored.content);
    }
  }
  Task<Result<StoredSnapshotPointer>> making =
      pool.run([store = path, id = snapshots.take_id(), name, created, registers] {
        return make_snapshot_files(store, id, name, created, registers);
      });
  CO_TRY(const StoredSnapshotPointer made, co_await making);
  // List it first: the next open() removes an unlisted snapshot with all the copies in it.
  Bytes with_a_rest = snapshots.encode_list(made);
  CO_TRY_STATUS(co_await write_snapshot_list(std::move(with_a_rest)));
  // A round that is in progress copies into the previous snapshot, so wait for it.
  co_await quiesce();
  snapshots.add(made);
  resume_changes();
  const Status flushed = co_await flush();
  if (!flushed) co_return flushed;  // The store has broken down, and the next open finds a rest.
  made->is_made = true;
  pool.submit([all = snapshots.take_unsaved_space()] { std::ranges::for_each(all, save_space); },
              {});
  Bytes whole = snapshots.encode_list();
  co_return co_await write_snapshot_list(std::move(whole));
}

Task<Result<std::vector<disk::Snapshot>>> DirectoryStore::list_snapshots() {
  State& state = *state_;
  if (!state.has_resumed_deletions) co_await state.measure_all();
  std::vector<disk::Snapshot> all;
  for (const StoredSnapshotPointer& one : state.snapshots.chain()) {
    if (!one->is_made) continue;
    // A block holds its registers. What is left of a deleted snapshot counts for the one before it.
    if (!one->is_rest) all.push_back({one->id, one->name, one->created, os::host_block});
    all.back().bytes += one->kept_bytes + one->whole_bytes;
  }
  co_return all;
}

Result<std::vector<DirectoryStore::State::Part>> DirectoryStore::State::parts_of(
    disk::SnapshotId id, Address from, std::uint64_t length) {
  using Kind = SnapshotFiles::Source::Kind;
  if (!snapshots.find(id)) return fail(no_snapshot(id));
  std::vector<Part> parts;
  const std::uint64_t end = end_of(from, length);
  for (std::uint64_t at = from.offset; at < end;) {
    Part part;
    part.source = snapshots.where(id, from.segment, at);
    part.at = at - from.offset;
    part.length = std::min(part.source.end, end) - at;
    if (part.source.kind == Kind::unreadable) {
      return fail_because(
          Errc::io, absl::StrCat(segment_path(path, from.segment), " could not be read at ", at,
                                 " when it was copied for a snapshot"));
    }
    if (part.source.kind == Kind::present) {
      TRY(part.present, find(from.segment));
    }
    at += part.length;
    if (part.source.kind == Kind::zeros) continue;
    if (part.source.kind == Kind::present && !part.present) continue;
    parts.push_back(std::move(part));
  }
  return parts;
}

Task<Result<Bytes>> DirectoryStore::read_snapshot(disk::SnapshotId id, Address from,
                                                  std::uint64_t length) {
  CHECK(length > 0 && length <= disk::transfer_max);
  CO_TRY(const OverflowFiles overflow, state_->overflow_files_of(id));
  if (end_of(from, length) > overflow.reach() && overflow.has(from.segment)) {
    const State::Runs runs = overflow.runs(from, end_of(from, length));
    co_return co_await State::read_runs(*this, id, runs, from.offset, length);
  }
  for (;;) {
    CO_TRY(std::vector<State::Part> parts, state_->parts_of(id, from, length));
    if (parts.empty()) co_return Bytes(length);
    const std::vector<State::Part> before = parts;
    Bytes buffer = parts.front().length == length ? uncleared_buffer(length) : Bytes(length);
    auto read_parts = [bytes = std::move(buffer),
                       parts = std::move(parts)]() mutable -> Result<Bytes> {
      using Kind = SnapshotFiles::Source::Kind;
      for (const State::Part& part : parts) {
        const MutableByteView into = MutableByteView(bytes).subspan(part.at, part.length);
        const SnapshotFiles::Source& source = part.source;
        if (source.kind == Kind::present) {
          TRY_STATUS(os::read_at(part.present->file.get(), part.present->path, source.place, into));
        } else {
          TRY(const os::FileDescriptor file, os::open_file(source.path, O_RDONLY));
          TRY_STATUS(os::read_at(file.get(), source.path, source.place, into));
        }
      }
      return std::move(bytes);
    };
    Task<Result<Bytes>> reading = state_->readers.run(std::move(read_parts));
    Result<Bytes> bytes = co_await reading;
    // Live data may have been copied and overwritten during the read. If so, read again.
    CO_TRY(const std::vector<State::Part> after, state_->parts_of(id, from, length));
    if (after == before) co_return bytes;
  }
}

Task<Result<std::optional<Extent>>> DirectoryStore::next_snapshot_extent(disk::SnapshotId id,
                                                                         Segment segment,
                                                                         std::uint64_t from) {
  using Kind = SnapshotFiles::Source::Kind;
  State& state = *state_;
  std::optional<Extent> extent;
  for (std::uint64_t at = from; at < disk::segment_limit;) {
    if (!state.snapshots.find(id)) co_return fail(state.no_snapshot(id));
    const SnapshotFiles::Source source = state.snapshots.where(id, segment, at);
    std::uint64_t end = std::min(source.end, disk::segment_limit);
    if (source.kind == Kind::data || source.kind == Kind::unreadable) {
      extent = Extent{at, end - at};
      break;
    }
    if (source.kind != Kind::zeros) {
      SegmentFilePointer present;
      if (source.kind == Kind::present) {
        CO_TRY(present, state.find(segment));
      }
      Task<Result<std::optional<Extent>>> seeking =
          state.seekers.run([source, present, at]() -> Result<std::optional<Extent>> {
            if (present) return seek_data(present->file.get(), present->path, at);
            if (source.kind != Kind::whole) return std::nullopt;
            TRY(const os::FileDescriptor whole, os::open_file(source.path, O_RDONLY));
            return seek_data(whole.get(), source.path, at);
          });
      const Result<std::optional<Extent>> sought = co_await seeking;
      // Data may have been copied and discarded meanwhile. The answer holds for what has stayed.
      if (!state.snapshots.find(id)) co_return fail(state.no_snapshot(id));
      const SnapshotFiles::Source after = state.snapshots.where(id, segment, at);
      if (after.kind != source.kind || after.path != source.path) continue;
      end = std::min(end, after.end);
      CO_TRY(const std::optional<Extent> data, sought);
      if (data && data->offset < end) {
        extent = Extent{data->offset, std::min(data->length, end - data->offset)};
        break;
      }
    }
    at = end;
  }
  if (extent) co_return extent;
  CO_TRY(const OverflowFiles overflow, state.overflow_files_of(id));
  const State::Runs runs = overflow.overflow_runs({segment, from});
  co_return co_await State::first_extent(*this, id, runs);
}

Task<Result<std::vector<Segment>>> DirectoryStore::list_snapshot_segments(disk::SnapshotId id,
                                                                          Segment first,
                                                                          std::size_t limit) {
  State& state = *state_;
  CO_TRY(const OverflowFiles overflow, state.overflow_files_of(id));
  CO_TRY_STATUS(co_await state.index.load());
  std::vector<Segment> found;
  while (found.size() < limit) {
    const std::vector<Segment> next = overflow.visible(
        state.snapshots.segments_since(id, state.index.candidates(), first, files_per_turn), first,
        files_per_turn);
    for (auto it = next.begin(); it != next.end() && found.size() < limit; ++it) {
      const Result<std::optional<Extent>> sought = co_await next_snapshot_extent(id, *it, 0);
      if (!sought && sought.error().code == Errc::io) {
        found.push_back(*it);  // Its reader gets the error, and the other segments can be found.
        continue;
      }
      CO_TRY(const std::optional<Extent> extent, sought);
      // A file with only preallocated space counts too, or fsck would take it for missing.
      const SnapshotFiles::Source start = state.snapshots.where(id, *it, 0);
      bool had_file = !start.is_absent();
      if (!extent && start.kind == SnapshotFiles::Source::Kind::present) {
        CO_TRY(const SegmentFilePointer file, state.find(*it));
        had_file = file && file->length > 0;
      }
      if (extent || had_file) found.push_back(*it);
    }
    if (next.size() < files_per_turn || raw(next.back()) == no_end) break;
    first = Segment{raw(next.back()) + 1};
    co_await yield_to(state.executor);
  }
  // A snapshot that was deleted meanwhile may have taken segments along.
  if (!state.snapshots.find(id)) co_return fail(state.no_snapshot(id));
  co_return found;
}

Task<Result<disk::Register>> DirectoryStore::read_snapshot_register(disk::SnapshotId id,
                                                                    std::string name) {
  const StoredSnapshotPointer snapshot = state_->snapshots.find(id);
  if (!snapshot) co_return fail(state_->no_snapshot(id));
  const auto found = snapshot->registers.find(name);
  co_return found == snapshot->registers.end() ? disk::Register() : found->second;
}

}  // namespace plumeria::stores
