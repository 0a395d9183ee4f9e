#include "file_system/fs/data/blocks/data_writer.h"

#include <algorithm>
#include <utility>

#include "file_system/fs/data/blocks/refusals.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/length_table.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::small_count;
using format::small_limit;

// The most dirty data that one record defers. A write of 128 KiB may bring the inline data and a
// cleared tail along.
constexpr std::uint64_t deferred_commit_bytes = (128u << 10) + 2 * block_size;
constexpr std::size_t deferred_commit_runs = 256;
// The most dirty data that one commit leaves to the round of its record.
constexpr std::uint64_t ordered_commit_bytes = (1u << 20) + 2 * block_size;
// Beyond this pressure of the log, commits wait for their data, and so leave the log to others.
constexpr double log_pressure_max = 0.9;
// The most writes to existing places that go in one request with their record.
constexpr std::size_t writes_with_record_max = 128;
// One reservation pays for a record and its undo record. Each has at most the inode, the allocation
// group, two blocks of the orphan list, and one of the ledger.
static_assert(2 * format::record_size_bound(5) + wal::record_overhead <= operation_log_bytes);

// Pages of the first small_count that hold dirty bytes.
std::vector<std::size_t> dirty_small_pages(const File& file) {
  std::vector<std::size_t> pages;
  for (const auto& [start, data] : file.data().runs()) {
    const std::uint64_t last = start + data.size() - 1;
    for (std::uint64_t page = start / block_size; page <= last / block_size && page < small_count;
         ++page) {
      if (pages.empty() || pages.back() != page) pages.push_back(page);
    }
  }
  return pages;
}

// The dirty small pages that have no place on the disk yet.
std::vector<std::size_t> unplaced_pages(const InodeView& view, const File& file) {
  std::vector<std::size_t> pages = dirty_small_pages(file);
  std::erase_if(pages, [&view](std::size_t page) { return view.small(page) != 0; });
  return pages;
}

// The bytes of all pages that `data` touch.
std::uint64_t bytes_in_pages(const cache::DirtyData& data) {
  std::uint64_t bytes = 0, end = 0;
  for (const auto& [start, run] : data.runs()) {
    const std::uint64_t begin = std::max(end, page_down(start));
    end = page_up(start + run.size());
    bytes += end - begin;
  }
  return bytes;
}

// Whether writing `data` in place changes bytes that the inode shows already.
bool overwrites(const InodeView& view, const cache::DirtyData& data) {
  if (data.empty() || data.runs().begin()->first >= view.size()) return false;
  if (view.data_segment() != 0) return true;
  for (std::size_t page = 0; page < small_count && page * block_size < view.size(); ++page) {
    const std::uint64_t begin = page * block_size, end = std::min(begin + block_size, view.size());
    if (view.small(page) != 0 && !data.overlapping(begin, end).empty()) return true;
  }
  return false;
}

// Whether all that is dirty lies in places that the file has, before the end that its inode tells,
// and no space was reserved or freed: then no record has to show it.
bool is_placed(const InodeView& view, const File& file) {
  const UncommittedChanges& changes = file.changes();
  if (changes.segment != 0 || changes.left_inline || changes.cut_tail) return false;
  if (changes.space_changed || file.refusal()) return false;
  // Without a record, the delta would be applied again after a crash, over what was synced.
  if (file.has_delta() && !planted(Fault::transfer_fdatasync_without_record)) return false;
  if (changes.size && *changes.size != view.size()) return false;
  if (file.data().empty()) return true;
  if (view.inline_length() > 0) return false;
  if (file.data().end() > view.size()) return false;
  return view.data_segment() != 0 ||
         (view.size() <= small_limit && unplaced_pages(view, file).empty());
}

// The writes that take data of the file to their places. Pages that have none yet are left out.
std::vector<disk::Write> placed_writes(const FileView& map, const cache::DirtyData& data) {
  std::vector<disk::Write> writes;
  for (const auto& [start, run] : data.joined(write_size_max)) {
    for (std::uint64_t at = 0, length; at < run.size(); at += length) {
      length = std::min<std::uint64_t>(run.size() - at, write_size_max);
      const disk::Address to = map.find(start + at, length);
      CHECK(raw(to.segment) != 0 || map.size() <= small_limit);
      if (raw(to.segment) != 0) writes.push_back({to, run.slice(at, length)});
    }
  }
  return writes;
}

std::uint64_t bytes_of(const std::vector<disk::Write>& writes) {
  std::uint64_t bytes = 0;
  for (const disk::Write& one : writes) bytes += one.data.size();
  return bytes;
}

// Whether a record can name the place of this write.
bool is_in_reach(const disk::Write& one) {
  return one.to.offset + one.data.size() <= format::data_range_limit;
}

// Whether one record can hold these writes, and so many new small blocks.
bool is_small(const std::vector<disk::Write>& writes, std::size_t new_blocks) {
  return bytes_of(writes) + new_blocks * block_size <= deferred_commit_bytes &&
         writes.size() <= deferred_commit_runs && std::ranges::all_of(writes, is_in_reach);
}

// Whether the file's data must be durable before the record of its commit, unless they are in it.
bool needs_data_first(const InodeView& view, const File& file) {
  const UncommittedChanges& changes = file.changes();
  const std::uint64_t size = changes.size.value_or(view.size());
  const bool exposes = changes.segment != 0 || changes.left_inline || size > view.size();
  // A later record may expose a tail that is cleared now, and if that record holds its data, it
  // waits for no flush.
  const bool clears_tail = file.data().end() > size;
  // The record makes all copies of a delta void.
  const bool ends_delta = file.has_delta() && !planted(Fault::transfer_record_before_flush);
  return exposes || clears_tail || ends_delta || file.is_marked();
}

// The bytes that the segment of a file of `size` takes if the file has no holes.
std::uint64_t space_without_holes(const InodeView& view, std::uint64_t size) {
  std::uint64_t space = page_up(size);
  for (std::size_t page = 0; page < small_count && page * block_size < size; ++page) {
    if (view.small(page) != 0) space -= block_size;
  }
  return space;
}

// A file with holes that is synced all the time is never old enough for the flusher to measure its
// space. To measure costs a request for each object, so fsync does it when that may have doubled.
bool is_space_overdue(const InodeView& view, const File& file) {
  constexpr std::uint64_t unmeasured_bytes_min = 8u << 20;
  return file.changes().early_bytes > std::max(unmeasured_bytes_min, view.segment_bytes());
}

// Returns an upper bound for the bytes that the file has beyond the size in its inode, whether they
// are still dirty or have been sent to the disk already.
std::uint64_t unlogged_growth(const InodeView& view, const File& file) {
  const std::uint64_t size = std::max(file.changes().size.value_or(0), view.size());
  return std::min(size - view.size(), file.data().bytes() + file.changes().early_bytes);
}

// A host cannot change a part of a page that it cannot read, but it can replace the whole page.
bool may_be_unreadable(const Status& changed) {
  return !changed && changed.error().code == Errc::io;
}

// Whether the file ends inside a page, and no byte of it there is needed from the disk any more:
// each is dirty, or in `written`.
bool replaces_last_page(const File& file, std::uint64_t size, disk::Extent written = {}) {
  const std::uint64_t page = page_down(size);
  const bool reaches_end = written.offset + written.length >= size;
  const std::uint64_t rest_end = reaches_end ? std::min(written.offset, size) : size;
  return page < size && (rest_end <= page || file.data().covers(page, rest_end));
}

// What every record of a commit does to the inode, wherever the data are.
void show_changes(MutableByteView inode, const File& file) {
  InodeEditor editor(inode);
  if (file.changes().size) editor.size(*file.changes().size);
  show_times(editor, file);
  uncount_refusal(inode, file);
  void_delta(inode, file);
}

}  // namespace

void show_times(InodeEditor editor, const File& file) {
  if (file.changes().mtime) editor.mtime(*file.changes().mtime);
  if (file.changes().ctime) editor.ctime(*file.changes().ctime);
}

// ---- Into memory ----

Task<Status> DataWriter::write(File& file, BlockRef block, std::uint64_t offset, SharedBytes data) {
  if (expectations_.needs_check(block, offset, offset + data.size())) {
    CO_TRY_STATUS(co_await expectations_.check_write(block, offset, offset + data.size()));
  }
  const bool grows = offset + data.size() > FileView(block.bytes(), file).size();
  const disk::Extent written{offset, data.size()};
  if (grows) CO_TRY_STATUS(co_await clear_tail(file, block, written));
  expectations_.note_write(block, offset, data.size());
  file.write(InodeView(block.bytes()), offset, std::move(data));
  data_cache_.trim();
  co_return Status();
}

bool DataWriter::must_wait_to_write(const BlockRef& block, std::uint64_t offset,
                                    std::uint64_t length) const {
  const bool grows = offset + length > files_.view(block.bytes()).size();
  return expectations_.needs_check(block, offset, offset + length) ||
         (grows && !files_.has_clean_tail(number_of(block.bytes())));
}

bool DataWriter::may_be_stuck(InodeNumber inode) const {
  if (!disk_.traits().is_write_through || !files_[inode].has_own_changes()) return false;
  const BlockRef block = inodes_.find(inode);
  return !block || InodeView(block.bytes()).data_segment() != 0;
}

// ---- The segment and the tail ----

Task<Status> DataWriter::take_segment(File& file, Waiter waiter,
                                      std::optional<std::uint64_t> first_page) {
  if (file.changes().segment != 0) co_return Status();
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  CO_TRY(PinnedAllocGroup alloc_group, co_await allocator_.pin_for_segment());
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  Transaction transaction(cache_);
  const std::uint64_t segment = allocator_.take_segment(transaction, alloc_group);
  orphans_.add(transaction, Orphan{OrphanKind::pending_segment, segment});
  CO_TRY_STATUS(transaction.commit(reservation));
  // A crash can take the number's record back after data went there; then it is handed out once
  // more, and must be empty.
  const disk::Address whole{disk::Segment{segment}, 0};
  bool is_empty = false;
  if (waiter != Waiter::none && disk_is_remote_) {
    is_empty = co_await allocator_.is_empty_segment(segment);
  }
  Status emptied;
  if (!is_empty) {
    file.begin_unflushed_write();
    emptied = co_await disk_.discard(whole, ~std::uint64_t{0}, lease_.number());
  }
  if (emptied && first_page) {
    emptied = co_await disk_.preallocate({whole.segment, *first_page}, 1, lease_.number());
  }
  if (emptied) {
    file.segment_taken(segment);
  } else {
    orphans_.abandon(segment);
  }
  co_return emptied;
}

bool DataWriter::may_lack_host_inode(const BlockRef& block, std::uint64_t size) const {
  return size > small_limit && budget_.are_host_inodes_scarce() && disk_.traits().reserves_space &&
         files_.view(block.bytes()).segment() == 0;
}

// The page that is allocated is one that write-back will fill, so the file takes no more space. A
// file that is only extended may be mapped next, and a store cannot be refused. So it gets its
// inode too, and the page is freed again.
Task<Status> DataWriter::reserve_host_inode(File& file, BlockRef block, std::uint64_t size,
                                            disk::Extent written) {
  if (!may_lack_host_inode(block, size)) co_return Status();
  const InodeView view(block.bytes());
  std::optional<std::uint64_t> page;
  if (view.inline_length() > 0) page = 0;
  for (const std::size_t unplaced : unplaced_pages(view, file)) page = unplaced * block_size;
  if (file.data().end() > small_limit) page = page_down(file.data().end() - 1);
  for (std::uint64_t at = page_down(written.offset); !page && at < written.offset + written.length;
       at += block_size) {
    if (at >= small_limit || view.small(at / block_size) == 0) page = at;
  }
  if (!page && written.length > 0) co_return Status();
  rarely<"fs: a host inode is reserved">();
  file.touch(view);
  CO_TRY_STATUS(co_await take_segment(file, Waiter::none, page.value_or(small_limit)));
  file.leave_inline(view);
  file.begin_early_write();  // The next commit tells whose segment it is.
  if (page) co_return Status();
  const disk::Address hole{disk::Segment{FileView(block.bytes(), file).segment()}, small_limit};
  co_return co_await disk_.discard(hole, block_size, lease_.number());
}

Task<Status> DataWriter::make_end_durable(BlockRef block) {
  if (block->last_record() > log_.durable()) CO_TRY_STATUS(co_await log_.sync_all());
  co_return Status();
}

Task<Status> DataWriter::clear_tail(File& file, BlockRef block, disk::Extent written) {
  if (files_.has_clean_tail(file.inode()) || planted(Fault::stale_end_ignored)) {
    co_return Status();
  }
  const FileView map(block.bytes(), file);
  const std::uint64_t size = map.size();
  const bool in_small_block = size % block_size != 0 && map.small(size) != 0;
  if (in_small_block || map.segment() != 0) CO_TRY_STATUS(co_await make_end_durable(block));
  if (map.segment() != 0) {
    rarely<"fs: the tail of a segment is cleared">();
    Status cleared = co_await discard_from(file, block, size);
    if (may_be_unreadable(cleared) && replaces_last_page(file, size, written)) {
      cleared = co_await discard_from(file, block, page_up(size));
      if (cleared) file.zero(size, page_up(size));
    }
    CO_TRY_STATUS(cleared);
  }
  if (in_small_block) {
    rarely<"fs: the tail of a small block is cleared">();
    file.zero(size, page_up(size));
  }
  files_.tail_cleared(file.inode());
  co_return Status();
}

Task<Status> DataWriter::discard_from(File& file, BlockRef block, std::uint64_t offset) {
  const disk::Address from{disk::Segment{FileView(block.bytes(), file).segment()}, offset};
  if (ExpectedData::of(InodeView(block.bytes())).has_table()) {
    const disk::SegmentRange tail{from.segment, offset, disk::segment_limit};
    CO_TRY_STATUS(co_await disk::withdraw_from_length_table(disk_, tail, lease_.number()));
  }
  file.begin_unflushed_write();
  co_return co_await disk_.discard(from, ~std::uint64_t{0} - offset, lease_.number());
}

Task<Status> DataWriter::free_tail(File& file, BlockRef block) {
  const Status cleared = co_await clear_tail(file, block);
  const std::uint64_t size = FileView(block.bytes(), file).size();
  if (!may_be_unreadable(cleared) || size == page_up(size)) co_return cleared;
  CO_TRY_STATUS(co_await make_end_durable(block));
  co_return co_await discard_from(file, block, page_up(size));
}

Task<bool> DataWriter::pad_last_page(File& file, BlockRef block) {
  const std::uint64_t size = FileView(block.bytes(), file).size();
  if (!replaces_last_page(file, size) || file.data().covers(size, page_up(size))) co_return false;
  // The error may be another one, such as that of a flush, which a second try must not hide.
  std::uint64_t length = size - page_down(size);
  const disk::Address page = FileView(block.bytes(), file).find(page_down(size), length);
  if (page.segment == disk::Segment{}) co_return false;
  const Result<Bytes> stored = co_await disk_.read(page, length);
  if (stored || stored.error().code != Errc::io) co_return false;
  const Status is_durable = co_await make_end_durable(block);
  if (is_durable) file.zero(size, page_up(size));
  co_return is_durable.has_value();
}

Task<Status> DataWriter::give_back_tail(File& file, BlockRef block) {
  if (file.take_cut_tail() && FileView(block.bytes(), file).segment() != 0) {
    const Status cleared = co_await free_tail(file, block);
    // Mark the tail as still to be freed, so that the next commit tries again.
    if (!cleared) file.end_preallocation(InodeView(block.bytes()));
    CO_TRY_STATUS(cleared);
    file.begin_space_change();
    orphans_.note_discard();
  }
  co_return Status();
}

// A new segment, which the inode does not name yet, needs no entry for its tail, because the orphan
// list has the whole segment until the commit.
Task<Status> DataWriter::list_tail(BlockRef block, std::uint64_t bytes) {
  const InodeView view(block.bytes());
  const bool matters = view.quota_id() != QuotaId::none && view.data_segment() != 0 &&
                       bytes > std::max(view.size(), block_size);
  return matters ? log_tail(number_of(block.bytes())) : Task<Status>::ready();
}

Task<Status> DataWriter::log_tail(InodeNumber inode) {
  const Orphan tail{OrphanKind::tail, raw(inode)};
  // If the tail is listed already, that record was made durable before the tail was cleared.
  if (orphans_.has(tail)) co_return Status();
  {
    CO_TRY(wal::Reservation reservation,
           co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
    CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
    Transaction transaction(cache_);
    orphans_.add(transaction, tail);
    CO_TRY_STATUS(transaction.commit(reservation));
  }
  co_return co_await log_.sync_all();
}

// Returns nothing if only the disk knows.
std::optional<std::uint64_t> DataWriter::known_space(const File& file, const BlockRef& block,
                                                     std::uint64_t size) const {
  const InodeView view(block.bytes());
  const FileView map(block.bytes(), file);
  const std::uint64_t logged = view.segment_bytes();
  if (map.segment() == 0) return logged;
  // With no hole in it, the space cannot have grown.
  if (!file.changes().space_changed && file.changes().segment == 0 && logged >= size) return logged;
  if (map.may_have_holes()) return std::nullopt;
  const bool may_be_preallocated =
      disk_.traits().reserves_space && logged > space_without_holes(view, view.size());
  if (!may_be_preallocated) return space_without_holes(view, size);
  return size == view.size() ? std::optional(logged) : std::nullopt;
}

bool DataWriter::is_dense(const BlockRef& block, std::uint64_t size, std::uint64_t space) {
  return space >= space_without_holes(InodeView(block.bytes()), size);
}

Task<std::uint64_t> DataWriter::space_of_segment(const File& file, BlockRef block,
                                                 std::uint64_t size) {
  if (const auto known = known_space(file, block, size)) co_return *known;
  const disk::Segment segment{FileView(block.bytes(), file).segment()};
  const auto now = co_await disk_.allocated(segment);
  // After an error st_blocks stays as it was.
  co_return now.value_or(InodeView(block.bytes()).segment_bytes());
}

// ---- Ahead of the record ----

Task<Status> DataWriter::wait_for_earlier_records(const File& file) {
  const LogPosition earlier = file.changes().written_after;
  if (earlier <= cache_.committed() || planted(Fault::overwrite_before_log)) {
    return Task<Status>::ready();
  }
  rarely<"fs: an overwrite waits for earlier records">();
  return log_.make_durable(earlier);
}

// Whether the file has overwrites that had better go into their record. In place they would have to
// wait for earlier records, or a crash could keep only some of them.
bool DataWriter::needs_record_for(const File& file, const InodeView& view) const {
  const bool overtakes = cache_.committed() < file.changes().written_after;
  const bool is_atomic = file.changes().is_atomic || files_.is_sealed(file.inode());
  return (overtakes || is_atomic) && overwrites(view, file.data());
}

Task<Status> DataWriter::write_early(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await prepare_early_write(inode));
  const FileRef file = files_.get(inode);
  co_return co_await write_runs(*file, block, file->data());
}

Task<Result<BlockRef>> DataWriter::prepare_early_write(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const FileRef file = files_.get(inode);
  const InodeView view(block.bytes());
  file->leave_inline(view);
  if (view.data_segment() == 0) CO_TRY_STATUS(co_await take_segment(*file));
  // More writes may be sent ahead before the next commit, so the growth has no known bound.
  if (unlogged_growth(view, *file) > 0) CO_TRY_STATUS(co_await list_tail(block, UINT64_MAX));
  rarely<"fs: data go out ahead of their record">();
  file->begin_early_write();
  co_return block;
}

Task<Result<bool>> DataWriter::write_placed_data(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const FileRef file = files_.find(inode);
  if (!file || !is_placed(InodeView(block.bytes()), *file)) co_return false;
  const FileView map(block.bytes(), *file);
  const cache::DirtyData sent = file->data();
  disk::Batch batch{placed_writes(map, sent)};
  const bool is_write_through = disk_.traits().is_write_through;
  const bool syncs_log = log_.durable() < log_.end();
  // On a pool, a write into a hole may have to create its object.
  const auto is_logged = [this](const disk::Write& one) { return logged_data_.is_in_way_of(one); };
  const bool takes_more_trips = std::ranges::any_of(batch.writes, is_logged) ||
                                needs_record_for(*file, InodeView(block.bytes())) ||
                                (is_write_through && (syncs_log || map.may_have_holes())) ||
                                (syncs_log && log_.takes_data_along() && !map.may_have_holes());
  if (files_.is_sealed(inode) || (takes_more_trips && may_defer(*file, batch.writes))) {
    co_return false;
  }
  if (!sent.empty()) CO_TRY_STATUS(co_await wait_for_earlier_records(*file));
  rarely<"fs: data are written over without a record">();
  file->begin_unflushed_write();
  // The lock stays pinned during the flush. So the write does not include it if readers would wait,
  // or if a sync of the log flushes anyway.
  const bool has_readers = file->take_was_read();
  const bool flushes = is_write_through || (disk_is_remote_ && !has_readers && !syncs_log);
  Status written;
  if (flushes && !sent.empty() && disk::fits_in_batch(batch.writes)) {
    const auto done = co_await disk::write_batch(disk_, std::move(batch), lease_.number());
    if (!done) written = fail(done.error());
  } else {
    written = co_await disk::write_all(world_.executor, disk_, std::move(batch.writes),
                                       lease_.number(), disk::Durability::retain);
    if (written) unflushed_overwrites_.note(inode, log_.end(), log_.durable());
  }
  // The commit that follows can pad that page.
  if (may_be_unreadable(written) && replaces_last_page(*file, map.size())) co_return false;
  CO_TRY_STATUS(written);
  went_out(*file, block, sent);
  co_return true;
}

Task<Status> DataWriter::write_runs(File& file, BlockRef block, cache::DirtyData sent) {
  if (overwrites(InodeView(block.bytes()), sent)) {
    CO_TRY_STATUS(co_await wait_for_earlier_records(file));
  }
  std::vector<disk::Write> writes = placed_writes(FileView(block.bytes(), file), sent);
  CO_TRY_STATUS(co_await disk::write_all(world_.executor, disk_, std::move(writes), lease_.number(),
                                         disk::Durability::retain));
  went_out(file, block, sent);
  co_return Status();
}

void DataWriter::went_out(File& file, const BlockRef& block, const cache::DirtyData& sent) {
  if (!sent.empty()) {
    file.expect(expectations_.with_sent(file, block, sent));
    unflushed_early_.note(file.inode(), log_.end(), log_.durable());
  }
  file.sent(sent);
  data_cache_.written_back(file, sent);
}

// ---- With the record ----

// What an undo record has to restore.
struct DataWriter::Undo {
  Bytes inode;
  std::vector<Orphan> orphans;
  Amount growth;
};

// Where the data of one commit go, and how they get there.
struct DataWriter::Plan {
  Waiter waiter{};
  WriteMode mode{};
  // Set if the data go in one request with the record (docs/design/log.md, "Ordered batches"). The
  // disk server then makes the writes and flushes that `mode` asks for.
  std::optional<Undo> undo;
  std::optional<std::int64_t> ctime;  // that of the newest change which the plan covers

  // The writes of the data that have a place.
  std::vector<disk::Write> placed;
  // The pages that `placed` has whole, although only a part of them is dirty (fill_pages()).
  cache::DirtyData filled;
  wal::Reservation for_copies;  // of WriteMode::ordered
  // New small blocks for the other pages, chosen but not in use before the record.
  std::optional<PinnedAllocGroup> alloc_group;
  std::vector<std::size_t> pages;
  std::vector<std::uint64_t> numbers;
  std::vector<SharedBytes> bytes;  // a whole block each
  cache::DirtyData blocks;         // the same by their places

  std::optional<std::uint64_t> space;  // of the segment, once it is known
  // Expected data that the inode lacks, and may get once the file's data are durable.
  ExpectedData fresh;

  bool is_in_record() const { return mode == WriteMode::logged || mode == WriteMode::deferred; }
  // Whether the data are still in memory when the record is appended.
  bool is_unsent() const { return mode == WriteMode::deferred || mode == WriteMode::ordered; }
  // What the data, and the record that retires them, may take in the log; 0 if none are logged.
  std::uint64_t log_bytes() const {
    if (!is_in_record()) return 0;
    std::uint64_t sum = format::record_size_bound(pages.size());
    for (const disk::Write& one : placed) sum += format::data_range_size_bound(one.data.size());
    return sum == 0 ? 0 : sum + wal::record_overhead + LoggedData::retire_bytes;
  }
};

Task<Status> DataWriter::write_out(InodeNumber inode, Waiter waiter) {
  if (files_.keeps_delta(inode)) CO_TRY_STATUS(co_await adoption_.load(inode));
  const FileRef file = files_.find(inode);
  if (!file || !file->is_dirty()) co_return Status();
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  if (file->changes().cut_tail) CO_TRY_STATUS(co_await give_back_tail(*file, block));
  if (FileView(block.bytes(), *file).fits_inline()) {
    CO_TRY(wal::Reservation reservation,
           co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
    CO_TRY(const LogPosition position, log_inline(*file, block, reservation));
    data_cache_.written_back(*file, file->committed(position));
    co_return Status();
  }
  Status written = co_await write_to_places(*file, block, waiter, /*may_undo=*/true);
  if (!written && written.error().code == Errc::again) {
    // The undone record may contain small blocks, and a replay would fail where the disk refuses
    // them. If they cannot be retired now, they are later, like all logged data.
    (void)co_await logged_data_.retire(LoggedData::small_blocks);
    written = co_await write_to_places(*file, block, waiter, /*may_undo=*/false);
  }
  if (may_be_unreadable(written)) {
    const bool is_padded = co_await pad_last_page(*file, block);
    if (is_padded) written = co_await write_to_places(*file, block, waiter, /*may_undo=*/false);
  }
  if (written || written.error().code != Errc::no_space || !logged_data_.holds_any())
    co_return written;
  // Then free blocks can be used that have space on the disk.
  CO_TRY_STATUS(co_await logged_data_.retire(LoggedData::small_blocks));
  const Waiter again = waiter == Waiter::order ? waiter : Waiter::none;
  co_return co_await write_to_places(*file, block, again, /*may_undo=*/false);
}

bool DataWriter::needs_alloc_group(InodeNumber inode) const {
  const BlockRef block = inodes_.find(inode);
  if (!block) return false;
  const File& file = files_[inode];
  const InodeView view(block.bytes());
  const FileView map(block.bytes(), file);
  if (map.fits_inline() || map.segment() != 0) return false;
  return view.inline_length() > 0 || file.data().end() > small_limit ||
         !unplaced_pages(view, file).empty();
}

// With `may_undo` it may send the data with the record, and fail with Errc::again after it has
// undone that record.
Task<Status> DataWriter::write_to_places(File& file, BlockRef block, Waiter waiter, bool may_undo) {
  const InodeView view(block.bytes());
  file.leave_inline(view);
  const FileView map(block.bytes(), file);
  Plan plan{.waiter = waiter, .ctime = file.changes().ctime};
  if (map.segment() == 0) {
    std::vector<std::size_t> unplaced = unplaced_pages(view, file);
    if (map.size() <= small_limit) {
      plan.pages = std::move(unplaced);
    } else if (!unplaced.empty() || file.data().end() > small_limit) {
      CO_TRY_STATUS(co_await take_segment(file, waiter));
    }
  }
  plan.placed = placed_writes(map, file.data());
  plan.space = known_space(file, block, map.size());
  plan.fresh = expectations_.with_sent(file, block, file.data());
  plan.mode = co_await choose_mode(file, block, plan);
  if (plan.mode != WriteMode::deferred) {
    if (overwrites(view, file.data())) CO_TRY_STATUS(co_await wait_for_earlier_records(file));
    CO_TRY_STATUS(co_await list_tail(block, unlogged_growth(view, file)));
  }
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes + plan.log_bytes(), /*for_revoke=*/true));
  CO_TRY_STATUS(co_await plan_small(file, plan));

  std::uint64_t unmeasured = 0;  // bytes
  if (may_undo && may_send_with_record(file, plan)) {
    plan.undo = prepare_undo(file, block);  // Nothing waits from here to send_with_record().
  } else if (!plan.is_unsent()) {
    const Status sent = co_await send(file, block, plan);
    if (!sent) {
      // Writes that did go out must not be retried once another mount may own their blocks.
      (void)co_await disk_.flush();
      allocator_.unreserve_small(plan.numbers);
      co_return sent;
    }
    if (!plan.space) plan.space = co_await space_of_segment(file, block, map.size());
  } else if (!plan.space) {
    plan.space = co_await least_space(file, block, plan);
    unmeasured = file.data().bytes();
    if (!is_space_overdue(view, file)) unmeasured += file.changes().early_bytes;
  }

  ExpectedData expected = ExpectedData::of(view);
  ExpectedData postponed = co_await add_expected(file, block, plan, expected);
  ExpectedData overflow = expectations_.take_overflow(expected);
  check_plan(file, block, plan);
  const LogPosition end = log_.end();
  if (plan.mode == WriteMode::overwrite) {
    unflushed_overwrites_.note(file.inode(), end, log_.durable());
    if (files_.is_sealed(file.inode())) log_.flush_before(wal::next(end));
  }
  const Result<LogPosition> position = log_places(file, block, plan, expected, reservation);
  allocator_.unreserve_small(plan.numbers);
  CO_TRY_STATUS(position);
  if (plan.undo) {
    CO_TRY_STATUS(co_await send_with_record(file, block, plan, reservation));
  } else if (*position == end && plan.mode != WriteMode::flushed_first) {
    CHECK(plan.mode != WriteMode::ordered);
    // Data are normally flushed with the record that follows them, before the lock is released. But
    // there is no record if a change of attributes has logged the times already.
    CO_TRY_STATUS(co_await disk_.flush_retained());
  }
  if (!overflow.empty() && waiter == Waiter::none) {
    file.growth_charged(view.size());
    CO_TRY_STATUS(co_await expectations_.add_to_table(block, std::move(overflow)));
  } else if (!overflow.empty()) {
    postponed.add(overflow, view.size());
    expectations_.finish_later(file.inode());
  }
  data_cache_.written_back(file, file.committed(*position));
  data_cache_.keep(file.inode(), plan.filled);  // The next append then need not read its page.
  if (unmeasured > 0 && map.is_logged_sparse()) file.space_estimated(view, unmeasured);
  if (!postponed.empty()) file.expect_later(view, std::move(postponed));
  co_return Status();
}

// A pool takes deferred data even when it is full, and an fsync defers all that it can there. On a
// directory store it does so only where a write in place would have to wait for the log.
Task<WriteMode> DataWriter::choose_mode(const File& file, BlockRef block, Plan& plan) {
  if (plan.waiter == Waiter::order) co_return co_await choose_for_order(file, block, plan);
  const InodeView view(block.bytes());
  const bool is_pool = disk_.traits().is_write_through;
  if (plan.waiter == Waiter::fsync) {
    const auto is_logged = [this](const disk::Write& one) {
      return logged_data_.is_in_way_of(one);
    };
    const bool saves_trips =
        is_pool || needs_record_for(file, view) || std::ranges::any_of(plan.placed, is_logged);
    if (saves_trips && (may_defer(file, plan.placed) || files_.is_sealed(file.inode()))) {
      const bool are_whole = co_await fill_pages(file, block, plan);
      if (are_whole && is_small(plan.placed, plan.pages.size())) co_return WriteMode::deferred;
    }
    const bool may_log = !is_pool && plan.placed.empty() && !plan.pages.empty() &&
                         !has_unflushed_overwrites(file.inode());
    if (may_log && logged_data_.is_worth_it()) co_return WriteMode::logged;
  }
  if (planted(Fault::release_before_flush)) co_return WriteMode::overwrite;
  // Nobody waits for a commit in the background, so it affords a flush to add expected data.
  const bool adds_expected = plan.waiter == Waiter::none &&
                             (!plan.fresh.empty() || ExpectedData::of(view).is_incomplete());
  const bool needs_flush = !plan.pages.empty() || needs_data_first(view, file) || adds_expected;
  co_return needs_flush ? WriteMode::flushed_first : WriteMode::overwrite;
}

// The file was sealed when there was room for it. Its data go into the log even if that room is
// gone by now, because every change of the mount may be waiting for this commit.
Task<WriteMode> DataWriter::choose_for_order(const File& file, BlockRef block, Plan& plan) {
  const InodeView view(block.bytes());
  const std::uint64_t bytes = bytes_in_pages(file.data());
  const bool has_room = bytes <= ordered_commit_bytes && !file.refusal() && has_room_for(bytes);
  if (!has_room) logged_data_.write_behind();
  if (file.data().empty() || (!has_room && !files_.is_sealed(file.inode()))) {
    co_return WriteMode::sent_first;
  }
  const bool are_whole = co_await fill_pages(file, block, plan);
  if (!are_whole) co_return WriteMode::sent_first;
  const bool exposes = !plan.pages.empty() || file.changes().segment != 0 ||
                       FileView(block.bytes(), file).size() > view.size();
  if (has_room && exposes && !overwrites(view, file.data()) &&
      std::ranges::all_of(plan.placed, is_in_reach)) {
    if (auto space = logged_data_.try_to_order(plan.placed, plan.pages.size())) {
      plan.for_copies = *std::move(space);
      co_return WriteMode::ordered;
    }
  }
  co_return is_small(plan.placed, plan.pages.size()) ? WriteMode::deferred : WriteMode::sent_first;
}

// On a directory store, extends `plan.placed` to whole pages, as data in the log must be there
// (LoggedData::logged()). Returns false if the rest of a page cannot be read.
Task<bool> DataWriter::fill_pages(const File& file, BlockRef block, Plan& plan) {
  if (disk_.traits().is_write_through) co_return true;
  const FileView map(block.bytes(), file);
  const InodeView view(block.bytes());
  // No bytes of the file are on the disk from here on.
  std::uint64_t stored_end = view.inline_length() > 0 ? 0 : view.size();
  if (file.changes().early_bytes > 0 || file.changes().data_written) stored_end = map.size();
  cache::DirtyData whole = file.data();
  for (const auto& [start, run] : file.data().runs()) {
    for (const std::uint64_t page : {page_down(start), page_down(start + run.size() - 1)}) {
      if (whole.covers(page, page + block_size)) continue;
      if (page >= format::data_range_limit) co_return false;
      Bytes bytes(block_size);
      if (page < stored_end && !whole.covers(page, std::min(page + block_size, stored_end))) {
        const Result<Bytes> read = co_await data_cache_.read(file.inode(), page, block_size,
                                                             Destination::application, block);
        if (!read) co_return false;
        std::ranges::copy(*read, bytes.begin());
      }
      whole.overlay(page, bytes);
      const SharedBytes all(std::move(bytes));
      whole.insert(page, all);
      plan.filled.insert(page, all.slice(0, std::min(block_size, map.size() - page)));
    }
  }
  plan.placed = placed_writes(map, whole);
  co_return true;
}

// The conditions under which the record of `plan` may be appended now. A commit waits several times
// after it has chosen its mode, so they are checked at its end.
void DataWriter::check_plan(const File& file, const BlockRef& block, const Plan& plan) const {
  const FileView map(block.bytes(), file);
  const bool is_pool = disk_.traits().is_write_through;
  // The commit forgets all dirty data, so the plan must have a place for each byte of them.
  CHECK(file.changes().ctime == plan.ctime);
  CHECK(bytes_of(plan.placed) + plan.blocks.bytes() >= file.data().bytes());
  CHECK(plan.numbers.size() == plan.pages.size());
  CHECK(plan.pages.empty() || (plan.alloc_group && map.segment() == 0));
  CHECK(plan.space.has_value());
  // No overwrite has overtaken an earlier record.
  if (plan.mode != WriteMode::deferred && !planted(Fault::overwrite_before_log)) {
    CHECK(file.changes().written_after <= cache_.committed() ||
          !overwrites(InodeView(block.bytes()), file.data()));
  }
  if (plan.undo) {
    CHECK(plan.waiter == Waiter::fsync && !is_pool);
    CHECK(!file.has_delta());  // No undo record could make a void delta valid again.
    CHECK(log_.takes_data_along());
  }
  switch (plan.mode) {
    case WriteMode::flushed_first:
      break;
    case WriteMode::overwrite:  // The record can survive without the data, so it exposes none.
      if (planted(Fault::release_before_flush)) break;
      CHECK(plan.pages.empty());
      CHECK(!needs_data_first(InodeView(block.bytes()), file));
      break;
    case WriteMode::logged:  // The record has all data of the file that may not be durable.
      CHECK(plan.waiter == Waiter::fsync && !is_pool && plan.placed.empty());
      CHECK(map.segment() == 0);
      CHECK(!has_unflushed_overwrites(file.inode()));
      break;
    case WriteMode::deferred:  // These data are never given up, so the disk must not refuse them.
      CHECK(plan.waiter != Waiter::none && !file.refusal());
      CHECK(is_small(plan.placed, plan.pages.size()));
      break;
    case WriteMode::ordered:  // The data can survive without their record, so they do not show.
      CHECK(plan.waiter == Waiter::order && !file.refusal());
      CHECK(!overwrites(InodeView(block.bytes()), file.data()));
      break;
    case WriteMode::sent_first:
      CHECK(plan.waiter == Waiter::order);
      break;
  }
}

// Adds to `expected` what this commit's record may carry: the expected data whose data are durable
// no later than the record. Returns the rest, which is left to a later commit in the background. If
// an application waits for this commit, the function makes no request to the disk. Requires: the
// data have been sent, unless they are deferred or go with the record.
Task<ExpectedData> DataWriter::add_expected(const File& file, BlockRef block, const Plan& plan,
                                            ExpectedData& expected) {
  const FileView map(block.bytes(), file);
  const bool is_dense = map.segment() == 0 || DataWriter::is_dense(block, map.size(), *plan.space);
  // A file that is synced all the time never gets a commit in the background. So each commit adds
  // the ranges whose data have become durable since they were postponed. Postponed sentinels are
  // not added here, because a later write may have overwritten them.
  if (!unflushed_early_.has(file.inode(), log_.durable()) &&
      !has_unflushed_overwrites(file.inode())) {
    ExpectedData flushed;
    for (const auto range : file.changes().expected.ranges()) {
      flushed.add_range(range.begin, range.end);
    }
    expected.add(flushed, map.size());
  }
  ExpectedData postponed = plan.fresh;
  if (plan.mode != WriteMode::overwrite || disk_.traits().is_write_through) {
    expected.add(std::exchange(postponed, {}), map.size());
  }
  if (plan.waiter == Waiter::none) {
    if (plan.mode == WriteMode::flushed_first) {
      co_await expectations_.complete(expected, block, map.size(), is_dense);
    }
    co_return ExpectedData();
  }
  if (expected.is_incomplete() && is_dense) postponed.set_incomplete(true);
  co_return postponed;
}

bool DataWriter::has_room_for(std::uint64_t bytes) const {
  return logged_data_.has_room_for(bytes) && !budget_.is_disk_nearly_full() &&
         log_.pressure() < log_pressure_max;
}

bool DataWriter::fits_in_record(const File& file, std::uint64_t further) const {
  if (file.refusal() || file.data().runs().size() >= deferred_commit_runs) return false;
  const std::uint64_t bytes =
      bytes_in_pages(file.data()) + (further > 0 ? page_up(further) + block_size : 0);
  return bytes <= deferred_commit_bytes && has_room_for(bytes);
}

// Whether an fsync may defer these writes of the file.
bool DataWriter::may_defer(const File& file, const std::vector<disk::Write>& writes) const {
  if (!disk_.traits().is_write_through) return fits_in_record(file);
  return logged_data_.may_defer(writes) && !file.refusal() &&
         file.data().bytes() <= deferred_commit_bytes;
}

Task<Status> DataWriter::plan_small(const File& file, Plan& plan) {
  if (plan.pages.empty()) co_return Status();
  Needs needs;
  needs.small_blocks = small_count;
  while (plan.numbers.empty()) {
    plan.alloc_group.reset();
    CO_TRY(plan.alloc_group, co_await allocator_.pin(needs));
    plan.numbers = allocator_.reserve_small(*plan.alloc_group, plan.pages.size(),
                                            plan.mode == WriteMode::deferred);
    // Too many of the free blocks have old data in the log, which a recovery would write.
    if (plan.numbers.empty()) CO_TRY_STATUS(co_await logged_data_.retire(LoggedData::small_blocks));
  }
  for (const std::size_t page : plan.pages) {
    SharedBytes bytes = file.data().over_zeros(page * block_size, block_size);
    const std::uint64_t place = plan.numbers[plan.bytes.size()] * block_size;
    plan.blocks.insert(place, plan.bytes.emplace_back(std::move(bytes)));
  }
  co_return Status();
}

// Writes what must precede the record. If that also tells the space, it is entered into the plan.
Task<Status> DataWriter::send(const File& file, BlockRef block, Plan& plan) {
  const bool flushes = plan.mode == WriteMode::flushed_first;
  const bool saves_trips =
      plan.waiter != Waiter::none && disk_is_remote_ && !disk_.traits().is_write_through;
  if (!saves_trips && flushes && plan.placed.empty() && !plan.pages.empty()) {
    co_return co_await new_blocks_.write_and_flush(plan.blocks);
  }
  disk::Batch batch{NewBlocks::writes_of(plan.blocks)};
  batch.writes.insert(batch.writes.end(), plan.placed.begin(), plan.placed.end());
  if (!plan.space) batch.measured = disk::Segment{FileView(block.bytes(), file).segment()};
  const bool has_steps = batch.measured || (flushes && !batch.writes.empty());
  if (saves_trips && has_steps && disk::fits_in_batch(batch.writes)) {
    CO_TRY(const std::uint64_t space,
           co_await disk::write_batch(disk_, std::move(batch), lease_.number()));
    if (!plan.space) plan.space = space;
    co_return Status();
  }
  const auto durability = plan.is_in_record() ? disk::Durability::in_log : disk::Durability::retain;
  CO_TRY_STATUS(co_await disk::write_all(world_.executor, disk_, std::move(batch.writes),
                                         lease_.number(), durability));
  if (!flushes) co_return Status();
  Task<Status> flushing =
      plan.waiter == Waiter::none ? shared_flush_.sync() : disk_.flush_retained();
  co_return co_await flushing;
}

// Whether the data may go in one request with their record. While a round of the log is in
// progress, the record has to wait anyway, and the data are better sent meanwhile.
bool DataWriter::may_send_with_record(File& file, const Plan& plan) {
  if (plan.waiter != Waiter::fsync || plan.is_unsent() || !log_.takes_data_along()) return false;
  if (plan.placed.empty() && plan.pages.empty()) return false;
  if (file.data().bytes() > deferred_commit_bytes || plan.placed.size() > writes_with_record_max) {
    return false;
  }
  // The record needs the space, which the disk could tell only after the data. It would also make a
  // delta void, which no undo record could take back. Data that were refused will be so again.
  if (!plan.space || file.has_delta() || file.refusal()) return false;
  // The writes pass by LoggedData, which would first have to retire what they overwrite.
  const auto is_logged = [this](const disk::Write& one) { return logged_data_.is_in_way_of(one); };
  if (std::ranges::any_of(plan.placed, is_logged)) return false;
  // The lock stays pinned during the flush, for which readers need not wait otherwise.
  return plan.mode == WriteMode::flushed_first || !file.take_was_read();
}

DataWriter::Undo DataWriter::prepare_undo(const File& file, const BlockRef& block) const {
  Undo undo{.inode = to_bytes(block.bytes()), .growth = file.changes().growth.amount()};
  const Orphan removed[] = {{OrphanKind::pending_segment, file.changes().segment},
                            {OrphanKind::tail, raw(file.inode())}};
  for (const Orphan orphan : removed) {
    if (orphans_.has(orphan)) undo.orphans.push_back(orphan);
  }
  return undo;
}

// Makes the data and the record that log_places() has just appended durable, or else that record
// and its undo record: Errc::again. Until then the inode shows data that the disk may lack. Nobody
// sees that, because the lock stays pinned and the file stays dirty, and a checkpoint writes the
// inode in place only after this round of the log.
Task<Status> DataWriter::send_with_record(File& file, BlockRef block, const Plan& plan,
                                          wal::Reservation& reservation) {
  file.growth_charged(InodeView(block.bytes()).size());
  std::vector<disk::Write> data = NewBlocks::writes_of(plan.blocks);
  data.insert(data.end(), plan.placed.begin(), plan.placed.end());
  disk::DataOrder order = disk::DataOrder::flushed_with;
  if (plan.mode == WriteMode::logged) order = disk::DataOrder::accepted;
  if (plan.mode == WriteMode::flushed_first) order = disk::DataOrder::flushed_first;
  bool is_undone = false;
  const auto undo = [this, &file, &block, &plan, &reservation, &is_undone] {
    is_undone = true;
    return log_undo(file, block, plan, reservation);
  };
  Task<Status> syncing = log_.sync_after(std::move(data), order, undo);
  CO_TRY_STATUS(co_await syncing);
  if (is_undone) co_return fail(Errc::again);
  // The writers are not at risk, although the log may have later records by now.
  files_.authors().synced(file.inode(), files_.authors().writes());
  co_return Status();
}

// Takes the record of log_places() back. The ledger follows the inode by itself.
Status DataWriter::log_undo(File& file, const BlockRef& block, const Plan& plan,
                            wal::Reservation& reservation) {
  rarely<"fs: the record of an fsync is undone">();
  Transaction transaction(cache_);
  const MutableByteView bytes = transaction.edit(block);
  const std::uint64_t version = format::version_of(bytes);
  std::ranges::copy(plan.undo->inode, bytes.begin());
  format::set_version(bytes, version);  // The commit raises it.
  for (const std::uint64_t number : plan.numbers) {
    TRY_STATUS(allocator_.free(transaction, *plan.alloc_group, Unit::small_block, number, 0));
  }
  for (const Orphan orphan : plan.undo->orphans) orphans_.add(transaction, orphan);
  TRY(const LogPosition position, transaction.commit(reservation));
  allocator_.small_blocks_freed(plan.numbers, position);
  file.growth_uncharged(plan.undo->growth);
  return {};
}

// Returns a lower bound for the space that a sparse file's segment takes once the unsent data of
// `plan` are in place, in bytes.
Task<std::uint64_t> DataWriter::least_space(const File& file, BlockRef block, const Plan& plan) {
  const UncommittedChanges& changes = file.changes();
  std::uint64_t before = changes.space.value_or(InodeView(block.bytes()).segment_bytes());
  if ((!changes.space && (changes.space_changed || changes.data_written)) ||
      is_space_overdue(InodeView(block.bytes()), file)) {
    const std::uint64_t size = FileView(block.bytes(), file).size();
    before = co_await space_of_segment(file, block, size);
  }
  const std::uint64_t old_end = page_up(InodeView(block.bytes()).size());
  std::uint64_t unsent = 0, appended = 0;
  for (const auto& [to, data] : plan.placed) {
    if (!format::is_data_segment(raw(to.segment))) continue;
    unsent += data.size();
    appended +=
        std::max(page_up(to.offset + data.size()), old_end) - std::max(page_up(to.offset), old_end);
  }
  if (changes.space_changed || changes.data_written) appended = 0;  // `before` may include them.
  co_return std::max(before + appended, page_up(unsent));
}

Result<LogPosition> DataWriter::log_inline(const File& file, const BlockRef& block,
                                           wal::Reservation& reservation) {
  Transaction transaction(cache_);
  MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  const std::uint64_t size = FileView(block.bytes(), file).size();
  MutableByteView area = editor.inline_area();
  if (view.is_regular()) {
    CHECK(size <= area.size());
    const std::uint64_t old = std::min<std::uint64_t>(view.inline_length(), size);
    std::fill(area.begin() + old, area.end(), std::byte{0});
    file.data().overlay(0, area.first(size));
    const bool is_a_hole = old == 0 && file.data().empty();
    editor.inline_length(is_a_hole ? 0 : static_cast<std::uint32_t>(size));
    ExpectedData().store(bytes);
  }
  show_changes(bytes, file);
  return transaction.commit(reservation);
}

Result<LogPosition> DataWriter::log_places(const File& file, const BlockRef& block, Plan& plan,
                                           const ExpectedData& expected,
                                           wal::Reservation& reservation) {
  Transaction transaction(cache_);
  MutableByteView bytes = transaction.edit(block);
  InodeEditor editor(bytes);
  for (std::size_t i = 0; i < plan.pages.size(); ++i) {
    allocator_.use(transaction, *plan.alloc_group, Unit::small_block, plan.numbers[i]);
    editor.small(plan.pages[i], plan.numbers[i]);
    if (plan.is_in_record()) transaction.log_data(plan.numbers[i], plan.bytes[i].view());
  }
  if (plan.mode == WriteMode::deferred) {
    for (const auto& [to, data] : plan.placed) transaction.log_data(to, data.view());
  }
  if (plan.mode == WriteMode::ordered) transaction.follow_data();
  if (file.changes().segment != 0) {
    editor.data_segment(file.changes().segment);
    orphans_.remove(transaction, Orphan{OrphanKind::pending_segment, file.changes().segment});
  }
  orphans_.remove(transaction, Orphan{OrphanKind::tail, raw(file.inode())});
  editor.segment_bytes(*plan.space);
  if (file.changes().left_inline) {
    std::ranges::fill(editor.inline_area(), std::byte{0});
    editor.inline_length(0);
  }
  expected.store(bytes);
  show_changes(bytes, file);
  const LogPosition before = log_.end();
  TRY(const LogPosition position, transaction.commit(reservation));
  if (position > before) hand_data_on(file, plan, position, reservation);
  return position;
}

// Tells the log and LoggedData what `record`, which has just been appended, depends on.
void DataWriter::hand_data_on(const File& file, Plan& plan, LogPosition record,
                              wal::Reservation& reservation) {
  const UncommittedChanges& changes = file.changes();
  const bool has_unflushed = changes.has_unflushed || changes.data_written ||
                             changes.space_changed || has_unflushed_overwrites(file.inode());
  if (plan.mode == WriteMode::ordered || plan.mode == WriteMode::sent_first ||
      (plan.mode == WriteMode::deferred && has_unflushed)) {
    log_.flush_before(record);
  }
  if (plan.mode != WriteMode::ordered && plan.log_bytes() == 0) return;
  std::vector<disk::Write> writes = NewBlocks::writes_of(plan.blocks);
  writes.insert(writes.end(), plan.placed.begin(), plan.placed.end());
  if (plan.mode == WriteMode::ordered) {
    return logged_data_.ordered(record, file.inode(), writes, std::move(plan.for_copies));
  }
  const std::vector<disk::Write> none;
  const bool are_made = plan.mode == WriteMode::logged;
  logged_data_.logged(record, file.inode(), are_made ? writes : none, are_made ? none : writes,
                      reservation.split(LoggedData::retire_bytes), plan.undo.has_value());
}

}  // namespace plumeria::fs
