// The options of mount(8) that are flags of mount(2), and `-o remount`, which changes them.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace plumeria::fuse {

// Applies an option such as "ro" to `flags`. Returns false if the option is no flag.
bool apply_flag(std::string_view option, unsigned long& flags);
bool is_read_only(unsigned long flags);
// Those flags that belong to a mount, and not to its file system, as fsmount(2) takes them.
unsigned mount_attributes(unsigned long flags);
// The options that make fusermount3 set these flags, each followed by a comma. It always adds
// nosuid and nodev, and of the flags on access times it knows only noatime.
std::string fusermount_options(unsigned long flags);

// Applies `options`, which are separated by commas, to the flags of the mount at `directory`.
// Errc::busy: it is to become read-only while files are open for writing. Errc::read_only: it is to
// become writable, but `is_unchangeable`. Errc::not_permitted: the caller is not root.
Status remount(const std::string& directory, std::string_view options, bool is_unchangeable);

}  // namespace plumeria::fuse
