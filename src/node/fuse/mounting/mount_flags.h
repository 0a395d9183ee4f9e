// The options of mount(8) that are for the kernel: their syntax, the flags of mount(2), the labels
// of SELinux, and `-o remount`, which changes the flags.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/result.h"

namespace plumeria::fuse {

struct MountOption {
  std::string name;
  std::optional<std::string> value;
};
// Splits NAME,NAME=VALUE,NAME="VALUE". Only a value in quotes can contain commas.
std::vector<MountOption> split_options(std::string_view list);

// Whether this is "context" or one of its relatives.
bool is_selinux_option(std::string_view name);
// Appends a comma and that option to `list`, but only if SELinux is enabled, as mount(8) does. The
// kernel would refuse it otherwise. Requires: `context` has no quote.
void add_selinux_option(const std::string& name, const std::string& context, std::string& list);

// Applies an option such as "ro" to `flags`. Returns false if the option is no flag.
bool apply_flag(std::string_view option, unsigned long& flags);
void apply_flags(std::string_view list, unsigned long& flags);  // skips other options
bool is_read_only(unsigned long flags);
bool is_strictatime(unsigned long flags);
// Whether a mount with these options has all of `flags`. The flags on access times are ignored.
bool has_flags(const std::string& options, unsigned long flags);
// Those flags that belong to a mount, and not to its file system, as fsmount(2) takes them.
unsigned mount_attributes(unsigned long flags);
// The options that make fusermount3 set these flags, each followed by a comma. It always adds
// nosuid and nodev, and of the flags on access times it knows only noatime. An older one refuses
// nosymfollow.
std::string fusermount_options(unsigned long flags);

// Applies `options`, which are separated by commas, to the flags of the mount at `directory`.
// `is_unchangeable` says that the mount must stay read-only, as that of a snapshot must.
// Errc::busy: it is to become read-only while files are open for writing. Errc::read_only: it is to
// become writable, but `is_unchangeable`. Errc::not_permitted: the caller is not root.
// Errc::no_entry: no Plumeria file system is mounted there.
Status remount(const std::string& directory, std::string_view options, bool is_unchangeable);

}  // namespace plumeria::fuse
