#include "virtual_disk/store/directory/snapshots/stored_snapshot.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/os/file/host_directory.h"
#include "virtual_disk/store/directory/control_files.h"

namespace plumeria::stores {

using disk::Segment;
using disk::SnapshotId;

namespace {

constexpr std::uint64_t registers_magic = 0x31474552'4e53504cu;  // "LPSNREG1"
constexpr std::uint64_t index_magic = 0x31584449'4e53504cu;      // "LPSNIDX1"
constexpr std::size_t record_size = 48;
constexpr std::size_t copy_size = 1u << 20;
constexpr std::size_t registers_size_max = 64u << 20;
constexpr std::uint64_t index_size_max = 16ull << 30;
// So many files of a snapshot lie in no subdirectory. Most snapshots then need none.
constexpr std::size_t flat_files_max = 256;

std::uint64_t seed_of(SnapshotId id, std::uint64_t position) {
  return index_magic ^ (raw(id) << 40) ^ position;
}

// `durable` is the length of the index that was known to be durable when the record was written.
Bytes encode_record(SnapshotId id, std::uint64_t position, std::uint64_t durable,
                    const NowKept& kept) {
  Writer writer(record_size);
  writer.put(kept.segment);
  writer.put(kept.range.from);
  writer.put(kept.range.end);
  writer.put(kept.place);
  writer.put(durable);
  writer.put(checksum(writer.view(), seed_of(id, position)));
  return writer.take();
}

struct Record {
  NowKept kept;
  std::uint64_t durable = 0;
};
std::optional<Record> decode_record(SnapshotId id, std::uint64_t position, ByteView bytes) {
  Reader reader(bytes);
  Record record;
  record.kept.segment = reader.get<Segment>();
  record.kept.range.from = reader.get<std::uint64_t>();
  record.kept.range.end = reader.get<std::uint64_t>();
  record.kept.place = reader.get<std::uint64_t>();
  record.durable = reader.get<std::uint64_t>();
  const auto sum = reader.get<std::uint64_t>();
  const bool is_good = reader.finished() && record.kept.range.from < record.kept.range.end &&
                       sum == checksum(bytes.first(record_size - 8), seed_of(id, position));
  if (!is_good) return std::nullopt;
  return record;
}

Bytes encode_registers(const Registers& registers) {
  Writer writer;
  writer.put(registers_magic);
  for (const auto& [name, content] : registers) {
    writer.put_text(name);
    writer.put(content.version);
    writer.put_blob(content.value);
  }
  writer.put(checksum(writer.view()));
  return writer.take();
}

Result<Registers> registers_in(const std::string& path) {
  TRY(const Bytes bytes, os::read_file(path, registers_size_max));
  if (bytes.size() < 16) return fail(Errc::corrupt, path);
  const ByteView body = ByteView(bytes).first(bytes.size() - 8);
  Reader reader(body);
  const auto magic = reader.get<std::uint64_t>();
  if (magic != registers_magic ||
      load<std::uint64_t>(bytes.data() + body.size()) != checksum(body)) {
    return fail(Errc::corrupt, path);
  }
  Registers registers;
  while (reader.left() > 0) {
    std::string name = reader.get_text();
    disk::Register content;
    content.version = reader.get<std::uint64_t>();
    content.value = to_bytes(reader.get_blob());
    registers.emplace(std::move(name), std::move(content));
  }
  if (!reader.finished()) return fail(Errc::corrupt, path);
  return registers;
}

Bytes encode_length(SnapshotId id, std::uint64_t length) {
  Writer writer;
  writer.put(length);
  writer.put(checksum(writer.view(), seed_of(id, 0)));
  return writer.take();
}

// An index that has lost whole records at its end looks sound, and its snapshot would show newer
// data. The file `length` tells. It is only a lower bound, so it needs no sync, and may be missing.
void save_index_length(const StoredSnapshot& snapshot) {
  const std::string path = snapshot.length_path();
  if (const auto file = os::open_file(path, O_WRONLY | O_CREAT)) {
    (void)os::write_at(file->get(), path, 0, encode_length(snapshot.id, snapshot.index_length));
  }
}

std::uint64_t saved_index_length(const StoredSnapshot& snapshot) {
  const Bytes saved = os::read_file(snapshot.length_path(), 16).value_or(Bytes());
  const std::uint64_t length = saved.size() == 16 ? load<std::uint64_t>(saved.data()) : 0;
  return saved == encode_length(snapshot.id, length) ? length : 0;
}

// A power cut may leave torn records that were never acknowledged; they are ignored. A bad record
// is damage if a later record shows that it was durable, or if the store was shut down cleanly.
Status read_index(StoredSnapshot& snapshot, bool was_clean) {
  const std::string path = snapshot.index_path();
  TRY(const Bytes bytes, os::read_file(path, index_size_max));
  std::uint64_t at = 0;
  const auto record_at = [&](std::uint64_t position) {
    return decode_record(snapshot.id, position, ByteView(bytes).subspan(position, record_size));
  };
  for (; at + record_size <= bytes.size(); at += record_size) {
    const auto record = record_at(at);
    if (!record) break;
    const NowKept& kept = record->kept;
    const CowExtents& others =
        kept.place == CowExtents::absent ? snapshot.absent : snapshot.kept[kept.segment];
    if (!others.covered(kept.range.from, kept.range.end).empty()) return fail(Errc::corrupt, path);
    snapshot.add(kept);
    if (CowExtents::is_in_data_file(kept.place)) {
      snapshot.data_length =
          std::max(snapshot.data_length, kept.place + (kept.range.end - kept.range.from));
    }
  }
  snapshot.index_length = at;
  if ((was_clean && at != bytes.size()) || at < saved_index_length(snapshot)) {
    return fail(Errc::corrupt, absl::StrCat(path, " at ", at));
  }
  for (std::uint64_t later = at + record_size; later + record_size <= bytes.size();
       later += record_size) {
    const auto record = record_at(later);
    if (record && record->durable > at) {
      return fail(Errc::corrupt, absl::StrCat(path, " at ", at));
    }
  }
  return {};
}

Status cut_off(const std::string& path, std::uint64_t length) {
  TRY(const std::uint64_t before, os::length_of(path));
  if (before <= length) return {};
  TRY(const os::FileDescriptor file, os::open_file(path, O_RDWR));
  if (::ftruncate(file.get(), static_cast<off_t>(length)) != 0) {
    return fail(os::host_error(errno, "truncate", path));
  }
  return os::sync_data(file.get(), path);
}

// A snapshot's `data` file, open for appending.
struct DataFile {
  std::string path;
  os::FileDescriptor file;
  std::uint64_t end = 0;
  UnreadablePages pages{};
};

// Marks a failure to read the source, as opposed to one of the snapshot's files (see copy_away()).
Error unreadable(Error error) { return Error{Errc::corrupt, std::move(error.what)}; }

// Copies a run that contains data.
Status copy_run(const DataFile& to, const ToKeep& from, Range run, std::uint64_t place) {
  const std::uint64_t shift = from.place ? *from.place - from.range.from : 0;  // modulo 2^64
  if (from.place && run.end + shift > from.file->length) {
    return fail(Errc::corrupt, from.file->path + " has been cut short");
  }
  Bytes buffer(std::min<std::uint64_t>(copy_size, run.end - run.from));
  for (std::uint64_t at = run.from; at < run.end;) {
    const std::uint64_t part = std::min<std::uint64_t>(buffer.size(), run.end - at);
    const MutableByteView bytes = MutableByteView(buffer).first(part);
    const Status read = os::read_at(from.file->file.get(), from.file->path, at + shift, bytes);
    if (!read) return fail(unreadable(read.error()));
    TRY_STATUS(os::write_at(to.file.get(), to.path, place + (at - run.from), bytes));
    at += part;
  }
  return {};
}

// Lets the data file share a page with its source, which needs no read. So the page is back if its
// error passes. Btrfs and XFS can do that.
bool share_page(const DataFile& to, const ToKeep& from, Range page, std::uint64_t place) {
  const file_clone_range range{
      .src_fd = from.file->file.get(),
      .src_offset = from.place ? *from.place + (page.from - from.range.from) : page.from,
      .src_length = page.end - page.from,
      .dest_offset = place};
  return range.src_length == os::host_block && ::ioctl(to.file.get(), FICLONERANGE, &range) == 0;
}

// Copies a run to the end of the data file. If the run cannot be read, it is split in halves until
// the unreadable pages are found, unless `data.pages` is UnreadablePages::fail.
Status append_run(DataFile& data, const ToKeep& part, Range run, std::vector<NowKept>& kept) {
  const std::uint64_t place =
      (data.end + os::host_block - 1) / os::host_block * os::host_block + run.from % os::host_block;
  const std::uint64_t first = run.from / os::host_block, last = (run.end - 1) / os::host_block;
  const Status copied = copy_run(data, part, run, place);
  const bool goes_on =
      !copied && copied.error().code == Errc::corrupt && data.pages != UnreadablePages::fail;
  if (copied || (goes_on && first == last && share_page(data, part, run, place))) {
    data.end = place + (run.end - run.from);
    kept.push_back({part.segment, run, place});
    return {};
  }
  if (!goes_on) return copied;
  if (first == last) {
    if (data.pages == UnreadablePages::skip) return {};
    log_warning(copied.error().what + "; the snapshots that have this page cannot read it either");
    kept.push_back({part.segment, run, CowExtents::unreadable});
    return {};
  }
  const std::uint64_t middle = (first + last + 1) / 2 * os::host_block;
  TRY_STATUS(append_run(data, part, {run.from, middle}, kept));
  return append_run(data, part, {middle, run.end}, kept);
}

// Copies one range. Holes are recorded as zeros and take no space. Bytes that the host file has
// lost are recorded as unreadable.
Status copy_part(DataFile& data, const ToKeep& part, std::vector<NowKept>& kept) {
  if (part.place) {
    if (CowExtents::is_in_data_file(*part.place)) return append_run(data, part, part.range, kept);
    kept.push_back({part.segment, part.range, *part.place});
    return {};
  }
  struct stat host{};
  if (part.file && ::fstat(part.file->file.get(), &host) != 0) {
    return fail(unreadable(os::host_error(errno, "stat", part.file->path)));
  }
  const std::uint64_t length = std::min(part.stored, static_cast<std::uint64_t>(host.st_size));
  const bool is_cut = shows_cut(length, part.range);
  if (is_cut && data.pages != UnreadablePages::record) {
    return fail(Errc::corrupt, absl::StrCat("segment ", absl::Hex(raw(part.segment)), " is cut"));
  }
  const std::uint64_t stored = std::clamp(length, part.range.from, part.range.end);
  std::uint64_t at = part.range.from;
  const auto are_zeros = [&](std::uint64_t end) {
    if (at < end) kept.push_back({part.segment, {at, end}, CowExtents::zeros});
    at = std::max(at, end);
  };
  while (at < stored) {
    const int fd = part.file->file.get();
    const off_t found = ::lseek(fd, static_cast<off_t>(at), SEEK_DATA);
    if (found < 0 && errno != ENXIO) {
      return fail(unreadable(os::host_error(errno, "seek", part.file->path)));
    }
    const auto begin = found < 0 ? stored : std::min(static_cast<std::uint64_t>(found), stored);
    are_zeros(begin);
    if (begin == stored) break;
    // Avoid SEEK_HOLE for a single page: the host may scan all the extents of a large file.
    const bool is_one_page = stored - begin <= os::host_block;
    const off_t hole = is_one_page ? static_cast<off_t>(stored)
                                   : ::lseek(fd, static_cast<off_t>(begin), SEEK_HOLE);
    // Any other negative result is 2^63; see seek_data().
    if (hole == -1) return fail(unreadable(os::host_error(errno, "seek", part.file->path)));
    const Range run{begin, std::min(static_cast<std::uint64_t>(hole), stored)};
    TRY_STATUS(append_run(data, part, run, kept));
    at = run.end;
  }
  if (is_cut) {
    kept.push_back({part.segment, {at, part.range.end}, CowExtents::unreadable});
  } else {
    are_zeros(part.range.end);
  }
  return {};
}

Status write_index(StoredSnapshot& snapshot, const std::vector<NowKept>& kept) {
  const std::string path = snapshot.index_path();
  TRY(const os::FileDescriptor index, os::open_file(path, O_WRONLY));
  Bytes records;
  for (const NowKept& one : kept) {
    const Bytes record = encode_record(snapshot.id, snapshot.index_length + records.size(),
                                       snapshot.index_length, one);
    records.insert(records.end(), record.begin(), record.end());
  }
  TRY_STATUS(os::write_at(index.get(), path, snapshot.index_length, records));
  TRY_STATUS(os::sync_data(index.get(), path));
  snapshot.index_length += records.size();
  return {};
}

Result<std::vector<NowKept>> copy_round(StoredSnapshot& snapshot, const std::vector<ToKeep>& all,
                                        UnreadablePages pages) {
  std::vector<NowKept> kept;
  DataFile data{snapshot.data_path(), {}, snapshot.data_length, pages};
  TRY(data.file, os::open_file(data.path, O_WRONLY));
  for (const ToKeep& part : all) TRY_STATUS(copy_part(data, part, kept));
  // Sync the data first, so that no index record is ever durable without its bytes.
  if (data.end > snapshot.data_length) {
    TRY_STATUS(os::sync_data(data.file.get(), data.path));
    // XFS has allocated up to as much again behind the end, and frees that only at the first close.
    if (os::is_on_xfs(data.path)) (void)!::ftruncate(data.file.get(), static_cast<off_t>(data.end));
  }
  TRY_STATUS(write_index(snapshot, kept));
  snapshot.data_length = data.end;
  save_index_length(snapshot);
  return kept;
}

Bytes encode_space(std::uint64_t files, std::uint64_t bytes) {
  Writer writer;
  writer.put(files);
  writer.put(bytes);
  writer.put(checksum(writer.view()));
  return writer.take();
}

// A snapshot only gains files, so their number tells whether the saved figure is up to date.
void read_space(StoredSnapshot& snapshot) {
  if (snapshot.whole.empty()) return;
  const Bytes saved = os::read_file(snapshot.dir + "/space", 24).value_or(Bytes());
  const std::uint64_t bytes = saved.size() == 24 ? load<std::uint64_t>(&saved[8]) : 0;
  if (saved == encode_space(snapshot.whole.size(), bytes)) {
    snapshot.whole_bytes = bytes;
    snapshot.whole_saved = snapshot.whole.size();
  } else {
    snapshot.unmeasured = snapshot.whole;
  }
}

Status read_whole(StoredSnapshot& snapshot, const std::string& dir, bool is_flat) {
  TRY(const std::vector<std::string> names, os::names_in(dir));
  for (const std::string& name : names) {
    std::uint64_t number = 0;
    if (!absl::SimpleHexAtoi(name, &number)) continue;
    if (name.size() == 2 && is_flat) {
      TRY_STATUS(read_whole(snapshot, absl::StrCat(dir, "/", name), /*is_flat=*/false));
      continue;
    }
    snapshot.whole.insert(Segment{number});
    if (is_flat) snapshot.flat.insert(Segment{number});
  }
  return {};
}

std::string subdirectory_for(const StoredSnapshot& snapshot, Segment segment) {
  return absl::StrCat(snapshot.dir, "/segments/", absl::Hex(raw(segment) & 255, absl::kZeroPad2));
}

}  // namespace

std::string StoredSnapshot::whole_path(Segment segment) const {
  return absl::StrCat(flat.contains(segment) ? dir + "/segments" : subdirectory_for(*this, segment),
                      "/", absl::Hex(raw(segment), absl::kZeroPad16));
}

bool StoredSnapshot::is_absent(Segment segment) const { return absent.find(raw(segment)).is_kept; }

std::vector<Range> StoredSnapshot::gaps(Segment segment, Range range) const {
  if (whole.contains(segment) || is_absent(segment)) return {};
  const auto found = kept.find(segment);
  if (found == kept.end()) return {range};
  return found->second.gaps(range.from, range.end);
}

std::vector<Range> StoredSnapshot::covered(Segment segment, Range range) const {
  if (whole.contains(segment) || is_absent(segment)) return {range};
  const auto found = kept.find(segment);
  if (found == kept.end()) return {};
  return found->second.covered(range.from, range.end);
}

void StoredSnapshot::add(const NowKept& record) {
  CowExtents& extents = record.place == CowExtents::absent ? absent : kept[record.segment];
  extents.insert(record.range, record.place);
  kept_bytes += record_size;
  if (CowExtents::is_in_data_file(record.place)) kept_bytes += record.range.end - record.range.from;
}

Result<std::vector<std::string>> StoredSnapshot::take_file(Segment segment, const std::string& from,
                                                           bool may_spread) {
  std::vector<std::string> changed;
  if (may_spread && flat.size() >= flat_files_max) {
    const std::string subdirectory = subdirectory_for(*this, segment);
    const Status made = os::make_directory(subdirectory);
    if (made) changed.push_back(dir + "/segments");
    // A full disk cannot take the directory, but must still let files be removed.
    if (made || made.error().code == Errc::exist) changed.push_back(subdirectory);
  }
  if (changed.empty()) {
    flat.insert(segment);
    changed.push_back(dir + "/segments");
  }
  if (::rename(from.c_str(), whole_path(segment).c_str()) != 0) {
    const Error error = os::host_error(errno, "rename", from);
    // The next call makes the subdirectory again, and so has its name synced.
    if (changed.size() == 2) (void)::rmdir(changed.back().c_str());
    flat.erase(segment);
    return fail(error);
  }
  whole.insert(segment);
  unmeasured.insert(segment);
  return changed;
}

void StoredSnapshot::forget_file(Segment segment) {
  // A rest's figure only has to fall as its files go, so the average will do.
  if (unmeasured.erase(segment) == 0)
    whole_bytes -= whole_bytes / (whole.size() - unmeasured.size());
  whole.erase(segment);
  flat.erase(segment);
}

std::string directory_of_snapshot(const std::string& dir, SnapshotId id) {
  return absl::StrCat(dir, "/", absl::Hex(raw(id), absl::kZeroPad16));
}

Status cut_off_unfinished(const StoredSnapshot& snapshot) {
  TRY_STATUS(cut_off(snapshot.index_path(), snapshot.index_length));
  return cut_off(snapshot.data_path(), snapshot.data_length);
}

Status read_kept(StoredSnapshot& snapshot, bool was_clean) {
  TRY_STATUS(read_index(snapshot, was_clean));
  TRY(const std::uint64_t length, os::length_of(snapshot.data_path()));
  if (length < snapshot.data_length || (was_clean && length > 0 && snapshot.index_length == 0)) {
    return fail(Errc::corrupt,
                absl::StrCat(snapshot.data_path(), " (has ", length, " bytes, its index tells of ",
                             snapshot.data_length, ")"));
  }
  TRY_STATUS(read_whole(snapshot, snapshot.dir + "/segments", /*is_flat=*/true));
  read_space(snapshot);
  return {};
}

Status read_registers(StoredSnapshot& snapshot) {
  TRY(snapshot.registers, registers_in(snapshot.dir + "/registers"));
  return {};
}

Result<std::vector<NowKept>> copy_away(StoredSnapshot& snapshot, const std::vector<ToKeep>& all,
                                       UnreadablePages pages) {
  Result<std::vector<NowKept>> kept = copy_round(snapshot, all, pages);
  if (kept) return kept;
  const Status cut = cut_off_unfinished(snapshot);
  if (!cut) return fail(Errc::io, cut.error().what);  // Errc::io breaks the store.
  return kept;
}

Result<StoredSnapshotPointer> make_snapshot_files(const std::string& store, SnapshotId id,
                                                  std::string name, WallTime created,
                                                  Registers registers) {
  const std::string dir = store + "/snapshots";
  if (::mkdir(dir.c_str(), 0700) == 0) {
    TRY_STATUS(os::sync_directory(store));
  } else if (errno != EEXIST) {
    return fail(os::host_error(errno, "make directory", dir));
  }
  auto made = std::make_shared<StoredSnapshot>();
  made->id = id;
  made->name = std::move(name);
  made->created = created;
  made->dir = directory_of_snapshot(dir, id);
  made->registers = std::move(registers);
  // Remove what a failed attempt may have left.
  std::error_code ignored;
  std::filesystem::remove_all(made->dir, ignored);
  TRY_STATUS(os::make_directory(made->dir));
  TRY_STATUS(os::make_directory(made->dir + "/segments"));
  TRY_STATUS(os::open_file(made->index_path(), O_RDWR | O_CREAT | O_EXCL));
  TRY_STATUS(os::open_file(made->data_path(), O_RDWR | O_CREAT | O_EXCL));
  // All writers wait for this. The syncs come last, because the first one lets the host's journal
  // commit all the earlier changes together.
  const std::string of_registers = made->dir + "/registers";
  TRY(const os::FileDescriptor file, os::open_file(of_registers, O_WRONLY | O_CREAT | O_EXCL));
  TRY_STATUS(os::write_at(file.get(), of_registers, 0, encode_registers(made->registers)));
  if (::fsync(file.get()) != 0) return fail(os::host_error(errno, "sync", of_registers));
  TRY_STATUS(os::sync_directory(made->dir));
  TRY_STATUS(os::sync_directory(dir));
  return made;
}

void save_space(const SavedSpace& space) {
  const std::string path = space.dir + "/space";
  if (const auto file = os::open_file(path, O_WRONLY | O_CREAT)) {
    (void)os::write_at(file->get(), path, 0, encode_space(space.files, space.bytes));
  }
}

std::uint64_t punch_and_measure(const std::string& path, const std::vector<Range>& ranges) {
  struct stat found{};
  if (::stat(path.c_str(), &found) != 0) return 0;
  if (!ranges.empty()) {
    const auto file = os::open_file(path, O_RDWR);
    if (!file) return 0;
    // A hole that ends beyond the host's longest file is refused as a whole (ext4: EFBIG).
    const auto length = static_cast<std::uint64_t>(found.st_size);
    const std::uint64_t page_end = (length + os::host_block - 1) / os::host_block * os::host_block;
    for (Range range : ranges) {
      range.end = std::min(range.end, page_end);
      if (range.from >= range.end) continue;
      (void)!::fallocate(file->get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                         static_cast<off_t>(range.from),
                         static_cast<off_t>(range.end - range.from));
    }
    (void)::fstat(file->get(), &found);
  }
  return static_cast<std::uint64_t>(found.st_blocks) * 512;
}

bool SnapshotRemoval::step(std::size_t files) {
  std::error_code ignored;
  if (snapshot_) {
    dir_ = std::exchange(snapshot_, nullptr)->dir;
    next_ = std::filesystem::recursive_directory_iterator(dir_, ignored);
  }
  const std::filesystem::recursive_directory_iterator end;
  for (; files > 0 && next_ != end; --files, next_.increment(ignored)) {
    if (next_->is_directory(ignored)) continue;
    next_.disable_recursion_pending();
    (void)::unlink(next_->path().c_str());
  }
  if (next_ != end) return true;
  std::filesystem::remove_all(dir_, ignored);
  return false;
}

}  // namespace plumeria::stores
