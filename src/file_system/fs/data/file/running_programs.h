// Keeps a file from being run on one mount and written on another (docs/design/namespace.md,
// "Running programs"). Within one mount the kernel does that itself.
//
// Invariant  A mount that runs a file has its lock or its runner lock. One that has an executable
//            file open for writing has its exclusive lock or its writer lock. HeldInodes takes
//            those *use locks*. Only a lost lease interrupts that.
// Ownership  Borrows everything in RunningProgramsUses.
// Threads    The executor's.
// Errors     Errc::text_busy, and those of the clerk.
#pragma once

#include <memory>
#include <type_traits>
#include <utility>

#include "file_system/fs/data/file/inodes.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct RunningProgramsUses {
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  const Lease& lease_;
  const FileTable& files_;
  Inodes& inodes_;
};

inline bool is_executable(const BlockRef& inode) {
  return (InodeView(inode.bytes()).mode() & 0111) != 0;
}

class RunningPrograms : private RunningProgramsUses {
 public:
  enum class Use : std::uint8_t { run, write };

  explicit RunningPrograms(RunningProgramsUses uses);
  ~RunningPrograms();
  RunningPrograms(const RunningPrograms&) = delete;
  RunningPrograms& operator=(const RunningPrograms&) = delete;

  // Fails if another mount may be in the way of this use, which only ask() can decide. Requires:
  // the inode's lock is pinned, exclusively to write, until the use has its handle or has ended.
  Status check(const BlockRef& inode, Use use) const;
  // Fails if another mount is in the way. Otherwise check() succeeds from now on, unless the
  // inode's lock has been away. Requires: no pins.
  Task<Status> ask(InodeNumber inode, Use use);
  // Repeats an attempt that calls check(), until that passes or ask() fails.
  template <class Attempt>
  std::invoke_result_t<Attempt> admit(InodeNumber inode, Use use, Attempt attempt) {
    for (;;) {
      auto result = co_await attempt();
      if (result || result.error().code != Errc::text_busy) co_return std::move(result);
      CO_TRY_STATUS(co_await ask(inode, use));
    }
  }
  // Whether the grant of the inode's lock has said that another mount has it open for writing.
  bool has_other_writers(InodeNumber inode) const;

  bool needs(LockName use_lock) const;
  void release_unless_needed(InodeNumber inode);

 private:
  void answer(LockName use_lock, std::uint64_t generation, Callback claim);

  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::fs
