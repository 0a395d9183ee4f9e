#include "fuse/mounting/control_files.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <string>

namespace plumeria::fuse {
namespace {

os::FileDescriptor open_directory(int parent, const std::string& path) {
  return os::FileDescriptor(::openat(parent, path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
}

os::FileDescriptor mount_fusectl() {
  const os::FileDescriptor context(::fsopen("fusectl", FSOPEN_CLOEXEC));
  if (!context || ::fsconfig(context.get(), FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) != 0) {
    return {};
  }
  return os::FileDescriptor(::fsmount(context.get(), FSMOUNT_CLOEXEC, 0));
}

}  // namespace

ControlFiles::ControlFiles(std::uint32_t connection)
    : directory_(open_directory(AT_FDCWD, absl::StrCat("/sys/fs/fuse/connections/", connection))) {
  if (open("abort", O_WRONLY)) return;
  directory_ = open_directory(mount_fusectl().get(), absl::StrCat(connection));
}

os::FileDescriptor ControlFiles::open(const char* name, int flags) const {
  return os::FileDescriptor(::openat(directory_.get(), name, flags | O_CLOEXEC));
}

Status ControlFiles::abort() const {
  const os::FileDescriptor file = open("abort", O_WRONLY);
  if (file && ::write(file.get(), "1", 1) == 1) return {};
  const char* const why =
      directory_ ? std::strerror(errno) : "fusectl is not mounted at /sys/fs/fuse/connections";
  return fail_because(Errc::io, absl::StrCat("cannot abort the FUSE connection: ", why));
}

std::optional<std::uint64_t> ControlFiles::unanswered() const {
  const os::FileDescriptor file = open("waiting", O_RDONLY);
  std::array<char, 32> text{};
  if (!file || ::read(file.get(), text.data(), text.size() - 1) <= 0) return std::nullopt;
  return std::strtoull(text.data(), nullptr, 10);
}

}  // namespace plumeria::fuse
