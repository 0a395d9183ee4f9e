#include "fuse/handlers/snapshot_requests.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "fuse/handlers/xattr_requests.h"
#include "fuse/timeouts.h"
#include "mount/subdirectory.h"

namespace plumeria::fuse {
namespace {

// Linux's __FMODE_EXEC, which is among the flags of an OPEN for execve(2).
constexpr std::uint32_t open_for_execution = 040;

bool is_change(std::uint32_t opcode) {
  switch (opcode) {
    case FUSE_CREATE:
    case FUSE_FALLOCATE:
    case FUSE_LINK:
    case FUSE_MKDIR:
    case FUSE_MKNOD:
    case FUSE_REMOVEXATTR:
    case FUSE_RENAME:
    case FUSE_RENAME2:
    case FUSE_RMDIR:
    case FUSE_SETATTR:
    case FUSE_SETXATTR:
    case FUSE_SYMLINK:
    case FUSE_TMPFILE:
    case FUSE_UNLINK:
    case FUSE_WRITE:
      return true;
    default:
      return false;
  }
}

}  // namespace

SnapshotRequests::SnapshotRequests(SnapshotStore& store, Connection& connection,
                                   LockRequests& locks, TaskScope& tasks)
    : root_(connection.root()),
      root_path_(connection.device().root_path()),
      clock_(connection.executor()),
      replies_(connection.replies()),
      locks_(locks),
      tasks_(tasks),
      names_(store),
      snapshots_(store, connection.executor(), connection.executor()) {}

bool SnapshotRequests::owns(const Request& request, Arguments arguments) {
  return is_in_snapshots(request.inode) || is_in_snapshots(request.new_parent) ||
         (request.opcode == FUSE_LINK &&
          is_in_snapshots(fs::InodeNumber{arguments.get<fuse_link_in>().oldnodeid}));
}

bool SnapshotRequests::dispatch(const Request& request, Arguments& arguments) {
  if (is_change(request.opcode)) {
    // After EXDEV, a program that wanted a hard link to an old file makes a copy.
    const bool links_out = request.opcode == FUSE_LINK && !is_in_snapshots(request.inode);
    replies_.failed(request, links_out ? EXDEV : EROFS);
    return true;
  }
  switch (request.opcode) {
    case FUSE_OPENDIR:
      replies_.with(request, fuse_open_out{});
      return true;
    case FUSE_RELEASEDIR:
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      replies_.done(request);
      return true;
    default:
      return request.inode == snapshot_directory ? dispatch_for_directory(request, arguments)
                                                 : dispatch_for_file(request, arguments);
  }
}

bool SnapshotRequests::dispatch_for_directory(const Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_LOOKUP:
      tasks_.spawn(lookup_snapshot(request, arguments.text()));
      return true;
    case FUSE_GETATTR:
    case opcode_statx:
      reply_attributes(request, directory_attributes(), cache_timeout_max);
      return true;
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
      tasks_.spawn(list_snapshots(request, arguments.get<fuse_read_in>()));
      return true;
    case FUSE_GETXATTR:
      replies_.failed(request, ENODATA);
      return true;
    case FUSE_LISTXATTR:
      reply_xattr_names(replies_, request, arguments.get<fuse_getxattr_in>().size, {});
      return true;
    default:
      return false;
  }
}

bool SnapshotRequests::dispatch_for_file(const Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_LOOKUP:
      tasks_.spawn(lookup(request, arguments.text()));
      return true;
    case FUSE_GETATTR:
    case opcode_statx:
      tasks_.spawn(getattr(request));
      return true;
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
      tasks_.spawn(readdir(request, arguments.get<fuse_read_in>()));
      return true;
    case FUSE_READLINK:
      tasks_.spawn(readlink(request));
      return true;
    case FUSE_OPEN:
      tasks_.spawn(open(request, arguments.get<fuse_open_in>().flags));
      return true;
    case FUSE_FLUSH:
      tasks_.spawn(flush(request, arguments.get<fuse_flush_in>()));
      return true;
    case FUSE_RELEASE:
      tasks_.spawn(release(request, arguments.get<fuse_release_in>()));
      return true;
    case FUSE_READ:
      tasks_.spawn(read(request, arguments.get<fuse_read_in>()));
      return true;
    case FUSE_LSEEK:
      tasks_.spawn(seek(request, arguments.get<fuse_lseek_in>()));
      return true;
    case FUSE_GETXATTR: {
      const std::uint32_t size = arguments.get<fuse_getxattr_in>().size;
      tasks_.spawn(getxattr(request, size, arguments.text()));
      return true;
    }
    case FUSE_LISTXATTR:
      tasks_.spawn(listxattr(request, arguments.get<fuse_getxattr_in>().size));
      return true;
    default:
      return false;
  }
}

template <class Call>
auto SnapshotRequests::in_snapshot(fs::InodeNumber file, Call call) {
  const SnapshotInode place = SnapshotInode::of(file);
  return snapshots_.run(place.snapshot, [call, place](OpenSnapshot& snapshot) {
    return call(snapshot.operations(), place.inode);
  });
}

// ---- The directory itself

// Its times are the present, so that a client of NFS never keeps an old listing. One link tells
// find(1) that the subdirectories are not counted.
fs::Attributes SnapshotRequests::directory_attributes() const {
  fs::Attributes attributes{.inode = snapshot_directory,
                            .mode = S_IFDIR | 0555,
                            .links = 1,
                            .uid = ::geteuid(),
                            .gid = ::getegid()};
  attributes.atime = attributes.mtime = attributes.ctime = attributes.btime = clock_.wall();
  return attributes;
}

Task<void> SnapshotRequests::lookup_directory(Request request) {
  const Result<bool> exists = co_await names_.has_directory();
  if (!exists) co_return replies_.failed(request, exists.error());
  replies_.with(request,
                *exists ? encode_entry(directory_attributes(), {.attributes = cache_timeout_max})
                        : encode_absence({}));
}

Task<void> SnapshotRequests::lookup_snapshot(Request request, std::string name) {
  // Only file handles ask for these. The kernel asks for ".." to find the directory's name in the
  // listing of the root, which does not have it.
  if (name == ".") co_return co_await lookup_directory(request);
  if (name == "..") co_return replies_.failed(request, ESTALE);
  const auto id = co_await names_.find(std::move(name));
  if (!id) co_return replies_.failed(request, id.error());
  if (!*id) co_return (void) replies_.with(request, encode_absence({}));
  const SnapshotInode root{**id, fs::root_inode};
  const auto call = [this](fs::Operations& files, fs::InodeNumber) {
    return mount::find_subdirectory(files, root_path_);
  };
  const auto found = co_await in_snapshot(root.number(), call);
  if (!found) co_return replies_.failed(request, found.error());
  replies_.with(request, encode_entry(renumbered(**id, found->value), {.attributes = for_ever}));
}

Task<void> SnapshotRequests::list_snapshots(Request request, fuse_read_in in) {
  const auto all = co_await names_.list();
  if (!all) co_return replies_.failed(request, all.error());
  reply_entries(request, in.size, list_snapshot_directory(*all, in.offset));
}

// ---- The files of a snapshot

Task<Result<fs::Attributes>> SnapshotRequests::attributes_of(fs::InodeNumber file) {
  const auto call = [](fs::Operations& files, fs::InodeNumber inode) {
    return files.getattr(inode);
  };
  CO_TRY(const fs::Covered<fs::Attributes> found, co_await in_snapshot(file, call));
  co_return renumbered(SnapshotInode::of(file).snapshot, found.value);
}

Task<Result<std::optional<Bytes>>> SnapshotRequests::xattr_of(fs::InodeNumber file,
                                                              std::string name) {
  const auto call = [&name](fs::Operations& files, fs::InodeNumber inode) {
    return files.getxattr(inode, name);
  };
  CO_TRY(auto found, co_await in_snapshot(file, call));
  co_return std::move(found.value);
}

Task<void> SnapshotRequests::lookup(Request request, std::string name) {
  const SnapshotInode parent = SnapshotInode::of(request.inode);
  if (parent.inode == fs::root_inode && name == "..") co_return co_await lookup_directory(request);
  const auto call = [&name](fs::Operations& files, fs::InodeNumber inode) {
    return files.lookup(inode, name);
  };
  const auto found = co_await in_snapshot(request.inode, call);
  if (!found) co_return replies_.failed(request, found.error());
  replies_.with(request, found->attributes
                             ? encode_entry(renumbered(parent.snapshot, *found->attributes),
                                            {for_ever, for_ever})
                             : encode_absence(for_ever));
}

Task<void> SnapshotRequests::getattr(Request request) {
  const auto attributes = co_await attributes_of(request.inode);
  if (!attributes) co_return replies_.failed(request, attributes.error());
  reply_attributes(request, *attributes, for_ever);
}

Task<void> SnapshotRequests::readdir(Request request, fuse_read_in in) {
  const bool is_plus = request.opcode == FUSE_READDIRPLUS;
  const auto call = [&in, is_plus](fs::Operations& files, fs::InodeNumber inode) {
    return files.readdir(inode, in.offset, in.size / entry_size(1, is_plus), is_plus);
  };
  auto listing = co_await in_snapshot(request.inode, call);
  if (!listing) co_return replies_.failed(request, listing.error());
  for (fs::DirectoryEntry& entry : listing->value) {
    entry = renumbered(SnapshotInode::of(request.inode), std::move(entry));
  }
  reply_entries(request, in.size, listing->value);
}

Task<void> SnapshotRequests::readlink(Request request) {
  const auto call = [](fs::Operations& files, fs::InodeNumber inode) {
    return files.readlink(inode);
  };
  const auto target = co_await in_snapshot(request.inode, call);
  if (!target) co_return replies_.failed(request, target.error());
  replies_.send(request, target->data(), target->size());
}

// A program that raises its caller's privileges may have been replaced because it was unsafe. The
// flag nosuid belongs to the whole mount, so the old program is not run at all.
Task<Status> SnapshotRequests::check_executable(fs::InodeNumber file) {
  CO_TRY(const fs::Attributes attributes, co_await attributes_of(file));
  std::string name = "security.capability";
  CO_TRY(const std::optional<Bytes> capabilities, co_await xattr_of(file, std::move(name)));
  if (is_set_id_program(attributes.mode) || capabilities) co_return fail(Errc::access);
  co_return Status();
}

Task<void> SnapshotRequests::open(Request request, std::uint32_t flags) {
  if ((flags & O_ACCMODE) != O_RDONLY) co_return replies_.failed(request, EROFS);
  if ((flags & open_for_execution) != 0) {
    const Status allowed = co_await check_executable(request.inode);
    if (!allowed) co_return replies_.failed(request, allowed.error());
  }
  replies_.with(request, fuse_open_out{.fh = ++last_handle_, .open_flags = FOPEN_KEEP_CACHE});
}

Task<void> SnapshotRequests::flush(Request request, fuse_flush_in in) {
  if (!locks_.had_any(request.inode, in.lock_owner)) co_return replies_.done(request);
  co_await locks_.flush(request, in);
}

Task<void> SnapshotRequests::release(Request request, fuse_release_in in) {
  co_await locks_.released(request.inode, in);
  replies_.done(request);
}

Task<void> SnapshotRequests::read(Request request, fuse_read_in in) {
  const auto call = [&in](fs::Operations& files, fs::InodeNumber inode) {
    return files.read(inode, in.offset, in.size, fs::Access::normal);
  };
  Result<Bytes> bytes = co_await in_snapshot(request.inode, call);
  // The buffer may be a mapping of this mount (docs/kernel.md, "Direct handles").
  if ((in.flags & O_DIRECT) != 0) co_return replies_.send_from_pool(request, std::move(bytes));
  if (!bytes) co_return replies_.failed(request, bytes.error());
  replies_.send(request, bytes->data(), bytes->size());
}

Task<void> SnapshotRequests::seek(Request request, fuse_lseek_in in) {
  const auto call = [&in](fs::Operations& files, fs::InodeNumber inode) {
    return files.seek(inode, in.offset, in.whence == SEEK_HOLE, fs::Access::normal);
  };
  const auto found = co_await in_snapshot(request.inode, call);
  if (!found) co_return replies_.failed(request, found.error());
  replies_.with(request, fuse_lseek_out{.offset = *found});
}

Task<void> SnapshotRequests::getxattr(Request request, std::uint32_t size, std::string name) {
  const auto value = co_await xattr_of(request.inode, std::move(name));
  if (!value) co_return replies_.failed(request, value.error());
  reply_xattr_value(replies_, request, size, *value);
}

Task<void> SnapshotRequests::listxattr(Request request, std::uint32_t size) {
  const auto call = [](fs::Operations& files, fs::InodeNumber inode) {
    return files.listxattr(inode);
  };
  const auto names = co_await in_snapshot(request.inode, call);
  if (!names) co_return replies_.failed(request, names.error());
  reply_xattr_names(replies_, request, size, *names);
}

// ---- Replies

void SnapshotRequests::reply_attributes(const Request& request, const fs::Attributes& attributes,
                                        Duration timeout) {
  if (request.opcode == opcode_statx) {
    replies_.with(request, encode_statx(attributes, timeout));
  } else {
    replies_.with(request, encode_attributes(attributes, timeout));
  }
}

void SnapshotRequests::reply_entries(const Request& request, std::uint32_t size,
                                     const std::vector<fs::DirectoryEntry>& entries) {
  const bool is_plus = request.opcode == FUSE_READDIRPLUS;
  Bytes out;
  for (const fs::DirectoryEntry& entry : entries) {
    if (out.size() + entry_size(entry.name.size(), is_plus) > size) break;
    if (!is_plus) {
      append_entry(out, entry);
    } else if (entry.attributes) {
      append_entry_plus(out, entry, encode_entry(*entry.attributes, {for_ever, for_ever}));
    } else {
      append_entry_plus(out, entry, {});
    }
  }
  replies_.send(request, out.data(), out.size());
}

}  // namespace plumeria::fuse
