#include "node/fuse/mounting/control_files.h"

#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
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

os::FileDescriptor open_fusectl() {
  constexpr long fusectl_magic = 0x65735543;
  os::FileDescriptor usual = open_directory(AT_FDCWD, "/sys/fs/fuse/connections");
  struct statfs status{};
  const bool is_usable = ::fstatfs(usual.get(), &status) == 0 && status.f_type == fusectl_magic &&
                         (status.f_flags & ST_RDONLY) == 0;
  return is_usable ? std::move(usual) : mount_fusectl();
}

// The marks are shared locks on single bytes of the file "waiting". Programs of different versions
// read them, so these offsets never change. They are arbitrary, and far from those of other uses.
constexpr off_t sleepers_byte = 0x706c756d00000000;
constexpr off_t first_attendance_byte = sleepers_byte + 1;  // The daemon's id is added to it.
constexpr off_t all_that_follow = 0;                        // as the length of a range

bool set_mark(const os::FileDescriptor& file, short type, off_t first, off_t length) {
  const struct flock range{.l_type = type, .l_whence = SEEK_SET, .l_start = first, .l_len = length};
  return ::fcntl(file.get(), F_OFD_SETLK, &range) == 0;
}

// Nothing if the kernel does not tell.
std::optional<bool> has_mark(const os::FileDescriptor& file, off_t first, off_t length) {
  struct flock range{.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = first, .l_len = length};
  if (::fcntl(file.get(), F_OFD_GETLK, &range) != 0) return std::nullopt;
  return range.l_type != F_UNLCK;
}

}  // namespace

ControlFiles::ControlFiles(std::uint32_t connection)
    : ControlFiles(open_directory(open_fusectl().get(), absl::StrCat(connection))) {}

ControlFiles::ControlFiles(os::FileDescriptor directory)
    : directory_(std::move(directory)),
      attendance_mark_(open("waiting", O_RDONLY)),
      sleepers_mark_(open("waiting", O_RDONLY)) {}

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

// The attendance mark is set first, and leave() removes it last. So a living process never has the
// sleepers' mark alone, which would make its connection look abandoned.
void ControlFiles::attend(std::uint32_t daemon_id) {
  if (!set_mark(attendance_mark_, F_RDLCK, first_attendance_byte + daemon_id, 1)) return;
  set_mark(sleepers_mark_, F_RDLCK, sleepers_byte, 1);
}

void ControlFiles::announce() { set_mark(attendance_mark_, F_RDLCK, first_attendance_byte, 1); }

void ControlFiles::leave() {
  set_mark(sleepers_mark_, F_UNLCK, 0, all_that_follow);
  set_mark(attendance_mark_, F_UNLCK, 0, all_that_follow);
}

void ControlFiles::for_each(const std::function<void(const ControlFiles&)>& visit) {
  const os::FileDescriptor root = open_fusectl();
  DIR* const listing = ::fdopendir(::openat(root.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (listing == nullptr) return;
  while (const dirent* entry = ::readdir(listing)) {
    if (entry->d_name[0] != '.') visit(ControlFiles(open_directory(root.get(), entry->d_name)));
  }
  ::closedir(listing);
}

// The two marks cannot be tested atomically, so the sleepers' mark is tested both before and after
// the attendance mark. The first test excludes a process that is just beginning to attend. The
// second excludes one that is just leaving, to a successor of a version that sets no marks.
void abort_abandoned_connections() {
  ControlFiles::for_each([](const ControlFiles& control) {
    const os::FileDescriptor& file = control.attendance_mark_;
    const auto has_sleepers = [&file] { return has_mark(file, sleepers_byte, 1).value_or(false); };
    if (!has_sleepers()) return;
    if (has_mark(file, first_attendance_byte, all_that_follow).value_or(true)) return;
    if (has_sleepers()) (void)control.abort();
  });
}

bool has_watchdog(std::uint32_t daemon_id) {
  bool is_found = false;
  ControlFiles::for_each([&](const ControlFiles& control) {
    const off_t byte = first_attendance_byte + daemon_id;
    is_found = is_found || has_mark(control.attendance_mark_, byte, 1).value_or(false);
  });
  return is_found;
}

}  // namespace plumeria::fuse
