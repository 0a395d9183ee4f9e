#include "node/fuse/mounting/mount_device.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <optional>

#include "node/fuse/mounting/fusermount.h"
#include "node/fuse/mounting/mount_flags.h"
#include "node/fuse/mounting/mount_table.h"
#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/protocol/request.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

std::string options_of_every_mount(const MountPoint& where) {
  return absl::StrCat("default_permissions,max_read=", fs::io_size_max, where.selinux_options);
}

// One attempt to mount. A device can be mounted only once, so each attempt opens its own.
class MountAttempt {
 public:
  MountAttempt(const MountPoint& where, const std::string& directory, SyncfsRoute route,
               bool kernel_keeps_locks)
      : where_(where),
        directory_(directory),
        kernel_keeps_locks_(kernel_keeps_locks),
        device_{.syncfs_route = route} {}

  std::optional<MountedDevice> with_inner_root() && {
    const auto mount = [this](const char* type, const char*, const std::string& options) {
      outer_root_ = mount_nowhere(where_.source, type, where_.flags, options + ",subtype=plumeria");
      return static_cast<bool>(outer_root_);
    };
    if (!open_device() || !mount_with_best_type(mount) || !answer_init()) return {};
    std::optional<Bytes> request = attach_inner_root(device_.fd.get(), outer_root_, directory_);
    if (!request) return {};
    device_.root_node = inner_root_node;
    device_.early_request = std::move(*request);
    return std::move(device_);
  }

  Result<MountedDevice> with_plain_root() && {
    TRY_STATUS(open_device());
    TRY_STATUS(mount_plain_root());
    const Status answered = answer_init();
    if (answered) return std::move(device_);
    device_.fd.reset();
    if (is_mounted(directory_)) unmount(directory_, /*lazily=*/true);
    return fail(answered.error());
  }

 private:
  Status open_device() {
    TRY(device_.fd, open_fuse_device());
    return {};
  }

  // `mount(type, target, options)` returns whether it has mounted.
  template <class Mount>
  bool mount_with_best_type(Mount mount) {
    const std::string options =
        absl::StrCat("fd=", device_.fd.get(), ",rootmode=40000,user_id=", ::getuid(),
                     ",group_id=", ::getgid(), ",allow_other,", options_of_every_mount(where_));
    if (needs_loop_device(device_.syncfs_route)) {
      // The default of 512 bytes would differ from the plain type's block size.
      const auto mount_fuseblk = [&](const char* target) {
        return mount("fuseblk", target, absl::StrCat(options, ",blksize=", page_size));
      };
      const bool has_page = device_.syncfs_route == SyncfsRoute::sync_page;
      if (has_page) device_.sync_loop = SyncLoop::create();
      const os::FileDescriptor empty = has_page ? os::FileDescriptor() : attach_empty_loop_device();
      const int loop = has_page ? device_.sync_loop.block_device() : empty.get();
      if (with_loop_device(loop, where_.source, directory_, mount_fuseblk)) return true;
      device_.sync_loop = {};
      device_.syncfs_route = SyncfsRoute::none;
    }
    return mount("fuse", directory_.c_str(), options);
  }

  Status mount_plain_root() {
    const auto mount = [this](const char* type, const char* target, const std::string& options) {
      const std::string full_type = absl::StrCat(type, ".plumeria");
      return ::mount(where_.source.c_str(), target, full_type.c_str(), where_.flags,
                     options.c_str()) == 0;
    };
    if (mount_with_best_type(mount)) return {};
    if (errno != EPERM) return fail(system_error("cannot mount at " + where_.directory, errno));
    if (::geteuid() == 0) {
      return fail(Errc::not_permitted,
                  absl::StrCat("mounting at ", where_.directory, " (root needs CAP_SYS_ADMIN)"));
    }
    device_.syncfs_route = SyncfsRoute::none;
    const std::string options =
        absl::StrCat(fusermount_options(where_.flags), options_of_every_mount(where_),
                     where_.allows_others ? ",allow_other" : "");
    TRY(device_.fd, mount_as_user(where_.source, directory_, options));
    return {};
  }

  // The kernel has queued INIT while mounting, and sends nothing else before the reply.
  Status answer_init() {
    const std::string failure = "cannot mount at " + where_.directory;
    Bytes buffer(FUSE_MIN_READ_BUFFER);
    if (::read(device_.fd.get(), buffer.data(), buffer.size()) < 0) {
      return fail(system_error(failure, errno));
    }
    Arguments request(buffer);
    const auto header = request.get<fuse_in_header>();
    const auto in = request.get<fuse_init_in>();
    if (in.major != FUSE_KERNEL_VERSION || in.minor < minor_least) {
      return fail_because(Errc::io, absl::StrCat("this kernel speaks FUSE ", in.major, ".",
                                                 in.minor, "; Plumeria needs ", FUSE_KERNEL_VERSION,
                                                 ".", minor_least, " or newer"));
    }
    device_.init = encode_init(in, kernel_keeps_locks_,
                               device_.syncfs_route == SyncfsRoute::init_flag, where_.wants_idmap);
    if (where_.wants_async_dio != true) device_.init.flags &= ~std::uint32_t{FUSE_ASYNC_DIO};
    if (planted(Fault::fuse_writers_cached)) device_.init.flags2 &= ~direct_io_allow_mmap_2;
    const struct {
      fuse_out_header header;
      fuse_init_out init;
    } reply{{.len = sizeof reply, .unique = header.unique}, device_.init};
    if (::write(device_.fd.get(), &reply, sizeof reply) < 0) {
      return fail(system_error(failure, errno));
    }
    return {};
  }

  const MountPoint& where_;
  const std::string& directory_;
  const bool kernel_keeps_locks_;
  os::FileDescriptor outer_root_;  // It is closed after the device, or it would wait for a reply.
  MountedDevice device_;
};

}  // namespace

Result<MountedDevice> mount_device(const MountPoint& where, const std::string& directory,
                                   bool kernel_keeps_locks) {
  const SyncfsRoute route = where.wants_syncfs ? probe_syncfs_route() : SyncfsRoute::none;
  if (!where.wants_plain_root) {
    auto device = MountAttempt(where, directory, route, kernel_keeps_locks).with_inner_root();
    if (device) return std::move(*device);
  }
  return MountAttempt(where, directory, route, kernel_keeps_locks).with_plain_root();
}

Result<os::FileDescriptor> open_fuse_device() {
  os::FileDescriptor device(::open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK));
  if (device) return device;
  const char* const remedy =
      errno == EACCES ? "which users need with the mode 0666" : "which a container must be given";
  return fail(system_error(absl::StrCat("cannot open /dev/fuse (", remedy, ")"), errno));
}

Error system_error(const std::string& what, int error) {
  const Errc code = error == EPERM || error == EACCES ? Errc::not_permitted
                    : error == ENOENT                 ? Errc::no_entry
                    : error == EBUSY                  ? Errc::busy
                                                      : Errc::io;
  return fail_because(code, absl::StrCat(what, ": ", std::strerror(error))).error();
}

}  // namespace plumeria::fuse
