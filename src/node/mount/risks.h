// What a mount would lose if its daemon died now, and how its store is recognized afterwards
// (docs/design/survival.md). A take-over can carry this to a daemon of another version, so the
// fields must never change.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/values.h"
#include "schema/lock/store_history.h"

namespace plumeria::mount {

struct Risks {
  std::array<std::uint64_t, 2> uuid{};  // of the superblock
  std::uint64_t restore_version = 0;    // of disk::restore_register
  lock::StorePosition position;         // the newest that the mount has seen; zeros on a pool

  // These three are as the methods of fs::FileSystem return them.
  std::vector<fs::Loss> losses;
  std::vector<fs::Author> authors;
  std::optional<Errc> unsynced_loss;
  std::vector<std::string> lost_paths;  // as in MountStatus

  void fields(auto& wire) {
    wire(uuid[0], uuid[1], restore_version, position, losses, authors, unsynced_loss, lost_paths);
  }
};

}  // namespace plumeria::mount
