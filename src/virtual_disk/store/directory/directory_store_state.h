// The state that the source files of DirectoryStore share. directory_store.h has the contract.
//
// To "keep" a range means to copy it into the newest snapshot before it changes.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/os/file/host_directory.h"
#include "virtual_disk/store/directory/ballast.h"
#include "virtual_disk/store/directory/control_files.h"
#include "virtual_disk/store/directory/directory_store.h"
#include "virtual_disk/store/directory/history_file.h"
#include "virtual_disk/store/directory/overflow_files.h"
#include "virtual_disk/store/directory/segment_files.h"
#include "virtual_disk/store/directory/segment_index.h"
#include "virtual_disk/store/directory/shared_syncs.h"
#include "virtual_disk/store/directory/snapshots/snapshot_files.h"

namespace plumeria::stores {

using disk::Address;
using disk::Extent;
using disk::LeaseNumber;
using disk::Segment;

// What one change adds to State::bytes_changed at most, and what one of unknown size adds.
constexpr std::uint64_t change_counted_max = std::uint64_t{1} << 36;

inline std::uint64_t end_of(Address from, std::uint64_t length) {
  return from.offset > no_end - length ? no_end : from.offset + length;
}

struct DirectoryStore::State {
  State(os::RealExecutor& e, os::ThreadPool& p, std::string store_path, Options o, ControlFiles d,
        SnapshotFiles s);

  // Checked before every change.
  Status may_change(LeaseNumber lease) {
    if (options.read_only) return fail(Errc::read_only, path);
    if (broken) return fail(*broken);
    return directory.admission.check(lease);
  }

  // Marks a change that has been handed to the pool. fence() waits for those of its lease.
  class UnderWay {
   public:
    UnderWay(State& state, LeaseNumber lease) : state_(state), lease_(lease) {
      ++state_.under_way[lease_];
    }
    ~UnderWay() {
      if (--state_.under_way[lease_] > 0) return;
      state_.under_way.erase(lease_);
      state_.change_ended.notify_all();
    }
    UnderWay(const UnderWay&) = delete;
    UnderWay& operator=(const UnderWay&) = delete;

   private:
    State& state_;
    const LeaseNumber lease_;
  };

  // Marks a change of segments that runs in the pool. It may only begin while no snapshot waits.
  class ChangeInPool {
   public:
    explicit ChangeInPool(State& state) : state_(state) { ++state_.changing_in_pool; }
    ~ChangeInPool() {
      if (--state_.changing_in_pool == 0) state_.pool_changed.notify_all();
    }
    ChangeInPool(const ChangeInPool&) = delete;
    ChangeInPool& operator=(const ChangeInPool&) = delete;

   private:
    State& state_;
  };
  Task<void> until_no_snapshot_waits() {
    while (snapshot_waits) co_await pool_changed.next();
  }
  // Waits until no copy to a snapshot and no change in the pool is in progress, and holds back new
  // changes. The caller must call resume_changes() before it awaits anything else.
  // Requires: snapshots_mutex.
  Task<void> quiesce() {
    snapshot_waits = true;
    while (keeping || changing_in_pool > 0) {
      co_await (keeping ? keep_ended : pool_changed).next();
    }
  }
  void resume_changes() {
    snapshot_waits = false;
    pool_changed.notify_all();
  }

  void mark_dirty(const SegmentFilePointer& file);
  void file_made(Segment segment) {
    dirty_directories[directory_of(segment)] = ++segments_version;
    index.made(segment);
  }
  void file_gone(Segment segment) {
    dirty_directories[directory_of(segment)] = ++segments_version;
    dirty_files.erase(segment);
    index.removed(segment);
  }

  void directory_is_durable(int dir, std::uint64_t version) {
    const auto found = dirty_directories.find(dir);
    if (found != dirty_directories.end() && found->second <= version)
      dirty_directories.erase(found);
  }
  void heirs_are_durable(std::uint64_t version) {
    const auto is_covered = [version](const auto& one) { return one.second <= version; };
    std::erase_if(dirty_heirs, is_covered);
    std::erase_if(moved_from, is_covered);
  }

  // Marks the store as broken. After a failed sync it is unknown which acknowledged data the host
  // has dropped.
  Status break_down(Error error);
  // Breaks down unless the store's path still leads to this store. To be called before a change
  // that goes by a file's name, which would otherwise damage a copy that was moved into its place.
  Status check_path();

  // Null means that the segment was never written. Fails if the store's directory has gone.
  Result<SegmentFilePointer> find(Segment segment);
  Result<SegmentFilePointer> find_or_make(Segment segment);
  // Errc::no_space if this data segment would take one of the host's inodes that are kept back.
  Status check_inode_for(Segment segment);

  // Fills the hole that `write` meets in the step at `step` with zeros, up to the step's end.
  // If another call is at that step, it only waits. The caller must then check everything again.
  Task<void> fill_ahead(SegmentFilePointer file, std::uint64_t step, Range write);
  // Punches a hole. Requires: no snapshot needs data of the range, and none waits.
  Task<Status> free_range(SegmentFilePointer file, Range range);

  // Runs `make_durable` in the pool and, if it succeeds, advances the history on the same thread.
  template <class Function>
  Task<std::invoke_result_t<Function&>> run_and_count(Function make_durable) {
    return pool.run([make_durable = std::move(make_durable), counter = history.get()] {
      auto result = make_durable();
      if (result) counter->advance();
      return result;
    });
  }

  Task<Status> flush();
  Task<Status> sync_dirty();
  Task<Status> sync_segments(std::vector<Segment> segments);
  Task<Status> sync_file(Segment segment);
  Task<Status> sync_segment_directory(int dir);
  Task<Status> sync_heirs();
  Task<Status> persist_fences();
  Task<Status> set_format(std::uint32_t format);
  // Writes anew the control files that have been damaged since the store was opened. Nothing reads
  // them until the next open(), which would fail. By then their contents would be lost, because
  // only this process still has them in memory.
  Task<Status> rewrite_damaged_control_files(LeaseNumber lease);

  // Copies what snapshots need of the range, before it is changed. A new snapshot may appear before
  // the caller resumes, so the caller must check again.
  Task<Status> keep(Segment segment, Range range);
  // Records that the segment had no data beyond its end. Otherwise space that is allocated there
  // later would move to a snapshot along with the file.
  Task<Status> keep_end(Segment segment);
  Task<Status> keep_round(std::vector<std::pair<Segment, Range>> wanted, bool looks_ahead);
  std::uint64_t look_ahead(Segment segment, Range range);
  // Copies a round into the snapshot. It first tries with UnreadablePages::fail.
  Task<Status> keep_in(StoredSnapshotPointer to, std::vector<ToKeep> round, UnreadablePages pages);
  // Keeps and discards the first part of the range. Returns the offset at which that part ends.
  Task<Result<std::uint64_t>> keep_and_discard_some(Segment segment, Range range,
                                                    LeaseNumber lease);
  Task<Status> move_to_snapshot(Segment segment);
  Task<Status> write_snapshot_list(Bytes list);
  // Renames the host file `from` to be the snapshot's file of the segment. The next flush makes
  // that durable. The caller then calls measure().
  Status give_file_to(StoredSnapshot& heir, Segment segment, const std::string& from);
  // Frees what the snapshot's extents cover of these files of its own, and counts their space.
  Task<void> measure(StoredSnapshotPointer snapshot, std::vector<Segment> segments);
  Task<void> measure_all();
  Task<Status> make_snapshot(std::string name, WallTime created);
  // Bytes that stay free for copies of logs and metadata while there are snapshots.
  std::uint64_t snapshot_reserve() const;
  Result<disk::Usage> usage() const;
  // A part of a read from a snapshot, whose bytes all come from one source.
  struct Part {
    SnapshotFiles::Source source;
    std::uint64_t at = 0, length = 0;  // in the result
    SegmentFilePointer present;        // null: nothing is there
    friend bool operator==(const Part&, const Part&) = default;
  };
  Result<std::vector<Part>> parts_of(disk::SnapshotId id, Address from, std::uint64_t length);
  Error no_snapshot(disk::SnapshotId id) const {
    return Error{Errc::stale, absl::StrCat(path, ": snapshot ", raw(id))};
  }

  // Deleted snapshots (directory_store_deletion.cc).
  class Merge;
  // Merges all rests and removes the files of all deleted snapshots, unless the store is ending.
  // A rest with pages that cannot be read stays, with only those, for a later call.
  Task<Status> finish_deletions();
  Task<void> finish_deletions_in_background();
  // Writes the list without snapshots that have left the chain, and queues their removal.
  // Requires: snapshots_mutex.
  Task<Status> unlist(std::vector<StoredSnapshotPointer> gone);
  // The segments that were made between two snapshots, as far as runs of absent segments show that.
  Task<Result<std::vector<disk::SegmentRange>>> list_new_segments(disk::SnapshotId older,
                                                                  disk::SnapshotId newer,
                                                                  Segment first, std::size_t limit);

  // Overflow files (overflow_files.h). SnapshotId::none means the live disk.
  using Runs = std::vector<OverflowFiles::Run>;
  Result<OverflowFiles> overflow_files_of(disk::SnapshotId id) const;
  Task<Status> save_overflow_files(DirectoryStore& store, OverflowFiles next, LeaseNumber lease);
  Task<Result<Runs>> place_overflow(DirectoryStore& store, Address from, std::uint64_t end,
                                    LeaseNumber lease);
  Task<Status> write_overflow(DirectoryStore& store, Address to, SharedBytes data,
                              LeaseNumber lease);
  Task<Status> preallocate_overflow(DirectoryStore& store, Address from, std::uint64_t end,
                                    LeaseNumber lease);
  // The caller discards the part that lies in the segment's own file.
  Task<Status> discard_overflow(DirectoryStore& store, Address from, std::uint64_t end,
                                LeaseNumber lease);
  // Returns how many of the `length` bytes at `from` come before the end of their host files, in
  // the snapshot `id`, or on the live disk if that is none.
  Result<std::uint64_t> stored_length(disk::SnapshotId id, Address from, std::uint64_t length);
  // The same for bytes that lie in one host file.
  Result<std::uint64_t> stored_in_file(disk::SnapshotId id, Address from, std::uint64_t length);
  static Task<Result<Bytes>> read_runs(DirectoryStore& store, disk::SnapshotId id, Runs runs,
                                       std::uint64_t from, std::uint64_t length);
  static Task<Result<std::optional<Extent>>> first_extent(DirectoryStore& store,
                                                          disk::SnapshotId id, Runs runs);

  os::RealExecutor& executor;
  os::ThreadPool& pool;
  // Reads of data have threads of their own, so that they neither wait for syncs nor hold those up.
  // A disk needs many reads at once to reach its speed.
  os::ThreadPool readers{executor, 16};
  // Seeks for data and holes can wait for seconds (seek_data()), and must hold up nothing else.
  os::ThreadPool seekers{executor, 4};
  const std::string path;
  const Options options;
  const bool is_on_xfs = os::is_on_xfs(path);
  const bool copies_on_write = os::has_data_checksums(path);  // The same hosts do both.
  Event fill_ended{executor};
  // Bytes that were ever written or freed, and how many of those statvfs surely shows (usage()).
  std::uint64_t bytes_changed = 0, bytes_shown = 0;
  ControlFiles directory;
  std::unique_ptr<HistoryFile> history;  // null if read-only
  SnapshotFiles snapshots;
  SharedSyncs<Segment> segment_syncs{executor, [this](Segment one) { return sync_file(one); }};
  SharedSyncs<int> directory_syncs{executor,
                                   [this](int one) { return sync_segment_directory(one); }};
  SharedSync heir_syncs{executor, [this] { return sync_heirs(); }};
  SegmentFiles files;
  Ballast ballast;
  std::optional<Error> broken;
  std::function<void(const Error&)> broken_handler;

  std::map<Segment, SegmentFilePointer> dirty_files;  // written since the last flush began
  bool too_many_dirty = false;  // if so, the next flush syncs the host's whole file system
  // True while a job in the pool asks the host to start writing a file out. The job shares it.
  const std::shared_ptr<bool> writes_behind = std::make_shared<bool>(false);
  std::map<int, std::uint64_t> dirty_directories;    // → segments_version of the last change
  std::map<std::string, std::uint64_t> dirty_heirs;  // directories of snapshots; → the same
  std::map<int, std::uint64_t> moved_from;  // the directories that have given files to those
  OverflowFiles overflow;
  std::uint64_t flushes_begun = 0, flushes_ended = 0;
  bool flushing = false;
  Event flush_ended{executor};

  std::map<LeaseNumber, std::size_t> under_way;  // how many UnderWay objects each lease has
  Event change_ended{executor};
  // Whoever holds this mutex writes the file `leases` for all callers that wait for it, too.
  Mutex leases_mutex{executor};
  std::vector<LeaseNumber> to_admit;
  std::uint64_t fences_begun = 0, fences_durable = 0;
  Mutex registers_mutex{executor};
  Mutex identity_mutex{executor};  // for the files `store` and `state`

  // Whether the snapshots may use what store_format_large allows.
  bool has_large_format = directory.format() >= store_format_large;
  Mutex snapshots_mutex{executor};  // one is made or deleted, or one step is merged, at a time
  Mutex deletions_mutex{executor};  // one call of finish_deletions() at a time
  std::vector<StoredSnapshotPointer> unlisted;  // whose files are still to be removed
  bool is_served = false, has_resumed_deletions = false, is_ending = false;
  Mutex discard_mutex{executor};  // one step of keep_and_discard_some() at a time
  std::vector<std::pair<Segment, Range>> to_keep;
  bool keeping = false;
  Event keep_ended{executor};
  struct Ahead {
    std::uint64_t end = 0, window = 0;
  };
  std::map<Segment, Ahead> ahead;  // copy-ahead windows of recently changed segments
  // Changes running in the pool. While there are any, the content of a new snapshot is undefined.
  std::size_t changing_in_pool = 0;
  bool snapshot_waits = false;
  Event pool_changed{executor};

  std::uint64_t segments_version = 0;  // counts files made and removed
  SegmentIndex index{executor, pool, path, /*skips_missing=*/options.snapshots_only};
  TaskScope background;
};

}  // namespace plumeria::stores
