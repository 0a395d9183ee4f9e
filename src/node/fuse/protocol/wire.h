// The FUSE protocol as the kernel speaks it on /dev/fuse: <linux/fuse.h>, and what newer kernels
// added to it after the header that this system ships.
//
// Plumeria speaks it without libfuse. Version 3.14 of that library, which Debian 12 has, lacks what
// a mount depends on (clearing set-user-id bits in the daemon, mappings of direct handles), and
// what would be left of it is a copy of these structures.
//
// A constant whose name ends in _2 is a mask for the field `flags2` of INIT, which has bits 32 to
// 63 of the flags.
#pragma once

#include <linux/fuse.h>
#include <linux/ioctl.h>
#include <unistd.h>

#include <cstdint>

#include "node/fuse/page_size.h"

// Since 7.38. Debian 12's cross compilers have the header of 7.37.
#ifndef FUSE_EXPIRE_ONLY
#define FUSE_EXPIRE_ONLY (1 << 0)
#endif

namespace plumeria::fuse {

static_assert(FUSE_KERNEL_VERSION == 7);

constexpr std::uint32_t minor_we_speak = 38;  // Structures are those of protocol 7.38.
constexpr std::uint32_t minor_least = 31;     // The oldest that is accepted: Linux 5.4.

// FUSE_HAS_EXPIRE_ONLY, bit 35 of INIT's flags since 7.38.
constexpr std::uint32_t has_expire_only_2 = 1u << (35 - 32);

// Bit 36 of INIT's flags, since 7.39: mappings of files that are read and written directly.
constexpr std::uint32_t direct_io_allow_mmap_2 = 1u << (36 - 32);

// FUSE_ALLOW_IDMAP, bit 40 since 7.41 (Linux 6.12). With it only the requests that make an inode
// tell their caller's user and group; all others have FUSE_INVALID_UIDGID.
constexpr std::uint32_t allow_idmap_2 = 1u << (40 - 32);
constexpr std::uint32_t unknown_id = ~std::uint32_t{0};

// Linux 6.18, which speaks 7.45, sends FUSE_SYNCFS to every mount of type fuseblk.
constexpr std::uint32_t minor_with_fuseblk_syncfs = 45;
// FUSE_HAS_SYNCFS, bit 44 of INIT's flags since 7.47: a privileged daemon may ask for FUSE_SYNCFS.
constexpr std::uint32_t minor_with_syncfs_flag = 47;
constexpr std::uint32_t has_syncfs_2 = 1u << (44 - 32);

// FUSE_NOTIFY_RESEND, since 7.40 (Linux 6.9): the kernel sends all requests again that have been
// read but not answered. It sets FUSE_UNIQUE_RESEND in their numbers.
constexpr std::int32_t notify_resend = 7;
constexpr std::uint64_t resend_bit = 1ull << 63;

// FUSE_NOTIFY_PRUNE, since 7.45 (Linux 6.18). The node ids follow the structure.
constexpr std::int32_t notify_prune = 9;
struct NotifyPruneOut {
  std::uint32_t count, padding;
  std::uint64_t spare;
};

// Plumeria's own ioctl(2), on any file or directory of a mount: what `plumeria sync` does.
constexpr std::uint32_t ioctl_sync = _IO('P', 0xf1);
// What it does after a failure: acknowledges the caller's losses, and returns the text that names
// them, without a final zero. That is a call of its own, because a sync may be killed as it waits.
constexpr std::size_t loss_report_size = 16'000;
constexpr std::uint32_t ioctl_acknowledge = _IOC(_IOC_READ, 'P', 0xf2, loss_report_size);

// Plumeria's own extended attribute, of any file or directory of a mount: what `plumeria status`
// shows. For names that begin with "system." the kernel checks no permission, so it needs no
// attributes, and asking the root works while the store is away. It is not listed.
constexpr const char* status_attribute = "system.plumeria.status";
// The limits and the usage of the quota that applies to a file, as JSON. It is not listed either.
constexpr const char* quota_attribute = "system.plumeria.quota";

// The flag of WRITE that tells to clear set-user-id and set-group-id bits.
constexpr std::uint32_t write_kill_suidgid = 1u << 2;

// Since 7.39: a GETATTR whose caller also wants the birth time.
constexpr std::uint32_t opcode_statx = 52;
struct StatxTime {
  std::int64_t seconds;
  std::uint32_t nanoseconds;
  std::int32_t reserved;
};
struct StatxOut {
  std::uint64_t attr_valid;  // as in fuse_attr_out
  std::uint32_t attr_valid_nsec;
  std::uint32_t flags;
  std::uint64_t spare[2];
  // From here on as struct statx of <linux/stat.h>.
  std::uint32_t mask, blksize;
  std::uint64_t attributes;
  std::uint32_t nlink, uid, gid;
  std::uint16_t mode, spare_mode;
  std::uint64_t ino, size, blocks, attributes_mask;
  StatxTime atime, btime, ctime, mtime;
  std::uint32_t rdev_major, rdev_minor, dev_major, dev_minor;
  std::uint64_t spare_end[14];
};
static_assert(sizeof(StatxOut) == 32 + 256);

constexpr bool needs_reply(std::uint32_t opcode) {
  return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INTERRUPT;
}

}  // namespace plumeria::fuse
