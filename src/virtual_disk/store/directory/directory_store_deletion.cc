// How DirectoryStore deletes snapshots (docs/design/snapshots.md, "Deleting").
//
// One write of the list deletes a snapshot. All that follows goes in bounded steps, between which
// snapshots can be made and the process can end. The oldest snapshot just has its files removed.
// Any other is a rest until it has been merged into its predecessor.
//
// Each step of a merge gives the predecessor bytes that it read from the rest before, and only then
// takes them from the rest. So a merge needs no record of its progress: after a power cut it begins
// again, and finds that the predecessor has those bytes.
//
// A page that cannot be read stays in its rest, because the error may pass. The merge moves all
// else, and so do those of later rests, except for what would hide that page from the predecessor.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "runtime/base/log/log.h"
#include "virtual_disk/disk/snapshot_name.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {
namespace {

// What one step does at most.
constexpr std::size_t records_per_step = 256, files_per_step = 64;
constexpr std::uint64_t copied_per_step = 4u << 20, freed_per_step = 64u << 20;  // bytes

// Returns the next extents from `at` on, with up to `bytes` of data, and moves `at` behind them.
std::vector<NowKept> next_extents(const StoredSnapshot& rest, Address& at, std::uint64_t bytes) {
  std::vector<NowKept> found;
  for (auto one = rest.kept.lower_bound(at.segment);
       one != rest.kept.end() && found.size() < records_per_step && bytes > 0;) {
    if (one->first != at.segment) at = {one->first, 0};
    CowExtents::Found here = one->second.find(at.offset);
    if (here.is_kept && CowExtents::is_in_data_file(here.place)) {
      here.end = std::min(here.end, at.offset + bytes);
      bytes -= here.end - at.offset;
    }
    if (here.is_kept) found.push_back({at.segment, {at.offset, here.end}, here.place});
    at.offset = here.end;
    if (here.end == no_end) ++one;
  }
  return found;
}

std::uint64_t place_of(const NowKept& extent, std::uint64_t offset) {
  const bool has_data = CowExtents::is_in_data_file(extent.place);
  return has_data ? extent.place + (offset - extent.range.from) : extent.place;
}

Result<SegmentFilePointer> open_data(const StoredSnapshot& snapshot) {
  auto data = std::make_shared<SegmentFile>();
  data->path = snapshot.data_path();
  TRY(data->file, os::open_file(data->path, O_RDONLY));
  TRY(data->length, os::length_of(data->path));
  return data;
}

// The rests that a merge could not empty, each with the segments of which it still has something.
using Leftovers = std::map<disk::SnapshotId, std::set<Segment>>;

}  // namespace

// One pass over a rest. The first pass only trims it: it frees what the predecessor has too, and so
// works on a full disk. The second pass moves all else to the predecessor, and unlists the rest.
class DirectoryStore::State::Merge {
 public:
  // Borrows `leftovers`, and adds the rest to them if it has to stay.
  Merge(State& state, StoredSnapshotPointer rest, Leftovers& leftovers)
      : state_(state), rest_(std::move(rest)), leftovers_(leftovers) {
    for (const StoredSnapshotPointer& one : state_.snapshots.chain()) {
      if (one->id <= older_->id || one->id >= rest_->id || !leftovers_.contains(one->id)) continue;
      between_.push_back(one);
      held_.insert_range(leftovers_[one->id]);
    }
  }

  // Returns early if the store is ending, or if another deletion has changed the predecessor.
  Task<Status> run() {
    for (bool goes_on = true; goes_on && !state_.is_ending;) {
      co_await yield_to(state_.executor);
      const Result<bool> stepped = co_await locked_step();
      co_await free_files();
      CO_TRY(goes_on, stepped);
    }
    co_return Status();
  }

 private:
  Task<Result<bool>> locked_step() {
    const Mutex::Guard locked = co_await state_.snapshots_mutex.lock();
    if (state_.snapshots.predecessor_of(rest_) != older_) co_return false;
    while (gets_copies() && state_.keeping) co_await state_.keep_ended.next();
    if (state_.broken) co_return fail(*state_.broken);
    CO_TRY_STATUS(state_.check_path());
    co_return co_await step();
  }

  // This takes long for large files, so it happens while a snapshot can be made.
  Task<void> free_files() {
    if (removed_.empty() && holes_.empty()) co_return;
    Task<bool> freeing = state_.pool.run([removed = removed_, holes = holes_] {
      for (const std::string& file : removed) (void)::unlink(file.c_str());
      for (const auto& [file, ranges] : holes) (void)punch_and_measure(file, ranges);
      return true;
    });
    removed_.clear();
    holes_.clear();
    (void)co_await freeing;
  }

  bool gets_copies() const { return older_ == state_.snapshots.newest(); }

  // The parts of the range that the predecessor reads from this rest, if that has them.
  std::vector<Range> gaps(Segment segment, Range range) const {
    std::vector<Range> found = older_->gaps(segment, range);
    for (const StoredSnapshotPointer& one : between_) {
      for (const Range& part : std::exchange(found, {}))
        found.append_range(one->gaps(segment, part));
    }
    return found;
  }

  void leave(Segment segment) {
    left_.insert(segment);
    held_.insert(segment);
  }

  // The order is that in which a reader looks, because what the predecessor gets hides whatever the
  // rest still has of that segment. Returns whether more is to be done.
  Task<Result<bool>> step() {
    const std::vector<NowKept> extents =
        next_extents(*rest_, next_extent_, moves_ ? copied_per_step : freed_per_step);
    if (!extents.empty()) {
      CO_TRY_STATUS(co_await merge_extents(extents));
      co_return true;
    }
    std::vector<Segment> files;
    for (auto one = rest_->whole.lower_bound(next_file_);
         one != rest_->whole.end() && files.size() < files_per_step; ++one) {
      if (!held_.contains(*one) || gaps(*one, {0, no_end}).empty() || !moves_) {
        files.push_back(*one);
      } else {
        leave(*one);
      }
    }
    const bool has_more_files = files.size() == files_per_step;
    if (!files.empty()) CO_TRY_STATUS(co_await merge_files(files));
    if (!moves_) {
      if (has_more_files) next_file_ = files.back();
      rest_->is_trimmed = !has_more_files;
      co_return has_more_files;
    }
    if (!files.empty()) co_return true;
    if (!std::exchange(is_flushed_, true)) {
      CO_TRY_STATUS(co_await state_.flush());
    } else if (next_run_ < no_end) {
      CO_TRY_STATUS(co_await merge_runs());
    } else if (!left_.empty()) {
      log_warning(
          absl::StrCat("pages of a deleted snapshot cannot be read, and stay on the disk "
                       "for older ones until the next deletion or start; check the disk: ",
                       rest_->dir));
      leftovers_[rest_->id] = left_;
      co_return false;
    } else {
      state_.snapshots.remove(rest_);
      std::vector<StoredSnapshotPointer> gone(1, rest_);
      CO_TRY_STATUS(co_await state_.unlist(std::move(gone)));
      co_return false;
    }
    co_return true;
  }

  Task<Status> merge_extents(const std::vector<NowKept>& extents) {
    if (moves_) CO_TRY_STATUS(co_await move_extents(extents));
    std::vector<Range> freed;
    for (const NowKept& extent : extents) {
      if (!CowExtents::is_in_data_file(extent.place)) continue;
      if (moves_ && !gaps(extent.segment, extent.range).empty()) leave(extent.segment);
      for (const Range& part : older_->covered(extent.segment, extent.range)) {
        freed.push_back({place_of(extent, part.from), place_of(extent, part.end)});
      }
    }
    if (freed.empty()) co_return Status();
    Task<std::uint64_t> freeing = state_.pool.run(
        [file = rest_->data_path(), freed] { return punch_and_measure(file, freed); });
    rest_->kept_bytes = co_await freeing;
    co_return Status();
  }

  Task<Status> move_extents(const std::vector<NowKept>& extents) {
    CO_TRY(const SegmentFilePointer data, open_data(*rest_));
    std::vector<ToKeep> needed;
    for (const NowKept& extent : extents) {
      if (tells_nothing(extent)) {
        rest_->kept.erase(extent.segment);  // So the segment's next change makes a new record.
        continue;
      }
      const bool is_beyond_file = extent.place == CowExtents::zeros && extent.range.end == no_end;
      for (const Range& part : gaps(extent.segment, extent.range)) {
        const bool is_lost =
            is_beyond_file && state_.has_large_format && shows_cut(extent.range.from, part);
        needed.push_back({extent.segment, part, data, 0,
                          is_lost ? CowExtents::unreadable : place_of(extent, part.from)});
      }
    }
    co_return co_await append(std::move(needed));
  }

  // Whether the extent says that a segment had no file, and a reader would find none without it.
  bool tells_nothing(const NowKept& extent) {
    if (extent.range != Range{0, no_end} || extent.place != CowExtents::zeros) return false;
    if (rest_->whole.contains(extent.segment)) return false;
    const SnapshotFiles::Source later =
        state_.snapshots.where(disk::SnapshotId{raw(rest_->id) + 1}, extent.segment, 0);
    if (later.kind != SnapshotFiles::Source::Kind::present) return later.is_absent();
    const Result<SegmentFilePointer> live = state_.find(extent.segment);
    return later.end == no_end && live && !*live;
  }

  // Files are renamed on this thread, so that a reader never gets a path that leads nowhere.
  Task<Status> merge_files(const std::vector<Segment>& segments) {
    std::vector<Segment> moved;
    Status status;
    for (const Segment segment : segments) {
      const std::string file = rest_->whole_path(segment);
      if (gaps(segment, {0, no_end}).empty()) {
        removed_.push_back(file);
      } else if (moves_) {
        status = state_.give_file_to(*older_, segment, file);
        if (!status) break;
        moved.push_back(segment);
      } else {
        std::vector<Range> covered = older_->covered(segment, {0, no_end});
        if (!covered.empty()) holes_.emplace_back(file, std::move(covered));
        continue;
      }
      rest_->forget_file(segment);
    }
    is_flushed_ = false;
    co_await state_.measure(older_, std::move(moved));
    co_return status;
  }

  Task<Status> merge_runs() {
    std::vector<ToKeep> needed;
    const auto add = [&needed](Range run) {
      if (run.from < run.end) needed.push_back({Segment{}, run, nullptr, 0, CowExtents::absent});
    };
    for (std::size_t i = 0; i < records_per_step && next_run_ < no_end; ++i) {
      const CowExtents::Found run = rest_->absent.find(next_run_);
      const std::uint64_t first = std::exchange(next_run_, run.end);
      if (!run.is_kept) continue;
      for (Range part : older_->absent.gaps(first, run.end)) {
        for (const Segment held : held_) {
          if (raw(held) < part.from || raw(held) >= part.end) continue;
          add({std::exchange(part.from, raw(held) + 1), raw(held)});
        }
        add(part);
      }
    }
    return append(std::move(needed));
  }

  // A snapshot's files take one round at a time, and the newest one's also take those of writers.
  Task<Status> append(std::vector<ToKeep> round) {
    const bool excludes_writers = gets_copies();
    if (excludes_writers) CHECK(!std::exchange(state_.keeping, true));
    const Status kept = co_await state_.keep_in(older_, std::move(round), UnreadablePages::skip);
    if (excludes_writers) {
      state_.keeping = false;
      state_.keep_ended.notify_all();
    }
    co_return kept;
  }

  State& state_;
  const StoredSnapshotPointer rest_;
  const StoredSnapshotPointer older_ = state_.snapshots.predecessor_of(rest_);
  const bool moves_ = rest_->is_trimmed;
  Leftovers& leftovers_;
  std::vector<StoredSnapshotPointer> between_;  // the leftovers that a reader asks before this rest
  // The segments of which this rest keeps something, and those of which it or `between_` do.
  std::set<Segment> left_, held_;
  Address next_extent_;
  Segment next_file_{};
  std::uint64_t next_run_ = 0;
  // What the last step has left for free_files().
  std::vector<std::string> removed_;
  std::vector<std::pair<std::string, std::vector<Range>>> holes_;
  // Whether the moves of files are durable, and so are the removals that tells_nothing() has seen.
  bool is_flushed_ = false;
};

Task<Status> DirectoryStore::delete_snapshot(disk::SnapshotId id, LeaseNumber lease) {
  State& state = *state_;
  // A scrub reads only its snapshot, which does not include the control files. So they are checked
  // when the scrub deletes its snapshot. Doing so at the snapshot's creation would keep writers
  // waiting.
  if (const StoredSnapshotPointer named = state.snapshots.find(id);
      named && disk::series_of(named->name) == disk::scrub_series) {
    const Status mended = co_await state.rewrite_damaged_control_files(lease);
    if (!mended)
      log_error("the store's control files were not checked: " + mended.error().message());
  }
  CO_TRY_STATUS(state.may_change(lease));
  {
    const State::UnderWay guard(state, lease);
    const Mutex::Guard locked = co_await state.snapshots_mutex.lock();
    CO_TRY_STATUS(state.check_path());
    const StoredSnapshotPointer snapshot = state.snapshots.find(id);
    if (!snapshot) co_return fail(state.no_snapshot(id));
    // Write the list first. While a crash could bring the snapshot back, copying for it must go on.
    Bytes list = state.snapshots.encode_list({}, snapshot);
    CO_TRY_STATUS(co_await state.write_snapshot_list(std::move(list)));
    co_await state.quiesce();
    snapshot->is_rest = true;
    std::vector<StoredSnapshotPointer> gone = state.snapshots.take_unneeded();
    state.resume_changes();
    if (!gone.empty()) CO_TRY_STATUS(co_await state.unlist(std::move(gone)));
  }
  co_return co_await state.finish_deletions();
}

Task<Status> DirectoryStore::State::unlist(std::vector<StoredSnapshotPointer> gone) {
  Bytes list = snapshots.encode_list();
  CO_TRY_STATUS(co_await write_snapshot_list(std::move(list)));
  unlisted.insert(unlisted.end(), gone.begin(), gone.end());
  co_return Status();
}

Task<Status> DirectoryStore::State::finish_deletions() {
  const Mutex::Guard alone = co_await deletions_mutex.lock();
  Leftovers leftovers;
  const auto is_due = [&](auto& one) { return one->is_rest && !leftovers.contains(one->id); };
  while (!is_ending) {
    if (broken) co_return fail(*broken);
    if (!unlisted.empty()) {
      const auto removal = std::make_shared<SnapshotRemoval>(std::move(unlisted.back()));
      unlisted.pop_back();
      for (bool goes_on = true; goes_on && !is_ending && !broken;) {
        CO_TRY_STATUS(check_path());
        Task<bool> removing = pool.run([removal] { return removal->step(files_per_step); });
        goes_on = co_await removing;
      }
      bytes_changed += change_counted_max;
      continue;
    }
    // Rests are moved from the oldest on, so only leftovers precede each by then.
    const std::vector<StoredSnapshotPointer>& chain = snapshots.chain();
    auto rest =
        std::ranges::find_if(chain, [](auto& one) { return one->is_rest && !one->is_trimmed; });
    if (rest == chain.end()) rest = std::ranges::find_if(chain, is_due);
    if (rest == chain.end()) break;
    Merge merge(*this, *rest, leftovers);
    const Status merged = co_await merge.run();
    if (merged) continue;
    // The snapshot is deleted all the same, and the older ones go on reading from its rest.
    log_warning(absl::StrCat("a deleted snapshot stays on the disk until the next deletion: ",
                             merged.error().message()));
    if (broken) co_return fail(*broken);
    break;
  }
  co_return Status();
}

Task<void> DirectoryStore::State::finish_deletions_in_background() {
  {
    const Mutex::Guard alone = co_await deletions_mutex.lock();
    co_await measure_all();
  }
  (void)co_await finish_deletions();  // A broken store has logged its error.
}

}  // namespace plumeria::stores
