#include "file_system/backup/receive.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "file_system/backup/compare.h"
#include "runtime/base/log/log.h"
#include "schema/format/expected_data.h"
#include "schema/format/inode.h"
#include "schema/format/quota.h"

namespace plumeria::backup {
namespace {

// The inode without its header, without its count of blocks, which a mount corrects when it
// discards a tail, and without what an upgrade adds.
Bytes changeable_by_users(ByteView inode) {
  Bytes bytes = to_bytes(inode);
  format::InodeEditor(bytes).segment_bytes(0);
  const format::InodeView view(inode);
  format::InodeEditor(bytes).quota_tag({view.quota_id(), /*charges_blocks=*/false});
  if (view.is_regular()) format::ExpectedData().store(bytes);
  std::fill_n(bytes.begin(), format::block_header_size, std::byte{0});
  return bytes;
}

// Whether a file that has a name in either run of inodes differs between them.
bool linked_inodes_differ(ByteView before, ByteView after, std::uint64_t inode_size) {
  for (std::uint64_t at = 0; at + inode_size <= before.size(); at += inode_size) {
    const ByteView one = before.subspan(at, inode_size), other = after.subspan(at, inode_size);
    if (format::InodeView(one).links() == 0 && format::InodeView(other).links() == 0) continue;
    if (changeable_by_users(one) != changeable_by_users(other)) return true;
  }
  return false;
}

// Whether the limits of a quota differ between two runs of accounts. A quota that has ended does
// not count: if a user has removed it, the inode of its root differs, and otherwise a mount has
// freed that root.
bool limits_differ(ByteView before, ByteView after) {
  const auto account_at = [](ByteView run, std::uint64_t at) {
    const ByteView block = run.subspan(at, format::block_size);
    const format::BlockId id{format::account_segment, format::owner_of(block)};
    return format::check_account(block, id) ? format::account_of(block) : format::Account();
  };
  for (std::uint64_t at = 0; at + format::block_size <= before.size(); at += format::block_size) {
    const format::Account account = account_at(after, at);
    if (account.root != 0 && account.limit != account_at(before, at).limit) return true;
  }
  return false;
}

// Even a mount that only reads changes the disk: it frees the files that were deleted but still
// open in the snapshot, discards tails, and gives free blocks and shares back. Whatever a user does
// changes file data, an inode that has a name, or the limits of a quota, and such a mount changes
// none of them.
Task<Result<bool>> is_change_of_files(Image& base, Image& present, Change change) {
  const std::uint64_t segment = raw(change.range.segment);
  if (segment == format::small_segment || format::is_data_segment(segment)) {
    // Discarding a tail lowers an entry of the file's length table.
    co_return !change.data.empty() && segment != format::length_table_of(segment);
  }
  const bool is_of_accounts = segment == format::account_segment;
  if (segment != format::inode_segment && !is_of_accounts) co_return false;
  if (change.range.length() == disk::segment_limit) co_return true;  // The segment is gone.
  const std::uint64_t inode_size = base.superblock().geometry.inode_size;
  for (std::uint64_t at = change.range.offset; at < change.range.end; at += change_data_max) {
    const disk::SegmentRange part{change.range.segment, at,
                                  std::min(at + change_data_max, change.range.end)};
    CO_TRY(const Bytes before, co_await base.read(part));
    CO_TRY(const Bytes after, co_await present.read(part));
    const bool differs = is_of_accounts ? limits_differ(before, after)
                                        : linked_inodes_differ(before, after, inode_size);
    if (differs) co_return true;
  }
  co_return false;
}

// Errc::mismatch at the first one.
Task<Status> refuse_changes_of_files(Image& base, Image& present, std::vector<Change> changes) {
  for (const Change& change : changes) {
    CO_TRY(const bool is_of_files, co_await is_change_of_files(base, present, change));
    if (is_of_files) co_return fail(Errc::mismatch);
  }
  co_return Status();
}

class Receiver {
 public:
  Receiver(World world, disk::VirtualDisk& disk, StreamReader& stream, RestoreOptions options)
      : world_(world),
        disk_(disk),
        stream_(stream),
        header_(stream.header()),
        restore_(world, disk, std::move(options)) {}

  Task<Status> run() {
    CO_TRY_STATUS(co_await restore_.check_unused());
    CO_TRY_STATUS(co_await check_stream_fits());
    Goal goal = base_ ? Goal{&*base_, base_->superblock()} : Goal{nullptr, own_superblock()};
    // Since the base, the sender may have been upgraded, or rolled back to old files.
    goal.superblock.features &= ~format::feature_charged_blocks;
    goal.superblock.features |= header_.superblock.features & ~format::feature_small_inodes;
    goal.superblock.is_redacted |= header_.superblock.is_redacted;
    goal.incoming = header_.data;
    CO_TRY_STATUS(restore_.revoke(header_.revoked));
    CO_TRY_STATUS(co_await restore_.plan(goal, /*is_repair=*/false));
    disk::RestoreMark mark{.target = header_.snapshot.name};
    if (header_.base) mark.base = header_.base->name;
    Status status = co_await restore_.begin(mark);
    if (status) status = co_await take_stream_or_undo(goal);
    co_return co_await restore_.release(status);
  }

 private:
  Task<Status> check_stream_fits() {
    CO_TRY(snapshots_, co_await disk_.list_snapshots());
    CO_TRY(const std::optional<disk::RestoreMark> mark, co_await disk::read_restore_mark(disk_));
    if (find(header_.snapshot.name) != nullptr) {
      CO_TRY_STATUS(co_await disk::check_not_half_restored(disk_));
      co_return fail_because(Errc::exist, absl::StrCat("the store has a snapshot ",
                                                       header_.snapshot.name, " already"));
    }
    if (!header_.base) co_return co_await check_empty(mark.has_value());
    CO_TRY_STATUS(co_await open_base());
    // An older sender takes the receiver to have every byte of the base, also the unused ones.
    if (base_->superblock().is_redacted && !header_.superblock.is_redacted) {
      co_return fail_because(
          Errc::mismatch,
          absl::StrCat("the stream is from Plumeria 1.3 or earlier, and cannot build on snapshot ",
                       header_.base->name, ", which a later release has sent; send it with that"));
    }
    if (!mark) CO_TRY_STATUS(co_await check_unchanged());
    co_return Status();
  }

  Task<Status> check_empty(bool is_half_restored) {
    CO_TRY(const std::vector<disk::Segment> some, co_await disk_.list_segments(disk::Segment(), 1));
    if (snapshots_.empty() && (some.empty() || is_half_restored)) co_return Status();
    co_return fail_because(Errc::exist,
                           "the store exists already, and a full stream only makes a new one; name "
                           "another store, or send with --since");
  }

  Task<Status> open_base() {
    const std::string& name = header_.base->name;
    const disk::Snapshot* const found = find(name);
    if (found == nullptr) {
      co_return refusal(absl::StrCat("the store has no snapshot ", name), /*has_base=*/false);
    }
    base_.emplace(disk_, found->id, restore_.activity());
    CO_TRY_STATUS(co_await base_->recover(world_));
    // The seed is random for each mkfs, and all copies keep it.
    const bool is_same = found->created == header_.base->created &&
                         base_->superblock().hash_seed == header_.superblock.hash_seed;
    if (is_same) co_return Status();
    co_return refusal(absl::StrCat("the store's snapshot ", name, " is another one of that name"),
                      /*has_base=*/false);
  }

  Task<Status> check_unchanged() {
    Image present(disk_, disk::SnapshotId::none);
    CO_TRY_STATUS(co_await present.recover(world_));
    ChangeConsumer judge = [this, &present](std::vector<Change> changes) {
      return refuse_changes_of_files(*base_, present, std::move(changes));
    };
    const Status unchanged = co_await compare(world_.executor, &*base_, present, std::move(judge));
    if (unchanged || unchanged.error().code != Errc::mismatch) co_return unchanged;
    co_return refusal("the store has been written to since", /*has_base=*/true);
  }

  // The stream is a difference to the bytes of the base, so whatever else the disk has goes first.
  Task<Status> take_stream_or_undo(Goal goal) {
    Status taken = co_await restore_.carry_out();
    if (taken) taken = co_await restore_.apply(stream_);
    if (taken) co_return co_await restore_.finish();

    goal.incoming = {};
    Status undone = co_await restore_.plan(goal, /*is_repair=*/true);
    if (undone) undone = co_await restore_.carry_out();
    if (undone && base_) undone = co_await restore_.finish();
    if (!undone) log_error("the receive cannot be undone: " + undone.error().message());
    co_return taken;
  }

  // It differs from the sender's in what mkfs would have chosen.
  format::Superblock own_superblock() const {
    format::Superblock superblock = header_.superblock;
    for (std::uint64_t& half : superblock.uuid) half = world_.random.next();
    superblock.has_spare = true;
    return superblock;
  }

  const disk::Snapshot* find(const std::string& name) const {
    const auto found = std::ranges::find(snapshots_, name, &disk::Snapshot::name);
    return found == snapshots_.end() ? nullptr : &*found;
  }

  // Says why an incremental stream does not fit, and what would.
  std::unexpected<Error> refusal(const std::string& why, bool has_base) const {
    const std::string& base = header_.base->name;
    std::string text = absl::StrCat("the stream is based on snapshot ", base, ", but ", why);
    if (has_base) {
      absl::StrAppend(&text, "; `plumeria snapshot rollback STORE ", base,
                      "` discards those changes");
    }
    if (!snapshots_.empty() && snapshots_.back().name != base) {
      absl::StrAppend(&text, "; its newest snapshot is ", snapshots_.back().name,
                      ", which may do for --since");
    } else if (!has_base) {
      absl::StrAppend(&text, "; send a full stream to a new store");
    }
    return fail_because(Errc::mismatch, std::move(text));
  }

  World world_;
  disk::VirtualDisk& disk_;
  StreamReader& stream_;
  const StreamHeader header_;
  std::vector<disk::Snapshot> snapshots_;
  std::optional<Image> base_;  // of an incremental stream
  Restore restore_;
};

}  // namespace

Task<Status> receive(World world, disk::VirtualDisk& disk, StreamReader& stream,
                     RestoreOptions options) {
  Receiver receiver(world, disk, stream, std::move(options));
  co_return co_await receiver.run();
}

}  // namespace plumeria::backup
