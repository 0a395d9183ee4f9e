#include "node/fuse/mounting/syncfs_route.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/loop.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <vector>

#include "node/fuse/mounting/mount_flags.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/try_thread.h"

namespace plumeria::fuse {
namespace {

constexpr off_t loop_device_size = 1 << 20;  // Nothing is written to it, so it takes no memory.
constexpr int loop_attempts_max = 1000;

bool set_parameter(const os::FileDescriptor& context, const char* key, const std::string& value) {
  return ::fsconfig(context.get(), FSCONFIG_SET_STRING, key, value.c_str(), 0) == 0;
}

bool set_option(const os::FileDescriptor& context, const MountOption& option) {
  if (option.value) return set_parameter(context, option.name.c_str(), *option.value);
  return ::fsconfig(context.get(), FSCONFIG_SET_FLAG, option.name.c_str(), nullptr, 0) == 0;
}

bool create_superblock(const os::FileDescriptor& context) {
  return ::fsconfig(context.get(), FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) == 0;
}

// The root of a new tmpfs that is attached nowhere and holds a node of `device` at `path`.
os::FileDescriptor make_tree_with_node(const std::string& path, dev_t device) {
  os::FileDescriptor root = mount_nowhere("none", "tmpfs", 0, "");
  if (!root) return {};
  const std::string relative = "./" + path;
  for (std::size_t end = 0; (end = relative.find('/', end + 1)) != std::string::npos;) {
    ::mkdirat(root.get(), relative.substr(0, end).c_str(), 0700);  // mknodat() tells if it failed.
  }
  if (::mknodat(root.get(), relative.c_str(), S_IFBLK | 0600, device) != 0) return {};
  return root;
}

// A container's /dev lacks the devices that were made after its start.
os::FileDescriptor open_loop_device(int number) {
  constexpr int flags = O_RDWR | O_CLOEXEC;
  os::FileDescriptor loop(::open(absl::StrCat("/dev/loop", number).c_str(), flags));
  if (loop || errno != ENOENT) return loop;
  std::ifstream text(absl::StrCat("/sys/block/loop", number, "/dev"));
  unsigned major_number = 0, minor_number = 0;
  char colon = 0;
  if (!(text >> major_number >> colon >> minor_number)) return {};
  const os::FileDescriptor tree = make_tree_with_node("loop", makedev(major_number, minor_number));
  return os::FileDescriptor(::openat(tree.get(), "loop", flags));
}

// Makes `source` resolve inside `tree` for the calling thread alone. Returns the path by which
// that thread reaches `directory` afterwards, or null.
const char* enter_tree(const os::FileDescriptor& tree, const std::string& source,
                       const std::string& directory) {
  const os::FileDescriptor target(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!target || ::unshare(CLONE_FS) != 0 || ::fchdir(tree.get()) != 0) return nullptr;
  if (!source.starts_with('/')) return directory.c_str();
  return ::chroot(".") == 0 && ::fchdir(target.get()) == 0 ? "." : nullptr;
}

}  // namespace

SyncfsRoute syncfs_route_of(const fuse_init_in& init) {
  const bool has_flag = init.minor >= minor_with_syncfs_flag && (init.flags & FUSE_INIT_EXT) != 0 &&
                        (init.flags2 & has_syncfs_2) != 0;
  if (has_flag) return SyncfsRoute::init_flag;
  return init.minor >= minor_with_fuseblk_syncfs ? SyncfsRoute::block_device
                                                 : SyncfsRoute::sync_page;
}

SyncfsRoute probe_syncfs_route() {
  const os::FileDescriptor context(::fsopen("fuse", FSOPEN_CLOEXEC));
  const os::FileDescriptor device(::open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK));
  const bool created =
      context && device && set_parameter(context, "fd", absl::StrCat(device.get())) &&
      set_parameter(context, "rootmode", "40000") &&
      set_parameter(context, "user_id", absl::StrCat(::getuid())) &&
      set_parameter(context, "group_id", absl::StrCat(::getgid())) && create_superblock(context);
  struct {
    fuse_in_header header;
    fuse_init_in init;
    char rest[FUSE_MIN_READ_BUFFER];
  } request{};
  if (!created || ::read(device.get(), &request, sizeof request) <= 0) return SyncfsRoute::none;
  return request.header.opcode == FUSE_INIT ? syncfs_route_of(request.init) : SyncfsRoute::none;
}

os::FileDescriptor attach_loop_device(const std::function<int(int loop)>& back) {
  const os::FileDescriptor control(::open("/dev/loop-control", O_RDWR | O_CLOEXEC));
  for (int attempt = 0; control && attempt < loop_attempts_max; ++attempt) {
    const int number = ::ioctl(control.get(), LOOP_CTL_GET_FREE);
    if (number < 0) break;
    os::FileDescriptor loop = open_loop_device(number);
    const int error = loop ? back(loop.get()) : errno;
    if (error == 0) return loop;
    // A free device is not reserved: another process may have taken it, or be removing it.
    if (error != EBUSY && error != ENXIO) break;
    ::usleep(1000);
  }
  return {};
}

int set_backing_file(int loop, int file) {
  loop_config config{};
  config.fd = static_cast<std::uint32_t>(file);
  config.block_size = static_cast<std::uint32_t>(page_size);
  config.info.lo_flags = LO_FLAGS_AUTOCLEAR;
  return ::ioctl(loop, LOOP_CONFIGURE, &config) == 0 ? 0 : errno;
}

os::FileDescriptor attach_empty_loop_device() {
  const os::FileDescriptor file(::memfd_create("plumeria", MFD_CLOEXEC));
  if (!file || ::ftruncate(file.get(), loop_device_size) != 0) return {};
  return attach_loop_device([&file](int loop) { return set_backing_file(loop, file.get()); });
}

// The kernel resolves the source as a path to find the device, and shows the text as it was given.
// So a thread with a root and working directory of its own mounts, in which that very text is the
// path of the device. df(1), `mount -a` and systemd then see the store, as with the plain type.
bool with_loop_device(int loop, const std::string& source, const std::string& directory,
                      const std::function<bool(const char* target)>& mount) {
  struct stat status{};
  if (::fstat(loop, &status) != 0) return false;
  const os::FileDescriptor tree = make_tree_with_node(source, status.st_rdev);
  if (!tree) return false;
  bool mounted = false;
  auto thread = os::try_thread([&] {
    const char* const target = enter_tree(tree, source, directory);
    mounted = target != nullptr && mount(target);
  });
  if (thread) thread->join();
  return mounted;
}

os::FileDescriptor mount_nowhere(const std::string& source, const char* type, unsigned long flags,
                                 const std::string& options) {
  const os::FileDescriptor context(::fsopen(type, FSOPEN_CLOEXEC));
  if (!context || !set_parameter(context, "source", source)) return {};
  std::vector<MountOption> all = split_options(options);
  if (is_read_only(flags)) all.push_back({"ro"});
  if ((flags & MS_SYNCHRONOUS) != 0) all.push_back({"sync"});
  for (const MountOption& option : all) {
    if (!set_option(context, option)) return {};
  }
  if (!create_superblock(context)) return {};
  return os::FileDescriptor(::fsmount(context.get(), FSMOUNT_CLOEXEC, mount_attributes(flags)));
}

// Since Linux 5.15 a device that is in use names its file system (fuse_get_tree()).
os::FileDescriptor mount_again(int fuse_device, const std::string& selinux_options) {
  return mount_nowhere("none", "fuse", 0, absl::StrCat("fd=", fuse_device, selinux_options));
}

// The kernel finds the file system by its block device, but only with the same read-only flag.
os::FileDescriptor mount_again_on_loop_device(dev_t loop_device,
                                              const std::string& selinux_options) {
  const os::FileDescriptor tree = make_tree_with_node("loop", loop_device);
  const std::string source = absl::StrCat("/proc/thread-self/fd/", tree.get(), "/loop");
  os::FileDescriptor root = mount_nowhere(source, "fuseblk", 0, "rw" + selinux_options);
  return root ? std::move(root) : mount_nowhere(source, "fuseblk", 0, "ro" + selinux_options);
}

}  // namespace plumeria::fuse
