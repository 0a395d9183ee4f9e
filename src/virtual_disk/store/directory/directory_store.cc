#include "virtual_disk/store/directory/directory_store.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <set>
#include <utility>
#include <vector>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/lacking.h"
#include "virtual_disk/disk/unreadable.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {
namespace {

// Beyond this many files one syncfs() is cheaper than so many fdatasync()s.
constexpr std::size_t files_synced_singly = 32;
// Freeing more than this at once goes to the pool. On ZFS freeing anything can wait for a
// transaction group, so on such hosts all of it does.
constexpr std::uint64_t inline_discard_max = 16u << 20;
// After this many syncs a region is filled with zeros ahead of its writer, in steps of fill_step.
constexpr std::uint32_t syncs_to_fill = 4;
constexpr std::uint64_t fill_step = 256u << 10;
constexpr std::size_t filled_steps_max = 1u << 16;  // that one file remembers
constexpr std::uint64_t write_behind_step = 4u << 20, write_behind_least = 64u << 10;
// So many inodes of the host are left for new logs and the store's own files.
constexpr fsfilcnt_t inodes_kept_back = 32;

std::size_t choose_open_files_max(std::size_t asked) {
  if (asked > 0) return asked;
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 64;
  return static_cast<std::size_t>(std::clamp<rlim_t>(limit.rlim_cur / 4, 16, 1024));
}

// Reads what is in the host's page cache, without waiting for a device. Returns how many bytes
// came.
std::size_t read_cached(const SegmentFile& file, std::uint64_t offset, MutableByteView into) {
  iovec part{into.data(), into.size()};
  const ssize_t got = ::preadv2(file.file.get(), &part, 1, static_cast<off_t>(offset), RWF_NOWAIT);
  return got < 0 ? 0 : static_cast<std::size_t>(got);
}

// Writes in chunks of 64 KiB. The host's page cache keeps one large write in large folios, and ext4
// visits every page of a folio for each later change to it. After writes of 1 MiB, overwriting
// 4 KiB takes 15 to 30 us instead of 5.
Status write_cached(const SegmentFile& file, std::uint64_t offset, ByteView data) {
  constexpr std::uint64_t chunk = 64u << 10;
  while (!data.empty()) {
    const std::size_t length = std::min<std::uint64_t>(data.size(), chunk - offset % chunk);
    TRY_STATUS(os::write_at(file.file.get(), file.path, offset, data.first(length)));
    offset += length;
    data = data.subspan(length);
  }
  return {};
}

// Called after `write` has failed. If it is a write to a log, and ends in the middle of an
// unreadable page, this overwrites that page with filler and returns true. The caller then repeats
// the write.
//
// The host refuses to change a part of a page that it cannot read. So a bad page in the trimmed
// part of a log would stop the mount when its log wraps around to that page. A log is written
// forwards, so the rest of the page behind the write holds nothing that is needed. The part before
// the write might, so the page is replaced only if the write covers its beginning.
bool replace_bad_log_page(const SegmentFile& file, Range write) {
  const std::uint64_t page = write.end / os::host_block * os::host_block;
  if (!format::is_log_segment(raw(file.segment)) || page < write.from || page == write.end) {
    return false;
  }
  Bytes probe(os::host_block);
  if (os::read_at(file.file.get(), file.path, page, probe)) return false;
  if (!os::write_at(file.file.get(), file.path, page, disk::filler(os::host_block))) return false;
  log_warning(place_in(file, page) + ": a spent page of a log was unreadable; check the disk");
  return true;
}

// Asks the host to start writing a file out. File data are flushed within seconds anyway, and
// without this the device would idle until that flush, which also reports any error. Only one file
// is handled at a time, because the call may block and others need the pool too. Small writes do
// not count: their neighbours may follow, and the same pages would be written repeatedly.
void write_behind(os::ThreadPool& pool, const std::shared_ptr<bool>& is_busy,
                  const SegmentFilePointer& file, std::uint64_t bytes) {
  if (bytes < write_behind_least) return;
  if ((file->unsent += bytes) < write_behind_step || std::exchange(*is_busy, true)) return;
  file->unsent = 0;
  pool.submit([file] { (void)::sync_file_range(file->file.get(), 0, 0, SYNC_FILE_RANGE_WRITE); },
              [is_busy] { *is_busy = false; });
}

// Returns the offset of the first step of `write` that fill_ahead() has yet to examine.
std::optional<std::uint64_t> unfilled_step(const SegmentFile& file, Range write) {
  for (std::uint64_t at = write.from / fill_step * fill_step; at < write.end; at += fill_step) {
    if (!file.filled.contains(at)) return at;
  }
  return std::nullopt;
}

// Returns the first hole that begins in `range`, up to `limit`. It is empty if there is none, or
// after an error.
Range first_hole(const SegmentFile& file, Range range, std::uint64_t limit) {
  const off_t begin = ::lseek(file.file.get(), static_cast<off_t>(range.from), SEEK_HOLE);
  if (begin < 0 && errno != ENXIO) return {};
  // Beyond the end of the file all is a hole.
  const std::uint64_t hole = begin < 0 ? range.from : static_cast<std::uint64_t>(begin);
  if (hole >= range.end) return {};
  const off_t data = ::lseek(file.file.get(), static_cast<off_t>(hole), SEEK_DATA);
  if (data < 0 && errno != ENXIO) return {};
  return {hole, data < 0 ? limit : std::min(limit, static_cast<std::uint64_t>(data))};
}

// Finds the maximum file size of the host's file system, 16 TiB on ext4. A seek beyond it fails
// with EINVAL and changes nothing.
std::uint64_t longest_file(const std::string& dir) {
  const os::FileDescriptor file(::open(dir.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600));
  if (file.get() < 0) return disk::segment_limit;
  std::uint64_t possible = 0, impossible = disk::segment_limit + 1;
  while (possible + 1 < impossible) {
    const std::uint64_t length = possible + (impossible - possible) / 2;
    const bool fits = ::lseek(file.get(), static_cast<off_t>(length), SEEK_SET) >= 0;
    (fits ? possible : impossible) = length;
  }
  return possible;
}

}  // namespace

DirectoryStore::State::State(os::RealExecutor& e, os::ThreadPool& p, std::string store_path,
                             Options o, ControlFiles d, SnapshotFiles s)
    : executor(e),
      pool(p),
      path(std::move(store_path)),
      options(o),
      directory(std::move(d)),
      snapshots(std::move(s)),
      files(path, o.read_only, choose_open_files_max(o.open_files_max),
            [this] { return directory.still_there().has_value(); }) {
  if (!options.read_only) overflow = OverflowFiles(longest_file(path));
}

void DirectoryStore::State::mark_dirty(const SegmentFilePointer& file) {
  if (too_many_dirty) return;
  dirty_files.insert_or_assign(file->segment, file);
  if (dirty_files.size() <= files_synced_singly) return;
  too_many_dirty = true;
  dirty_files.clear();
}

Status DirectoryStore::State::break_down(Error error) {
  if (!broken) {
    log_error(absl::StrCat("the store cannot be written any more: ", error.message(),
                           "; what no flush has covered may be lost. It is opened again as soon as "
                           "that works"));
    broken = Error{Errc::io, error.what};
    files.drop_cached_pages();  // The next process to open the store may not know of the failure.
    if (broken_handler) broken_handler(*broken);
  }
  return fail(*broken);
}

Status DirectoryStore::State::check_path() {
  const Status there = directory.still_there();
  return there ? there : break_down(there.error());
}

Result<SegmentFilePointer> DirectoryStore::State::find(Segment segment) {
  auto file = files.find(segment);
  if (file && !*file) TRY_STATUS(directory.still_there());
  return file;
}

Result<SegmentFilePointer> DirectoryStore::State::find_or_make(Segment segment) {
  bool made = false;
  auto file = files.find_or_make(segment, &made);
  if (!file && file.error().code == Errc::no_entry) {
    const Status there = directory.still_there();
    return fail(break_down(there ? file.error() : there.error()).error());
  }
  if (file && made) file_made(segment);
  return file;
}

Status DirectoryStore::State::check_inode_for(Segment segment) {
  if (directory_of(segment) == regions_directory) return {};
  // Other errors are left to find_or_make(), which breaks the store down for some.
  const Result<SegmentFilePointer> there = files.find(segment);
  if (!there || *there) return {};
  const Result<disk::Usage> left = usage();
  if (!left || !left->inodes || left->inodes->available > 0) return {};
  return fail(Errc::no_space, path + ": its file system has no free inodes");
}

// The first sync of a block has to commit the host's journal, even if the space was preallocated:
// on ext4 that takes 0.8 to 1.2 ms instead of 0.2 ms. So many blocks are filled at a time.
//
// The zeros cannot overwrite data: every write to a step that is not filled waits here first.
Task<void> DirectoryStore::State::fill_ahead(SegmentFilePointer file, std::uint64_t step,
                                             Range write) {
  if (!file->filling.insert(step).second) co_return co_await fill_ended.next();
  const std::uint64_t limit = step + fill_step;
  const Range part{std::max(write.from, step), std::min(write.end, limit)};
  Task<Range> seeking = seekers.run([file, part, limit] { return first_hole(*file, part, limit); });
  const Range hole = co_await seeking;
  const Result<SegmentFilePointer> live = files.find(file->segment);
  if (hole.from < hole.end && !broken && live && *live == file) {
    static const Bytes zeros(fill_step);
    if (is_on_xfs) lengthen(*file, hole.end);
    // If the disk is full, the caller's own write may still fit.
    const ByteView filler = ByteView(zeros).first(hole.end - hole.from);
    if (os::write_at(file->file.get(), file->path, hole.from, filler)) {
      file->length = std::max(file->length, hole.end);
    }
  }
  file->filling.erase(step);
  if (file->filled.size() >= filled_steps_max) file->filled.clear();
  file->filled.insert(step);
  fill_ended.notify_all();
}

Task<Status> DirectoryStore::State::free_range(SegmentFilePointer file, Range range) {
  file->filled.erase(file->filled.lower_bound(range.from / fill_step * fill_step),
                     file->filled.lower_bound(range.end));
  if (!copies_on_write && range.end - range.from <= inline_discard_max) {
    mark_dirty(file);
    co_return punch(*file, range.from, range.end);
  }
  const ChangeInPool changing(*this);
  Task<Status> punching = pool.run([file, range] { return punch(*file, range.from, range.end); });
  const Status punched = co_await punching;
  bytes_changed += std::min(range.end - range.from, change_counted_max);
  mark_dirty(file);
  co_return punched;
}

DirectoryStore::DirectoryStore(std::unique_ptr<State> state) : state_(std::move(state)) {}
DirectoryStore::~DirectoryStore() { state_->pool.wait_until_idle(); }

disk::Traits DirectoryStore::traits() const { return {.has_checksums = state_->copies_on_write}; }
bool DirectoryStore::was_clean() const { return state_->directory.was_clean(); }
std::uint64_t DirectoryStore::incarnation() const { return state_->directory.incarnation(); }
std::uint64_t DirectoryStore::identity() const { return state_->directory.identity(); }
const std::string& DirectoryStore::path() const { return state_->path; }
const std::string& DirectoryStore::half_damaged() const { return state_->directory.half_damaged(); }
void DirectoryStore::prepare_to_serve() {
  state_->ballast.open(state_->path);
  state_->is_served = true;
}
void DirectoryStore::on_broken(std::function<void(const Error&)> handler) {
  state_->broken_handler = std::move(handler);
}
bool DirectoryStore::is_fenced(LeaseNumber lease) const {
  return state_->directory.admission.is_fenced(lease);
}
std::map<LeaseNumber, disk::LateChanges> DirectoryStore::late_changes() const {
  return state_->directory.admission.late();
}

void DirectoryStore::ending() {
  state_->is_ending = true;
  state_->directory.say_ending();
}

Task<Status> DirectoryStore::close() {
  State& state = *state_;
  if (state.options.read_only) co_return Status();
  state.is_ending = true;
  const Mutex::Guard deletions_have_stopped = co_await state.deletions_mutex.lock();
  CO_TRY_STATUS(co_await flush());
  CHECK(state.under_way.empty());
  const Status marked = co_await state.pool.run([at = &state]() -> Status {
    for (const SavedSpace& space : at->snapshots.take_unsaved_space()) save_space(space);
    TRY_STATUS(at->snapshots.write_both_slots());
    return at->directory.mark_clean();
  });
  state.broken = Error{Errc::shut_down, state.path};
  co_return marked;
}

Task<Result<Bytes>> DirectoryStore::read(Address from, std::uint64_t length) {
  CHECK(length > 0 && length <= disk::transfer_max);
  if (end_of(from, length) > state_->overflow.reach() && state_->overflow.has(from.segment)) {
    const State::Runs runs = state_->overflow.runs(from, end_of(from, length));
    co_return co_await State::read_runs(*this, disk::SnapshotId::none, runs, from.offset, length);
  }
  CO_TRY(const SegmentFilePointer file, state_->find(from.segment));
  if (!file || from.offset >= file->length) co_return Bytes(length);
  const std::uint64_t stored = std::min(length, file->length - from.offset);
  Bytes bytes = uncleared_buffer(length);
  std::memset(bytes.data() + stored, 0, length - stored);
  const MutableByteView wanted = MutableByteView(bytes).first(stored);
  const std::size_t done = read_cached(*file, from.offset, wanted);
  if (done == stored) co_return bytes;
  auto read_rest = [file, from, done, stored, bytes = std::move(bytes)]() mutable -> Result<Bytes> {
    const MutableByteView rest = MutableByteView(bytes).subspan(done, stored - done);
    TRY_STATUS(os::read_at(file->file.get(), file->path, from.offset + done, rest));
    return std::move(bytes);
  };
  Task<Result<Bytes>> reading = state_->readers.run(std::move(read_rest));
  co_return co_await reading;
}

// The length of a host file is taken from the host and not from memory, because somebody may have
// truncated the file while it is open here.
Result<std::uint64_t> DirectoryStore::State::stored_in_file(disk::SnapshotId id, Address from,
                                                            std::uint64_t length) {
  using Kind = SnapshotFiles::Source::Kind;
  const std::uint64_t end = end_of(from, length);
  TRY(const SegmentFilePointer file, find(from.segment));
  struct stat present{};
  if (file && ::fstat(file->file.get(), &present) != 0) {
    return fail(os::host_error(errno, "stat", file->path));
  }
  // Callers read a single byte to learn whether all bytes before it are stored too. In a snapshot
  // that does not follow: the snapshot may have its own copy of that byte, while it shares earlier
  // bytes with a live file that has been cut. So for a single byte the loop begins at offset 0.
  for (std::uint64_t at = length == 1 ? 0 : from.offset; at < end;) {
    SnapshotFiles::Source source;
    source.kind = Kind::present;
    source.place = at;
    if (id != disk::SnapshotId::none) source = snapshots.where(id, from.segment, at);
    const std::uint64_t wanted = std::min(source.end, end) - at;
    std::uint64_t file_length = source.is_beyond_file ? 0 : source.place + wanted;
    if (source.kind == Kind::present) {
      file_length = static_cast<std::uint64_t>(present.st_size);
    } else if (source.kind == Kind::whole ||
               (source.kind == Kind::data && at + wanted > from.offset)) {
      TRY(file_length, os::length_of(source.path));
    }
    const std::uint64_t there = std::max(file_length, source.place) - source.place;
    if (there < wanted) return std::max(at + there, from.offset) - from.offset;
    at += wanted;
  }
  return length;
}

Task<Result<Bytes>> DirectoryStore::read_stored(disk::SnapshotId id, Address from,
                                                std::uint64_t length) {
  const bool is_live = id == disk::SnapshotId::none;
  if (!is_live && !state_->snapshots.find(id)) co_return fail(state_->no_snapshot(id));
  CO_TRY(const std::uint64_t stored, state_->stored_length(id, from, length));
  if (stored == 0) co_return Bytes();
  Task<Result<Bytes>> reading = is_live ? read(from, stored) : read_snapshot(id, from, stored);
  co_return co_await reading;
}

Task<Status> DirectoryStore::write(Address to, SharedBytes data, LeaseNumber lease,
                                   disk::Durability durability) {
  CHECK(!data.empty() && data.size() <= disk::transfer_max);
  State& state = *state_;
  CO_TRY_STATUS(state.may_change(lease));
  const std::uint64_t end = end_of(to, data.size());
  if (end > disk::segment_limit) {
    co_return fail(Errc::file_too_big, absl::StrCat("segment ", disk::to_string(to)));
  }
  if (end > state.overflow.reach()) co_return co_await state.write_overflow(*this, to, data, lease);
  const bool is_region = directory_of(to.segment) == regions_directory;
  const bool is_promised = is_region || durability == disk::Durability::logged;
  if (!is_promised) CO_TRY_STATUS(state.check_inode_for(to.segment));
  std::optional<State::UnderWay> guard;
  SegmentFilePointer file;
  for (;;) {
    while (state.snapshots.needs(to.segment, {to.offset, end})) {
      if (!guard) guard.emplace(state, lease);
      const Status kept = co_await state.keep(to.segment, {to.offset, end});
      if (!is_promised || !state.ballast.makes_room_for(kept)) CO_TRY_STATUS(kept);
    }
    CO_TRY(file, state.find_or_make(to.segment));
    // A host that copies on write allocates for every write, and gains nothing from the zeros.
    const bool fills = is_region && !state.copies_on_write &&
                       file->syncs.load(std::memory_order_relaxed) >= syncs_to_fill;
    const auto step = fills ? unfilled_step(*file, {to.offset, end}) : std::nullopt;
    if (!step) break;
    if (!guard) guard.emplace(state, lease);
    co_await state.fill_ahead(file, *step, {to.offset, end});
    CO_TRY_STATUS(state.may_change(lease));
  }
  if (state.is_on_xfs) lengthen(*file, end);
  file->length = std::max(file->length, end);
  state.mark_dirty(file);
  state.bytes_changed += data.size();
  Status written;
  do {
    written = write_cached(*file, to.offset, data.view());
  } while (durability == disk::Durability::logged && state.ballast.makes_room_for(written));
  if (!written && replace_bad_log_page(*file, {to.offset, end})) {
    written = write_cached(*file, to.offset, data.view());
  }
  if (!written) file->length = os::length_of(file->path).value_or(file->length);
  CO_TRY_STATUS(written);
  if (!is_region) write_behind(state.pool, state.writes_behind, file, data.size());
  co_return Status();
}

Task<Status> DirectoryStore::discard(Address from, std::uint64_t length, LeaseNumber lease) {
  State& state = *state_;
  CO_TRY_STATUS(state.may_change(lease));
  const std::uint64_t end = end_of(from, length);
  if (state.overflow.has(from.segment)) {
    CO_TRY_STATUS(co_await state.discard_overflow(*this, from, end, lease));
    CO_TRY_STATUS(state.may_change(lease));
  }
  if (from.offset == 0 && end == no_end) {
    const State::UnderWay guard(state, lease);
    while (state.snapshot_waits) {
      co_await state.until_no_snapshot_waits();
      CO_TRY_STATUS(state.may_change(lease));
    }
    if (state.snapshots.needs(from.segment, {0, no_end})) {
      co_return co_await state.move_to_snapshot(from.segment);
    }
    CO_TRY_STATUS(state.check_path());
    CO_TRY(SegmentFilePointer gone, state.files.unlink(from.segment));
    if (!gone) co_return Status();
    state.file_gone(from.segment);
    const std::uint64_t freed = std::min(gone->length, change_counted_max);
    Task<bool> freeing = state.pool.run([file = std::move(gone)]() mutable {
      file.reset();
      return true;
    });
    (void)co_await freeing;  // Wait, so that the space is available on return.
    state.bytes_changed += freed;
    co_return Status();
  }
  CO_TRY(SegmentFilePointer file, state.files.find(from.segment));
  if (!file || from.offset >= file->length) co_return Status();
  std::uint64_t stored_end = std::min(end, file->length);
  const State::UnderWay guard(state, lease);
  while (state.snapshot_waits || state.snapshots.needs(from.segment, {from.offset, stored_end})) {
    CO_TRY(from.offset,
           co_await state.keep_and_discard_some(from.segment, {from.offset, stored_end}, lease));
    CO_TRY(file, state.files.find(from.segment));
    if (!file || from.offset >= std::min(end, file->length)) co_return Status();
    stored_end = std::min(end, file->length);
  }
  // Round up to a page: only ext4 frees a file's last page for a hole that ends inside that page,
  // at the end of the file.
  const std::uint64_t page_end =
      (stored_end + os::host_block - 1) / os::host_block * os::host_block;
  stored_end = std::max(stored_end, std::min({end, page_end, state.overflow.reach()}));
  co_return co_await state.free_range(file, {from.offset, stored_end});
}

Task<Status> DirectoryStore::preallocate(Address from, std::uint64_t length, LeaseNumber lease) {
  State& state = *state_;
  CO_TRY_STATUS(state.may_change(lease));
  const std::uint64_t end = end_of(from, length);
  if (length == 0) co_return Status();
  if (end > disk::segment_limit) {
    co_return fail(Errc::file_too_big, absl::StrCat("segment ", disk::to_string(from)));
  }
  // Check the free space first. Otherwise the host would fill the disk before it fails, and starve
  // other writers.
  CO_TRY_STATUS(state.check_inode_for(from.segment));
  CO_TRY(const disk::Usage capacity, state.usage());
  if (capacity.available < length) {
    CO_TRY(const std::uint64_t has, co_await allocated(from.segment));
    CO_TRY(const SegmentFilePointer there, state.find(from.segment));
    const std::uint64_t wanted =
        disk::lacking({from.offset, length}, has, there ? there->length : 0);
    if (capacity.available < wanted) co_return fail(Errc::no_space, state.path);
  }
  if (end > state.overflow.reach())
    co_return co_await state.preallocate_overflow(*this, from, end, lease);
  const State::UnderWay guard(state, lease);
  if (state.snapshots.any()) CO_TRY_STATUS(co_await state.keep_end(from.segment));
  CO_TRY(const SegmentFilePointer file, state.find_or_make(from.segment));
  const std::uint64_t length_before = file->length;
  ++file->preallocations;
  Task<int> allocating = state.pool.run([file, from, length] {
    const int result = ::fallocate(file->file.get(), 0, static_cast<off_t>(from.offset),
                                   static_cast<off_t>(length));
    return result == 0 ? 0 : errno;
  });
  const int error_number = co_await allocating;
  --file->preallocations;
  state.bytes_changed += std::min(length, change_counted_max);
  state.mark_dirty(file);
  if (error_number == 0) {
    file->length = std::max(file->length, end);
    co_return Status();
  }
  // The host may have allocated a part. What lies beyond the old end is given back, unless somebody
  // wrote there meanwhile.
  if (file->length == length_before) {
    (void)!::ftruncate(file->file.get(), static_cast<off_t>(length_before));
  }
  co_return fail(os::host_error(error_number, "preallocate", place_in(*file, from.offset)));
}

// Flushes run in rounds. A caller that arrives during a round waits for the next one, because only
// a round that began after the call is sure to cover the changes acknowledged before it.
Task<Status> DirectoryStore::flush() {
  State& state = *state_;
  if (state.options.read_only) co_return Status();
  co_return co_await state.flush();
}

Task<Status> DirectoryStore::State::flush() {
  const std::uint64_t wanted = flushes_begun + 1;
  while (flushes_ended < wanted) {
    if (flushing) {
      co_await flush_ended.next();
      continue;
    }
    flushing = true;
    const std::uint64_t round = ++flushes_begun;
    const Status synced = co_await sync_dirty();
    if (!synced) (void)break_down(synced.error());
    flushes_ended = round;
    flushing = false;
    flush_ended.notify_all();
  }
  if (broken) co_return fail(*broken);
  co_return Status();
}

Task<Status> DirectoryStore::flush_segments(std::vector<Segment> segments) {
  State& state = *state_;
  if (state.options.read_only) co_return Status();
  if (state.broken) co_return fail(*state.broken);
  std::size_t moves = 0;
  for (const Segment segment : segments) {
    // A segment with overflow files has more than one file to sync.
    if (state.overflow.has(segment)) co_return co_await state.flush();
    moves += state.moved_from.count(directory_of(segment));
  }
  // Each file that has moved to a snapshot has two directories to sync.
  if (2 * moves > files_synced_singly) co_return co_await state.flush();
  const Status synced = co_await state.sync_segments(std::move(segments));
  if (!synced) co_return state.break_down(synced.error());
  if (state.broken) co_return fail(*state.broken);  // The changes to be flushed may have been lost.
  co_return Status();
}

Task<Status> DirectoryStore::State::sync_dirty() {
  CO_TRY_STATUS(directory.still_there());
  const auto synced_files = std::exchange(dirty_files, {});
  const auto synced_directories = dirty_directories;
  const bool all = std::exchange(too_many_dirty, false);
  if (all ||
      synced_files.size() + synced_directories.size() + dirty_heirs.size() > files_synced_singly) {
    const std::uint64_t synced_version = segments_version;
    Task<Status> syncing = run_and_count([at = &directory] { return at->sync_host_file_system(); });
    CO_TRY_STATUS(co_await std::move(syncing));
    for (const auto& [dir, version] : synced_directories) directory_is_durable(dir, version);
    heirs_are_durable(synced_version);
    co_return Status();
  }
  std::vector<Task<Status>> syncs;
  for (const auto& [segment, file] : synced_files) {
    syncs.push_back(run_and_count([file = file] { return sync_segment(*file, file->path); }));
  }
  for (const auto& [dir, version] : synced_directories) {
    syncs.push_back(directory_syncs.sync(dir));
  }
  if (!dirty_heirs.empty()) syncs.push_back(heir_syncs.sync());
  co_return co_await run_all(executor, std::move(syncs));
}

// Syncs the segments whether or not they are marked dirty. A concurrent flush may have cleared the
// mark without having made them durable yet.
Task<Status> DirectoryStore::State::sync_segments(std::vector<Segment> segments) {
  if (segments.empty()) co_return directory.still_there();
  std::vector<Task<Status>> syncs;
  std::set<int> directories;
  for (const Segment segment : segments) {
    syncs.push_back(segment_syncs.sync(segment));
    directories.insert(directory_of(segment));
  }
  Task<Status> of_files =
      syncs.size() == 1 ? std::move(syncs.front()) : run_all(executor, std::move(syncs));
  CO_TRY_STATUS(co_await of_files);
  std::vector<Task<Status>> of_directories;
  for (const int dir : directories) {
    if (dirty_directories.contains(dir)) of_directories.push_back(directory_syncs.sync(dir));
  }
  if (of_directories.empty()) co_return Status();
  co_return co_await run_all(executor, std::move(of_directories));
}

// One sync serves all the callers that wait for this file.
//
// A changed directory is synced right after its file. On ext4 the file's sync has then committed
// the name too, and the directory's costs no flush of the device. It would cost two if both ran
// side by side, or if the history were written in between.
Task<Status> DirectoryStore::State::sync_file(Segment segment) {
  CO_TRY_STATUS(directory.still_there());
  CO_TRY(const SegmentFilePointer file, files.find(segment));
  if (!file) co_return Status();
  const int dir = directory_of(segment);
  const auto changed = dirty_directories.find(dir);
  if (changed == dirty_directories.end() || moved_from.contains(dir)) {
    co_return co_await run_and_count([file] { return sync_segment(*file, file->path); });
  }
  const std::uint64_t version = changed->second;
  Task<Status> syncing = run_and_count([file, at = segment_directory(path, dir)] {
    return sync_segment(*file, file->path).and_then([&at] { return os::sync_directory(at); });
  });
  CO_TRY_STATUS(co_await std::move(syncing));
  directory_is_durable(dir, version);
  co_return Status();
}

Task<Status> DirectoryStore::State::sync_segment_directory(int dir) {
  const auto changed = dirty_directories.find(dir);
  if (changed == dirty_directories.end()) co_return Status();
  const std::uint64_t version = changed->second;
  // A file that has moved to a snapshot must be durably there before it is durably gone here.
  if (moved_from.contains(dir)) CO_TRY_STATUS(co_await heir_syncs.sync());
  Task<Status> syncing = run_and_count([directory_path = segment_directory(path, dir)] {
    return os::sync_directory(directory_path);
  });
  CO_TRY_STATUS(co_await std::move(syncing));
  directory_is_durable(dir, version);
  co_return Status();
}

Task<Status> DirectoryStore::State::sync_heirs() {
  if (dirty_heirs.empty()) co_return Status();
  const std::uint64_t version = segments_version;
  Task<Status> syncing = run_and_count([heirs = dirty_heirs, at = &directory]() -> Status {
    if (heirs.size() > files_synced_singly) return at->sync_host_file_system();
    for (const auto& heir : heirs) {
      const Status synced = os::sync_directory(heir.first);
      if (!synced && synced.error().code != Errc::no_entry) return synced;  // It may be deleted.
    }
    return {};
  });
  CO_TRY_STATUS(co_await std::move(syncing));
  heirs_are_durable(version);
  co_return Status();
}

Task<Result<std::optional<Extent>>> DirectoryStore::next_extent(Segment segment,
                                                                std::uint64_t from) {
  State& state = *state_;
  CO_TRY(const SegmentFilePointer file, state.find(segment));
  if (file && from < file->length) {
    Task<Result<std::optional<Extent>>> seeking =
        state.seekers.run([file, from] { return seek_data(file->file.get(), file->path, from); });
    CO_TRY(const std::optional<Extent> extent, co_await seeking);
    if (extent) co_return extent;
  }
  const State::Runs runs = state.overflow.overflow_runs({segment, from});
  co_return co_await State::first_extent(*this, disk::SnapshotId::none, runs);
}

Task<Result<std::uint64_t>> DirectoryStore::allocated(Segment segment) {
  std::uint64_t overflow_bytes = 0;
  const State::Runs runs = state_->overflow.overflow_runs({segment, 0});
  for (const OverflowFiles::Run& run : runs) {
    CO_TRY(const std::uint64_t bytes, co_await allocated(run.place.segment));
    overflow_bytes += bytes;
  }
  CO_TRY(const SegmentFilePointer file, state_->find(segment));
  if (!file) co_return overflow_bytes;
  struct stat found{};
  if (::fstat(file->file.get(), &found) != 0) {
    co_return fail(os::host_error(errno, "stat", place_in(*file, 0)));
  }
  co_return overflow_bytes + static_cast<std::uint64_t>(found.st_blocks) * 512;
}

Task<Result<std::vector<Segment>>> DirectoryStore::list_segments(Segment first, std::size_t limit) {
  CO_TRY(std::vector<Segment> found, co_await state_->index.stored(first, limit));
  co_return state_->overflow.visible(std::move(found), first, limit);
}

Result<disk::Usage> DirectoryStore::State::usage() const {
  struct statvfs status{};
  if (::statvfs(path.c_str(), &status) != 0) return fail(os::host_error(errno, "statvfs", path));
  disk::Usage space;
  space.total = static_cast<std::uint64_t>(status.f_blocks) * status.f_frsize;
  space.available = static_cast<std::uint64_t>(status.f_bavail) * status.f_frsize;
  // Btrfs has no fixed number of inodes, and reports 0.
  if (status.f_files != 0) {
    space.inodes = {status.f_files, status.f_favail - std::min(status.f_favail, inodes_kept_back)};
  }
  if (snapshots.any()) space.available -= std::min(space.available, snapshot_reserve());
  return space;
}

// Btrfs shows writes and removals in statvfs only once it has committed them, up to 30 s later.
// Mounts would accept data that do not fit, and refuse data that do. So where the difference can
// matter, the host is made to commit first.
Task<Result<disk::Usage>> DirectoryStore::usage() {
  constexpr std::uint64_t negligible = 1u << 20, ample = 1u << 30;  // bytes
  const std::uint64_t changed = state_->bytes_changed;
  if (State& state = *state_; state.copies_on_write && changed - state.bytes_shown > negligible) {
    CO_TRY(const disk::Usage shown, state.usage());
    if (shown.available < changed - state.bytes_shown + ample) {
      state.too_many_dirty = true;
      const Status flushed = co_await state.flush();
      if (flushed) state.bytes_shown = std::max(state.bytes_shown, changed);
    }
  }
  CO_TRY(disk::Usage usage, state_->usage());
  usage.available -= state_->ballast.refill(usage.total, usage.available);
  co_return usage;
}

}  // namespace plumeria::stores
