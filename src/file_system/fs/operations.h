// The file system as its users see it: POSIX operations on inode numbers, for `fuse` and for the
// simulator's workloads. The calls in the other direction are in fs/upcalls.h.
//
// Caching      The caller may cache a reply for as long as it likes, as locks cover it. Their
//              pins come with the reply (Covered), and the caller passes the reply to the kernel
//              before it drops them. A revoke invalidates the cache (mount/kernel_cache.h).
// Permissions  The kernel checks permission bits (default_permissions). What it cannot know is
//              done here: who owns a file by now, which file has a name by now, the inheritance of
//              the set-group-id bit, and the clearing of set-id bits by a write.
// Revokes      With Access::under_revoke the caller answers a request that blocks a revoke
//              (docs/design/kernel.md). The operation takes no inode lock, because the revoked one
//              is still held and nobody else pins it. This is allowed only between hold() and
//              release() of mount::KernelCache for this inode, while drop() runs.
// Retry        With Access::normal, read, write and a setattr of the size fail with Errc::again if
//              a revoke of the inode's lock began (Clerk::revoking) before they could pin it.
//              Nothing was done; the caller keeps the request until KernelCache::release() and
//              retries. Waiting could deadlock, because the revoke may be waiting for the request's
//              page. An operation that was waiting before the revoke began is served before the
//              lock is released, if the mode that is held suffices.
// Killing      An operation that changes something gets a `request`, by itself or in its Caller.
//              Just before its first change it asks Upcalls::may_take_effect() about that number,
//              and fails with Errc::interrupted if its caller has been killed meanwhile.
// Quotas       A call that would take a tree beyond its limit fails with Errc::quota, and changes
//              nothing. Some links and renames between trees fail with Errc::cross_device
//              (docs/design/quotas.md, "Names").
// Notices      A change of a file's size or owner is announced to the mounts that have it open.
//              The call that has made it may return only when pending_notice() has ended. Its pins
//              must be dropped first, because those mounts may need the lock.
// Programs     An open for writing, or a truncation, fails with Errc::text_busy if another mount
//              runs the file. So does an open for execution if another has it open for writing.
// Threads      The executor's.
// Errors       The POSIX values of Errc. `fuse` turns Errc::lost and Errc::unavailable into EIO.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "schema/format/quota.h"

namespace plumeria::clerk {
struct Announcement;
}

namespace plumeria::fs {

enum class InodeNumber : std::uint64_t {};
constexpr InodeNumber root_inode{1};
enum class HandleId : std::uint64_t {};

constexpr std::size_t name_max = 255;      // bytes
constexpr std::size_t symlink_max = 4095;  // bytes; what the kernel can ask for
constexpr std::uint64_t file_size_max = (1ull << 63) - 1;
constexpr std::size_t io_size_max = 1u << 20;  // longest read or write the kernel sends
// Linux's __FMODE_EXEC, which is among the flags of an open for execve(2).
constexpr std::uint32_t open_for_execution = 040;

// The attributes that decide who may use a file. Its access control list is not among them.
struct Permissions {
  std::uint32_t mode = 0;  // type and permission bits, as in st_mode
  std::uint32_t uid = 0, gid = 0;

  // Whether the file runs with the rights of its owner or of its group.
  bool raises_privileges() const { return (mode & 04000) != 0 || (mode & 02010) == 02010; }
  bool operator==(const Permissions&) const = default;
};

struct Attributes {
  InodeNumber inode{};
  // Tells this file from earlier ones that had the same inode number.
  std::uint64_t generation = 0;
  InodeNumber parent{};    // of a directory
  std::uint32_t mode = 0;  // type and permission bits, as in st_mode
  std::uint32_t links = 0;
  std::uint32_t uid = 0, gid = 0;
  std::uint32_t rdev = 0;
  std::uint64_t size = 0;    // bytes
  std::uint64_t blocks = 0;  // of 512 bytes
  WallTime atime{}, mtime{}, ctime{}, btime{};
  // false: `blocks` or `atime` is a guess and must not be cached; getattr() makes it exact
  bool is_lasting = true;
  std::uint16_t atime_sets = 0;  // see format/inode.h

  Permissions permissions() const { return {mode, uid, gid}; }
};

// The process on whose behalf an operation runs. The default is root.
struct Caller {
  std::uint32_t uid = 0, gid = 0;
  std::uint32_t umask = 0;
  std::vector<std::uint32_t> groups;  // supplementary; filled only where an operation says so
  std::uint32_t thread = 0;           // its id, for fs::Upcalls; 0: unknown
  std::uint64_t request = 0;          // names the call for fs::Upcalls; 0: it cannot be killed
  // The file's mode, owner and group as the kernel had cached them when it checked whether this
  // caller owns the file. Absent if they are not known for certain (fs/xattr/owner_checks.h).
  std::optional<Permissions> checked;
  bool is_redo = false;  // The call has passed all checks under an earlier lease.
};

// A caller whose changes to a file's data clear the file's set-id bits: set-user-id always, and
// set-group-id if the group may execute the file or the caller is not in that group.
class Unprivileged {
 public:
  // May be slow, so it is called only when the answer matters.
  virtual bool is_in_group(std::uint32_t gid) const = 0;

 protected:
  ~Unprivileged() = default;
};

// How an operation gets its inode's lock. See "Revokes" and "Retry" at the top.
enum class Access { normal, under_revoke };

// A reply, with pins of the locks under which it stays true. See "Caching" at the top.
template <class T>
struct Covered {
  T value;
  std::vector<clerk::Pin> pins;
};

// What setattr changes; absent members stay.
struct Changes {
  std::optional<std::uint32_t> mode;  // permission bits only
  std::optional<std::uint32_t> uid, gid;
  std::optional<std::uint64_t> size;
  std::optional<WallTime> atime, mtime;
  bool atime_now = false, mtime_now = false;
  // FATTR_KILL_SUIDGID: clear suid, and sgid if group-executable, and the file's capabilities.
  bool kill_suid = false;
  bool kill_capabilities = false;  // clear only the capabilities; implied by `size`
};

// Settles a race between a truncation that grows a file, and its early answer
// (FileSystem::anticipate_size()). The truncation sets `covered` once it has reserved the quota. If
// the early answer needs that quota before then, it sets `refused`, and the truncation then fails
// with Errc::io and changes nothing.
enum class Growth : std::uint8_t { undecided, covered, refused };

// A name in a directory. The view is valid for the duration of a call.
struct Dentry {
  InodeNumber parent{};
  std::string_view name;
};

struct DirectoryEntry {
  std::string name;
  InodeNumber inode{};
  std::uint32_t type = 0;    // S_IFMT bits
  std::uint64_t cookie = 0;  // where readdir resumes after this entry: fs/directory/offsets.h
  std::optional<Attributes> attributes;  // readdir_plus, if the inode's lock is pinned for it
};

struct Opened {
  HandleId handle{};
  InodeNumber inode{};
};

struct FileSystemStatistics {
  std::uint64_t block_size = 4096, blocks_total = 0, blocks_free = 0, inodes_total = 0,
                inodes_free = 0;
  // In a tree with a quota: the part of `blocks_free` for which the store has no space.
  std::uint64_t blocks_withheld = 0;
};

// The quota of a directory tree.
struct Quota {
  format::QuotaId id{};
  InodeNumber root{};
  format::Amount limit, used;  // format::no_limit stands for none.
  std::string path;            // of the root, from that of the store
  bool is_unfinished = false;  // Some of its files are not counted yet.
  bool is_removed = false;     // The quota has been removed, but some files still count for it.
};

// What is absent stays as it is, and format::no_limit or more lifts a limit.
struct QuotaLimits {
  std::optional<std::uint64_t> bytes, inodes;
  // Setting a new quota takes its directory out of the tree that surrounds it, and so out of that
  // tree's limits. If the surrounding tree has a limit, the call fails unless this is true.
  bool detaches = false;
};

// What statfs(2) shows in a tree with a quota. For bytes or inodes that the quota does not limit,
// it shows as free what the store has free.
inline FileSystemStatistics within(const Quota& quota, FileSystemStatistics of_store) {
  const std::uint64_t size = of_store.block_size;
  format::Amount total = quota.limit;
  if (total.bytes == format::no_limit) total.bytes = quota.used.bytes + of_store.blocks_free * size;
  if (total.inodes == format::no_limit) total.inodes = quota.used.inodes + of_store.inodes_free;
  const format::Amount left = total.beyond(quota.used);
  const std::uint64_t blocks_left = left.narrow_bytes() / size;
  return {.block_size = size,
          .blocks_total = total.narrow_bytes() / size,
          .blocks_free = blocks_left,
          .inodes_total = total.inodes,
          .inodes_free = left.inodes,
          .blocks_withheld = blocks_left - std::min(blocks_left, of_store.blocks_free)};
}

struct WriteReply {
  // Where the data went. With O_APPEND the kernel may have expected another offset
  // (docs/design/kernel.md).
  std::uint64_t offset = 0;
  std::uint64_t written = 0;  // bytes
  bool changed_mode = false;  // set-id bits were cleared
  std::uint64_t size = 0;     // of the file afterwards; 0 if the mount lacks the whole lock
};

class Operations {
 public:
  virtual ~Operations() = default;

  // A missing name is no error: the pins cover the directory, so the kernel can cache a negative
  // dentry.
  struct LookupReply {
    std::optional<Attributes> attributes;  // nothing: no such name
    std::vector<clerk::Pin> pins;
  };
  // "." yields the inode itself, of whatever type, and ".." the parent of a directory.
  virtual Task<Result<LookupReply>> lookup(InodeNumber parent, std::string name) = 0;
  // The kernel has dropped its last reference to the inode. If that has no links and no handles, it
  // may be freed now.
  virtual void forget(InodeNumber inode) = 0;
  // A hint that a call will need the inode's lock again, and fails if that was away in between. See
  // Clerk::postpone_revoke().
  virtual void postpone_revoke(InodeNumber, Duration) {}
  // Whether this mount has the inode's lock now. That is only a hint, because the lock is not
  // pinned.
  virtual bool has_lock(InodeNumber) const { return true; }
  // The inode has just been read, or may be read from the kernel's cache. Updates its access time
  // by the rule of relatime, and returns whether it has. No other operation does. Never waits.
  virtual bool note_read(InodeNumber) { return false; }
  // See "Notices" at the top, and clerk/changes/notices.h. Null if there is nothing to wait for.
  virtual std::shared_ptr<clerk::Announcement> pending_notice(InodeNumber) const { return {}; }
  // The inodes that these names lead to, in their order; 0 for one that does not exist. It takes
  // only the directory's lock. A directory that has been removed has no names.
  virtual Task<Result<Covered<std::vector<InodeNumber>>>> find_names(
      InodeNumber directory, std::vector<std::string> names) = 0;

  virtual Task<Result<Covered<Attributes>>> getattr(InodeNumber inode) = 0;
  // A getattr for a request that arrived during a revoke of the inode's lock. It takes no lock (see
  // Access::under_revoke), and the release waits for the answer. If it waited for the lock instead,
  // the kernel would ignore the size in the reply, and a read(2) that asked for the size would end
  // too early or too late.
  virtual Task<Result<Covered<Attributes>>> getattr_under_revoke(InodeNumber inode) = 0;
  // A getattr, under a lock of `mode`, for a request that may block a revoke. Errc::again if the
  // lock is being revoked.
  virtual Task<Result<Covered<Attributes>>> getattr_unless_revoked(InodeNumber inode,
                                                                   lock::Mode mode) = 0;
  virtual Task<Result<Covered<Attributes>>> setattr(InodeNumber inode, Changes changes,
                                                    Caller caller, Access access) = 0;
  virtual Task<Result<std::string>> readlink(InodeNumber inode) = 0;

  // mode: type and permission bits; umask is applied here. mknod makes regular files, fifos,
  // sockets and devices.
  virtual Task<Result<Covered<Attributes>>> mknod(InodeNumber parent, std::string name,
                                                  std::uint32_t mode, std::uint32_t rdev,
                                                  Caller caller) = 0;
  virtual Task<Result<Covered<Attributes>>> mkdir(InodeNumber parent, std::string name,
                                                  std::uint32_t mode, Caller caller) = 0;
  virtual Task<Result<Covered<Attributes>>> symlink(InodeNumber parent, std::string name,
                                                    std::string target, Caller caller) = 0;
  virtual Task<Result<Covered<Attributes>>> link(InodeNumber inode, InodeNumber parent,
                                                 std::string name, Caller caller) = 0;
  virtual Task<Status> unlink(InodeNumber parent, std::string name, Caller caller) = 0;
  virtual Task<Status> rmdir(InodeNumber parent, std::string name, Caller caller) = 0;
  // flags: RENAME_NOREPLACE, RENAME_EXCHANGE or RENAME_WHITEOUT of <linux/fs.h>; others give
  // Errc::invalid. Errc::stale, with nothing done, if Upcalls::is_rename_source() objects.
  virtual Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                              std::string new_name, std::uint32_t flags, Caller caller) = 0;

  // The `flags` of create() and open() are those of open(2). For open(), O_CREAT is the caller's
  // business and O_TRUNC comes as a setattr. An open for writing obtains the inode's exclusive lock
  // before it returns (docs/design/kernel.md).
  struct CreateReply {
    Covered<Attributes> entry;
    HandleId handle{};
  };
  // With an empty name (O_TMPFILE) the file is in no directory. It is freed with its last handle
  // unless link() gives it a name, which O_EXCL forbids. Without O_EXCL, an existing regular file
  // is opened, and truncated if O_TRUNC says so, provided that its permissions allow this to the
  // caller (uid, gid, groups). Errc::stale if the name is neither a regular file nor a directory.
  virtual Task<Result<CreateReply>> create(InodeNumber parent, std::string name, std::uint32_t mode,
                                           std::uint32_t flags, Caller caller) = 0;
  virtual Task<Result<HandleId>> open(InodeNumber inode, std::uint32_t flags) = 0;
  // For each close(2) of a handle that is writable or has a flock, before its file locks are
  // dropped. The file then survives a crash whenever a later change of this mount does
  // (docs/guide/durability.md). Fails if the disk is known to refuse the file's data, and for a
  // writable handle if the file has lost changes. That uses up no report of the loss.
  virtual Task<Status> flush(HandleId) { return Task<Status>::ready(); }
  virtual Task<Status> release(HandleId handle) = 0;

  // Reads for the kernel's pages. It takes the lock exclusively while the file is open for reading
  // and writing, because such a handle may be mapped. Fewer bytes than asked for mean the end of
  // the file.
  virtual Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                   Access access) = 0;
  // Like read(), for bytes that the kernel does not cache. It needs only a shared lock, and waits
  // for a revoke instead of failing with Errc::again.
  virtual Task<Result<Bytes>> read_direct(InodeNumber inode, std::uint64_t offset,
                                          std::uint32_t size) = 0;
  // `append`: write at the end of the file, as this mount knows it under the lock. `by`: null if
  // the caller may keep set-id bits; otherwise it outlives the call. `durable`: the data survive a
  // crash when this returns, as after fsync(), which the kernel could send only after the reply.
  virtual Task<Result<WriteReply>> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                         bool append, const Unprivileged* by, bool durable,
                                         Access access, std::uint64_t request = 0) = 0;
  // Writes bytes of a shared mapping. Stores into a mapping never extend a file, so bytes beyond
  // the end are dropped (the kernel may believe the file to be longer, and sends whole pages). As
  // on Linux's own file systems, they clear no set-id bits.
  virtual Task<Result<WriteReply>> write_mapped(InodeNumber inode, std::uint64_t offset,
                                                SharedBytes data, Access access) = 0;
  // Changes the space of a regular file. `mode` is that of fallocate(2): 0 or FALLOC_FL_KEEP_SIZE
  // allocates, PUNCH_HOLE (with KEEP_SIZE) makes a hole, and ZERO_RANGE zeroes; others give
  // Errc::not_supported. `by` is as for write().
  virtual Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                 std::uint32_t mode, const Unprivileged* by, Access access,
                                 std::uint64_t request = 0) = 0;
  // SEEK_HOLE or SEEK_DATA. Errc::no_device (ENXIO) as lseek(2).
  virtual Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                           Access access) = 0;
  // `data_only` makes it fdatasync(2). It also fails if earlier changes of the file were lost
  // (fs/data/file/lost_data.h).
  virtual Task<Status> fsync(InodeNumber inode, bool data_only) = 0;
  // Makes all changes of this mount durable, as syncfs(2) does.
  virtual Task<Status> sync_everything() = 0;
  // Grows when sync_everything() fails for changes that are lost, and not just unwritten so far.
  virtual std::uint64_t losses_synced() const { return 0; }

  // Returns at most `max` entries after `cookie` (0: from the start), with "." and ".." first.
  // `plus` adds the attributes that can be had without waiting for other mounts, except where
  // Upcalls::has_old_file() holds. The pins cover the directory and the inodes with attributes.
  virtual Task<Result<Covered<std::vector<DirectoryEntry>>>> readdir(InodeNumber inode,
                                                                     std::uint64_t cookie,
                                                                     std::size_t max,
                                                                     bool plus) = 0;

  virtual Task<Result<FileSystemStatistics>> statfs() = 0;
  // The quota of the tree that the inode is in, if any, from its account alone. So the usage
  // includes the shares of other mounts, and the path may be old.
  virtual Task<Result<std::optional<Quota>>> quota_of(InodeNumber) {
    return Task<Result<std::optional<Quota>>>::ready(std::nullopt);
  }

  // The name of an extended attribute begins with "user.", "trusted." or "security.", or is that of
  // a POSIX access control list; others are not supported. An access list and the mode follow each
  // other. All attributes of an inode must fit into its blocks (format/xattrs.h), or Errc::no_space
  // results. getxattr() returns nothing if there is no attribute of that name.
  virtual Task<Result<Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode,
                                                               std::string name) = 0;
  // A getxattr for a request that may block a revoke, because a write(2) waits for it. It treats
  // revokes as read() does.
  virtual Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode,
                                                                     std::string name,
                                                                     Access access) = 0;
  virtual Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode) = 0;
  // flags: XATTR_CREATE or XATTR_REPLACE of setxattr(2). `kill_sgid`: with an access list, clears
  // the set-group-id bit.
  virtual Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value,
                                std::uint32_t flags, bool kill_sgid, Caller caller) = 0;
  virtual Task<Status> removexattr(InodeNumber inode, std::string name, Caller caller) = 0;

  // flock and fcntl; see clerk/clerk.h. No two calls under way have the same `request`.
  virtual Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) = 0;
  virtual void cancel_file_lock(std::uint64_t request) = 0;
  virtual Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock) = 0;
  virtual Task<Status> drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) = 0;
};

}  // namespace plumeria::fs
