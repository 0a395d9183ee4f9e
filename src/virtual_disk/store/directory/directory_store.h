// A virtual disk (disk/disk.h) stored in a directory of the host, with one sparse file for each
// segment (docs/reference/format.md, "Directory store"). Only one process at a time may have it
// open for writing: the file `lock` is locked with flock(2) and names its holder.
//
// Writes, and reads of cached pages, run inline on the executor's thread, because a hand-off to
// another CPU (40 to 80 us) costs more than they do. Calls that must wait for the device go to the
// thread pool, and so do all seeks for holes. Inline calls can still block when the host's disk is
// slow, so an executor that has to stay responsive gives the store one of its own
// (os/loop/nested_executor.h).
//
// After every 4 MiB of large writes to a file the store asks the host to start writing them out.
// The device then works while more data arrive, and not only when a caller waits for a flush.
//
// Invariant   A segment file only grows, until it is unlinked. So its length is known without a
//             system call.
// Overflow    Bytes beyond the host's maximum file size go to overflow files (overflow_files.h).
//             Segments whose highest byte is 0x7f are reserved for them.
// Snapshots   While there are snapshots, data are copied before they are first changed
//             (snapshots/snapshot_files.h). Without snapshots this costs nothing.
// Breakdown   After a failed fdatasync the host may have dropped acknowledged data. The store is
//             then broken: every change and flush fails with Errc::io until it is opened again, as
//             after a power cut. It also breaks if its directory is moved or removed.
// Damage      A page that the host cannot read can still be overwritten as a whole. The snapshots
//             that share the page then record it as unreadable. At the end of a scrub, when its
//             snapshot is deleted, the store checks its control files, and writes damaged ones
//             again from memory.
// Recovery    The host's page cache may hold data that never reached the device. So after an
//             unclean shutdown the store syncs what the killed process left behind, and drops the
//             cached pages of logs and metadata before it reads anything. After a breakdown it
//             syncs every segment file, as far as that works, and drops its pages.
// Ownership   Borrows the executor and the pool, which outlive it. The destructor waits until the
//             pool is idle.
// Threads     Every call comes from the executor's thread. open() and create() block, and may be
//             called before the executor runs.
// Errors      Those of disk/disk.h. The message names the path on the host.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "runtime/os/loop/real_world.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/admission.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/salvage.h"

namespace plumeria::stores {

class DirectoryStore final : public disk::VirtualDisk, public lock::StoreHistory {
 public:
  struct Options {
    bool read_only = false;          // changes fail with Errc::read_only; several readers at once
    std::size_t open_files_max = 0;  // 0: a quarter of `ulimit -n`, at most 1024
    // If set, open() repairs instead of failing: it deletes snapshots whose files are damaged, and
    // recreates missing directories of data segments. It reports each step to this function first.
    Salvage salvage = nullptr;
    // The previous user stopped because the store broke, not because it was killed. The host's disk
    // may still be failing, and syncing its whole file system could make that read-only.
    bool had_broken = false;
    // The leases and registers of the present are not read, so damage to them is no error, and they
    // seem empty. Requires: read_only.
    bool snapshots_only = false;
  };

  // Creates a store in `path`, which must be missing or empty apart from lost+found, and opens it.
  // Errc::exist if it holds a store, and Errc::not_empty if it holds anything else.
  static Result<std::unique_ptr<DirectoryStore>> create(os::RealExecutor& executor,
                                                        os::ThreadPool& pool, std::string path,
                                                        Options options);
  // Removes a store that create() has just made, if it turns out not to be needed.
  static void remove(const std::string& path);
  // Opening for writing durably starts a new incarnation.
  //
  //   Errc::in_use       another process holds the store; the message names it
  //   Errc::not_a_store  the directory is missing or holds something else
  //   Errc::version      a newer program made the store
  //   Errc::corrupt      one of the store's own files is damaged
  static Result<std::unique_ptr<DirectoryStore>> open(os::RealExecutor& executor,
                                                      os::ThreadPool& pool, std::string path,
                                                      Options options);
  ~DirectoryStore() override;  // Without a close(), the next open() finds the store unclean.

  // Announces to processes that find the store in use that its holder is writing back and will soon
  // release it. The deletion of a snapshot stops at its next step, and leaves the rest for later.
  void ending();

  // For a store that mounts use. From the next usage() on, it holds space back for metadata
  // (ballast.h). From the next admit() on, it finishes interrupted deletions of snapshots in the
  // background. The executor must not run again once such a store is destroyed without a close().
  void prepare_to_serve();

  // `handler` is called once when the store breaks, from inside the first call that fails.
  void on_broken(std::function<void(const Error&)> handler);

  // Opens a broken store again, in a new incarnation. Unflushed changes may be gone, as after a
  // power cut. After an error the store stays broken. Errc::stale: the path now holds another store
  // or an older copy, which was left unchanged.
  Task<Status> reopen();

  // Whether the previous user closed the store with everything flushed. If not, all logs must be
  // replayed.
  bool was_clean() const;
  // Grows each time the store is opened for writing, and never repeats.
  std::uint64_t incarnation() const;
  // A random number that the store got when it was made.
  std::uint64_t identity() const;
  // Requires: the store was opened for writing. See history_file.h.
  lock::StorePosition position() const override;
  bool contains(const lock::StorePosition& position) const override;
  const std::string& path() const;
  // The path of a slot file that has one damaged slot, which is harmless; or empty.
  const std::string& half_damaged() const;

  // Flushes, marks the store clean and releases its lock.
  // Requires: no call is in flight, and none follows.
  Task<Status> close();

  bool is_fenced(disk::LeaseNumber lease) const;
  // Counts the changes attempted under leases that are not admitted.
  std::map<disk::LeaseNumber, disk::LateChanges> late_changes() const;

  disk::Traits traits() const override;
  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override;
  Task<Result<Bytes>> read_stored(disk::SnapshotId id, disk::Address from,
                                  std::uint64_t length) override;
  Task<Status> write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                     disk::Durability durability) override;
  Task<Status> discard(disk::Address from, std::uint64_t length, disk::LeaseNumber lease) override;
  Task<Status> flush() override;
  Task<Status> flush_segments(std::vector<disk::Segment> segments) override;
  Task<Status> preallocate(disk::Address from, std::uint64_t length,
                           disk::LeaseNumber lease) override;
  Task<Result<std::uint64_t>> allocated(disk::Segment segment) override;
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment,
                                                        std::uint64_t from) override;
  Task<Result<std::vector<disk::Segment>>> list_segments(disk::Segment first,
                                                         std::size_t limit) override;
  Task<Result<disk::Usage>> usage() override;
  Task<Result<disk::Register>> read_register(std::string_view name) override;
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, disk::LeaseNumber lease) override;
  Task<Result<disk::SnapshotId>> create_snapshot(std::string name, WallTime created,
                                                 disk::LeaseNumber lease) override;
  Task<Status> delete_snapshot(disk::SnapshotId id, disk::LeaseNumber lease) override;
  // Answers from memory. After an unclean end, a served store reports too few bytes until it has
  // measured the files that its newest snapshot keeps.
  Task<Result<std::vector<disk::Snapshot>>> list_snapshots() override;
  Task<Result<Bytes>> read_snapshot(disk::SnapshotId id, disk::Address from,
                                    std::uint64_t length) override;
  Task<Result<std::optional<disk::Extent>>> next_snapshot_extent(disk::SnapshotId id,
                                                                 disk::Segment segment,
                                                                 std::uint64_t from) override;
  Task<Result<std::vector<disk::Segment>>> list_snapshot_segments(disk::SnapshotId id,
                                                                  disk::Segment first,
                                                                  std::size_t limit) override;
  Task<Result<disk::Register>> read_snapshot_register(disk::SnapshotId id,
                                                      std::string name) override;
  Task<Result<std::vector<disk::SegmentRange>>> list_changes(disk::SnapshotId older,
                                                             disk::SnapshotId newer,
                                                             disk::Address from,
                                                             std::size_t limit) override;
  Task<Status> admit(disk::LeaseNumber lease) override;
  Task<Status> fence(disk::LeaseNumber lease) override;

 private:
  struct State;
  Task<Result<std::uint64_t>> update_register(std::string name, std::uint64_t expected, Bytes value,
                                              disk::LeaseNumber lease);
  explicit DirectoryStore(std::unique_ptr<State> state);
  // `previous`: the state that reopen() replaces, or null.
  static Result<std::unique_ptr<State>> open_state(os::RealExecutor& executor, os::ThreadPool& pool,
                                                   std::string path, Options options,
                                                   const State* previous);
  std::unique_ptr<State> state_;
  // States replaced by reopen(). Calls may still be finishing in them.
  std::vector<std::unique_ptr<State>> former_;
};

}  // namespace plumeria::stores
