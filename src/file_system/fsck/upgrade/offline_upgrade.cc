#include "file_system/fsck/upgrade/offline_upgrade.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "file_system/fsck/scan/quota_scan.h"
#include "file_system/fsck/scan/superblocks.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "schema/format/expected_data.h"
#include "schema/format/quota.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::fsck {
namespace {

// With an account for each, so many inodes fit into one record.
constexpr std::size_t inodes_together_max = BlockWriter::changes_max / 2;

void warn_of_skipped(std::uint64_t inode, const Error& error) {
  log_warning(absl::StrCat("inode ", inode, " is not upgraded: ", error.message()));
}

// Returns the expected data of the inode, with all else that the disk has of its file. A sentinel
// that exists is kept, because replacing one that reads as zero would hide a loss. A disk may round
// an extent up to whole blocks, so its last block is read to learn where the stored bytes end.
Task<Result<format::ExpectedData>> find_expected_data(disk::VirtualDisk& disk,
                                                      format::InodeView inode) {
  constexpr std::uint64_t page_size = format::block_size;
  format::ExpectedData expected = format::ExpectedData::of(inode);
  if (!inode.is_regular()) co_return expected;
  const std::uint64_t size = inode.size();
  for (std::uint64_t at = 0; at < std::min(size, format::small_limit); at += page_size) {
    const std::uint64_t number = inode.small(at / page_size);
    if (number == 0 || expected.sentinel(at / page_size)) continue;
    const disk::Address from{disk::Segment{format::small_segment}, number * page_size};
    CO_TRY(const Bytes page, co_await disk.read(from, std::min(page_size, size - at)));
    expected.choose_sentinel(at, page);
  }
  const disk::Segment segment{inode.data_segment()};
  for (std::uint64_t at = 0;
       inode.data_segment() != 0 && at < size && !expected.covers(at, size);) {
    CO_TRY(const std::optional<disk::Extent> extent, co_await disk.next_extent(segment, at));
    if (!extent || extent->offset >= size) break;
    at = std::min(extent->offset + extent->length, size);
    const disk::Address last{segment, std::max(extent->offset, (at - 1) / page_size * page_size)};
    CO_TRY(const Bytes stored,
           co_await disk.read_stored(disk::SnapshotId::none, last, at - last.offset));
    if (!stored.empty()) expected.add_range(extent->offset, last.offset + stored.size());
  }
  co_return expected;
}

// Under a snapshot each changed inode is copied, and a pool does not refuse such writes in time.
Task<Status> check_space_for_copies(disk::VirtualDisk& disk) {
  if (disk.traits().reserves_space) co_return Status();
  CO_TRY(const disk::Usage usage, co_await disk.usage());
  if (usage.available >= disk::metadata_reserve) co_return Status();
  CO_TRY(const std::vector<disk::Snapshot> snapshots, co_await disk.list_snapshots());
  co_return snapshots.empty() ? Status() : fail(Errc::no_space);
}

// Makes the inode's blocks count for its quota. `account` is the block of that quota.
Status charge_blocks(MutableByteView inode, MutableByteView account) {
  const format::InodeView view(inode);
  const format::QuotaTag tag{view.quota_id(), /*charges_blocks=*/true};
  TRY_STATUS(format::verify(account, format::account_block(tag.id)));
  TRY_STATUS(format::check_account(account, format::account_block(tag.id)));
  format::Account charged = format::account_of(account);
  charged.granted = charged.granted + format::charge_of(view, tag).beyond(format::charge_of(view));
  format::set_account(account, tag.id, charged);
  format::seal(account, format::account_block(tag.id));
  format::InodeEditor(inode).quota_tag(tag);
  return {};
}

}  // namespace

OfflineUpgrade::OfflineUpgrade(World world, disk::VirtualDisk& disk, format::Superblock superblock,
                               bool is_shared, ReportWriter::Tell tell)
    : world_(world),
      disk_(disk),
      superblock_(std::move(superblock)),
      reporter_(std::move(tell)),
      owner_(world, disk, superblock_.geometry, reporter_, is_shared, "upgrade"),
      reader_(world, disk, superblock_.geometry, {}) {}

Task<Status> OfflineUpgrade::begin() {
  CO_TRY_STATUS(co_await owner_.claim());
  CO_TRY_STATUS(co_await owner_.take_over_intact_logs(superblock_.log_size));
  BlockWriter writer(disk_, superblock_.geometry, owner_.log(), owner_.lease(), nullptr);
  // From here on the programs that would not keep expected data true refuse the store.
  superblock_.features |= format::feature_expected_data;
  CO_TRY_STATUS(co_await put_superblock(writer));

  StoreReader::Visitor collect = [this](format::BlockId id, ByteView block) {
    Status good = format::verify(block, id);
    if (good) good = format::check_inode_strictly(block, id.number);
    if (!good) warn_of_skipped(id.number, good.error());
    if (good && !format::InodeView(block).is_free()) waiting_.push_back(to_bytes(block));
  };
  StoreReader::Pause catch_up = [&](format::BlockId) { return upgrade_waiting(writer); };
  Status walked =
      co_await reader_.each_block(format::inode_segment, std::move(collect), std::move(catch_up));
  if (walked) walked = co_await upgrade_waiting(writer);
  if (!walked) {
    const Errc code = walked.error().code;
    if (is_writing_ || (code != Errc::io && code != Errc::no_space)) co_return walked;
    log_warning(absl::StrCat(
        "the store can be used, but some files are left as they were: ", walked.error().message(),
        code == Errc::io ? "; run `plumeria fsck --repair`" : "; delete snapshots",
        ", and then this command again"));
    co_return Status();
  }

  superblock_.features |= format::basic_features;
  co_return co_await put_superblock(writer);
}

Task<Status> OfflineUpgrade::finish(Status outcome) {
  if (outcome) outcome = co_await owner_.record_release(own_release);
  if (outcome) outcome = co_await owner_.leave();
  co_await owner_.drain_writes();
  co_return outcome;
}

// Only the first 512 bytes of a copy change, so a write that is torn leaves it whole.
Task<Status> OfflineUpgrade::put_superblock(BlockWriter& writer) {
  CO_TRY(const auto differing, co_await damaged_superblocks(disk_, superblock_));
  for (const format::BlockId id : differing) {
    const disk::Address to{disk::Segment{id.segment}, id.offset()};
    CO_TRY_STATUS(co_await writer.write_data(to, format::encode_superblock(superblock_)));
    CO_TRY_STATUS(co_await writer.sync());
  }
  co_return Status();
}

Task<Status> OfflineUpgrade::upgrade_waiting(BlockWriter& writer) {
  std::vector<Bytes> inodes = std::exchange(waiting_, {});
  for (std::size_t first = 0; first < inodes.size(); first += inodes_together_max) {
    const std::size_t count = std::min(inodes_together_max, inodes.size() - first);
    CO_TRY_STATUS(co_await upgrade_together(std::span(inodes).subspan(first, count), writer));
  }
  co_return Status();
}

Task<Status> OfflineUpgrade::upgrade_together(std::span<Bytes> inodes, BlockWriter& writer) {
  std::vector<Task<Result<format::ExpectedData>>> searches;
  for (const Bytes& inode : inodes) {
    searches.push_back(find_expected_data(disk_, format::InodeView(inode)));
  }
  const auto found = co_await gather(world_.executor, std::move(searches));
  std::map<format::BlockId, Bytes> changes;
  for (std::size_t i = 0; i < inodes.size(); ++i) {
    Bytes block = inodes[i];
    const format::InodeView inode(block);
    if (!found[i] && found[i].error().code != Errc::io) co_return fail(found[i].error());
    if (!found[i]) warn_of_skipped(inode.number(), found[i].error());
    if (found[i] && *found[i] != format::ExpectedData::of(inode)) found[i]->store(block);

    const format::QuotaTag tag = inode.quota_tag();
    if (tag.id != format::QuotaId::none && !tag.charges_blocks && !has_impossible_quota(inode)) {
      const format::BlockId id = format::account_block(tag.id);
      if (!changes.contains(id)) {
        CO_TRY(std::vector<Bytes> read, co_await reader_.blocks(std::vector(1, id)));
        changes[id] = std::move(read.front());
      }
      if (const Status charged = charge_blocks(block, changes[id]); !charged) {
        warn_of_skipped(inode.number(), charged.error());
        changes.erase(id);
      }
    }
    if (block != inodes[i]) changes[format::inode_block(inode.number())] = block;
  }
  if (changes.empty()) co_return Status();
  CO_TRY_STATUS(co_await check_space_for_copies(disk_));
  is_writing_ = true;
  for (auto& [id, block] : changes) CO_TRY_STATUS(co_await writer.change(id, std::move(block)));
  CO_TRY_STATUS(co_await writer.sync());
  is_writing_ = false;
  co_return Status();
}

}  // namespace plumeria::fsck
