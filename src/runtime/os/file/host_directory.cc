#include "runtime/os/file/host_directory.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/vfs.h>

#include <cerrno>
#include <cstdint>

namespace plumeria::os {

Result<FileDescriptor> try_lock_directory(const std::string& path) {
  TRY(FileDescriptor directory, open_file(path, O_RDONLY | O_DIRECTORY));
  if (::flock(directory.get(), LOCK_EX | LOCK_NB) == 0) return directory;
  return errno == EWOULDBLOCK ? fail(Errc::again, path) : fail(host_error(errno, "lock", path));
}

bool has_data_checksums(const std::string& path) {
  constexpr std::uint32_t btrfs = 0x9123683e, zfs = 0x2fc12fc1, bcachefs = 0xca451a4e;
  struct statfs found{};
  if (::statfs(path.c_str(), &found) != 0) return false;
  const auto type = static_cast<std::uint32_t>(found.f_type);
  return type == btrfs || type == zfs || type == bcachefs;
}

bool is_on_xfs(const std::string& path) {
  constexpr std::uint32_t xfs = 0x58465342;
  struct statfs found{};
  return ::statfs(path.c_str(), &found) == 0 && static_cast<std::uint32_t>(found.f_type) == xfs;
}

}  // namespace plumeria::os
