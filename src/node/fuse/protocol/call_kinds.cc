#include "node/fuse/protocol/call_kinds.h"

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

}  // namespace plumeria::fuse
