// Writes of pages that mappings have dirtied, on their way into the file system.
//
// The kernel does not invalidate a page before its WRITE is answered, and a write may wait for a
// disk that is unreachable, or for another operation that does. So while the lease is running out,
// such a write is answered at once and carried out afterwards. It is then called *late*, and every
// operation that could notice that it has not happened yet waits for it (docs/design/kernel.md,
// "Leases"). The kernel's limit on dirty pages bounds the memory of late writes. Refusing them
// instead would lose data at each restart of a server, which a mount cannot tell from being cut
// off.
//
// The kernel also does not send such a page while a truncation of its file is unanswered. A
// truncation becomes late in the same way, but only if it holds up the file's pages. Otherwise it
// waits, because it can then be retried if the lease is lost. One that holds up pages while a
// quota could still refuse it fails with Errc::io.
//
// Invariant  Every late change is still in progress. A change begins only after the earlier late
//            changes of its file have ended.
// Ownership  Borrows the executor, and each file system until drained() has returned.
// Threads    The executor's.
// Errors     A late change that fails is logged and reported to `LateEnd` as lost.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "file_system/fs/file_system.h"
#include "runtime/base/coro/async.h"

namespace plumeria::mount {

class MappedWrites {
 public:
  // Called when a late write or truncation has ended.
  using LateEnd = absl::AnyInvocable<void(fs::InodeNumber, bool is_lost)>;
  MappedWrites(Executor& executor, LateEnd late_end)
      : executor_(executor), late_end_(std::move(late_end)) {}

  // As Operations::write_mapped(). The file system has to live until drained().
  Task<Result<fs::WriteReply>> write(fs::FileSystem* file_system, fs::InodeNumber inode,
                                     std::uint64_t offset, SharedBytes data, fs::Access access);
  // As Operations::setattr(). Requires: `changes` sets the size.
  Task<Result<fs::Covered<fs::Attributes>>> truncate(fs::FileSystem* file_system,
                                                     fs::InodeNumber inode, fs::Changes changes,
                                                     fs::Caller caller, fs::Access access);
  // While this is set, no write() waits, not even one that has already begun.
  void set_nonblocking(bool is_nonblocking);
  // Until the next set_nonblocking(), truncate() of this file does not wait either. Has no effect
  // unless writes are nonblocking.
  void hurry_truncations(fs::InodeNumber inode);

  bool any_late() const { return !late_.empty(); }
  // Waits for the changes that are late now, of one file or of all.
  Task<void> wait_for_late(std::optional<fs::InodeNumber> inode);
  // Waits until no change is in progress.
  Task<void> drained();

 private:
  template <class Reply>
  struct Change;
  using Key = std::pair<fs::InodeNumber, std::uint64_t>;  // Changes are numbered as they come.

  template <class Reply, class Call>
  std::shared_ptr<Change<Reply>> begin(fs::FileSystem* file_system, fs::InodeNumber inode,
                                       fs::Access access, Call call);
  template <class Reply>
  Task<void> carry_out(std::shared_ptr<Change<Reply>> change, fs::Access access);
  // A late change older than `number`: the newest one of `inode`, or any one if no inode is given.
  std::optional<Key> late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode) const;
  Task<void> wait_for_late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode);

  Executor& executor_;
  LateEnd late_end_;
  // Each change has its own event, notified when it ends or is nonblocking, because there may be
  // 100,000 of them.
  std::map<Key, Event*> under_way_;
  std::set<Key> late_;
  std::map<fs::InodeNumber, std::uint64_t> anticipated_;  // the last late truncation of a file
  std::uint64_t next_number_ = 0;
  bool is_nonblocking_ = false;
  std::set<fs::InodeNumber> held_up_;  // see hurry_truncations()
  TaskScope tasks_;
};

}  // namespace plumeria::mount
