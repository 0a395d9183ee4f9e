#include "file_system/recovery/replay.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <tuple>
#include <utility>

#include "file_system/wal/log_reader.h"
#include "file_system/wal/version_table.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/block.h"
#include "schema/format/log_record.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::recovery {
namespace {

using format::BlockId;
using format::Change;
using format::ChangeKind;

constexpr std::size_t batches_in_flight = 8, batches_in_flight_write_through = 32;
constexpr std::uint64_t batch_blocks_max = 64;
constexpr std::uint64_t batch_gap_max = 4;  // blocks worth reading to save a round trip

struct LoggedChange {
  Change change;
  std::uint32_t slot = 0;
};

// The changes of one block, in version order.
struct BlockChanges {
  BlockId id;
  std::span<const LoggedChange> changes;
};

// Blocks that lie close together: read at once.
struct Batch {
  std::span<const BlockChanges> blocks;
  std::uint64_t first() const { return blocks.front().id.number; }
  std::uint64_t count() const { return blocks.back().id.number - first() + 1; }
};

Error damaged(std::string what) { return Error{Errc::corrupt, std::move(what)}; }

// The last image, or nothing.
const LoggedChange* last_image(std::span<const LoggedChange> changes) {
  for (auto at = changes.rbegin(); at != changes.rend(); ++at) {
    if (at->change.kind == ChangeKind::image) return &*at;
  }
  return nullptr;
}

// May this block, which does not decode, have been torn while one of these changes was written in
// place? Its first 512 bytes are then those of a version that the log knows, or of an older one.
bool can_be_torn(ByteView block, std::span<const LoggedChange> changes) {
  return load<std::uint32_t>(block.data()) != format::block_magic ||
         format::version_of(block) <= changes.back().change.version;
}

// What of `changes` has to be applied to the block as it is on the disk. `are_complete` says that
// no log of the store has further changes of it.
Result<std::span<const LoggedChange>> needed_changes(ByteView block, BlockId id,
                                                     const ReplayOptions& options,
                                                     std::span<const LoggedChange> changes,
                                                     bool are_complete) {
  if (planted(Fault::replay_without_version_check)) return changes;
  const Status readable = format::verify(block, id);
  std::span<const LoggedChange> needed = changes;
  if (readable) {
    const std::uint64_t version = format::version_of(block);
    while (!needed.empty() && needed.front().change.version <= version) needed = needed.subspan(1);
    if (needed.empty()) rarely<"replay: a block is newer than all records of it">();
  }
  const LoggedChange* image = last_image(needed);
  const bool may_be_torn = are_complete && (options.salvage || can_be_torn(block, changes));
  if (!readable && (image == nullptr || !may_be_torn)) return fail(readable.error());
  if (!readable) rarely<"replay: a torn block is replaced by an image">();
  if (readable && image == nullptr && !needed.empty()) {
    rarely<"replay: deltas apply to the block on the disk">();
  }
  if (image != nullptr) needed = needed.subspan(image - needed.data());
  return needed;
}

Status apply_in_order(MutableByteView block, BlockId id, std::span<const LoggedChange> changes) {
  for (const LoggedChange& logged : changes) {
    const Change& change = logged.change;
    if (change.kind == ChangeKind::delta && change.version != format::version_of(block) + 1 &&
        !planted(Fault::replay_without_version_check)) {
      return fail(damaged(absl::StrCat(
          format::to_string(id), " (the log of slot ", logged.slot, " goes on with version ",
          change.version, ", but the block has version ", format::version_of(block), ")")));
    }
    format::apply_change(change, block);
  }
  if (load<std::uint32_t>(block.data()) != format::block_magic) {
    return fail(damaged(absl::StrCat(format::to_string(id), " (no block after replay of slot ",
                                     changes.back().slot, ")")));
  }
  format::seal(block, id);
  return {};
}

class Replayer {
 public:
  Replayer(World world, disk::VirtualDisk& disk, ReplayOptions options)
      : world_(world), disk_(disk), options_(std::move(options)) {}

  Task<Result<ReplayReport>> run(std::vector<std::uint32_t> slots) {
    const TimePoint begin = world_.clock.now();
    CO_TRY_STATUS(co_await bring_up(std::move(slots)));
    co_await record_versions();
    CO_TRY_STATUS(co_await disk_.flush());
    CO_TRY_STATUS(co_await trim());
    report_.took = world_.clock.now() - begin;
    co_return report_;
  }

  Task<Result<std::map<BlockId, Bytes>>> preview(std::vector<std::uint32_t> slots) {
    only_look_ = true;
    CO_TRY_STATUS(co_await bring_up(std::move(slots)));
    co_return std::move(seen_);
  }

 private:
  Task<Status> bring_up(std::vector<std::uint32_t> slots) {
    std::sort(slots.begin(), slots.end());
    slots.erase(std::unique(slots.begin(), slots.end()), slots.end());
    for (const std::uint32_t slot : slots) {
      if (records_size_ >= options_.part_size) CO_TRY_STATUS(co_await apply_part());
      const Status read = co_await read_log(slot);
      if (read) continue;
      const bool is_damage =
          read.error().code == Errc::corrupt ||
          (read.error().code == Errc::io && options_.unreadable_logs.contains(slot));
      if (!options_.salvage || !is_damage) co_return read;
      report_.skipped.push_back(read.error().message());
      if (data_dropped_ > 0) {
        report_.skipped.push_back(absl::StrCat("the data of ", data_dropped_,
                                               " blocks of files in the log of slot ", slot,
                                               ": they were synced, and may be older now"));
      }
      report_.damaged_logs.push_back(slot);
    }
    co_return co_await apply();
  }

  // Applies the changes that are in memory.
  Task<Status> apply() {
    CO_TRY_STATUS(merge());
    // The records may not be durable yet, if their writer died before its flush. If a power cut
    // then took a record back, a block that was already written in place would be half of a change.
    if (!only_look_ && !changes_.empty()) CO_TRY_STATUS(co_await disk_.flush());
    co_return co_await replay_batches();
  }

  // Applies the changes that are in memory and drops them, while further logs are still to be read.
  Task<Status> apply_part() {
    CHECK(!options_.salvage && !only_look_);
    has_unread_logs_ = true;
    CO_TRY_STATUS(co_await apply());
    co_await record_versions();
    has_unread_logs_ = false;
    keep_only_postponed();
    co_return Status{};
  }

  // A torn block is postponed by every part that changes it, so the last part has all its changes.
  void keep_only_postponed() {
    batches_.clear();
    blocks_.clear();
    next_batch_ = 0;
    records_size_ = 0;
    std::erase_if(changes_, [this](const LoggedChange& logged) {
      return !postponed_.contains(logged.change.block);
    });
    postponed_.clear();
    report_.changes -= changes_.size();  // The next part counts them again.
    // Without a copy, each change would keep a whole buffer of its log in memory.
    std::vector<SharedBytes> copies;
    for (LoggedChange& logged : changes_) {
      copies.push_back(SharedBytes::copy_of(logged.change.payload));
      logged.change.payload = copies.back().view();
    }
    memory_ = std::move(copies);
  }

  Task<Status> read_log(std::uint32_t slot) {
    CO_TRY(const bool is_spent, co_await check_header(slot));
    auto visitor = [this, slot, is_spent](const wal::LogRecord& record) {
      return is_spent ? Status() : collect(slot, record);
    };
    data_in_place_ = 0;
    data_dropped_ = 0;
    const auto before = static_cast<std::ptrdiff_t>(changes_.size());
    const auto check =
        options_.searches_whole_logs ? wal::DamageCheck::whole_ring : wal::DamageCheck::near_end;
    auto log = co_await wal::read_log(disk_, slot, options_.log_size, check, std::move(visitor));
    // Blocks whose data are in place may have changed since, and may belong to another file. A
    // damaged log may have lost the record that says so about further blocks.
    drop_data(before, data_in_place_);
    if (!log) note_doubtful_data(before);
    data_dropped_ = log ? 0 : drop_data(before, ~std::uint64_t{0});
    if (!log) co_return fail(std::move(log).error());
    records_size_ += log->end - log->header.start;
    ++report_.logs;
    report_.records += log->records;
    report_.bytes_read += log->bytes_read;
    logs_.emplace(slot, *log);
    const bool owner_is_fenced = !only_look_ && std::ranges::count(options_.trim, slot) > 0;
    if (owner_is_fenced && disk_.traits().is_write_through &&
        !planted(Fault::log_end_not_rewritten)) {
      co_return co_await wal::rewrite_log_end(disk_, *log, slot, options_.log_size, options_.lease);
    }
    co_return Status{};
  }

  // Checks the log's header against the version table, and fails if it is too old. An old header
  // would hide the owner's records, or bring back those of a former owner.
  //
  // Returns true if the log's records must be ignored. That is the case if the log was emptied, and
  // the copy of the header that says so is damaged. The other copy still shows the old records, and
  // replaying them would revive inodes whose blocks have been discarded since.
  Task<Result<bool>> check_header(std::uint32_t slot) {
    const BlockId id{format::log_segment(slot), 0};
    CO_TRY(const auto recorded, co_await wal::read_versions(disk_, id, 1));
    CO_TRY(const wal::LogState log, co_await wal::read_log_header(disk_, slot));
    const std::uint64_t version = wal::log_version(log.header);
    if (log.other_damaged) co_return recorded.front() > version&& wal::is_emptied(recorded.front());
    CO_TRY_STATUS(wal::check_version(id, version, recorded.front()));
    co_return false;
  }

  void note_doubtful_data(std::ptrdiff_t first) {
    DoubtfulData& doubtful = report_.doubtful_data.emplace_back();
    for (auto at = changes_.begin() + first; at != changes_.end(); ++at) {
      const Change& change = at->change;
      if (change.block.segment == format::inode_segment) {
        doubtful.inode_versions[change.block.number] = change.version;
      } else if (change.kind == ChangeKind::data_range) {
        const format::DeltaRange range = format::delta_ranges(change).front();
        doubtful.writes.push_back({change.block, range.offset, to_bytes(range.bytes)});
      } else if (is_file_data(change.kind)) {
        doubtful.writes.push_back({change.block, 0, Bytes(format::block_size)});
        format::apply_change(change, doubtful.writes.back().bytes);
      }
    }
  }

  // Removes the data changes of the records up to `last`, looking at the changes from index `first`
  // on. Returns how many were removed.
  std::ptrdiff_t drop_data(std::ptrdiff_t first, std::uint64_t last) {
    const auto kept = std::remove_if(
        changes_.begin() + first, changes_.end(), [last](const LoggedChange& logged) {
          return is_file_data(logged.change.kind) && logged.change.version <= last;
        });
    const std::ptrdiff_t dropped = changes_.end() - kept;
    changes_.erase(kept, changes_.end());
    return dropped;
  }

  Status collect(std::uint32_t slot, const wal::LogRecord& record) {
    auto changes = format::decode_record(record.bytes);
    if (!changes) {
      return fail(damaged(absl::StrCat("log of slot ", slot, ", record ", raw(record.number), " (",
                                       changes.error().what, ")")));
    }
    for (Change& change : *changes) {
      if (change.kind == ChangeKind::data_in_place) {
        data_in_place_ = std::max(data_in_place_, change.version);
        continue;
      }
      // Data have no version. Those of one record do not overlap.
      if (is_file_data(change.kind)) change.version = raw(record.number);
      changes_.push_back(LoggedChange{change, slot});
    }
    if (memory_.empty() || memory_.back().view().data() != record.memory.view().data()) {
      memory_.push_back(record.memory);
    }
    return {};
  }

  // Sorts by block and version, and cuts into blocks and batches.
  Status merge() {
    report_.changes += changes_.size();
    std::sort(changes_.begin(), changes_.end(), [](const auto& a, const auto& b) {
      return std::tie(a.change.block, a.change.version, a.slot) <
             std::tie(b.change.block, b.change.version, b.slot);
    });
    for (std::size_t i = 0; i + 1 < changes_.size();) {
      const LoggedChange &a = changes_[i], &b = changes_[i + 1];
      if (a.change.block != b.change.block || a.change.version != b.change.version ||
          (is_file_data(a.change.kind) && a.slot == b.slot)) {
        ++i;
        continue;
      }
      Error twice = damaged(absl::StrCat(format::to_string(a.change.block), " (version ",
                                         a.change.version, " is in the log of slot ", a.slot,
                                         " and again in that of slot ", b.slot, ")"));
      if (!options_.salvage) return fail(std::move(twice));
      report_.skipped.push_back(twice.message());
      changes_.erase(changes_.begin() + static_cast<std::ptrdiff_t>(i) + 1);
    }
    for (std::size_t from = 0, to; from < changes_.size(); from = to) {
      to = from + 1;
      const BlockId id = changes_[from].change.block;
      while (to < changes_.size() && changes_[to].change.block == id) ++to;
      blocks_.push_back(BlockChanges{id, std::span(changes_).subspan(from, to - from)});
    }
    for (std::size_t from = 0, to; from < blocks_.size(); from = to) {
      to = from + 1;
      const BlockId first = blocks_[from].id;
      while (to < blocks_.size() && blocks_[to].id.segment == first.segment &&
             blocks_[to].id.number - blocks_[to - 1].id.number <= batch_gap_max &&
             blocks_[to].id.number - first.number < batch_blocks_max) {
        ++to;
      }
      batches_.push_back(Batch{std::span(blocks_).subspan(from, to - from)});
    }
    return {};
  }

  Task<Status> replay_batches() {
    const std::size_t in_flight =
        disk_.traits().is_write_through ? batches_in_flight_write_through : batches_in_flight;
    std::vector<Task<Status>> workers;
    for (std::size_t i = 0; i < std::min(in_flight, batches_.size()); ++i) {
      workers.push_back(work());
    }
    (void)co_await gather(world_.executor, std::move(workers));
    for (const auto& [id, error] : errors_) {
      if (!options_.salvage || error.code != Errc::corrupt) co_return fail(error);
      report_.skipped.push_back(error.message());
      report_.damaged_blocks.push_back(id);
    }
    co_return Status{};
  }

  // Takes one batch after the other. A damaged block does not keep the others from being replayed.
  Task<Status> work() {
    while (next_batch_ < batches_.size()) {
      const Batch batch = batches_[next_batch_++];
      const Status status = co_await replay_batch(batch);
      if (!status) note_error(batch.blocks.front().id, status.error());
    }
    co_return Status{};
  }

  Task<Status> replay_batch(Batch batch) {
    const std::uint64_t segment = batch.blocks.front().id.segment;
    const disk::Address from = address_of(batch.blocks.front().id);
    const std::uint64_t length = batch.count() * options_.geometry.stride(segment);
    disk::ReadFailures failures;
    CO_TRY(Bytes bytes, co_await disk::read_past_errors(disk_, from, length, failures));
    report_.bytes_read += bytes.size();
    bytes = options_.geometry.unpack(segment, std::move(bytes));
    std::vector<std::uint64_t> changed;  // block numbers, ascending
    for (const BlockChanges& block : batch.blocks) {
      const std::uint64_t at = (block.id.number - batch.first()) * format::block_size;
      const MutableByteView place = MutableByteView(bytes).subspan(at, format::block_size);
      const Result<bool> written =
          check_known(block, failures).and_then([&] { return bring_up_to_date(place, block); });
      if (!written) {
        if (has_unread_logs_) {
          rarely<"replay: a block is postponed until further logs are read">();
          postponed_.insert(block.id);
        } else {
          note_error(block.id, written.error());
        }
        std::ranges::fill(place, std::byte{0});  // It is packed with the others, but not written.
      } else if (*written && only_look_) {
        seen_.emplace(block.id, to_bytes(place));
      } else if (*written) {
        changed.push_back(block.id.number);
      }
    }
    bytes = options_.geometry.pack(segment, std::move(bytes));
    CO_TRY_STATUS(co_await write_back(batch, SharedBytes(std::move(bytes)), std::move(changed)));
    co_return Status{};
  }

  // Fails if the block could not be read, and the logs do not replace all of its bytes with file
  // data.
  Status check_known(const BlockChanges& block, const disk::ReadFailures& failures) const {
    const disk::Address at = address_of(block.id);
    const std::uint64_t end = at.offset + options_.geometry.stride(block.id.segment);
    const Status readable = disk::check_readable(failures, {at.segment, at.offset, end});
    const auto is_page = [](const LoggedChange& one) {
      if (one.change.kind != ChangeKind::data_range) return one.change.kind == ChangeKind::data;
      return format::delta_ranges(one.change).front().bytes.size() == format::block_size;
    };
    if (readable || std::ranges::any_of(block.changes, is_page)) return {};
    const bool is_given_up = options_.salvage && format::holds_file_data(block.id.segment);
    return fail_because(
        is_given_up ? Errc::corrupt : Errc::io,
        absl::StrCat(format::to_string(block.id), " (", readable.error().what, ")"));
  }

  // Whether the block has changed and is sealed.
  Result<bool> bring_up_to_date(MutableByteView block, const BlockChanges& changes) {
    if (format::holds_file_data(changes.id.segment)) {
      rarely<"replay: data of a file are written again">();
      for (const LoggedChange& logged : changes.changes) format::apply_change(logged.change, block);
      return true;
    }
    const bool are_complete = options_.all_logs && !has_unread_logs_;
    TRY(const auto needed,
        needed_changes(block, changes.id, options_, changes.changes, are_complete));
    if (needed.empty()) return false;
    const bool goes_back = !can_be_torn(block, changes.changes);
    TRY_STATUS(apply_in_order(block, changes.id, needed));
    if (!options_.geometry.fits(block, changes.id)) {
      return fail(damaged(absl::StrCat(format::to_string(changes.id), " (too long after replay)")));
    }
    if (goes_back) report_.set_back.insert(changes.id);
    return true;
  }

  // One write for each run of changed blocks. The disk need not retain them: the log protects them,
  // and is trimmed only after the flush. Resending them later could overwrite what a later owner
  // wrote. A write-through disk gets them together, since each would wait for its devices.
  Task<Status> write_back(Batch batch, SharedBytes bytes, std::vector<std::uint64_t> changed) {
    std::vector<Task<Status>> writes;
    for (std::size_t from = 0, to; from < changed.size(); from = to) {
      to = from + 1;
      while (to < changed.size() && changed[to] == changed[to - 1] + 1) ++to;
      const BlockId first{batch.blocks.front().id.segment, changed[from]};
      const std::uint64_t stride = options_.geometry.stride(first.segment);
      const SharedBytes run =
          bytes.slice((first.number - batch.first()) * stride, (to - from) * stride);
      writes.push_back(write_run(first, run));
    }
    if (disk_.traits().is_write_through) {
      co_return co_await run_all(world_.executor, std::move(writes));
    }
    for (Task<Status>& write : writes) CO_TRY_STATUS(co_await write);
    co_return Status{};
  }

  Task<Status> write_run(BlockId first, SharedBytes run) {
    CO_TRY_STATUS(
        co_await disk_.write(address_of(first), run, options_.lease, disk::Durability::logged));
    report_.blocks_written += run.size() / options_.geometry.stride(first.segment);
    co_return Status{};
  }

  // The writer may have died before it recorded them. A full disk must not stop the replay.
  Task<void> record_versions() {
    wal::Versions versions;
    for (const BlockChanges& block : blocks_) {
      if (errors_.contains(block.id) || postponed_.contains(block.id)) continue;
      versions[block.id] = block.changes.back().change.version;
    }
    (void)co_await wal::raise_versions(world_.executor, disk_, std::move(versions), options_.lease);
  }

  Task<Status> trim() {
    wal::Versions generations;
    for (const std::uint32_t slot : options_.trim) {
      const auto log = logs_.find(slot);
      if (log == logs_.end() && options_.salvage) continue;  // damaged
      CHECK(log != logs_.end());
      CO_TRY_STATUS(co_await wal::mark_empty(disk_, log->second, options_.lease));
      const format::LogHeader& before = log->second.header;
      if (before.state == format::LogState::empty) continue;
      generations[{format::log_segment(slot), 0}] =
          wal::log_version({.generation = before.generation + 1, .state = format::LogState::empty});
    }
    CO_TRY_STATUS(co_await disk_.flush());
    (void)co_await wal::write_versions(world_.executor, disk_, std::move(generations),
                                       options_.lease);
    co_return Status{};
  }

  disk::Address address_of(BlockId id) const {
    return {disk::Segment{id.segment}, options_.geometry.offset(id)};
  }

  void note_error(BlockId id, const Error& error) { errors_.emplace(id, error); }

  World world_;
  disk::VirtualDisk& disk_;
  const ReplayOptions options_;
  ReplayReport report_;
  std::map<std::uint32_t, wal::LogContents> logs_;
  std::vector<SharedBytes> memory_;  // what the changes point into
  std::vector<LoggedChange> changes_;
  std::uint64_t records_size_ = 0;  // bytes, of the logs that were read since the last part
  bool has_unread_logs_ = false;    // the changes that are being applied are not the last part
  std::set<BlockId> postponed_;     // the blocks that this part could not bring up to date
  // For the log that was read last: the record up to which data are in place, and how many data
  // changes were not in place and were discarded.
  std::uint64_t data_in_place_ = 0;
  std::ptrdiff_t data_dropped_ = 0;
  std::vector<BlockChanges> blocks_;
  std::vector<Batch> batches_;
  std::size_t next_batch_ = 0;
  bool only_look_ = false;
  std::map<BlockId, Bytes> seen_;
  std::map<BlockId, Error> errors_;  // the first one is reported, whatever the order of I/O was
};

}  // namespace

Task<Result<ReplayReport>> replay(World world, disk::VirtualDisk& disk,
                                  std::vector<std::uint32_t> slots, ReplayOptions options) {
  Replayer replayer(world, disk, std::move(options));
  co_return co_await replayer.run(std::move(slots));
}

Task<Result<std::map<BlockId, Bytes>>> preview(World world, disk::VirtualDisk& disk,
                                               std::vector<std::uint32_t> slots,
                                               ReplayOptions options) {
  Replayer replayer(world, disk, std::move(options));
  co_return co_await replayer.preview(std::move(slots));
}

}  // namespace plumeria::recovery
