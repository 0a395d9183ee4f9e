#include "runtime/os/file/mapped_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace plumeria::os {

Result<MappedFile> MappedFile::open(std::string path, How how, std::size_t size,
                                    std::size_t allocated) {
  const int flags = O_RDWR | O_NOFOLLOW | (how == How::create ? O_CREAT | O_EXCL : 0);
  TRY(FileDescriptor opened, open_file(path, flags));
  MappedFile file(std::move(path), std::move(opened));
  const int fd = file.file_.get();
  struct stat status{};
  // Whoever has had the lock until now may have removed the file.
  if ((how != How::share && ::flock(fd, LOCK_EX | LOCK_NB) != 0) || ::flock(fd, LOCK_SH) != 0 ||
      ::fstat(fd, &status) != 0 || status.st_nlink == 0 || status.st_uid != ::geteuid()) {
    return fail(Errc::busy, file.path_);
  }
  size = std::max(size, static_cast<std::size_t>(status.st_size));
  void* at = MAP_FAILED;
  if (::ftruncate(fd, static_cast<off_t>(size)) == 0 && file.allocate(allocated)) {
    at = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  }
  if (at == MAP_FAILED) {
    const Error error = host_error(errno, "map", file.path_);
    if (how == How::create) file.remove();
    return fail(error);
  }
  ::madvise(at, size, MADV_DONTDUMP);
  ::madvise(at, size, MADV_DONTFORK);  // A child's mapping would keep the lock.
  file.bytes_ = {static_cast<std::byte*>(at), size};
  return file;
}

MappedFile::~MappedFile() {
  if (!bytes_.empty()) ::munmap(bytes_.data(), bytes_.size());
}

bool MappedFile::allocate(std::size_t size) {
  errno = ::posix_fallocate(file_.get(), 0, static_cast<off_t>(size));
  return errno == 0;
}

Status MappedFile::copy_to(const std::string& path) const {
  TRY(const FileDescriptor copy, open_file(path, O_WRONLY | O_CREAT | O_EXCL));
  for (off_t at = 0; (at = ::lseek(file_.get(), at, SEEK_DATA)) >= 0;) {
    const auto begin = static_cast<std::size_t>(at);
    at = ::lseek(file_.get(), at, SEEK_HOLE);
    const ByteView data = bytes_.subspan(begin, static_cast<std::size_t>(at) - begin);
    TRY_STATUS(write_at(copy.get(), path, begin, data));
  }
  return {};
}

void MappedFile::remove() { ::unlink(path_.c_str()); }

}  // namespace plumeria::os
