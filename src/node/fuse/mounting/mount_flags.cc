#include "node/fuse/mounting/mount_flags.h"

#include <absl/strings/str_cat.h>
#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>
#include <vector>

#include "node/fuse/mounting/mount_table.h"

namespace plumeria::fuse {
namespace {

struct Flag {
  std::string_view name;
  unsigned long set, clear;
  unsigned attribute = 0;
};
constexpr unsigned long atime_flags = MS_NOATIME | MS_RELATIME | MS_STRICTATIME;
constexpr Flag flags_by_name[] = {
    {"ro", MS_RDONLY, 0, MOUNT_ATTR_RDONLY},
    {"rw", 0, MS_RDONLY},
    {"nosuid", MS_NOSUID, 0, MOUNT_ATTR_NOSUID},
    {"suid", 0, MS_NOSUID},
    {"nodev", MS_NODEV, 0, MOUNT_ATTR_NODEV},
    {"dev", 0, MS_NODEV},
    {"noexec", MS_NOEXEC, 0, MOUNT_ATTR_NOEXEC},
    {"exec", 0, MS_NOEXEC},
    {"nosymfollow", MS_NOSYMFOLLOW, 0, MOUNT_ATTR_NOSYMFOLLOW},
    {"symfollow", 0, MS_NOSYMFOLLOW},
    {"sync", MS_SYNCHRONOUS, 0},
    {"async", 0, MS_SYNCHRONOUS},
    {"noatime", MS_NOATIME, atime_flags, MOUNT_ATTR_NOATIME},
    {"atime", 0, MS_NOATIME},
    {"relatime", MS_RELATIME, atime_flags},
    {"norelatime", 0, MS_RELATIME},
    {"strictatime", MS_STRICTATIME, atime_flags, MOUNT_ATTR_STRICTATIME},
    {"nostrictatime", 0, MS_STRICTATIME},
    {"nodiratime", MS_NODIRATIME, 0, MOUNT_ATTR_NODIRATIME},
    {"diratime", 0, MS_NODIRATIME},
};

}  // namespace

std::vector<MountOption> split_options(std::string_view list) {
  const auto take_until = [&list](const char* ends) {
    const std::string taken(list.substr(0, list.find_first_of(ends)));
    list.remove_prefix(taken.size());
    return taken;
  };
  std::vector<MountOption> options;
  while (!list.empty()) {
    MountOption option{.name = take_until("=,")};
    if (list.starts_with('=')) {
      const bool is_quoted = list.starts_with("=\"") && list.find('"', 2) != list.npos;
      list.remove_prefix(is_quoted ? 2 : 1);
      option.value = take_until(is_quoted ? "\"" : ",");
    }
    if (!list.empty()) list.remove_prefix(1);
    if (!option.name.empty() || option.value) options.push_back(std::move(option));
  }
  return options;
}

bool is_selinux_option(std::string_view name) {
  return name == "context" || name == "fscontext" || name == "defcontext" || name == "rootcontext";
}

void add_selinux_option(const std::string& name, const std::string& context, std::string& list) {
  if (::access("/sys/fs/selinux/enforce", F_OK) != 0) return;
  absl::StrAppend(&list, ",", name, "=\"", context, "\"");
}

bool apply_flag(std::string_view option, unsigned long& flags) {
  for (const Flag& flag : flags_by_name) {
    if (flag.name != option) continue;
    flags = (flags & ~flag.clear) | flag.set;
    return true;
  }
  return false;
}

void apply_flags(std::string_view list, unsigned long& flags) {
  for (const MountOption& option : split_options(list)) apply_flag(option.name, flags);
}

bool is_read_only(unsigned long flags) { return (flags & MS_RDONLY) != 0; }

bool is_strictatime(unsigned long flags) { return (flags & MS_STRICTATIME) != 0; }

bool has_flags(const std::string& options, unsigned long flags) {
  unsigned long present = 0;
  apply_flags(options, present);
  return (flags & ~(present | atime_flags | MS_NODIRATIME)) == 0;
}

unsigned mount_attributes(unsigned long flags) {
  unsigned attributes = 0;
  for (const Flag& flag : flags_by_name) {
    if ((flags & flag.set) != 0) attributes |= flag.attribute;
  }
  return attributes;
}

std::string fusermount_options(unsigned long flags) {
  constexpr unsigned long passed =
      MS_RDONLY | MS_NOEXEC | MS_NOSYMFOLLOW | MS_SYNCHRONOUS | MS_NOATIME;
  std::string options;
  for (const Flag& flag : flags_by_name) {
    if ((flags & flag.set & passed) == 0) continue;
    options.append(flag.name).push_back(',');
  }
  return options;
}

Status remount(const std::string& directory, std::string_view options, bool is_unchangeable) {
  const auto present = find_mount(directory);
  if (!present) {
    return fail_because(Errc::no_entry,
                        absl::StrCat(directory, ": no Plumeria file system is mounted here"));
  }
  unsigned long flags = 0;
  apply_flags(present->options, flags);
  apply_flags(options, flags);
  if ((flags & atime_flags) == 0) flags |= MS_RELATIME;  // Else the kernel would keep noatime.
  const std::vector<MountEntry> all = mounts_of(present->connection);
  // That flag is the superblock's, so another mount may rely on it.
  if (all.size() > 1 && present->options.ends_with(",sync")) flags |= MS_SYNCHRONOUS;
  if (!is_read_only(flags) && is_unchangeable) {
    return fail_because(Errc::read_only,
                        absl::StrCat(directory,
                                     ": a snapshot, a store that was read-only, or a "
                                     "mount with a read-only certificate stays as it is"));
  }
  // The superblock is shared, and stays writable for as long as another of its mounts is.
  const auto needs_writing = [&directory](const MountEntry& other) {
    return other.directory != directory && other.options.starts_with("rw");
  };
  if (is_read_only(flags) && std::ranges::any_of(all, needs_writing)) {
    flags |= MS_BIND;
  }
  if (::mount(nullptr, directory.c_str(), nullptr, MS_REMOUNT | flags, nullptr) == 0) return {};
  const int error = errno;
  if (error == EPERM) {
    return fail(Errc::not_permitted,
                absl::StrCat("remounting ", directory, " (it needs root; unmount it, and mount it ",
                             "again with the other options)"));
  }
  return fail_because(error == EBUSY ? Errc::busy : Errc::io,
                      absl::StrCat(directory, ": ", std::strerror(error),
                                   error == EBUSY ? " (files of it are open for writing)" : ""));
}

}  // namespace plumeria::fuse
