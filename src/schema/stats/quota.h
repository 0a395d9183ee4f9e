// The limits and the usage of one directory tree, as commands and monitors show them. Plain values.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>

namespace plumeria::stats {

struct Quota {
  struct Resource {
    std::uint64_t used = 0;
    std::optional<std::uint64_t> limit;

    // 0 without a limit, and above 1 if the limit was set below the usage.
    double fraction_used() const {
      if (!limit) return 0;
      return static_cast<double>(used) / std::max(static_cast<double>(*limit), 1.0);
    }
    friend bool operator==(const Resource&, const Resource&) = default;
  };

  std::uint64_t id = 0;
  std::uint64_t inode = 0;  // of the tree's top directory
  std::string path;         // of that directory, from the root of the store; to be shown escaped
  Resource bytes, inodes;
  bool is_unfinished = false;  // Not all files that were there before are counted yet.
  bool is_removed = false;     // The quota has ended, and it is its removal that is unfinished.

  double fraction_used() const { return std::max(bytes.fraction_used(), inodes.fraction_used()); }
  friend bool operator==(const Quota&, const Quota&) = default;
};

}  // namespace plumeria::stats
