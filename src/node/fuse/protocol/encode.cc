#include "node/fuse/protocol/encode.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <limits>

#include "runtime/base/number.h"

namespace plumeria::fuse {

namespace {

constexpr std::int64_t nanoseconds = 1'000'000'000;

// The flags of INIT that the daemon asks for if the kernel has them. With FUSE_WRITEBACK_CACHE the
// kernel would trust its own idea of a file's size. FUSE_AUTO_INVAL_DATA is not needed, because the
// daemon invalidates stale pages itself.
constexpr std::uint32_t wanted_flags =
    FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS | FUSE_BIG_WRITES | FUSE_DONT_MASK |
    FUSE_DO_READDIRPLUS | FUSE_READDIRPLUS_AUTO | FUSE_ASYNC_DIO | FUSE_PARALLEL_DIROPS |
    FUSE_ABORT_ERROR | FUSE_MAX_PAGES | FUSE_CACHE_SYMLINKS | FUSE_EXPLICIT_INVAL_DATA |
    FUSE_HANDLE_KILLPRIV_V2 | FUSE_EXPORT_SUPPORT | FUSE_POSIX_ACL | FUSE_SETXATTR_EXT |
    FUSE_INIT_EXT;

// st_blksize. Libraries size their buffers by it, and each write(2) is a request that waits.
std::uint32_t preferred_io_size(const fs::Attributes& attributes) {
  return S_ISREG(attributes.mode) ? 64u << 10 : page_size;
}

void encode_time(WallTime time, std::uint64_t& seconds, std::uint32_t& rest) {
  std::int64_t whole = raw(time) / nanoseconds;
  std::int64_t part = raw(time) % nanoseconds;
  if (part < 0) {
    part += nanoseconds;
    --whole;
  }
  seconds = static_cast<std::uint64_t>(whole);
  rest = static_cast<std::uint32_t>(part);
}

void encode_timeout(Duration timeout, std::uint64_t& seconds, std::uint32_t& rest) {
  encode_time(WallTime{std::chrono::nanoseconds(timeout).count()}, seconds, rest);
}

// A time before 1677 or after 2262 does not fit into 64 bits of nanoseconds, and is clamped.
WallTime decode_time(std::uint64_t seconds, std::uint32_t rest) {
  constexpr std::int64_t last = std::numeric_limits<std::int64_t>::max() / nanoseconds - 1;
  const auto wanted = static_cast<std::int64_t>(seconds);
  if (wanted != std::clamp(wanted, -last, last)) rest = 0;
  return WallTime{std::clamp(wanted, -last, last) * nanoseconds + rest};
}

void append_padded(Bytes& to, const void* head, std::size_t head_size, std::string_view name,
                   std::size_t padded_size) {
  const std::size_t at = to.size();
  to.resize(at + padded_size);
  std::memcpy(to.data() + at, head, head_size);
  std::memcpy(to.data() + at + head_size, name.data(), name.size());
}

fuse_dirent encode_dirent(const fs::DirectoryEntry& entry) {
  fuse_dirent out{};
  out.ino = raw(entry.inode);
  out.off = entry.cookie;
  out.namelen = static_cast<std::uint32_t>(entry.name.size());
  out.type = (entry.type & S_IFMT) >> 12;
  return out;
}

}  // namespace

fuse_init_out encode_init(const fuse_init_in& in, bool kernel_keeps_locks, bool asks_for_syncfs,
                          bool asks_for_idmap) {
  fuse_init_out out{};
  out.major = FUSE_KERNEL_VERSION;
  out.minor = std::min(in.minor, minor_we_speak);
  out.max_readahead = in.max_readahead;
  out.flags = in.flags & wanted_flags;
  if (kernel_keeps_locks) out.flags &= ~(FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS);
  const std::uint32_t wanted_flags2 = direct_io_allow_mmap_2 | has_expire_only_2 |
                                      (asks_for_syncfs ? has_syncfs_2 : 0) |
                                      (asks_for_idmap ? allow_idmap_2 : 0);
  if ((in.flags & FUSE_INIT_EXT) != 0) out.flags2 = in.flags2 & wanted_flags2;
  // Read-ahead and write-back share the kernel's limit on background requests. READs that wait for
  // the lock of one file must never keep the dirty pages of another from being sent.
  out.max_background = 65535;
  out.congestion_threshold = 49151;
  out.max_write = fs::io_size_max;
  // Each buffer of a writev(2) takes one of these, however large a page is. cache/appends.cc relies
  // on that number, and max_write and max_read bound the bytes.
  out.max_pages = 256;
  out.time_gran = 1;
  return out;
}

fuse_attr encode(const fs::Attributes& attributes) {
  fuse_attr out{};
  out.ino = raw(attributes.inode);
  out.size = attributes.size;
  out.blocks = attributes.blocks;
  encode_time(attributes.atime, out.atime, out.atimensec);
  encode_time(attributes.mtime, out.mtime, out.mtimensec);
  encode_time(attributes.ctime, out.ctime, out.ctimensec);
  out.mode = attributes.mode;
  out.nlink = attributes.links;
  out.uid = attributes.uid;
  out.gid = attributes.gid;
  out.rdev = attributes.rdev;
  out.blksize = preferred_io_size(attributes);
  return out;
}

fuse_entry_out encode_entry(const fs::Attributes& attributes, Timeouts timeouts) {
  fuse_entry_out out{};
  out.nodeid = raw(attributes.inode);
  out.generation = attributes.generation;
  encode_timeout(timeouts.name, out.entry_valid, out.entry_valid_nsec);
  encode_timeout(timeouts.attributes, out.attr_valid, out.attr_valid_nsec);
  out.attr = encode(attributes);
  return out;
}

fuse_attr_out encode_attributes(const fs::Attributes& attributes, Duration timeout) {
  fuse_attr_out out{};
  encode_timeout(timeout, out.attr_valid, out.attr_valid_nsec);
  out.attr = encode(attributes);
  return out;
}

StatxOut encode_statx(const fs::Attributes& attributes, Duration timeout) {
  const auto time = [](WallTime from) {
    std::uint64_t seconds = 0;
    StatxTime to{};
    encode_time(from, seconds, to.nanoseconds);
    to.seconds = static_cast<std::int64_t>(seconds);
    return to;
  };
  StatxOut out{};
  encode_timeout(timeout, out.attr_valid, out.attr_valid_nsec);
  out.mask = STATX_BASIC_STATS | STATX_BTIME;
  out.blksize = preferred_io_size(attributes);
  out.nlink = attributes.links;
  out.uid = attributes.uid;
  out.gid = attributes.gid;
  out.mode = static_cast<std::uint16_t>(attributes.mode);
  out.ino = raw(attributes.inode);
  out.size = attributes.size;
  out.blocks = attributes.blocks;
  out.atime = time(attributes.atime);
  out.btime = time(attributes.btime);
  out.ctime = time(attributes.ctime);
  out.mtime = time(attributes.mtime);
  out.rdev_major = major(attributes.rdev);
  out.rdev_minor = minor(attributes.rdev);
  return out;
}

fuse_entry_out encode_absence(Duration timeout) {
  fuse_entry_out out{};
  encode_timeout(timeout, out.entry_valid, out.entry_valid_nsec);
  return out;
}

fuse_statfs_out encode_statfs(const fs::FileSystemStatistics& statistics) {
  fuse_statfs_out out{};
  out.st.blocks = statistics.blocks_total;
  out.st.bfree = statistics.blocks_free;
  out.st.bavail = statistics.blocks_free - statistics.blocks_withheld;
  out.st.files = statistics.inodes_total;
  out.st.ffree = statistics.inodes_free;
  out.st.bsize = out.st.frsize = static_cast<std::uint32_t>(statistics.block_size);
  out.st.namelen = fs::name_max;
  return out;
}

std::size_t entry_size(std::size_t name_length, bool is_plus) {
  return FUSE_DIRENT_ALIGN((is_plus ? FUSE_NAME_OFFSET_DIRENTPLUS : FUSE_NAME_OFFSET) +
                           name_length);
}

void append_entry(Bytes& to, const fs::DirectoryEntry& entry) {
  const fuse_dirent head = encode_dirent(entry);
  append_padded(to, &head, FUSE_NAME_OFFSET, entry.name, entry_size(entry.name.size(), false));
}

void append_entry_plus(Bytes& to, const fs::DirectoryEntry& entry, const fuse_entry_out& out) {
  // The structure ends in its name, so that it cannot be built as a value.
  std::byte head[FUSE_NAME_OFFSET_DIRENTPLUS];
  const fuse_dirent tail = encode_dirent(entry);
  std::memcpy(head, &out, sizeof out);
  std::memcpy(head + sizeof out, &tail, FUSE_NAME_OFFSET);
  append_padded(to, head, sizeof head, entry.name, entry_size(entry.name.size(), true));
}

fs::Changes decode_changes(const fuse_setattr_in& in) {
  fs::Changes changes;
  if (in.valid & FATTR_MODE) changes.mode = in.mode & 07777;
  if (in.valid & FATTR_UID) changes.uid = in.uid;
  if (in.valid & FATTR_GID) changes.gid = in.gid;
  if (in.valid & FATTR_SIZE) changes.size = in.size;
  if (in.valid & FATTR_ATIME_NOW) {
    changes.atime_now = true;
  } else if (in.valid & FATTR_ATIME) {
    changes.atime = decode_time(in.atime, in.atimensec);
  }
  if (in.valid & FATTR_MTIME_NOW) {
    changes.mtime_now = true;
  } else if (in.valid & FATTR_MTIME) {
    changes.mtime = decode_time(in.mtime, in.mtimensec);
  }
  // An empty SETATTR comes from chown(2) without an owner and a group, or precedes a write.
  changes.kill_suid = (in.valid & FATTR_KILL_SUIDGID) != 0 || in.valid == 0;
  return changes;
}

clerk::FileLock decode_lock(std::uint64_t inode, const fuse_lk_in& in) {
  clerk::FileLock lock;
  lock.inode = inode;
  lock.is_flock = (in.lk_flags & FUSE_LK_FLOCK) != 0;
  // A flock belongs to its handle. The kernel may reuse its own id before RELEASE has ended.
  lock.owner = lock.is_flock ? in.fh : in.owner;
  lock.start = in.lk.start;
  lock.end = in.lk.end >= static_cast<std::uint64_t>(INT64_MAX) ? ~0ull : in.lk.end;
  lock.mode = in.lk.type == F_RDLCK   ? lock::Mode::shared
              : in.lk.type == F_WRLCK ? lock::Mode::exclusive
                                      : lock::Mode::none;
  lock.pid = in.lk.pid;
  return lock;
}

fuse_lk_out encode_lock(const clerk::FileLock& lock) {
  fuse_lk_out out{};
  out.lk.start = lock.start;
  out.lk.end = std::min(lock.end, static_cast<std::uint64_t>(INT64_MAX));
  out.lk.type = lock.mode == lock::Mode::shared      ? F_RDLCK
                : lock.mode == lock::Mode::exclusive ? F_WRLCK
                                                     : F_UNLCK;
  out.lk.pid = lock.pid;
  return out;
}

}  // namespace plumeria::fuse
