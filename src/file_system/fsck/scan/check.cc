#include "file_system/fsck/scan/check.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "file_system/fsck/scan/access_scan.h"
#include "file_system/fsck/scan/data_scan.h"
#include "file_system/fsck/scan/entry_checker.h"
#include "file_system/fsck/scan/findings.h"
#include "file_system/fsck/scan/inode_scan.h"
#include "file_system/fsck/scan/quota_scan.h"
#include "file_system/fsck/scan/scrub_disk.h"
#include "file_system/fsck/scan/store_reader.h"
#include "file_system/fsck/scan/superblocks.h"
#include "file_system/fsck/scan/version_check.h"
#include "file_system/recovery/replay.h"
#include "file_system/wal/log_reader.h"
#include "runtime/base/number.h"
#include "schema/format/directory.h"
#include "schema/format/layout.h"
#include "schema/format/xattrs.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/keeps_index.h"
#include "virtual_disk/disk/restore_mark.h"
#include "virtual_disk/disk/snapshot_view.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;

constexpr std::size_t batch_size = 1024;  // small blocks and data segments
// A position names the unreadable files before it. Beyond so many, none is reported any more.
constexpr std::size_t unreadable_carried_max = 1000;

// About how many bytes a scrub reads of this inode's file.
std::uint64_t data_bytes_of(ByteView block) {
  const format::InodeView inode(block);
  if (!inode.is_regular() || inode.links() == 0) return 0;
  std::uint64_t bytes = std::min(inode.segment_bytes(), inode.size());
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) != 0) bytes += format::block_size;
  }
  return bytes;
}

class Checker {
 public:
  Checker(World world, disk::VirtualDisk& disk, Options options)
      : world_(world),
        store_(disk),
        snapshot_(options.snapshot),
        scrub_(options.scrub),
        scrub_disk_(world, disk, scrub_ ? scrub_->rate : 0, std::move(options.known_failures)),
        source_(scrub_ ? scrub_disk_ : disk),
        snapshot_view_(source_, snapshot_),
        disk_(snapshot_ == disk::SnapshotId::none ? source_ : snapshot_view_),
        observer_(options.observer),
        findings_(report_, options.findings_max),
        inode_scan_(findings_) {}

  Task<Result<Report>> run() {
    CO_TRY_STATUS(co_await disk::check_not_half_restored(disk_));
    CO_TRY_STATUS(co_await read_superblocks());
    CO_TRY_STATUS(co_await read_logs());
    CO_TRY_STATUS(co_await count_blocks());
    CO_TRY_STATUS(co_await read_orphans());
    CO_TRY_STATUS(co_await check_quotas());
    CO_TRY_STATUS(co_await check_access_times());
    CO_TRY_STATUS(co_await versions_.finish());
    for (const auto& [id, what] : versions_.lost_writes()) {
      findings_.cause(what);
      if (id.segment == format::inode_segment) inode_scan_.see_damage(id.number);
    }
    CO_TRY_STATUS(co_await read_xattrs());
    CO_TRY_STATUS(co_await check_data_and_directories());
    if (scrub_) add_damaged_metadata();
    for (auto& [inode, file] : report_.unreadable) file.path = inode_scan_.path_of(inode);
    CO_TRY_STATUS(co_await list_data_segments());
    inode_scan_.conclude();
    co_return std::move(report_);
  }

 private:
  void show_progress(std::string_view phase, std::uint64_t done) {
    if (observer_ != nullptr) observer_->progress(phase, done);
  }

  Task<Status> read_superblocks() {
    CO_TRY(superblock_, co_await read_superblock(disk_));
    CO_TRY(const auto damaged, co_await damaged_superblocks(disk_, superblock_));
    for (const format::BlockId id : damaged) {
      findings_.problem(absl::StrCat(to_string(id), ": damaged"));
    }
    co_return Status{};
  }

  Task<Status> read_logs() {
    StoreReader bare(world_, disk_, superblock_.geometry, {});
    CO_TRY(const auto segments,
           co_await bare.segments(format::log_segment_base,
                                  format::log_segment_base + format::slot_limit));
    CO_TRY_STATUS(co_await read_view());
    std::vector<std::uint32_t> slots;
    for (const std::uint64_t segment : segments) {
      const auto slot = static_cast<std::uint32_t>(segment - format::log_segment_base);
      show_progress("logs", slot);
      auto log = co_await wal::read_log_header(disk_, slot);
      const bool damaged = !log || log->other_damaged;
      if (damaged && !is_owned(slot)) {
        // The log holds nothing to replay, but no crash leaves it in this state.
        findings_.problem(log ? log->damage : log.error().message());
        continue;
      }
      if (!log) co_return fail(std::move(log).error());
      slots.push_back(slot);
      if (log->header.state != format::LogState::in_use) continue;
      ++report_.logs;
      check_log_owner(slot, log->header);
    }
    recovery::ReplayOptions options;
    options.log_size = superblock_.log_size;
    options.geometry = superblock_.geometry;
    options.all_logs = true;
    options.searches_whole_logs = !scrub_ || snapshot_ == disk::SnapshotId::none;
    CO_TRY(auto replayed, co_await recovery::preview(world_, disk_, slots, options));
    report_.replayed_blocks = replayed.size();
    reader_.emplace(world_, disk_, superblock_.geometry, std::move(replayed));
    co_return Status{};
  }

  Task<Status> read_view() {
    CO_TRY(const disk::Register view, co_await disk_.read_register(lock::view_register));
    if (view.version == 0) co_return Status{};  // Never mounted.
    CO_TRY(view_, lock::decode_view(view.value));
    co_return Status{};
  }

  // A log whose slot belongs to no lease has had all its records applied.
  bool is_owned(std::uint32_t slot) const {
    if (!view_) return true;
    return std::any_of(view_->leases.begin(), view_->leases.end(),
                       [slot](const lock::LeaseRecord& lease) { return lease.slot == slot; });
  }

  // A log that is in use is replayed only if the view knows its owner, dead or alive.
  void check_log_owner(std::uint32_t slot, const format::LogHeader& header) {
    if (!view_) return;
    const lock::LeaseRecord* owner = view_->find(lock::LeaseNumber{header.lease});
    if (owner != nullptr && owner->slot == slot) return;
    findings_.problem(absl::StrCat("log of slot ", slot, " is in use by lease ", header.lease,
                                   ", which the lock service does not know"));
  }

  Task<Status> count_blocks() {
    auto add_alloc_group = [this](BlockId id, ByteView block) {
      show_progress("allocation groups", id.number);
      versions_.see(id, block);
      inode_scan_.add_alloc_group(id, block);
    };
    CO_TRY_STATUS(
        co_await reader_->each_block(format::alloc_group_segment, std::move(add_alloc_group)));
    auto add_inode = [this](BlockId id, ByteView block) {
      show_progress("inodes", id.number);
      versions_.see(id, block);
      quota_scan_.see(id, block);
      data_total_ += data_bytes_of(block);
      inode_scan_.add_inode(id, block, superblock_.geometry);
    };
    StoreReader::Pause read_versions = [this](BlockId last) {
      return versions_.read_table_until(last);
    };
    CO_TRY_STATUS(co_await reader_->each_block(format::inode_segment, std::move(add_inode),
                                               std::move(read_versions)));
    auto add_other = [this](BlockId id, ByteView block) {
      show_progress("directory blocks", id.number);
      versions_.see(id, block);
      inode_scan_.add_directory_block(id, block);
    };
    CO_TRY_STATUS(co_await reader_->each_block(format::directory_segment, std::move(add_other)));
    co_return Status{};
  }

  Task<Status> read_orphans() {
    const std::uint64_t base = format::orphan_segment_base;
    CO_TRY(const auto segments, co_await reader_->segments(base, base + format::slot_limit));
    for (const std::uint64_t segment : segments) {
      const auto slot = static_cast<std::uint32_t>(segment - base);
      auto visit = [this, slot](BlockId id, ByteView block) {
        versions_.see(id, block);
        inode_scan_.add_orphan_list(id, block, slot);
      };
      CO_TRY_STATUS(co_await reader_->each_block(segment, std::move(visit)));
    }
    co_return Status{};
  }

  Task<Status> check_quotas() {
    auto visit = [this](BlockId id, ByteView block) {
      versions_.see(id, block);
      quota_scan_.see(id, block);
    };
    CO_TRY_STATUS(co_await reader_->each_quota_block(std::move(visit)));
    for (const std::string& problem : quota_scan_.problems()) findings_.problem(problem);
    co_return Status{};
  }

  Task<Status> check_access_times() {
    CO_TRY(const auto damaged, co_await damaged_access_pages(world_, disk_, *reader_));
    for (const std::uint64_t page : damaged) {
      findings_.problem(access_page_name(page) + ": damaged");
    }
    co_return Status{};
  }

  Task<Status> read_xattrs() {
    constexpr std::size_t batch = 256;
    std::vector<const InodeInfo*> owners;
    for (const InodeInfo& inode : inode_scan_.detailed_inodes()) {
      if (inode.xattr_block == 0) {
        if (inode.target_end != 0) findings_.problem(without_target_end(inode.number));
        continue;
      }
      if (format::alloc_group_of(format::Unit::directory_block, inode.xattr_block) <
          format::alloc_group_limit) {
        owners.push_back(&inode);
      } else {
        findings_.problem(absl::StrCat("inode ", inode.number, " has block ", inode.xattr_block,
                                       " of extended attributes, which cannot be"));
      }
    }
    for (std::size_t at = 0; at < owners.size(); at += batch) {
      const std::size_t count = std::min(batch, owners.size() - at);
      std::vector<BlockId> ids;
      for (std::size_t i = at; i < at + count; ++i) {
        ids.push_back(format::directory_block(owners[i]->xattr_block));
      }
      CO_TRY(auto blocks, co_await reader_->blocks(ids));
      for (std::size_t i = 0; i < count; ++i) {
        const InodeInfo& inode = *owners[at + i];
        CO_TRY(const StoreReader::XattrsRead read,
               co_await reader_->xattrs(inode.number, inode.xattr_block, std::move(blocks[i])));
        check_xattrs(inode, read);
      }
    }
    co_return Status{};
  }

  static std::string without_target_end(std::uint64_t inode) {
    return absl::StrCat("inode ", inode, " lacks the end of a symlink's target");
  }

  void check_xattrs(const InodeInfo& inode, const StoreReader::XattrsRead& read) {
    for (const std::uint64_t block : read.blocks) {
      if (!inode_scan_.use_directory_block(block, inode.number)) return;
    }
    if (!read.xattrs) {
      findings_.problem(read.xattrs.error().message());
      inode_scan_.see_damage(inode.number);
    } else if (format::target_end_of(*read.xattrs).size() != inode.target_end) {
      findings_.problem(without_target_end(inode.number));
    }
  }

  // The data come first, so that the walk can find the paths of the files that lack some.
  Task<Status> check_data_and_directories() {
    CO_TRY(const auto unindexed, co_await disk::find_unindexed(store_, snapshot_));
    std::map<disk::Segment, std::uint64_t> owners;
    for (const auto& [segment, inode] : inode_scan_.segments()) {
      if (!std::ranges::binary_search(unindexed, disk::Segment{segment})) continue;
      owners[disk::Segment{segment}] = inode;
      inode_scan_.want_path(inode);
    }
    CO_TRY_STATUS(co_await check_data());
    CO_TRY_STATUS(co_await walk_directories());
    for (const disk::Segment segment : unindexed) {
      const auto owner = owners.find(segment);
      findings_.problem(
          absl::StrCat(owner == owners.end() ? "" : inode_scan_.describe(owner->second) + ": ",
                       "the pool's index lacks objects of segment ", absl::Hex(raw(segment))));
    }
    co_return Status{};
  }

  bool reads_data() const { return scrub_ && scrub_->reads_data; }

  // Goes through the inodes a second time, and examines their data in batches.
  Task<Status> check_data() {
    if (!reads_data()) {
      CO_TRY(written_small_blocks_, co_await reader_->written_ranges(format::small_segment));
    }
    const ScrubPosition from = position_;
    std::uint64_t next = 0;
    batch_.emplace(world_.executor, disk_, store_.traits());
    auto see = [&](BlockId id, ByteView block) {
      inode_scan_.add_inode_again(id, block);
      next = id.number + 1;
      // A file that was unreadable is examined again, so that this report is complete and true.
      const bool was_unreadable = std::ranges::binary_search(from.unreadable, id.number);
      const std::uint64_t read_before = id.number < from.inode ? DataScan::all : from.offset;
      batch_->see(id, block, id.number <= from.inode && !was_unreadable ? read_before : 0);
    };
    StoreReader::Pause check_if_full = [&](BlockId) {
      return batch_->size() < batch_size ? Task<Status>::ready() : check_batch(next);
    };
    CO_TRY_STATUS(co_await reader_->each_block(format::inode_segment, std::move(see),
                                               std::move(check_if_full)));
    CO_TRY_STATUS(co_await check_batch(next));
    report_.data_bytes = position_.bytes;
    for (const auto& [inode, file] : report_.unreadable) inode_scan_.want_path(inode);
    // The walk may still find any directory to be damaged, and the report then needs its path.
    if (scrub_) inode_scan_.want_path(root_inode);
    co_return Status{};
  }

  // Requires: the batch has the files before the inode `end`.
  Task<Status> check_batch(std::uint64_t end) {
    if (!reads_data()) show_progress("data of inodes", end);
    CO_TRY_STATUS(co_await batch_->find_short_segments(*reader_));
    if (reads_data()) {
      std::optional<std::uint64_t> noted;  // the failed bytes whose files are in the position
      DataScan::Progress progress = [this, &noted, before = position_.bytes](std::uint64_t bytes,
                                                                             std::uint64_t inode,
                                                                             std::uint64_t offset) {
        position_.bytes = before + bytes;
        if (observer_ == nullptr) return;
        observer_->data_progress(position_.bytes, std::max(position_.bytes, data_total_));
        if (inode == 0) return;
        const std::uint64_t failed = failed_bytes();
        if (std::exchange(noted, failed) != failed) note_unreadable_files();
        advance(inode, offset);
      };
      CO_TRY_STATUS(co_await batch_->read_all(*reader_, std::move(progress)));
    } else {
      CO_TRY_STATUS(co_await batch_->find_lost_small_blocks(*reader_, written_small_blocks_));
    }
    note_unreadable_files();
    advance(end, 0);
    batch_.emplace(world_.executor, disk_, store_.traits());
    co_return Status{};
  }

  void note_unreadable_files() {
    std::vector<std::uint64_t>& unreadable = position_.unreadable;
    for (auto& [inode, file] : batch_->files_of(scrub_disk_.failures())) {
      report_.unreadable[inode] = std::move(file);
      const auto place = std::ranges::lower_bound(unreadable, inode);
      if (place == unreadable.end() || *place != inode) unreadable.insert(place, inode);
    }
  }

  std::uint64_t failed_bytes() const {
    std::uint64_t bytes = 0;
    for (const auto& [range, why] : scrub_disk_.failures()) bytes += range.length();
    return bytes;
  }

  void advance(std::uint64_t inode, std::uint64_t offset) {
    if (!scrub_ || std::pair(inode, offset) <= std::pair(position_.inode, position_.offset)) return;
    position_.inode = inode;
    position_.offset = offset;
    if (observer_ != nullptr && position_.unreadable.size() <= unreadable_carried_max) {
      observer_->reached(position_);
    }
  }

  void add_damaged_metadata() {
    for (const auto& [range, why] : scrub_disk_.failures()) {
      if (format::holds_file_data(raw(range.segment))) continue;
      findings_.problem(absl::StrCat(range.length(), " bytes of metadata at ",
                                     to_string(range.start()), " cannot be read: ", why));
    }
    for (const std::uint64_t inode : inode_scan_.named_with_damage()) {
      report_.unreadable.emplace(inode, UnreadableFile{.reason = "its metadata are damaged"});
    }
  }

  Task<Status> walk_directories() {
    EntryChecker checker(*reader_, inode_scan_, findings_, superblock_.hash_seed);
    std::uint64_t done = 0;
    for (const InodeInfo& inode : inode_scan_.detailed_inodes()) {
      if (!inode.is_directory()) continue;
      show_progress("directories", ++done);
      const DirectoryPlace place{inode.number, inode.directory_root, inode.directory_levels};
      CO_TRY_STATUS(co_await checker.check(place));
    }
    co_return Status{};
  }

  Task<Status> list_data_segments() {
    CO_TRY(auto segments, co_await reader_->segments(format::data_segment_bit, ~std::uint64_t{0}));
    std::erase(segments, raw(disk::restore_reserve_segment));  // A received snapshot has it.
    for (const std::uint64_t segment : segments) inode_scan_.see_segment(segment);
    co_return Status{};
  }

  World world_;
  disk::VirtualDisk& store_;
  const disk::SnapshotId snapshot_;
  const std::optional<ScrubOptions> scrub_;
  ScrubDisk scrub_disk_;
  disk::VirtualDisk& source_;  // through which the store is read
  disk::SnapshotView snapshot_view_;
  disk::VirtualDisk& disk_;  // what is checked: the store or its snapshot
  Observer* const observer_;
  Report report_;
  Findings findings_;
  InodeScan inode_scan_;
  QuotaScan quota_scan_;
  VersionCheck versions_{disk_};
  std::optional<DataScan> batch_;  // of the files whose data are examined next
  std::vector<StoreReader::Range> written_small_blocks_;
  ScrubPosition position_ = scrub_ ? scrub_->from : ScrubPosition();
  std::uint64_t data_total_ = 0;  // bytes, as the inodes tell
  format::Superblock superblock_;
  std::optional<lock::View> view_;
  std::optional<StoreReader> reader_;
};

}  // namespace

Task<Result<Report>> run(World world, disk::VirtualDisk& disk, Options options) {
  Checker checker(world, disk, options);
  co_return co_await checker.run();
}

}  // namespace plumeria::fsck
