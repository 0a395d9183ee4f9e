// What this mount knows of an inode beyond its block: its handles, and the changes that the block
// does not show yet. A File does no I/O. The parts of `fs` that do I/O call its *transitions*,
// the methods that are not const, to tell it what has happened.
//
//             written_under()           write(), touch()
//   ranged ◄────────────────── clean ──────────────────► dirty
//                                │ adopt()                 ▲ marked(), shrunk(); also from `delta`
//                                ▼      write(), touch()   │
//                              delta ──────────────────► amended
//
// committed() and forget_changes() lead back to `clean`; from `ranged`, leave_ranges() must follow.
// Two conditions are independent of the state. Changes are *refused* while the disk does not take
// them, and an open file is *lost* if it has lost earlier changes.
//
// Invariant  See check_invariants(). The transitions also update the mount's dirty counts and the
//            flusher's queue, and wake those who wait for them.
// Ownership  FileTable owns all files, and only a FileRef allows transitions.
// Threads    The executor's. Nothing here waits.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "file_system/cache/dirty_data.h"
#include "file_system/fs/lease.h"
#include "file_system/fs/quota/ledger.h"
#include "file_system/fs/values.h"
#include "lock_service/clerk/locks/deltas.h"
#include "schema/format/expected_data.h"
#include "schema/lock/range.h"

namespace plumeria::fs {

class FileTable;
struct ReadersPin;

// The changes of a file that its inode does not show yet. The next commit logs them.
struct UncommittedChanges {
  cache::DirtyData data;
  std::optional<std::uint64_t> size;
  QuotaReservation growth;  // what that size will add to the inode's charge
  // In nanoseconds, as Lease::store_time().
  std::optional<std::int64_t> mtime, ctime;
  TimePoint first_change{};     // when the oldest change was made, on whichever mount
  LogPosition written_after{};  // the end of the log when the newest change was made

  std::uint64_t segment = 0;           // given to the file, not in its inode yet
  std::optional<std::uint64_t> space;  // bytes that its segment takes, if the disk was asked
  std::uint64_t early_bytes = 0;       // bytes sent to the disk that `space` does not count yet
  // The expected data that the inode may get once the data that were sent to the disk are durable.
  format::ExpectedData expected;
  bool data_written = false;    // data went to the segment ahead of the record
  bool left_inline = false;     // the inline data are in `data` or in the segment now
  bool cut_tail = false;        // the file shrank; the commit frees what is past the end
  bool space_changed = false;   // holes were made or space was allocated
  bool has_holes = false;       // it may have holes that the inode does not show
  bool has_unflushed = false;   // the disk has got changes that no flush may cover
  bool is_only_space = false;   // Nothing is left to commit but the exact space, or `expected`.
  bool have_travelled = false;  // Some have come with the lock.
  // A crash should keep all or none: the file was changed again while it was sealed, or the changes
  // are pages of a locked mapping, which come in another order than their stores were made.
  bool is_atomic = false;

  // Whether they have begun to rearrange the file on the disk, so that only a commit can end them.
  bool have_reached_disk() const {
    return segment != 0 || left_inline || cut_tail || space_changed || space || data_written;
  }
};

// What is known of changes that the disk has refused (fs/data/blocks/refusals.h).
struct Refusal {
  Error why;                     // of the last attempt
  TimePoint since;               // the first attempt
  bool is_marked = false;        // the inode counts it
  TimePoint next_retry{};        // in the background
  std::uint32_t io_retries = 0;  // those after another error than Errc::no_space
};

// The error for applications: Errc::no_space or Errc::io.
inline Errc cause_of(const Error& why) { return why.code == Errc::no_space ? why.code : Errc::io; }
inline Errc cause_of(const InodeView& view) {
  return view.was_disk_full() ? Errc::no_space : Errc::io;
}

// The handles of one file, taken together.
struct Handles {
  std::uint32_t count = 0, writers = 0, runners = 0;
  std::uint32_t mappers = 0;              // writers that can also read, and so be mapped
  std::uint32_t synchronous_writers = 0;  // writers with O_DSYNC or O_SYNC
  std::uint64_t generation = 0;           // of the inode that they have opened; 0 if there are none
  // The handles need no report of losses from before this loss epoch (fs/data/file/lost_data.h).
  std::uint16_t loss_epoch = 0;
  std::uint16_t atime_sets = 0;  // of the inode, at the last open
  bool may_be_linked = false;    // The file never had a name (O_TMPFILE), and may get one.
};

class File {
 public:
  enum class State : std::uint8_t {
    clean,    // The inode shows everything.
    dirty,    // Only this mount has the changes, and it holds the whole lock exclusively.
    delta,    // The changes came with the lock, and their delta is still valid.
    amended,  // This mount has added changes of its own to those of a valid delta.
    ranged,   // The changes were made under byte ranges of the lock.
  };

  File(FileTable& table, InodeNumber inode) : table_(table), inode_(inode) {}

  InodeNumber inode() const { return inode_; }
  State state() const { return ranges_ ? State::ranged : state_; }
  bool is_dirty() const { return state_ != State::clean; }
  bool has_delta() const { return state_ == State::delta || state_ == State::amended; }
  bool has_own_changes() const { return state_ == State::dirty || state_ == State::amended; }
  const UncommittedChanges& changes() const { return changes_; }
  const cache::DirtyData& data() const { return changes_.data; }
  // The record that last logged changes of this File. They are durable once that record is.
  LogPosition last_record() const { return last_record_; }
  // Aborts if the state contradicts itself, or the locks that this mount holds.
  void check_invariants() const;

  // ---- Handles ----
  const Handles& handles() const { return handles_; }
  bool is_open() const { return handles_.count > 0; }
  void open(const Handle& handle);
  bool close(const Handle& handle);  // true if it was the last
  void linked() { handles_.may_be_linked = false; }
  // A lost file fails until its last handle is closed (fs/data/file/lost_data.h).
  bool is_lost() const { return is_lost_; }
  void lose() { is_lost_ = is_open(); }
  void saw_atime_sets(std::uint16_t sets) { handles_.atime_sets = sets; }
  void losses_reported(std::uint16_t before_epoch) { handles_.loss_epoch = before_epoch; }

  // ---- Changes in memory. All but the first three require that the file is dirty. ----
  void touch(const InodeView& inode);  // advances mtime and ctime
  void write(const InodeView& inode, std::uint64_t offset, SharedBytes data);
  // These three act on the dirty data in [begin, end). zero() replaces them by zeros, zero_gaps()
  // adds zeros only where nothing is dirty, and drop_data() removes them.
  void zero(std::uint64_t begin, std::uint64_t end);
  void zero_gaps(std::uint64_t begin, std::uint64_t end);
  void drop_data(std::uint64_t begin, std::uint64_t end);
  void extend(std::uint64_t size);  // by a hole
  void make_atomic() { changes_.is_atomic = true; }
  // Keeps the quota reservation until the commit charges it. To be called right after the file has
  // grown, or has got another quota id.
  void keep(QuotaReservation growth) { changes_.growth.absorb(std::move(growth)); }
  // Makes the inline data dirty, because the file no longer fits into its inode.
  void leave_inline(const InodeView& inode);

  // ---- What goes to the disk ahead of the commit ----
  void segment_taken(std::uint64_t segment);
  void begin_early_write();
  void begin_unflushed_write() { changes_.has_unflushed = true; }
  void flushed() { changes_.has_unflushed = false; }
  // The disk has these data. What was written again meanwhile stays dirty.
  void sent(const cache::DirtyData& data);
  void expect(format::ExpectedData expected) { changes_.expected = std::move(expected); }
  void begin_space_change();
  void space_measured(std::uint64_t segment_bytes);
  // Makes the next commit free the space beyond the file's end. The file's times do not change.
  void end_preallocation(const InodeView& inode);
  // Whether a truncation has left space past the end. The caller frees it.
  bool take_cut_tail() { return std::exchange(changes_.cut_tail, false); }
  // Takes back what a failed commit has arranged, if all data are still in memory. Returns the
  // segment that the file no longer has, or 0.
  [[nodiscard]] std::uint64_t undo_placement(const InodeView& inode);

  // ---- Records of the inode ----
  void logged(LogPosition record) { last_record_ = record; }
  // To be called when a transaction has set that time in the inode's block, so that the next commit
  // does not replace it by an older, uncommitted one.
  void ctime_set(std::int64_t ctime);
  void mtime_set() { changes_.mtime.reset(); }
  // The record has cut the file to `size`. The other two arguments describe the inode before it.
  void shrunk(LogPosition record, std::uint64_t size, std::uint64_t old_size, bool was_sparse);
  // The record shows all changes. Returns the data that were dirty.
  cache::DirtyData committed(LogPosition record);
  // To be called after a commit whose record could not count the space of `bytes` written bytes,
  // because they may or may not have filled holes. The file is dirty again, so that stat(2) or the
  // next commit asks the disk.
  void space_estimated(const InodeView& inode, std::uint64_t bytes);
  // To be called after a commit whose record could not carry `expected`, because the record might
  // survive a crash without those data. The file is dirty again, so that a later commit adds them.
  void expect_later(const InodeView& inode, format::ExpectedData expected);
  // The changes have travelled, were logged under ranges, or are lost.
  void forget_changes() { become_clean(); }

  // ---- Sharing ----
  // Takes over the changes of a valid delta (fs/data/file/deltas.h).
  void adopt(const InodeView& inode, const clerk::Deltas::Copy& copy);
  // In the state `ranged`, the least range around all that was written.
  const std::optional<lock::Range>& written_ranges() const { return ranges_; }
  // Notes a write of `bytes` under a byte range of the lock, and enters the state `ranged`.
  void written_under(lock::Range bytes);
  // Keeps the uncommitted times above those that another writer of ranges has logged.
  void follow_times(const InodeView& before, const InodeView& after);
  // To be called right after a record has charged the inode for `logged_size`. Cuts the quota
  // reservation down to the growth beyond that size.
  void growth_charged(std::uint64_t logged_size);
  // To be called right after that record was undone. `reserved` is what the reservation was before.
  void growth_uncharged(Amount reserved) { changes_.growth.restore(reserved); }
  // A record has logged `size`. Forgets the uncommitted size, unless the file has grown since.
  void size_logged(std::uint64_t size);
  void leave_ranges();  // No effect while the file is dirty.

  // ---- Refusal. marked() and begin_retry() require refusal(). ----
  const Refusal* refusal() const { return refusal_.get(); }
  bool is_marked() const { return refusal_ && refusal_->is_marked; }
  void refused(const Error& why);
  void marked();  // The record that counts the refusal has also made a delta void.
  // Counts an attempt in the background. False if the last one was less than `pause` ago.
  bool begin_retry(Duration pause);
  void end_refusal();

  // ---- Write-back in the background ----
  void requeue();  // An attempt has left the file dirty, so it is due again after an interval.
  // These bracket a commit for Reason::overdue. begin_overdue() returns false if one is under way.
  bool begin_overdue() { return !std::exchange(is_overdue_, true); }
  void end_overdue() { is_overdue_ = false; }

  // ---- Calls that are under way ----
  const std::optional<std::uint64_t>& anticipated_size() const { return anticipated_size_; }
  void anticipate_size(std::optional<std::uint64_t> size) { anticipated_size_ = size; }
  std::shared_ptr<ReadersPin> readers_pin() const { return readers_pin_.lock(); }  // the newest
  void share_pin(const std::shared_ptr<ReadersPin>& pin) { readers_pin_ = pin; }
  // take_was_read() tells whether note_read() was called since its last call. An fdatasync of a
  // file that has readers does not flush as part of its write, because they would wait for its pin.
  void note_read() { was_read_ = true; }
  bool take_was_read() { return std::exchange(was_read_, false); }

 private:
  friend class FileRef;
  friend class FileTable;
  class Transition;

  bool is_idle() const { return references_ == 0 && !is_open() && state() == State::clean; }
  void stamp(const InodeView& inode);
  void become_own();
  UncommittedChanges become_clean();
  void end_delta();
  void enqueue();

  FileTable& table_;
  const InodeNumber inode_;
  std::uint32_t references_ = 0;
  State state_ = State::clean;  // never `ranged`, which `ranges_` tells
  bool is_lost_ = false, is_overdue_ = false, was_read_ = false;
  UncommittedChanges changes_;
  std::optional<lock::Range> ranges_;
  std::unique_ptr<Refusal> refusal_;
  Handles handles_;
  TimePoint queued_at_{};
  LogPosition last_record_{};
  std::optional<std::uint64_t> anticipated_size_;  // See FileSystem::anticipate_size().
  std::weak_ptr<ReadersPin> readers_pin_;
};

}  // namespace plumeria::fs
