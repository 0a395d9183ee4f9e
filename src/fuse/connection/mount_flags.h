// The options of mount(8) that the kernel itself looks after, and `-o remount`, which changes them.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace plumeria::fuse {

// Flags of mount(2) after one more option; false: it is none of these.
bool apply_flag(std::string_view option, unsigned long& flags);
bool is_read_only(unsigned long flags);

// Gives the mount at this path other flags: `options`, separated by commas, on top of those that it
// has. Errc::busy: files are open for writing, and it is to become read-only; read_only: it
// `is_unchangeable`, and is to become writable.
Status remount(const std::string& directory, std::string_view options, bool is_unchangeable);

}  // namespace plumeria::fuse
