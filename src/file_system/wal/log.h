// The private write-ahead log of one mount: a ring of checksummed chunks on the virtual disk
// (docs/reference/format.md, "Log"; Frangipani, section 4).
//
// A record is the bytes of one atomic metadata change (format/log_record.h). Records are numbered
// from 1 (LogPosition) and stay in memory until a sync writes all waiting ones, in one chunk or a
// few. After a crash each chunk is either complete or absent.
//
// Invariant  trimmed() <= durable() <= end(), and all only grow.
// Rounds     A *round* is one group commit. It writes all chunks and, if records were trimmed, the
//            header; flushes; and wakes its waiters. At most one round is in progress. A caller
//            that arrives too late for a round waits for the next. On a disk server a round can
//            take other writes along in its request (docs/design/log.md, "Ordered batches").
//            Before it writes, it waits for the file data that its records expose ("Ordered data").
// Damage     Every chunk records how far the log was durable before it. When no chunk follows for a
//            while, a header does (the durable-LSN marker). So a reader notices missing records.
// Space      An operation calls reserve() before it takes its first lock, so append() never waits.
//            Part of the ring is kept for revokes, because writing back under a lock is what frees
//            space for everybody else. The space of a trimmed record is reused only when the header
//            that records the trim is durable.
// Ownership  Borrows the disk, which outlives the log. Reservations must not outlive the log.
// Threads    The executor's; sync(), reserve() and finish() wait.
// Errors     The first failed write or flush seals the log: from then on every call returns that
//            error, and the log is recovered as if its mount had died. Only a request that takes
//            other writes along may fail without that. The round is then repeated without them.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/coro/task.h"
#include "runtime/base/number.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/log_chunk.h"
#include "schema/lock/lease.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::wal {

enum class LogPosition : std::uint64_t { none = 0 };
inline LogPosition next(LogPosition p) { return LogPosition{raw(p) + 1}; }
inline LogPosition before(LogPosition p) { return LogPosition{raw(p) - 1}; }

constexpr std::uint64_t log_size_default = 64ull << 20;  // bytes
constexpr std::uint64_t log_size_min = 1ull << 20;
constexpr std::uint64_t record_size_max = 256u << 10;
constexpr std::uint64_t record_overhead = format::record_overhead_max;
constexpr double trim_above_default = 0.5;  // how full the log gets before it is trimmed

class Log;

// Log space that is set aside for one operation. The unused rest is returned on destruction.
// reserve(n) pays for one record of up to n bytes, or for several if n includes record_overhead for
// each but the first.
class Reservation {
 public:
  Reservation() = default;
  Reservation(Reservation&& other) noexcept
      : log_(std::exchange(other.log_, nullptr)), bytes_(std::exchange(other.bytes_, 0)) {}
  Reservation& operator=(Reservation&& other) noexcept {
    std::swap(log_, other.log_);
    std::swap(bytes_, other.bytes_);
    return *this;
  }
  ~Reservation();
  // The largest record that it still pays for.
  std::uint64_t left() const { return bytes_ > record_overhead ? bytes_ - record_overhead : 0; }
  // Splits off a reservation for one record of up to `bytes`. Requires: this one has that much.
  Reservation split(std::uint64_t bytes);
  void absorb(Reservation other);  // the opposite of split()

 private:
  friend class Log;
  Reservation(Log* log, std::uint64_t bytes) : log_(log), bytes_(bytes) {}
  Log* log_ = nullptr;
  std::uint64_t bytes_ = 0;  // with record_overhead for each record
};

struct LogStatus {
  std::uint64_t size = 0, used = 0, reserved = 0;  // bytes; used counts what is not trimmed
  LogPosition end{}, durable{}, trimmed{};
  std::uint64_t syncs = 0, records = 0, bytes_written = 0;  // `syncs` counts successful rounds
};

class Log {
 public:
  // `size` in bytes, a multiple of 4096, at least log_size_min: that of the store's superblock.
  // `trim_above` is the pressure() above which the log is_scarce(), from 0 to less than 1.
  Log(World world, disk::VirtualDisk& disk, std::uint32_t slot, std::uint64_t size,
      lock::LeaseNumber lease, double trim_above = trim_above_default);
  ~Log();
  Log(const Log&) = delete;
  Log& operator=(const Log&) = delete;

  // Takes over the slot's log, which is empty or has been replayed and trimmed: preallocates it if
  // it is new, and makes its first header of this lease durable. Errc::corrupt when it still holds
  // records (they were not recovered), or is damaged. Everything else requires that it succeeded.
  Task<Status> start();
  // Takes the place of start() for a mount that has no slot. The log stays empty and never touches
  // the disk: every reservation fails with Errc::read_only, and every sync succeeds at once.
  void start_read_only();

  // Reserves space for a record of `bytes`, waiting until there is enough (first come, first
  // served). An operation calls this before it takes its first lock. With `for_revoke` it draws on
  // the space that is kept for revokes and never waits behind ordinary callers. Every caller that
  // has a lock pinned must set it, or it could deadlock with operations that hold reservations and
  // wait for that lock. Errc::log_full only if the record would not fit into an empty log.
  Task<Result<Reservation>> reserve(std::uint64_t bytes, bool for_revoke = false);
  // Like reserve(), but returns nothing where reserve() would wait or fail.
  std::optional<Reservation> try_reserve(std::uint64_t bytes, bool for_revoke = false);
  // For when the log will not be trimmed any more: calls of reserve() that are waiting, or would
  // have to wait, fail with `why`.
  void fail_pending_reservations(const Error& why);

  // Keeps the record in memory; a crash loses it until sync(). Pays with `reservation`, which must
  // be large enough (a CHECK).
  Result<LogPosition> append(ByteView record, Reservation& reservation);

  // When this returns, all records up to `last` survive any crash. Concurrent callers share writes
  // and flushes (group commit). A flush always begins after the call, even if the records are
  // already durable, so it covers everything that was acknowledged to the caller before, such as
  // file data. A caller that needs only the records can check durable() first.
  Task<Status> sync(LogPosition last);
  Task<Status> sync_all() { return sync(end()); }
  // Like sync(), but promises no flush that begins after the call. So it returns at once if the
  // records are durable, and with the round in progress if that has them.
  Task<Status> make_durable(LogPosition last);

  // Makes `record` durable only after a flush of all that the disk has acknowledged when its round
  // writes it. It may be the record that will be appended next.
  void flush_before(LogPosition record);
  // Each round awaits the callback before it writes the records up to `last`. The callback returns
  // false when the disk has acknowledged the data that those expose. Otherwise it appends records
  // that contain these data, and returns true. A crash then keeps all of the round or nothing.
  using AwaitData = absl::AnyInvocable<Task<Result<bool>>(LogPosition last)>;
  void on_round(AwaitData callback);

  // Whether a round can take other writes along. The answer may change with the connection.
  bool takes_writes_along() const;
  // Like make_durable(), but tries to write `blocks` after the records, in the same request.
  // Returns whether they were written, as with Durability::logged. If not, any of them may have
  // been, and the caller has to write them.
  Task<Result<bool>> sync_before(LogPosition last, std::vector<disk::Write> blocks);
  // Whether sync_after() may follow the next append(): a round would begin at once, and can take
  // data along.
  bool takes_data_along() const;
  // Like sync_all(), but tries to write `data` before the records, in the same request. If that
  // fails, the data may be missing, and `undo` is called. It must append a record that takes the
  // last one before this call back. A crash then keeps that one only with its data or with the undo
  // record. `undo` is not called after this call has returned.
  //
  // Requires: takes_data_along() was true before the last append(), and nothing has waited since.
  Task<Status> sync_after(std::vector<disk::Write> data, disk::DataOrder order,
                          absl::AnyInvocable<Status()> undo);

  // Declares the records up to `last` unneeded: their blocks are in place, and a flush that began
  // after that has returned. Only whole, durable chunks are trimmed. Does not wait: the next round
  // writes the header, and a round is started for it when space is scarce.
  Task<Status> trim(LogPosition last);
  // Returns when forgotten() has reached what trimmed() is now. That takes up to two rounds, one
  // for each header.
  Task<Status> forget_trimmed();

  // After everything is written back, flushed and trimmed (a CHECK): marks the log empty and its
  // owner gone, durably. Every later call returns Errc::shut_down.
  Task<Status> finish();
  // Returns when no write of the log is in flight. Call it before destroying the log if the
  // executor keeps running.
  Task<void> drain_writes();

  LogPosition end() const;  // last record appended
  LogPosition durable() const;
  LogPosition trimmed() const;  // last record of the last chunk trimmed
  // No recovery can see the records up to here any more, even if it has to fall back on the older
  // of the log's two headers. Never above trimmed().
  LogPosition forgotten() const;
  LogStatus status() const;
  // How full the log is, from 0 to 1, including reservations. At 1 reserve() waits.
  double pressure() const;
  // Whether it is time to write blocks back and to trim.
  bool is_scarce() const;
  // The callback is posted to the executor when space becomes scarce, when a caller begins to wait
  // for space, and again after each round that leaves it waiting.
  void on_pressure(Callback callback);
  // The callback is called whenever durable() has grown, before anybody else learns of that.
  void on_durable(Callback callback);

 private:
  friend class Reservation;
  struct State;
  std::shared_ptr<State> state_;  // shared only with callbacks that are posted
};

}  // namespace plumeria::wal
