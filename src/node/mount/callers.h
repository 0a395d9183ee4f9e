// The interface through which a mount learns which process is behind a call, and reports whose
// changes it has lost. The kernel layer implements it (fuse/losses/loss_reporter.h). Its purpose is
// that a process gets an error when one of its own changes was lost, even if it has closed that
// file (docs/design/leases.md, "Who hears of a loss").
//
// The mount calls begin_change() before each call that changes something, and remembers the author
// until the change is durable. If the change is lost before that, the mount passes the author to
// changes_lost(). From then on begin_change() fails for its session, until it is acknowledged.
//
// Ownership  The object outlives the mount that uses it.
// Threads    The executor's. Only next_answer() may wait, and none may call back into the mount.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/operations.h"

namespace plumeria::mount {

class Callers {
 public:
  // Called before each attempt of a call that changes something, so also when the call is repeated
  // under a new lease. `request` is the call's fs::Caller::request. Returns the call's author.
  // Returns an error instead if a loss has stopped its session, and the call then fails.
  virtual Result<fs::Author> begin_change(std::uint64_t request, fs::ChangeKind kind) = 0;
  // The author of a call that begin_change() has let pass. Empty for request 0.
  virtual fs::Author author_of(std::uint64_t request) = 0;
  // Returns the processes that may have written to the file through a shared mapping. The kernel
  // writes such pages back without naming a caller, so all these processes count as their authors.
  virtual std::vector<fs::Author> mappers_of(fs::InodeNumber inode) const = 0;
  // Reports that changes of these authors are lost, or may be lost.
  virtual void changes_lost(const std::vector<fs::Author>& authors) = 0;
  // Whether the author shares a lost file lock, although LockHolders::has_lost() does not know it.
  // Nothing if that has to be found out first; ask again after next_answer().
  virtual std::optional<bool> shares_lost_lock(const fs::Author&) { return false; }
  virtual Task<void> next_answer() { co_return; }

 protected:
  ~Callers() = default;
};

}  // namespace plumeria::mount
