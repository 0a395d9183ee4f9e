#include "file_system/wal/log.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "file_system/wal/log_reader.h"
#include "file_system/wal/version_table.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/log_chunk.h"
#include "virtual_disk/disk/unreadable.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::wal {
namespace {

using disk::Write;
using format::ChunkBuilder;
using format::ChunkHeader;
using format::log_ring_start;
using format::LogHeader;

// This long after the last round, a header is written that records how far the log is durable.
constexpr Duration marker_delay = 10ms;

// The space kept for revokes: enough for several records even in the smallest log, and capped so
// that a large log wastes little.
std::uint64_t revoke_reserve(std::uint64_t ring) {
  return std::min<std::uint64_t>(ring / 4, 4u << 20);
}

// A chunk whose position and checksum are fixed, because it is written or being written.
struct Chunk {
  std::uint64_t end = 0;
  LogPosition last{};
  std::uint64_t checksum = 0;
};

struct ReservationWaiter {
  Promise<Status> granted;
  std::uint64_t bytes;
};

// The writes of others that a round takes along: blocks, or the data of one record, but not both.
// A block that the disk refuses then undoes no record.
struct ExtraWrites {
  // The round tells the writer of the data whether its record must be undone, and then waits until
  // the writer, who has the locks, has appended the undo record.
  struct Undo {
    Promise<bool> is_needed;
    Promise<Status> appended;
  };

  // For a log that is sealed. Wakes the writer of the data, unless the round has answered it.
  void abandon() const {
    if (undo && !undo->is_needed.is_set()) undo->is_needed.set(false);
  }

  disk::OrderedBatch batch;
  std::optional<Undo> undo;  // set exactly if there are data
  bool are_written = false;
};

// All who wait for a round also wait for what it takes along, so such requests are kept small.
constexpr std::uint64_t extra_bytes_max = 1u << 20;
constexpr std::size_t extra_writes_max = 192;

bool may_go_along(const std::vector<Write>& present, const std::vector<Write>& further) {
  std::uint64_t bytes = 0;
  for (const Write& one : present) bytes += one.data.size();
  for (const Write& one : further) bytes += one.data.size();
  return bytes <= extra_bytes_max && present.size() + further.size() <= extra_writes_max;
}

}  // namespace

struct Log::State : std::enable_shared_from_this<State> {
  State(World w, disk::VirtualDisk& d, std::uint32_t s, std::uint64_t log_size, lock::LeaseNumber l,
        double above)
      : world(w),
        disk(d),
        remote(dynamic_cast<disk::FlushesWrites*>(&d)),
        slot(s),
        ring(log_size - log_ring_start),
        lease(l),
        trim_above(above) {
    header.slot = s;
    header.log_size = log_size;
  }

  // Space.
  std::uint64_t used() const { return closed_end + pending_size - header.start; }
  std::uint64_t limit(bool for_revoke) const {
    return for_revoke ? ring : ring - revoke_reserve(ring);
  }
  bool has_space(std::uint64_t bytes, bool for_revoke) const {
    return !is_read_only && used() + reserved + bytes <= limit(for_revoke);
  }
  double pressure() const {
    return std::min(1.0, static_cast<double>(used() + reserved) /
                             static_cast<double>(limit(/*for_revoke=*/false)));
  }
  bool is_scarce() const { return pressure() > trim_above; }
  Task<Status> wait_for_space(std::uint64_t bytes, bool for_revoke);
  void fail_pending_reservations(const Error& why);
  void admit();
  void give_back(std::uint64_t bytes);
  void usage_grew();
  void post_pressure();

  void check_invariants() const;

  // Rounds.
  Task<Status> join(LogPosition last, bool next_round);
  void want_round();
  Task<void> pump();
  Task<void> round();
  void write_marker_later();
  Task<void> write_marker();
  SharedBytes close_chunk(ChunkBuilder builder);
  void put_writes(std::vector<Write>& writes);
  Task<Status> write_and_flush(std::shared_ptr<ExtraWrites> along);
  Task<Result<bool>> wait_for_data();
  bool needs_flush_first() const { return flush_before > durable; }
  bool takes_writes_along() const { return remote != nullptr && remote->orders_writes(); }
  Task<Status> write_with(std::shared_ptr<ExtraWrites> along, std::vector<Write> writes,
                          bool lacks_data);
  Task<Status> write_first_chunk_last(std::vector<Write> writes);
  Task<Status> write_durably(std::vector<Write> writes);
  void seal(Error error);

  Task<Status> take_over();
  Task<Status> replace_page_if_unreadable(std::uint64_t position);
  Task<Status> record_version(std::uint64_t version);
  void trim(LogPosition last);

  World world;
  disk::VirtualDisk& disk;
  disk::FlushesWrites* const remote;  // the same disk, or null
  const std::uint32_t slot;
  const std::uint64_t ring;
  const lock::LeaseNumber lease;
  const double trim_above;

  std::optional<Error> wait_refusal;  // if set, reserve() fails with it instead of waiting
  std::optional<Error> sealed;
  LogHeader header;       // the newest durable one; what is before its start may be overwritten
  LogHeader next_header;  // what the next round writes, if its start is later
  bool finishing = false;
  bool is_read_only = false;

  std::deque<Chunk> chunks;  // not trimmed, oldest first
  std::uint64_t closed_end = 0;
  std::uint64_t last_checksum = 0;   // of the last chunk in `chunks`, or of what was before it
  LogPosition closed{};              // last record in `chunks`
  std::deque<ChunkBuilder> pending;  // the last one takes the next record
  std::uint64_t pending_size = 0;
  std::uint64_t durable_end = 0;
  LogPosition end{}, durable{}, trimmed{}, forgotten{};
  LogPosition to_forget{};  // each round writes a header until `forgotten` has reached this

  std::uint64_t reserved = 0;
  std::deque<ReservationWaiter> revoke_waiters, waiters;

  bool pumping = false;
  bool header_wanted = false;
  std::uint64_t marked_durable = 0;  // the highest durable end that a header on the disk records
  TimerId marker_timer{};            // runs only while pump() does not
  Mutex writing_header{world.executor};  // A marker and the next header share their block.
  bool joinable = false;                 // the round has not begun to flush
  std::vector<Promise<Status>> joined, joining_next;
  std::shared_ptr<ExtraWrites> extra;  // for the next round, or null
  LogPosition flush_before{};          // the last record that was passed to Log::flush_before()
  AwaitData await_data;
  TaskScope scope;

  Callback pressure_callback, durable_callback;
  bool pressure_posted = false;
  bool was_scarce = false;
  std::uint64_t syncs = 0, bytes_written = 0;
};

void Log::State::check_invariants() const {
  CHECK(forgotten <= trimmed && trimmed <= durable);
  CHECK(durable <= closed && closed <= end);
  CHECK(header.start <= next_header.start && next_header.start <= durable_end);
  CHECK(marked_durable <= durable_end && durable_end <= closed_end);
  CHECK(pending.empty() == (closed == end));
  // No chunk overwrites one that a replay from the durable header would read.
  CHECK(used() + reserved <= ring);
}

// ---- Space ----

Task<Status> Log::State::wait_for_space(std::uint64_t bytes, bool for_revoke) {
  auto& queue = for_revoke ? revoke_waiters : waiters;
  if (wait_refusal) co_return fail(*wait_refusal);
  Promise<Status> granted(world.executor);
  rarely<"log: an operation waits for space">();
  queue.push_back(ReservationWaiter{granted, bytes});
  if (next_header.start > header.start) {
    header_wanted = true;
    want_round();
  }
  post_pressure();
  co_return co_await granted.future();
}

void Log::State::admit() {
  const auto admit_from = [this](std::deque<ReservationWaiter>& queue, bool for_revoke) {
    while (!queue.empty() && has_space(queue.front().bytes, for_revoke)) {
      reserved += queue.front().bytes;
      queue.front().granted.set(Status{});
      queue.pop_front();
    }
  };
  admit_from(revoke_waiters, true);
  admit_from(waiters, false);
}

void Log::State::give_back(std::uint64_t bytes) {
  CHECK(bytes <= reserved);
  reserved -= bytes;
  if (!sealed) admit();
  was_scarce = is_scarce();
}

void Log::State::usage_grew() {
  if (is_scarce() && !was_scarce) post_pressure();
  was_scarce = is_scarce();
}

void Log::State::post_pressure() {
  if (!pressure_callback || pressure_posted) return;
  pressure_posted = true;
  world.executor.post([weak = weak_from_this()] {
    const std::shared_ptr<State> state = weak.lock();
    if (state == nullptr) return;
    state->pressure_posted = false;
    if (!state->sealed) state->pressure_callback();
  });
}

// ---- Rounds ----

Task<Status> Log::State::join(LogPosition last, bool next_round) {
  if (sealed) co_return fail(*sealed);
  if (is_read_only) co_return Status{};
  Promise<Status> done(world.executor);
  if (joinable && last <= closed && !next_round) {
    joined.push_back(done);
  } else {
    joining_next.push_back(done);
    want_round();
  }
  co_return co_await done.future();
}

void Log::State::want_round() {
  if (pumping || sealed) return;
  pumping = true;
  world.executor.cancel(marker_timer);  // Else each sync of a busy log costs a wake-up more.
  scope.spawn(pump());
}

Task<void> Log::State::pump() {
  while (!sealed && (!joining_next.empty() || header_wanted)) {
    co_await yield_to(world.executor);  // Lets tasks about to sync or append share the round.
    if (!sealed) co_await round();
  }
  pumping = false;
  write_marker_later();
}

void Log::State::write_marker_later() {
  if (sealed || marked_durable >= durable_end) return;
  marker_timer = world.executor.at(world.clock.now() + marker_delay, [weak = weak_from_this()] {
    const std::shared_ptr<State> state = weak.lock();
    if (state == nullptr || state->sealed) return;
    state->scope.spawn(state->write_marker());
  });
}

// Writes the durable-LSN marker. Each chunk proves that those before it were durable; when no chunk
// follows the last one, this header does so. Rounds go on beside it, and the next flush covers it.
// It goes into the block of the next header, which is free until that one is durable, so the header
// that counts is untouched.
Task<void> Log::State::write_marker() {
  const Mutex::Guard guard = co_await writing_header.lock();
  if (sealed || marked_durable >= durable_end) co_return;
  LogHeader written = header;
  written.generation = header.generation + 1;
  written.durable = durable_end;
  const disk::Address to{disk::Segment{format::log_segment(slot)},
                         format::log_header_block(slot, written.generation).offset()};
  SharedBytes block(format::encode_log_header(written));
  bytes_written += block.size();
  const Status status = co_await disk.write(to, std::move(block), lease, disk::Durability::retain);
  if (!status) seal(status.error());
  marked_durable = written.durable;
}

Task<void> Log::State::round() {
  CHECK(joined.empty() && closed == durable);  // The round before has ended.
  joined = std::exchange(joining_next, {});
  header_wanted = false;
  const LogPosition due = end;
  const std::shared_ptr<ExtraWrites> along = std::exchange(extra, nullptr);
  const Status status = co_await write_and_flush(along);
  joinable = false;
  if (!status) {
    seal(status.error());
    if (along) along->abandon();
    co_return;
  }
  CHECK(durable >= due);  // Each waiter's records had been appended when the round began.
  check_invariants();
  ++syncs;
  for (const Promise<Status>& done : std::exchange(joined, {})) done.set(Status{});
  admit();
  was_scarce = is_scarce();
  if (!waiters.empty() || !revoke_waiters.empty()) {
    // Records that were trimmed during this round can already free space for the waiters.
    if (next_header.start > header.start) header_wanted = true;
    post_pressure();
  }
}

SharedBytes Log::State::close_chunk(ChunkBuilder builder) {
  ChunkHeader chunk;
  chunk.lease = raw(lease);
  chunk.slot = slot;
  chunk.position = closed_end;
  chunk.durable = durable_end;
  chunk.first = raw(next(closed));
  chunk.predecessor = last_checksum;
  SharedBytes bytes(std::move(builder).finish(chunk));
  closed_end = chunk.end();
  pending_size -= chunk.size();
  last_checksum = chunk.checksum;
  closed = LogPosition{chunk.last};
  chunks.push_back(Chunk{closed_end, closed, last_checksum});
  return bytes;
}

// Closes what is pending and appends its writes: one for a chunk, two where the ring ends in it.
void Log::State::put_writes(std::vector<Write>& writes) {
  const disk::Segment segment{format::log_segment(slot)};
  for (ChunkBuilder& builder : pending) {
    const std::uint64_t place = closed_end % ring;
    const SharedBytes chunk = close_chunk(std::move(builder));
    const std::uint64_t head = std::min<std::uint64_t>(chunk.size(), ring - place);
    writes.push_back({{segment, log_ring_start + place}, chunk.slice(0, head)});
    if (head < chunk.size()) {
      rarely<"log: a chunk goes round the end of the ring">();
      writes.push_back({{segment, log_ring_start}, chunk.slice(head, chunk.size() - head)});
    }
    bytes_written += chunk.size();
  }
  pending.clear();
  CHECK(pending_size == 0);
  check_invariants();
}

Task<Status> Log::State::write_and_flush(std::shared_ptr<ExtraWrites> along) {
  std::vector<Write> writes;
  put_writes(writes);
  CO_TRY(const bool lacks_data, co_await wait_for_data());
  const bool flushes_first = !writes.empty() && needs_flush_first();
  LogHeader written = header;
  std::optional<Mutex::Guard> guard;
  if (finishing || next_header.start > header.start || forgotten < to_forget) {
    guard.emplace(co_await writing_header.lock());
    // The older of the two header blocks: the newer one stays good until this one is durable.
    rarely<"log: its start moves on">();
    written = next_header;
    written.generation = header.generation + 1;
    written.durable = durable_end;
    const disk::Address to{disk::Segment{format::log_segment(slot)},
                           format::log_header_block(slot, written.generation).offset()};
    SharedBytes block(format::encode_log_header(written));
    bytes_written += block.size();
    writes.push_back({to, std::move(block)});
  }
  if (!along && (lacks_data || flushes_first)) along = std::make_shared<ExtraWrites>();
  Task<Status> writing = along ? write_with(std::move(along), std::move(writes), lacks_data)
                               : write_durably(std::move(writes));
  CO_TRY_STATUS(co_await writing);
  durable = closed;  // Only a round closes chunks.
  durable_end = closed_end;
  // The header that counted until now is the older one of the two from here on.
  if (written.generation != header.generation) forgotten = before(LogPosition{header.first});
  header = written;
  if (durable_callback) durable_callback();
  co_return Status{};
}

// Returns whether the closed chunks lack data that only pending records have.
Task<Result<bool>> Log::State::wait_for_data() {
  return await_data ? await_data(closed) : Task<Result<bool>>::ready(false);
}

// Like write_durably(), but first tries to send `writes`, the flush that has to precede them, and
// the writes of `along` as one request. Its error is dropped: if it lasts, whoever makes the same
// write alone meets it again.
Task<Status> Log::State::write_with(std::shared_ptr<ExtraWrites> along, std::vector<Write> writes,
                                    bool lacks_data) {
  CHECK(along->undo.has_value() == !along->batch.data.empty());
  CHECK(!along->undo || along->batch.blocks.empty());
  along->batch.log = disk::Segment{format::log_segment(slot)};
  along->batch.chunks = writes;
  if (needs_flush_first()) along->batch.order = disk::DataOrder::flushed_first;
  if (!lacks_data && takes_writes_along() && disk::fits_in_batch(along->batch.writes())) {
    Task<Status> attempt = remote->write_in_order(std::move(along->batch), lease);
    const Status done = co_await attempt;
    along->are_written = done.has_value();
    if (!done) rarely<"log: a round is repeated without the writes of others">();
  }
  if (along->undo) along->undo->is_needed.set(!along->are_written && !sealed);
  if (along->are_written) co_return Status{};
  if (sealed) co_return fail(*sealed);
  if (along->undo) CO_TRY_STATUS(co_await along->undo->appended.future());
  if (along->undo || lacks_data) co_return co_await write_first_chunk_last(std::move(writes));
  if (needs_flush_first()) CO_TRY_STATUS(co_await disk.flush_retained());
  co_return co_await write_durably(std::move(writes));
}

// For a round whose chunks expose data that the disk may lack, while pending records have those
// data or undo the change. A reader of the log stops at the first chunk that is missing, so all
// else is made durable before the first of `writes`. The later chunks do not look like damage
// meanwhile, because they are closed with the old `durable_end`.
Task<Status> Log::State::write_first_chunk_last(std::vector<Write> writes) {
  CHECK(!writes.empty());
  std::vector<Write> first(1, writes.front());
  writes.erase(writes.begin());
  for (bool lacks_data = true; lacks_data;) {
    put_writes(writes);
    CO_TRY(lacks_data, co_await wait_for_data());
  }
  if (planted(Fault::ordered_undo_after_record)) std::swap(first, writes);
  CO_TRY_STATUS(co_await write_durably(std::move(writes)));  // Its flush covers the data too.
  co_return co_await write_durably(std::move(first));
}

Task<Status> Log::State::write_durably(std::vector<Write> writes) {
  if (!writes.empty() && disk::fits_in_batch(writes)) {
    // No caller may join this round now: what it wrote before it came might miss the flush.
    disk::Batch batch{std::move(writes)};
    CO_TRY_STATUS(co_await disk::write_batch(disk, std::move(batch), lease));
  } else {
    joinable = true;
    CO_TRY_STATUS(co_await disk::write_all(world.executor, disk, std::move(writes), lease,
                                           disk::Durability::retain));
    joinable = false;
    CO_TRY_STATUS(co_await disk.flush_retained());
  }
  co_return Status{};
}

void Log::State::seal(Error error) {
  rarely<"log: sealed by an error">();
  sealed = std::move(error);
  if (const auto unsent = std::exchange(extra, nullptr)) unsent->abandon();
  for (auto* waiting : {&joined, &joining_next}) {
    for (const Promise<Status>& done : std::exchange(*waiting, {})) done.set(fail(*sealed));
  }
  fail_pending_reservations(*sealed);
}

void Log::State::fail_pending_reservations(const Error& why) {
  wait_refusal = why;
  for (auto* queue : {&revoke_waiters, &waiters}) {
    for (const ReservationWaiter& waiter : std::exchange(*queue, {})) waiter.granted.set(fail(why));
  }
}

// ---- Start, trim ----

// The slot was free, so all records of its log are in place. Finding any is an error all the same,
// unless a header is damaged. Then the other, older header has to be believed as far as it goes,
// and the damaged one is written again.
Task<Status> Log::State::take_over() {
  CO_TRY(const LogState state, co_await read_log_header(disk, slot));
  LogContents found{.header = state.header, .end = state.header.start};
  const format::BlockId id{format::log_segment(slot), 0};
  CO_TRY(const auto recorded, co_await read_versions(disk, id, 1));
  const Status is_newest = check_version(id, log_version(state.header), recorded.front());
  if (state.other_damaged || !is_newest) {
    log_warning((state.other_damaged ? state.damage : is_newest.error().what) + ": written again");
  } else {
    CO_TRY(found, co_await read_log(disk, slot, header.log_size, DamageCheck::whole_ring,
                                    [](const LogRecord&) { return Status{}; }));
  }
  if (found.records > 0) {
    co_return fail(Errc::corrupt, absl::StrCat("log of slot ", slot, " (holds ", found.records,
                                               " records of lease ", found.header.lease,
                                               " that were not replayed)"));
  }
  const disk::Segment segment{format::log_segment(slot)};
  if (found.header.generation == 0) {
    const disk::Address whole{segment, 0};
    Status allocated = co_await disk.preallocate(whole, header.log_size, lease);
    if (!allocated) {
      Error error = std::move(allocated).error();
      error.what = absl::StrCat("the log of slot ", slot, " needs ", header.log_size >> 20,
                                " MiB; ", error.what);
      co_return fail(std::move(error));
    }
  }
  CO_TRY_STATUS(co_await replace_page_if_unreadable(found.end));
  if (!is_newest) CO_TRY_STATUS(co_await record_version(0));
  // One header must be durable before the other one is overwritten.
  CO_TRY_STATUS(co_await disk.flush());
  header.generation = found.header.generation + 1;
  header.state = format::LogState::in_use;
  header.lease = raw(lease);
  header.start = found.end;
  // The ring holds users' bytes from earlier passes, which must not be taken for this lease's
  // chunks.
  header.predecessor = world.random.next();
  header.first = 1;
  header.durable = header.start;
  const disk::Address to{segment, format::log_header_block(slot, header.generation).offset()};
  SharedBytes block(format::encode_log_header(header));
  CO_TRY_STATUS(co_await disk.write(to, std::move(block), lease, disk::Durability::retain));
  CO_TRY_STATUS(co_await disk.flush());
  (void)co_await record_version(log_version(header));
  next_header = header;
  closed_end = durable_end = marked_durable = header.start;
  last_checksum = header.predecessor;
  co_return Status{};
}

// Overwrites the page of the ring that contains `position`, if that page is unreadable. The first
// chunk may begin in the middle of a page, and a disk cannot change a part of a page that it cannot
// read. Requires: the log holds no records, so nothing in that page is needed.
Task<Status> Log::State::replace_page_if_unreadable(std::uint64_t position) {
  const std::uint64_t place = position % (header.log_size - format::log_ring_start);
  if (place % disk::failing_unit == 0) co_return Status{};
  const disk::Address page{disk::Segment{format::log_segment(slot)},
                           format::log_ring_start + place - place % disk::failing_unit};
  disk::ReadFailures failures;
  CO_TRY(Bytes bytes, co_await disk::read_past_errors(disk, page, disk::failing_unit, failures));
  if (failures.empty()) co_return Status{};
  log_warning(failures.begin()->second + ": a spent page of a log is replaced; check the disk");
  SharedBytes filler(std::move(bytes));
  co_return co_await disk.write(page, std::move(filler), lease, disk::Durability::retain);
}

// Requires: a header of that version is durable.
Task<Status> Log::State::record_version(std::uint64_t version) {
  Versions versions;
  versions[{format::log_segment(slot), 0}] = version;
  return write_versions(world.executor, disk, std::move(versions), lease);
}

void Log::State::trim(LogPosition last) {
  while (!chunks.empty() && chunks.front().last <= std::min(last, durable)) {
    const Chunk& chunk = chunks.front();
    trimmed = chunk.last;
    next_header.start = chunk.end;
    next_header.predecessor = chunk.checksum;
    next_header.first = raw(next(chunk.last));
    chunks.pop_front();
  }
  check_invariants();
  const bool scarce = is_scarce() || !waiters.empty() || !revoke_waiters.empty();
  if (scarce && next_header.start > header.start) {
    header_wanted = true;
    want_round();
  }
}

// ---- Reservation, Log ----

Reservation::~Reservation() {
  if (log_ != nullptr && bytes_ > 0) log_->state_->give_back(bytes_);
}

Reservation Reservation::split(std::uint64_t bytes) {
  CHECK(bytes_ >= bytes + record_overhead);
  Reservation part;
  part.log_ = log_;
  part.bytes_ = bytes + record_overhead;
  bytes_ -= part.bytes_;
  return part;
}

void Reservation::absorb(Reservation other) {
  if (log_ == nullptr) log_ = other.log_;
  bytes_ += std::exchange(other.bytes_, 0);
}

Log::Log(World world, disk::VirtualDisk& disk, std::uint32_t slot, std::uint64_t size,
         lock::LeaseNumber lease, double trim_above) {
  CHECK(size >= log_size_min && size % format::block_size == 0);
  CHECK(lease != lock::LeaseNumber::none);
  state_ = std::make_shared<State>(world, disk, slot, size, lease, trim_above);
}

Log::~Log() = default;

Task<Status> Log::start() { return state_->take_over(); }

void Log::start_read_only() {
  state_->is_read_only = true;
  state_->wait_refusal = Error{Errc::read_only, "this mount has no log"};
}

std::optional<Reservation> Log::try_reserve(std::uint64_t bytes, bool for_revoke) {
  State& state = *state_;
  const std::uint64_t total = bytes + record_overhead;
  const auto& queue = for_revoke ? state.revoke_waiters : state.waiters;
  if (state.sealed || !queue.empty() || !state.has_space(total, for_revoke)) return {};
  state.reserved += total;
  state.usage_grew();
  return Reservation(this, total);
}

Task<Result<Reservation>> Log::reserve(std::uint64_t bytes, bool for_revoke) {
  if (auto at_once = try_reserve(bytes, for_revoke)) co_return *std::move(at_once);
  State& state = *state_;
  if (state.sealed) co_return fail(*state.sealed);
  const std::uint64_t total = bytes + record_overhead;
  if (total > state.limit(for_revoke)) {
    co_return fail(Errc::log_full, absl::StrCat("log of slot ", state.slot, " (", bytes,
                                                " bytes are more than it can ever hold)"));
  }
  CO_TRY_STATUS(co_await state.wait_for_space(total, for_revoke));
  co_return Reservation(this, total);
}

void Log::fail_pending_reservations(const Error& why) { state_->fail_pending_reservations(why); }

Result<LogPosition> Log::append(ByteView record, Reservation& reservation) {
  State& state = *state_;
  if (state.sealed) return fail(*state.sealed);
  CHECK(record.size() <= record_size_max);
  CHECK(reservation.log_ == this);
  const std::uint64_t paid = record.size() + record_overhead;
  CHECK(paid <= reservation.bytes_);
  CHECK(!state.finishing);
  if (state.pending.empty() || !state.pending.back().fits(record.size())) {
    state.pending.emplace_back();
  }
  ChunkBuilder& chunk = state.pending.back();
  const std::uint64_t before_size = chunk.size();
  chunk.add(record);
  state.pending_size += chunk.size() - before_size;
  state.reserved -= paid;
  reservation.bytes_ -= paid;
  state.end = next(state.end);
  state.admit();
  return state.end;
}

Task<Status> Log::sync(LogPosition last) {
  CHECK(last <= state_->end);
  return state_->join(last, /*next_round=*/false);
}

Task<Status> Log::make_durable(LogPosition last) {
  State& state = *state_;
  CHECK(last <= state.end);
  if (state.sealed) co_return fail(*state.sealed);
  if (last <= state.durable) co_return Status{};
  if (last > state.closed) co_return co_await state.join(last, /*next_round=*/true);
  Promise<Status> done(state.world.executor);
  state.joined.push_back(done);
  co_return co_await done.future();
}

void Log::flush_before(LogPosition record) {
  CHECK(record > state_->closed);
  if (state_->disk.traits().is_write_through || planted(Fault::ordered_data_not_flushed)) return;
  state_->flush_before = std::max(state_->flush_before, record);
}

void Log::on_round(AwaitData callback) { state_->await_data = std::move(callback); }

bool Log::takes_writes_along() const { return state_->takes_writes_along(); }

Task<Result<bool>> Log::sync_before(LogPosition last, std::vector<disk::Write> blocks) {
  State& state = *state_;
  std::shared_ptr<ExtraWrites> along;
  if (last > state.closed && !blocks.empty() && takes_writes_along()) {
    along = state.extra ? state.extra : std::make_shared<ExtraWrites>();
    std::vector<Write>& present = along->batch.blocks;
    if (!along->undo && may_go_along(present, blocks)) {
      present.insert(present.end(), blocks.begin(), blocks.end());
      state.extra = along;
    } else {
      along.reset();
    }
  }
  CO_TRY_STATUS(co_await make_durable(last));
  const bool are_written = along != nullptr && along->are_written;
  co_return are_written;
}

bool Log::takes_data_along() const {
  return !state_->pumping && state_->pending_size <= extra_bytes_max && takes_writes_along();
}

Task<Status> Log::sync_after(std::vector<disk::Write> data, disk::DataOrder order,
                             absl::AnyInvocable<Status()> undo) {
  State& state = *state_;
  if (state.sealed) co_return fail(*state.sealed);
  CHECK(state.closed == state.durable);  // No round is in progress.
  CHECK(state.remote != nullptr && state.extra == nullptr);
  state.extra = std::make_shared<ExtraWrites>();
  state.extra->batch.data = std::move(data);
  state.extra->batch.order = order;
  Promise<bool> is_needed(state.world.executor);
  Promise<Status> appended(state.world.executor), done(state.world.executor);
  state.extra->undo = ExtraWrites::Undo{is_needed, appended};
  state.joining_next.push_back(done);
  state.want_round();
  const bool needs_undo = co_await is_needed.future();
  if (needs_undo) appended.set(undo());
  co_return co_await done.future();
}

Task<Status> Log::trim(LogPosition last) {
  if (state_->sealed) co_return fail(*state_->sealed);
  state_->trim(last);
  co_return Status{};
}

Task<Status> Log::forget_trimmed() {
  State& state = *state_;
  const LogPosition wanted = state.to_forget = state.trimmed;
  while (state.forgotten < wanted) CO_TRY_STATUS(co_await state.join(wanted, /*next_round=*/true));
  co_return Status{};
}

Task<Status> Log::finish() {
  State& state = *state_;
  if (state.sealed) co_return fail(*state.sealed);
  CHECK(state.trimmed == state.end);
  CHECK(state.next_header.start == state.closed_end);
  state.finishing = true;
  state.next_header.state = format::LogState::empty;
  CO_TRY_STATUS(co_await state.join(state.end, /*next_round=*/true));
  (void)co_await state.record_version(log_version(state.header));
  state.seal(Error{Errc::shut_down, absl::StrCat("log of slot ", state.slot)});
  // A marker or another round may have begun meanwhile, and the lease is about to end.
  co_await drain_writes();
  co_return Status{};
}

Task<void> Log::drain_writes() {
  while (state_->scope.running() > 0) co_await sleep_for(state_->world, 1ms);
}

LogPosition Log::end() const { return state_->end; }
LogPosition Log::durable() const { return state_->durable; }
LogPosition Log::trimmed() const { return state_->trimmed; }
LogPosition Log::forgotten() const { return state_->forgotten; }
double Log::pressure() const { return state_->pressure(); }
bool Log::is_scarce() const { return state_->is_scarce(); }
void Log::on_durable(Callback callback) { state_->durable_callback = std::move(callback); }
void Log::on_pressure(Callback callback) { state_->pressure_callback = std::move(callback); }

LogStatus Log::status() const {
  LogStatus status;
  status.size = state_->ring;
  status.used = state_->used();
  status.reserved = state_->reserved;
  status.end = state_->end;
  status.durable = state_->durable;
  status.trimmed = state_->trimmed;
  status.syncs = state_->syncs;
  status.records = raw(state_->end);
  status.bytes_written = state_->bytes_written;
  return status;
}

}  // namespace plumeria::wal
