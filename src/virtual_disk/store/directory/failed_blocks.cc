#include "virtual_disk/store/directory/failed_blocks.h"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <vector>

#include "runtime/os/file/host_file.h"

namespace plumeria::stores {
namespace {

// Returns up to 256 extents of the file from `offset` on. Returns none at the end of the file, and
// after an error.
std::vector<fiemap_extent> host_extents_from(int file, std::uint64_t offset) {
  constexpr std::uint32_t count = 256;
  alignas(fiemap) std::byte buffer[sizeof(fiemap) + count * sizeof(fiemap_extent)] = {};
  auto* const map = new (buffer) fiemap{};
  map->fm_start = offset;
  map->fm_length = FIEMAP_MAX_OFFSET - offset;
  map->fm_extent_count = count;
  if (::ioctl(file, FS_IOC_FIEMAP, map) != 0) return {};
  return {map->fm_extents, map->fm_extents + map->fm_mapped_extents};
}

void punch_unreadable(int file, const fiemap_extent& extent, off_t block_size) {
  const auto end = static_cast<off_t>(extent.fe_logical + extent.fe_length);
  for (auto at = static_cast<off_t>(extent.fe_logical); at < end; at += block_size) {
    char byte = 0;
    if (::pread(file, &byte, 1, at) >= 0 || errno != EIO) continue;
    if (::fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at, block_size) != 0) return;
  }
}

}  // namespace

void discard_failed_blocks(const std::string& path) {
  const auto file = os::open_file(path, O_RDWR);
  struct statfs host{};
  if (!file || ::fstatfs(file->get(), &host) != 0 || host.f_type != EXT4_SUPER_MAGIC) return;
  for (std::uint64_t offset = 0;;) {
    const std::vector<fiemap_extent> extents = host_extents_from(file->get(), offset);
    if (extents.empty()) return;
    for (const fiemap_extent& extent : extents) {
      if ((extent.fe_flags & FIEMAP_EXTENT_DELALLOC) != 0) {
        punch_unreadable(file->get(), extent, host.f_bsize);
      }
      if ((extent.fe_flags & FIEMAP_EXTENT_LAST) != 0) return;
      offset = extent.fe_logical + extent.fe_length;
    }
  }
}

}  // namespace plumeria::stores
