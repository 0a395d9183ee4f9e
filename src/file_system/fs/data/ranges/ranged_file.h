// What a mount knows of a file, and has changed in it, under byte ranges of its lock
// (docs/design/file-data.md, "Byte ranges of files").
//
// No mount can have the whole lock exclusively meanwhile. So the places of the data stay as they
// are, and the inode changes only in its size, which grows, its times and its space. Those are read
// and logged under the file's attribute lock. The changes themselves wait in the File, as they
// do under the whole lock.
//
// Invariant  The file has changes only while this mount holds an exclusive range among the changed
//            bytes, and a new size only while it holds the end. The inode's block is not left in
//            the block cache, where a holder of the whole lock would take it for current.
// Threads    The executor's.
// Errors     As fs/data/blocks/refusals.h.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "file_system/fs/data/blocks/data_writer.h"
#include "file_system/fs/data/blocks/refusals.h"
#include "file_system/fs/data/blocks/write_behind.h"
#include "schema/lock/range.h"

namespace plumeria::fs {

// Whoever holds this byte knows the file's size, and whoever holds it exclusively may raise it.
constexpr lock::Range end_of_file{lock::last_byte, lock::last_byte};

// Whether the file can be written under ranges: it is a regular file with a data segment, is at
// least format::small_limit bytes long, and has no set-id bit that a write would have to clear.
bool suits_ranges(const InodeView& view);

struct RangedFileUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  FileTable& files_;
  Inodes& inodes_;
  XattrStore& xattr_store_;
  Refusals& refusals_;
  Expectations& expectations_;
  DataWriter& writer_;
  WriteBehind& write_behind_;
};

class RangedFile : private RangedFileUses {
 public:
  // Orders the operations of this mount on the file, as pins of the whole lock would. While a Turn
  // lives, an exclusive one, for a write, excludes all others. Shared ones, for reads, coexist.
  class Turn {
   public:
    Turn(Semaphore& turns, std::uint64_t count) : turns_(&turns), count_(count) {}
    Turn(Turn&& other) noexcept
        : turns_(std::exchange(other.turns_, nullptr)), count_(other.count_) {}
    Turn& operator=(Turn&&) = delete;
    ~Turn() {
      if (turns_ != nullptr) turns_->release(count_);
    }

   private:
    Semaphore* turns_;
    std::uint64_t count_;
  };

  RangedFile(RangedFileUses uses, InodeNumber number) : RangedFileUses(uses), number_(number) {}

  Task<Turn> take_turn(Mode mode);
  // Reads the inode. Requires: a range is pinned, which includes the end if `has_end`.
  Task<Status> load(bool has_end);
  // Forgets what is no longer certain. To be called when ranges have been released.
  void ranges_released();

  InodeNumber number() const { return number_; }
  // A copy of the inode from the time of the present ranges; empty before load().
  const BlockRef& inode() const { return inode_; }
  // The next three require that inode() is not empty.
  //
  // Whether suits_ranges() is true, and the file has no capabilities that a write would clear.
  bool is_suited() const { return is_suited_; }
  // The size as far as this mount knows. Unless knows_size(), another mount may have raised it.
  std::uint64_t size() const;
  bool knows_size() const { return knows_size_; }

  // Takes the bytes into memory. Requires: they are pinned exclusively, the caller has a turn, and
  // knows_size() if they reach beyond size(). The demand covers that growth.
  Task<Status> write(std::uint64_t offset, SharedBytes data, QuotaDemand& demand);
  bool has_changes() const { return files_[number_].state() == File::State::ranged; }

  // Whether enough is dirty for write_early(), and whether `length` more bytes must wait for it.
  bool is_much_dirty() const;
  bool is_too_dirty(std::uint64_t length) const;
  bool is_sending() const { return sending_.is_locked(); }
  // Sends the dirty data without a flush. After an error they are still dirty.
  Task<Status> write_early();
  // Waits while is_too_dirty(), or fails as write_early() does.
  Task<Status> make_room(std::uint64_t length);
  // Makes the data durable, and the size. The times follow if they have waited for five seconds.
  Task<Status> write_out();
  // Makes durable what the next holder of these bytes may see: their data and the times, and the
  // size if they include the end. After an error it must be repeated until the lease is lost.
  // Requires: they are not pinned, and cannot be.
  Task<Status> write_leaving(std::vector<lock::Range> leaving);

 private:
  static constexpr std::uint64_t turns_max = 1u << 30;  // A read takes one, and a write all.

  // What a record does to the inode's count of refusals (fs/data/blocks/refusals.h).
  enum class Mark : std::uint8_t { keep, set, clear };

  Task<Status> load_locked(bool has_end);
  void adopt(BlockRef fresh);
  Task<Status> write_or_give_up(std::vector<lock::Range> bytes, bool is_leaving);
  Task<Status> try_write_out(File& file, std::vector<lock::Range> bytes, bool is_leaving);
  Task<Status> send(File& file, std::vector<lock::Range> leaving, bool sends_all);
  Task<Status> log_attributes(File& file, std::optional<std::uint64_t> new_size, Mark mark,
                              ExpectedData fresh);
  Task<Status> log_locked(File& file, std::optional<std::uint64_t> new_size,
                          std::optional<std::uint64_t> measured, Mark mark, ExpectedData* fresh,
                          wal::Reservation* reservation);
  void evict_inode();

  const InodeNumber number_;
  BlockRef inode_;
  bool is_suited_ = false, knows_size_ = false;
  std::size_t writers_waiting_ = 0;  // for a write_early() to end
  std::uint64_t writes_ = 0;         // counts the calls of write()
  TimePoint times_due_{};
  Semaphore turns_{world_.executor, turns_max};
  // Data go on being sent while a commit waits for its flush. `committing_` is taken first.
  Mutex committing_{world_.executor}, sending_{world_.executor};
};

}  // namespace plumeria::fs
