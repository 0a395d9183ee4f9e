#include "file_system/fsck/repair/exclusive_access.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "file_system/fsck/repair/unreadable_pages.h"
#include "file_system/fsck/scan/flipped_bit.h"
#include "file_system/fsck/scan/store_reader.h"
#include "file_system/recovery/replay.h"
#include "file_system/wal/log_reader.h"
#include "file_system/wal/version_table.h"
#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "schema/lock/server_end.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using lock::LeaseRecord;
using lock::LeaseState;

}  // namespace

// ---- Lease ----

Task<Status> ExclusiveAccess::write_view() {
  if (shared_) {
    std::function<void(lock::View&)> set_leases = [this](lock::View& next) {
      next.leases = view_.leases;
      next.release = view_.release;
    };
    co_return co_await shared_->change(std::move(set_leases));
  }
  Bytes bytes = lock::encode_view(view_);
  CO_TRY(view_version_, co_await disk_.write_register(lock::view_register, view_version_,
                                                      std::move(bytes), lease_));
  co_return Status{};
}

Task<Status> ExclusiveAccess::record_release(ReleaseNumber release) {
  view_.release = release;
  return write_view();
}

Task<Status> ExclusiveAccess::mark(bool open) {
  Bytes bytes = lock::encode_server_end(open ? lock::ServerEnd::open : lock::ServerEnd::closed);
  CO_TRY(end_version_, co_await disk_.write_register(lock::server_end_register, end_version_,
                                                     std::move(bytes), lease_));
  co_return Status{};
}

Task<Status> ExclusiveAccess::claim() { return shared_ ? claim_shared() : claim_alone(); }

void ExclusiveAccess::report_ended_leases(const lock::View& view) {
  for (const LeaseRecord& record : view.leases) {
    if (record.state != LeaseState::live || record.is_server || record.in_process) continue;
    reporter_.lost(absl::StrCat("lease ", raw(record.lease), " of mount ", record.label,
                                " is ended, with what that mount has not written yet"));
  }
}

Task<Status> ExclusiveAccess::claim_shared() {
  CO_TRY(const StoreUse use, co_await observe_use(world_, disk_));
  CO_TRY_STATUS(co_await shared_->take(use, label_));
  report_ended_leases(use.view);
  view_ = shared_->view();
  lease_ = shared_->lease();
  co_return Status{};
}

Task<Status> ExclusiveAccess::claim_alone() {
  CO_TRY(const disk::Register view, co_await disk_.read_register(lock::view_register));
  CO_TRY(const disk::Register end, co_await disk_.read_register(lock::server_end_register));
  view_version_ = view.version;
  end_version_ = end.version;
  if (view.version > 0) {
    CO_TRY(view_, lock::decode_view(view.value));
  }
  view_.epoch = lock::Epoch{raw(view_.epoch) + 1};
  report_ended_leases(view_);
  std::vector<lock::LeaseNumber> others;
  for (LeaseRecord& record : view_.leases) {
    others.push_back(record.lease);
    if (record.state == LeaseState::live) record.state = LeaseState::expired;
  }
  // The lease has no log slot yet. It looks like a lock server's, which the next server drops.
  LeaseRecord self;
  self.is_server = true;
  self.label = label_;
  lease_ = view_.add(self).lease;
  CO_TRY_STATUS(co_await disk_.admit(lease_));
  CO_TRY_STATUS(co_await write_view());
  for (const lock::LeaseNumber other : others) CO_TRY_STATUS(co_await disk_.fence(other));
  co_return co_await mark(/*open=*/true);
}

const LeaseRecord* ExclusiveAccess::owner_of(std::uint32_t slot) const {
  const auto found = std::find_if(view_.leases.begin(), view_.leases.end(),
                                  [slot](const LeaseRecord& r) { return r.slot == slot; });
  return found == view_.leases.end() ? nullptr : &*found;
}

Task<Status> ExclusiveAccess::leave() {
  CO_TRY_STATUS(co_await log_->finish());
  CO_TRY_STATUS(co_await disk_.flush());
  if (shared_) co_return co_await shared_->release();
  CO_TRY_STATUS(co_await mark(/*open=*/false));
  view_.remove(lease_);
  CO_TRY_STATUS(co_await write_view());
  co_return co_await disk_.fence(lease_);
}

Task<void> ExclusiveAccess::drain_writes() {
  if (log_) co_await log_->drain_writes();
  if (shared_) co_await shared_->stop_beating();
}

// ---- Logs ----

Task<Result<bool>> ExclusiveAccess::put_flipped_bit_right(BlockId id) {
  CO_TRY(Bytes stored, co_await disk_.read(address_of(id), geometry_.stride(id.segment)));
  const Bytes block = geometry_.unpack(id.segment, std::move(stored));
  if (format::verify(block, id)) co_return false;
  std::optional<Bytes> whole = without_flipped_bit(block, id);
  if (!whole || !geometry_.fits(*whole, id)) co_return false;
  reporter_.repaired(absl::StrCat(to_string(id), ": one bit was wrong"));
  SharedBytes bytes(geometry_.pack(id.segment, *std::move(whole)));
  CO_TRY_STATUS(
      co_await disk_.write(address_of(id), std::move(bytes), lease_, disk::Durability::retain));
  CO_TRY_STATUS(co_await disk_.flush());
  co_return true;
}

// Corrects flipped bits in the log's header blocks, where that is possible.
Task<Status> ExclusiveAccess::put_headers_right(std::uint32_t slot, std::uint64_t log_size) {
  for (std::uint64_t i = 0; i < format::log_header_blocks; ++i) {
    const BlockId header = format::log_header_block(slot, i);
    CO_TRY_STATUS(co_await put_flipped_bit_right(header));
  }
  const LeaseRecord* owner = owner_of(slot);
  if (owner == nullptr) co_return Status{};
  const auto lost = co_await wal::lost_first_header(disk_, slot, log_size, owner->lease);
  if (!lost && lost.error().code != Errc::corrupt) co_return fail(lost.error());
  if (!lost || !*lost) co_return Status{};
  const BlockId id = format::log_header_block(slot, (*lost)->generation);
  reporter_.repaired(absl::StrCat(to_string(id), ": written again, as its first chunk tells it"));
  SharedBytes block(format::encode_log_header(**lost));
  CO_TRY_STATUS(
      co_await disk_.write(address_of(id), std::move(block), lease_, disk::Durability::retain));
  co_return co_await disk_.flush();
}

// Returns `slots` without the damaged logs that hold nothing to replay.
Task<Result<std::vector<std::uint32_t>>> ExclusiveAccess::logs_that_count(
    const std::vector<std::uint32_t>& slots, std::uint64_t log_size) {
  std::vector<std::uint32_t> counting;
  for (const std::uint32_t slot : slots) {
    CO_TRY_STATUS(co_await put_headers_right(slot, log_size));
    auto log = co_await wal::read_log_header(disk_, slot);
    if (!log && log.error().code != Errc::corrupt) co_return fail(std::move(log).error());
    const LeaseRecord* owner = owner_of(slot);
    if (owner == nullptr && (!log || log->other_damaged)) {
      reporter_.repaired(absl::StrCat(log ? log->damage : log.error().message(),
                                      ": emptied; nothing in it counted"));
      damaged_logs_.push_back(slot);
      continue;
    }
    counting.push_back(slot);
    if (!log || log->header.state != format::LogState::in_use) continue;
    if (owner == nullptr || raw(owner->lease) != log->header.lease) {
      reporter_.repaired(absl::StrCat("log of slot ", slot, " was in use by lease ",
                                      log->header.lease,
                                      ", which the lock service does not know: replayed"));
    }
  }
  co_return counting;
}

Task<Status> ExclusiveAccess::replay(std::vector<std::uint32_t> slots, std::uint64_t log_size) {
  recovery::ReplayOptions options;
  options.log_size = log_size;
  options.geometry = geometry_;
  options.lease = lease_;
  // The first pass does not replace damaged blocks with images from the logs, because such a block
  // may turn out to be newer once its flipped bit is corrected.
  options.all_logs = false;
  options.salvage = true;
  options.unreadable_logs = unreadable_logs_;
  CO_TRY(const recovery::ReplayReport first,
         co_await recovery::replay(world_, disk_, slots, options));
  for (const BlockId id : first.damaged_blocks) {
    if (!format::holds_file_data(id.segment)) CO_TRY_STATUS(co_await put_flipped_bit_right(id));
  }
  options.all_logs = true;
  options.trim = slots;
  CO_TRY(const recovery::ReplayReport second,
         co_await recovery::replay(world_, disk_, slots, options));
  replayed_blocks_ = first.blocks_written + second.blocks_written;
  doubtful_data_ = second.doubtful_data;
  damaged_logs_.insert(damaged_logs_.end(), second.damaged_logs.begin(), second.damaged_logs.end());
  for (const std::string& what : second.skipped) {
    reporter_.lost(absl::StrCat(what, ": what the logs have of it after that is given up"));
  }
  for (const BlockId id : second.set_back) {
    if (id.segment == format::inode_segment || id.segment == format::directory_segment) {
      reporter_.lost(absl::StrCat("the last changes of ", to_string(id),
                                  ": it was damaged, and is as a log had it before them"));
    } else {  // Other blocks are derived from inodes and directories.
      reporter_.repaired(absl::StrCat(to_string(id), ": it was damaged, and is as a log had it"));
    }
  }
  co_return Status{};
}

// Discards the damaged logs, which hold nothing of use any more. An unwritten log is a valid one.
Task<Status> ExclusiveAccess::discard_damaged(const std::vector<std::uint32_t>& slots) {
  for (const std::uint32_t slot : slots) {
    const auto log = co_await wal::read_log_header(disk_, slot);
    const bool told = std::ranges::contains(damaged_logs_, slot);
    if (log && !log->other_damaged && !told && !unreadable_logs_.contains(slot)) continue;
    // An empty log must not look like a lost write. A full disk refuses only an entry that is new.
    wal::Versions none;
    none[{format::log_segment(slot), 0}] = 0;
    (void)co_await wal::write_versions(world_.executor, disk_, std::move(none), lease_);
    CO_TRY_STATUS(co_await disk_.flush());
    const disk::Address whole{disk::Segment{format::log_segment(slot)}, 0};
    CO_TRY_STATUS(co_await disk_.discard(whole, ~std::uint64_t{0}, lease_));
  }
  co_return co_await disk_.flush();
}

Task<Status> ExclusiveAccess::take_over_logs(std::uint64_t log_size) {
  CO_TRY(unreadable_logs_, co_await give_up_unreadable_pages(world_, disk_, lease_, reporter_));
  StoreReader reader(world_, disk_, geometry_, {});
  CO_TRY(const auto segments,
         co_await reader.segments(format::log_segment_base,
                                  format::log_segment_base + format::slot_limit));
  std::vector<std::uint32_t> slots;
  for (const std::uint64_t segment : segments) {
    slots.push_back(static_cast<std::uint32_t>(segment - format::log_segment_base));
  }
  CO_TRY(std::vector<std::uint32_t> counting, co_await logs_that_count(slots, log_size));
  CO_TRY_STATUS(co_await replay(std::move(counting), log_size));
  CO_TRY_STATUS(co_await discard_damaged(slots));
  co_return co_await start_own_log(log_size);
}

Task<Status> ExclusiveAccess::take_over_intact_logs(std::uint64_t log_size) {
  recovery::ReplayOptions options{
      .log_size = log_size, .geometry = geometry_, .lease = lease_, .all_logs = true};
  options.part_size = log_size;
  for (const LeaseRecord& record : view_.leases) {
    if (record.slot != lock::no_slot) options.trim.push_back(record.slot);
  }
  CO_TRY_STATUS(co_await recovery::replay(world_, disk_, options.trim, options));
  co_return co_await start_own_log(log_size);
}

// Everything is in place, so the other leases can go. The own lease gets a slot, so that its log is
// replayed after a crash.
Task<Status> ExclusiveAccess::start_own_log(std::uint64_t log_size) {
  std::erase_if(view_.leases, [this](const LeaseRecord& r) { return r.lease != lease_; });
  LeaseRecord* self = view_.find(lease_);
  CHECK(self != nullptr);
  self->is_server = false;
  self->in_process = true;
  self->slot = 0;
  CO_TRY_STATUS(co_await write_view());
  log_.emplace(world_, disk_, self->slot, log_size, lease_);
  co_return co_await log_->start();
}

}  // namespace plumeria::fsck
