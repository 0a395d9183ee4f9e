#include "runtime/os/file/host_file.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <utility>

namespace plumeria::os {

namespace {

Errc code_of(int error_number) {
  switch (error_number) {
    case ENOSPC:
    case EDQUOT:
      return Errc::no_space;
    case ENOENT:
      return Errc::no_entry;
    case ENOTDIR:
      return Errc::not_directory;
    case EFBIG:
      return Errc::file_too_big;
    case EACCES:
    case EPERM:
      return Errc::access;
    case EROFS:
      return Errc::read_only;
    case EEXIST:
      return Errc::exist;
    case EOPNOTSUPP:
      return Errc::not_supported;
    default:
      return Errc::io;
  }
}

// Brings the bytes from `from` to `end` into the host's page cache one page at a time: the pages up
// to the first unreadable one, and the last page, of which a write may change only a part. Errors
// are ignored, because the caller repeats the call that has failed.
//
// Linux caches a file in folios, and Btrfs has large ones from Linux 6.17 on. A folio with one
// unreadable page fails as a whole, so reads and partial writes of the sound pages in it fail too.
void cache_singly(int fd, std::uint64_t from, std::uint64_t end) {
  constexpr std::uint64_t folio_max = 2u << 20;
  // A description of its own, so that the caller's keeps its read-ahead and its write errors.
  const auto file = open_file(absl::StrCat("/proc/self/fd/", fd), O_RDONLY);
  if (!file) return;
  const auto start = static_cast<off_t>(from / folio_max * folio_max);
  const auto length = static_cast<off_t>((end + folio_max - 1) / folio_max * folio_max) - start;
  // Only a clean folio can be dropped. After a failed write it is clean too, but is the only copy.
  if (::sync_file_range(file->get(), start, length, SYNC_FILE_RANGE_WRITE_AND_WAIT) != 0) return;
  (void)::posix_fadvise(file->get(), start, length, POSIX_FADV_DONTNEED);
  (void)::posix_fadvise(file->get(), 0, 0, POSIX_FADV_RANDOM);
  const auto is_readable = [&file](std::uint64_t page) {
    char byte = 0;
    return ::pread(file->get(), &byte, 1, static_cast<off_t>(page * host_block)) >= 0;
  };
  const std::uint64_t last = (end - 1) / host_block;
  for (std::uint64_t page = from / host_block; page < last && is_readable(page);) ++page;
  (void)is_readable(last);
}

}  // namespace

FileDescriptor::~FileDescriptor() {
  if (fd_ >= 0) ::close(fd_);
}

Error host_error(int error_number, const std::string& action, const std::string& path) {
  const Errc code = code_of(error_number);
  Error error{code, absl::StrCat(path, ": cannot ", action)};
  // Where the code only approximates the errno, its description would be a wrong reason.
  error.is_explained |= code == Errc::io || error_number == EDQUOT || error_number == EPERM;
  if (error.is_explained) {
    char text[128];
    absl::StrAppend(&error.what, " (", strerror_r(error_number, text, sizeof text), ")");
  }
  return error;
}

Result<FileDescriptor> open_file(const std::string& path, int flags, unsigned mode) {
  const int fd = ::open(path.c_str(), flags | O_CLOEXEC, mode);
  if (fd < 0) return fail(host_error(errno, "open", path));
  return FileDescriptor(fd);
}

Result<std::uint64_t> length_of(const std::string& path) {
  struct stat found{};
  if (::stat(path.c_str(), &found) != 0) return fail(host_error(errno, "stat", path));
  return static_cast<std::uint64_t>(found.st_size);
}

Result<std::vector<std::string>> names_in(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    names.push_back(entry->path().filename().string());
  }
  if (error) return fail(host_error(error.value(), "list", directory));
  std::sort(names.begin(), names.end());
  return names;
}

Result<std::uint64_t> space_in(const std::string& directory) {
  TRY(const std::vector<std::string> names, names_in(directory));
  std::uint64_t bytes = 0;
  for (const std::string& name : names) {
    const std::string path = directory + "/" + name;
    struct stat found{};
    if (::stat(path.c_str(), &found) != 0 && errno != ENOENT) {
      return fail(host_error(errno, "stat", path));
    }
    if (S_ISREG(found.st_mode)) bytes += static_cast<std::uint64_t>(found.st_blocks) * 512;
  }
  return bytes;
}

Result<Bytes> read_file(const std::string& path, std::size_t limit) {
  TRY(const FileDescriptor file, open_file(path, O_RDONLY));
  struct stat status{};
  if (fstat(file.get(), &status) != 0) return fail(host_error(errno, "stat", path));
  if (!S_ISREG(status.st_mode)) return fail(Errc::corrupt, absl::StrCat(path, ": not a file"));
  const auto size = static_cast<std::uint64_t>(status.st_size);
  if (size > limit) {
    return fail(Errc::corrupt, absl::StrCat(path, ": ", size, " bytes, expected at most ", limit));
  }
  Bytes content(size);
  TRY_STATUS(read_at(file.get(), path, 0, content));
  return content;
}

Status read_at(int fd, const std::string& path, std::uint64_t offset, MutableByteView into) {
  std::size_t done = 0;
  bool is_split = false;
  while (done < into.size()) {
    const ssize_t got =
        ::pread(fd, into.data() + done, into.size() - done, static_cast<off_t>(offset + done));
    const int error = got < 0 ? errno : 0;
    if (error == EINTR) continue;
    if (error == EIO && !std::exchange(is_split, true)) {
      cache_singly(fd, offset + done, offset + into.size());
      continue;
    }
    if (error != 0) return fail(host_error(error, absl::StrCat("read at ", offset + done), path));
    if (got == 0) break;
    done += static_cast<std::size_t>(got);
  }
  std::fill(into.begin() + static_cast<std::ptrdiff_t>(done), into.end(), std::byte{0});
  return {};
}

Status write_at(int fd, const std::string& path, std::uint64_t offset, ByteView data) {
  std::size_t done = 0;
  bool is_split = false;
  while (done < data.size()) {
    const ssize_t put =
        ::pwrite(fd, data.data() + done, data.size() - done, static_cast<off_t>(offset + done));
    const int error = put < 0 ? errno : put == 0 ? ENOSPC : 0;
    if (error == EINTR) continue;
    if (error == EIO && !std::exchange(is_split, true)) {
      cache_singly(fd, offset + done, offset + data.size());
      continue;
    }
    if (error != 0) return fail(host_error(error, absl::StrCat("write at ", offset + done), path));
    done += static_cast<std::size_t>(put);
  }
  return {};
}

Status sync_data(int fd, const std::string& path) {
  if (::fdatasync(fd) != 0) return fail(host_error(errno, "sync", path));
  return {};
}

void drop_cached(const std::string& path) {
  const auto file = open_file(path, O_RDONLY);
  if (file) (void)::posix_fadvise(file->get(), 0, 0, POSIX_FADV_DONTNEED);
}

Status sync_directory(const std::string& path) {
  TRY(const FileDescriptor directory, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::fsync(directory.get()) != 0) return fail(host_error(errno, "sync", path));
  return {};
}

Status make_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) != 0) return fail(host_error(errno, "make directory", path));
  return {};
}

Status replace_file(const std::string& directory, const std::string& name, ByteView content) {
  const std::string path = absl::StrCat(directory, "/", name);
  const std::string temporary = path + ".new";
  {
    TRY(const FileDescriptor file, open_file(temporary, O_WRONLY | O_CREAT | O_TRUNC));
    TRY_STATUS(write_at(file.get(), temporary, 0, content));
    if (::fsync(file.get()) != 0) return fail(host_error(errno, "sync", temporary));
  }
  if (::rename(temporary.c_str(), path.c_str()) != 0) {
    return fail(host_error(errno, "rename", temporary));
  }
  return sync_directory(directory);
}

}  // namespace plumeria::os
