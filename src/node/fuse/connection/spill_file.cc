#include "node/fuse/connection/spill_file.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <memory>

#include "file_system/fs/operations.h"
#include "node/fuse/mounting/mount_table.h"
#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"
#include "runtime/os/loop/try_thread.h"

namespace plumeria::fuse {
namespace {

// Returns a descriptor, or -1 with errno set. Not every file system has O_TMPFILE: overlayfs, the
// root of most containers, lacks it in Linux 6.1.
int open_without_a_name(const std::string& directory) {
  const int fd =
      ::open(directory.c_str(), O_TMPFILE | O_EXCL | O_NOFOLLOW | O_RDWR | O_CLOEXEC, 0600);
  if (fd >= 0 || errno != EOPNOTSUPP) return fd;
  std::string path = directory + "/plumeria-XXXXXX";
  const int named = ::mkostemp(path.data(), O_CLOEXEC);
  if (named < 0 || ::unlink(path.c_str()) == 0) return named;
  const int error = errno;  // No data may go into a file that would stay.
  ::close(named);
  errno = error;
  return -1;
}

}  // namespace

bool SpillFile::has_room() const {
  struct statvfs host{};
  return ::fstatvfs(fd(), &host) == 0 && host.f_bavail * host.f_frsize >= end_ + fs::io_size_max;
}

// A directory on a Plumeria mount is passed over, because this thread may have to serve it. So is a
// symbolic link, which may lead to one.
Status SpillFile::grow() {
  Status opened = fail(Errc::invalid, "/var/tmp and /tmp both lie on a Plumeria mount");
  for (const std::string& directory : directories_) {
    if (file_ || !mount_point_above(directory).empty()) continue;
    directory_ = directory;
    file_ = os::FileDescriptor(open_without_a_name(directory));
    opened = file_ ? fail(Errc::no_space, directory)
                   : fail(os::host_error(errno, "make a file", directory));
    if (file_ && !has_room()) file_.reset();
  }
  if (!file_) return opened;
  if (!has_room()) return fail(Errc::no_space, directory_);
  free_slots_.push_back(end_);
  end_ += fs::io_size_max;
  return {};
}

Status SpillFile::put(std::uint64_t unique, ByteView data) {
  CHECK(data.size() <= fs::io_size_max && !contains(unique));
  if (free_slots_.empty()) TRY_STATUS(grow());
  TRY_STATUS(os::write_at(fd(), directory_, free_slots_.back(), data));
  writes_[unique] = {unique, free_slots_.back(), data.size()};
  free_slots_.pop_back();
  return {};
}

Result<SharedBytes> SpillFile::get(std::uint64_t unique) const {
  const SpilledWrite& write = writes_.at(unique);
  Bytes data = uncleared_buffer(write.size);
  TRY_STATUS(os::read_at(fd(), directory_, write.offset, data));
  return share_and_recycle(std::move(data));
}

void SpillFile::erase(std::uint64_t unique) {
  const auto write = writes_.extract(unique);
  if (write.empty()) return;
  if (const auto append = appends_.extract(unique)) appended_.erase(append.mapped());
  free_slots_.push_back(write.mapped().offset);
  if (!writes_.empty()) return;
  free_slots_.clear();
  end_ = 0;
  // To free gigabytes takes the host long, so another thread closes the file.
  auto last = std::make_shared<os::FileDescriptor>(std::move(file_));
  if (auto thread = os::try_thread([last = std::move(last)] { last->reset(); })) thread->detach();
}

void SpillFile::mark_as_append(std::uint64_t unique, std::uint64_t inode) {
  CHECK(contains(unique));
  if (!appends_.contains(unique)) appends_[unique] = appended_.insert(inode);
}

std::vector<SpilledWrite> SpillFile::save() const {
  std::vector<SpilledWrite> all;
  for (const auto& [unique, write] : writes_) all.push_back(write);
  return all;
}

void SpillFile::inherit(os::FileDescriptor file, const std::vector<SpilledWrite>& writes) {
  CHECK(writes_.empty());
  file_ = std::move(file);
  for (const SpilledWrite& write : writes) {
    writes_[write.unique] = write;
    end_ = std::max<std::uint64_t>(end_, write.offset + fs::io_size_max);
  }
}

}  // namespace plumeria::fuse
