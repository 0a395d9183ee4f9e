#include "node/fuse/protocol/call_kinds.h"

#include <cerrno>
#include <cstdio>

#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse {

stats::Operation operation_of(std::uint32_t opcode) {
  using stats::Operation;
  switch (opcode) {
    case FUSE_LOOKUP:
      return Operation::lookup;
    case FUSE_GETATTR:
    case opcode_statx:
      return Operation::getattr;
    case FUSE_SETATTR:
      return Operation::setattr;
    case FUSE_READLINK:
      return Operation::readlink;
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
      return Operation::readdir;
    case FUSE_CREATE:
    case FUSE_TMPFILE:
    case FUSE_MKNOD:
      return Operation::create;
    case FUSE_MKDIR:
      return Operation::mkdir;
    case FUSE_SYMLINK:
      return Operation::symlink;
    case FUSE_LINK:
      return Operation::link;
    case FUSE_UNLINK:
      return Operation::unlink;
    case FUSE_RMDIR:
      return Operation::rmdir;
    case FUSE_RENAME:
    case FUSE_RENAME2:
      return Operation::rename;
    case FUSE_OPEN:
    case FUSE_OPENDIR:
      return Operation::open;
    case FUSE_FLUSH:
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR:
      return Operation::close;
    case FUSE_READ:
      return Operation::read;
    case FUSE_WRITE:
      return Operation::write;
    case FUSE_FALLOCATE:
      return Operation::fallocate;
    case FUSE_LSEEK:
      return Operation::seek;
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      return Operation::fsync;
    case FUSE_GETXATTR:
    case FUSE_SETXATTR:
    case FUSE_LISTXATTR:
    case FUSE_REMOVEXATTR:
      return Operation::xattr;
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
      return Operation::lock;
    case FUSE_STATFS:
      return Operation::statfs;
    case FUSE_SYNCFS:
      return Operation::syncfs;
    default:
      return Operation::other;
  }
}

std::string name_in(std::uint32_t opcode, Arguments arguments) {
  switch (opcode) {
    case FUSE_LOOKUP:
    case FUSE_SYMLINK:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
      break;
    case FUSE_CREATE:
      arguments.get<fuse_create_in>();
      break;
    case FUSE_MKNOD:
      arguments.get<fuse_mknod_in>();
      break;
    case FUSE_MKDIR:
      arguments.get<fuse_mkdir_in>();
      break;
    case FUSE_LINK:
      arguments.get<fuse_link_in>();
      break;
    case FUSE_RENAME:
      arguments.get<fuse_rename_in>();
      break;
    case FUSE_RENAME2:
      arguments.get<fuse_rename2_in>();
      break;
    default:
      return {};
  }
  return arguments.text();
}

Renaming renaming_in(std::uint32_t opcode, Arguments arguments) {
  const auto in = opcode == FUSE_RENAME2 ? arguments.get<fuse_rename2_in>()
                                         : fuse_rename2_in{arguments.get<fuse_rename_in>().newdir};
  return {in.newdir, arguments.text(), arguments.text(), (in.flags & RENAME_EXCHANGE) != 0};
}

bool changes_files(std::uint32_t opcode) {
  switch (operation_of(opcode)) {
    using enum stats::Operation;
    case setattr:
    case create:
    case mkdir:
    case symlink:
    case link:
    case unlink:
    case rmdir:
    case rename:
    case write:
    case fallocate:
      return true;
    default:
      return opcode == FUSE_SETXATTR || opcode == FUSE_REMOVEXATTR;
  }
}

bool makes_durable(std::uint32_t opcode) {
  return opcode == FUSE_FSYNC || opcode == FUSE_FSYNCDIR || opcode == FUSE_SYNCFS ||
         opcode == FUSE_IOCTL;
}

// The kernel invalidates a dentry, and so detaches what is mounted below it, after EINTR for a
// removal or a rename. The caller never sees the error.
int errno_for_killed(std::uint32_t opcode) {
  const bool removes_name = opcode == FUSE_UNLINK || opcode == FUSE_RMDIR ||
                            opcode == FUSE_RENAME || opcode == FUSE_RENAME2;
  return removes_name ? EIO : EINTR;
}

bool is_direct(std::uint32_t opcode, Arguments arguments) {
  return opcode == FUSE_READ ? (arguments.get<fuse_read_in>().read_flags & FUSE_READ_LOCKOWNER) != 0
                             : opcode == FUSE_WRITE && (arguments.get<fuse_write_in>().write_flags &
                                                        FUSE_WRITE_LOCKOWNER) != 0;
}

}  // namespace plumeria::fuse
