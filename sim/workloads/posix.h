// Numbers of POSIX and Linux that models and workloads share.
#pragma once

#include <cstdint>

namespace plumeria::sim {

// Of st_mode.
constexpr std::uint32_t type_mask = 0170000, type_directory = 0040000, type_regular = 0100000,
                        type_symlink = 0120000, type_character = 0020000;
// Flags of renameat2(2).
constexpr std::uint32_t rename_no_replace = 1, rename_exchange = 2, rename_whiteout = 4;

}  // namespace plumeria::sim
