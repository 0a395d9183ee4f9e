#include "virtual_disk/store/directory/segment_files.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "virtual_disk/store/directory/control_files.h"

namespace plumeria::stores {

std::string place_in(const SegmentFile& file, std::uint64_t offset) {
  return absl::StrCat(file.path, " at ", offset);
}

Status punch(const SegmentFile& file, std::uint64_t from, std::uint64_t end) {
  const auto is_punched = [&] {
    return ::fallocate(file.file.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                       static_cast<off_t>(from), static_cast<off_t>(end - from)) == 0;
  };
  if (is_punched()) return {};
  if (errno == EIO) {
    // The host reads the pages at both ends, to zero a part of them. os::read_at() parts them from
    // an unreadable neighbour in their folio.
    std::byte byte{};
    for (const std::uint64_t at : {from, end - 1}) {
      (void)os::read_at(file.file.get(), file.path, at, MutableByteView(&byte, 1));
    }
    if (is_punched()) return {};
  }
  if (errno != EOPNOTSUPP) return fail(os::host_error(errno, "discard", place_in(file, from)));
  // The host cannot punch holes, so overwrite the range with zeros.
  const Bytes zeros(std::min<std::uint64_t>(end - from, 1u << 20));
  while (from < end) {
    const auto part = std::min<std::uint64_t>(end - from, zeros.size());
    TRY_STATUS(os::write_at(file.file.get(), file.path, from, ByteView(zeros).first(part)));
    from += part;
  }
  return {};
}

void lengthen(SegmentFile& file, std::uint64_t end) {
  // ftruncate() would cut off what a preallocation has just added.
  if (end <= file.length || file.preallocations > 0) return;
  const std::uint64_t length = (end + os::host_block - 1) / os::host_block * os::host_block;
  if (::ftruncate(file.file.get(), static_cast<off_t>(length)) == 0) file.length = length;
}

Result<std::optional<disk::Extent>> seek_data(int fd, const std::string& path, std::uint64_t from) {
  for (;;) {
    const off_t begin = ::lseek(fd, static_cast<off_t>(from), SEEK_DATA);
    const off_t hole = begin < 0 ? -1 : ::lseek(fd, begin, SEEK_HOLE);
    if (hole == -1 && errno == ENXIO) return std::nullopt;
    if (hole == -1) return fail(os::host_error(errno, "seek", absl::StrCat(path, " at ", from)));
    from = static_cast<std::uint64_t>(begin);
    // Behind the last possible page Btrfs answers 2^63, which is negative as an off_t.
    const std::uint64_t end = std::min(static_cast<std::uint64_t>(hole), disk::segment_limit);
    // Otherwise the data were discarded between the two calls.
    if (end > from) return disk::Extent{from, end - from};
  }
}

// The host reports a failed write only once for each descriptor. The failure is remembered here, so
// that the next caller that syncs this file also learns that its data may be lost.
Status sync_segment(SegmentFile& file, const std::string& path) {
  const std::lock_guard guard(file.sync_mutex);
  if (file.sync_failed) return fail(Errc::io, absl::StrCat("an earlier sync of ", path, " failed"));
  file.unsent = 0;
  const Status synced = os::sync_data(file.file.get(), path);
  file.syncs.fetch_add(1, std::memory_order_relaxed);
  file.sync_failed = !synced;
  return synced;
}

Result<SegmentFilePointer> SegmentFiles::find(disk::Segment segment) {
  if (SegmentFilePointer file = cached(segment)) return file;
  Result<SegmentFilePointer> opened = open(segment, read_only_ ? O_RDONLY : O_RDWR);
  if (!opened && opened.error().code == Errc::no_entry) return SegmentFilePointer();
  return opened;
}

Result<SegmentFilePointer> SegmentFiles::find_or_make(disk::Segment segment, bool* made) {
  *made = false;
  TRY(SegmentFilePointer file, find(segment));
  if (file) return file;
  *made = true;
  return open(segment, O_RDWR | O_CREAT);
}

Result<SegmentFilePointer> SegmentFiles::unlink(disk::Segment segment) {
  TRY(SegmentFilePointer file, find(segment));
  if (!file) return file;
  if (::unlink(file->path.c_str()) != 0) return fail(os::host_error(errno, "remove", file->path));
  forget(segment);
  return file;
}

void SegmentFiles::forget_all() {
  entries_.clear();
  recent_.clear();
}

void SegmentFiles::drop_cached_pages() const {
  for (const disk::Segment segment : recent_) os::drop_cached(entries_.at(segment).file->path);
}

void SegmentFiles::forget(disk::Segment segment) {
  const auto entry = entries_.find(segment);
  recent_.erase(entry->second.place);
  entries_.erase(entry);
}

SegmentFilePointer SegmentFiles::cached(disk::Segment segment) {
  const auto found = entries_.find(segment);
  if (found == entries_.end()) return nullptr;
  recent_.splice(recent_.begin(), recent_, found->second.place);
  return found->second.file;
}

Result<SegmentFilePointer> SegmentFiles::open(disk::Segment segment, int flags) {
  evict_unused();
  auto file = std::make_shared<SegmentFile>();
  file->segment = segment;
  file->path = segment_path(store_, segment);
  if (!is_in_place_()) return fail(Errc::no_entry, file->path);
  TRY(file->file, os::open_file(file->path, flags));
  struct stat status{};
  if (fstat(file->file.get(), &status) != 0) return fail(os::host_error(errno, "stat", file->path));
  file->length = static_cast<std::uint64_t>(status.st_size);
  recent_.push_front(segment);
  entries_.emplace(segment, Entry{file, recent_.begin()});
  return file;
}

// Closes the least recently used files. A file that is still in use stays, because opening it again
// would create a second cached length for it.
void SegmentFiles::evict_unused() {
  auto last = recent_.end();
  while (entries_.size() >= open_files_max_ && last != recent_.begin()) {
    --last;
    const auto entry = entries_.find(*last);
    if (entry->second.file.use_count() > 1) continue;
    entries_.erase(entry);
    last = recent_.erase(last);
  }
}

}  // namespace plumeria::stores
