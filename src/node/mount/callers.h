// What a mount asks and tells the kernel layer about the processes behind its calls, so that a
// process hears when a change of its own was lost (docs/design/leases.md, "Who hears of a loss").
//
// Ownership  Outlives the mount that uses it.
// Threads    The executor's. No method waits, or calls the mount.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/operations.h"

namespace plumeria::mount {

class Callers {
 public:
  // The call that has this fs::Caller::request is about to be tried, perhaps again under a new
  // lease. Returns its author, or the error by which that is to hear of an earlier loss.
  virtual Result<fs::Author> begin_change(std::uint64_t request, fs::ChangeKind kind) = 0;
  // Who may have stored into a shared mapping of the file.
  virtual std::vector<fs::Author> mappers_of(fs::InodeNumber inode) const = 0;
  // Changes of these authors are lost, or may be.
  virtual void changes_lost(const std::vector<fs::Author>& authors) = 0;

 protected:
  ~Callers() = default;
};

}  // namespace plumeria::mount
