// For LD_PRELOAD: shows a daemon a kernel like Linux 6.12, which sends no FUSE_SYNCFS.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/fuse.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

static ssize_t filter(int fd, void* buffer, ssize_t length) {
  struct fuse_in_header* header = buffer;
  struct stat status;
  if (length < (ssize_t)sizeof *header || header->len != length) return length;
  if (fstat(fd, &status) != 0 || status.st_rdev != makedev(10, 229)) return length;
  if (header->opcode == FUSE_INIT) ((struct fuse_init_in*)(header + 1))->minor = 41;
  if (header->opcode != FUSE_SYNCFS) return length;
  // The kernel takes this for a success, and never asks again.
  const struct fuse_out_header reply = {sizeof reply, -ENOSYS, header->unique};
  syscall(SYS_write, fd, &reply, sizeof reply);
  errno = EINTR;
  return -1;
}

ssize_t read(int fd, void* buffer, size_t size) {
  return filter(fd, buffer, syscall(SYS_read, fd, buffer, size));
}

ssize_t readv(int fd, const struct iovec* parts, int count) {
  const ssize_t length = syscall(SYS_readv, fd, parts, count);
  if (length <= 0 || parts->iov_len < sizeof(struct fuse_in_header)) return length;
  return filter(fd, parts->iov_base, length);
}
