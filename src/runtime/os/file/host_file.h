// System calls on the host's files, wrapped to return Results.
//
// Threads     Any. All calls block.
// Errors      Every error names the path and the operation that failed.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"

namespace plumeria::os {

// The unit in which the host's file system is assumed to allocate, in bytes. It is the default of
// ext4, XFS and Btrfs.
constexpr std::uint64_t host_block = 4096;

// Owns a file descriptor.
class FileDescriptor {
 public:
  FileDescriptor() = default;
  explicit FileDescriptor(int fd) : fd_(fd) {}
  FileDescriptor(FileDescriptor&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  FileDescriptor& operator=(FileDescriptor&& other) noexcept {
    std::swap(fd_, other.fd_);
    return *this;
  }
  ~FileDescriptor();
  int get() const { return fd_; }
  explicit operator bool() const { return fd_ >= 0; }
  void reset() { *this = FileDescriptor(); }

 private:
  int fd_ = -1;
};

// Converts an errno to an Error with the message "<path>: cannot <action>" and the matching code:
// no_space, no_entry, not_directory, file_too_big, access, read_only, exist or not_supported. Any
// other errno becomes Errc::io. For those, and for EDQUOT and EPERM, " (<strerror>)" is appended.
Error host_error(int error_number, const std::string& action, const std::string& path);

// Calls open(2), and always adds O_CLOEXEC to `flags`.
Result<FileDescriptor> open_file(const std::string& path, int flags, unsigned mode = 0600);
// Reads the whole file. Errc::corrupt if it is longer than `limit` bytes, or is no regular file.
Result<Bytes> read_file(const std::string& path, std::size_t limit);
// Fills all of `into`. Holes, and bytes beyond the end of the file, read as zeros. Here and in the
// next two functions, `path` only names the file in an error.
Status read_at(int fd, const std::string& path, std::uint64_t offset, MutableByteView into);
// Writes all of `data`. After an error a part of it may have been written.
Status write_at(int fd, const std::string& path, std::uint64_t offset, ByteView data);
Status sync_data(int fd, const std::string& path);
Status sync_directory(const std::string& path);
// Evicts the file's clean pages from the page cache, so that the next read comes from the disk.
// Errors are ignored.
void drop_cached(const std::string& path);
Result<std::uint64_t> length_of(const std::string& path);  // bytes
// Returns the directory's entries in ascending order, without "." and "..".
Result<std::vector<std::string>> names_in(const std::string& directory);
// Returns the bytes of disk space that the directory's regular files occupy. Files may be removed
// during the call.
Result<std::uint64_t> space_in(const std::string& directory);
// Creates the directory with mode 0700, and does not sync its parent. Errc::exist if it exists.
Status make_directory(const std::string& path);
// Replaces the file durably and atomically: a power cut leaves the old content or the new.
Status replace_file(const std::string& directory, const std::string& name, ByteView content);

}  // namespace plumeria::os
