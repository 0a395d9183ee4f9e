// The pages that mappings have made dirty, on their way into the file system.
//
// The kernel does not forget a page before its WRITE is answered, and a write may wait for a disk
// that is out of reach, or for somebody who does. So while the lease runs out such a write is
// answered without waiting for its end. It is *late* then: whatever could tell that it has not
// happened yet has to wait for it (docs/kernel.md, "Leases"). The kernel's limit of dirty pages
// bounds the memory of late writes.
//
// Nor does the kernel send such a page while a truncation of its file is not answered. That becomes
// late in the same way, but only if the file's pages are held up: else it had better wait, and be
// repeated if the lease is lost.
//
// Threads: the executor's.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "base/async.h"
#include "fs/file_system.h"

namespace plumeria::mount {

class MappedWrites {
 public:
  // Is told the end of each late write.
  using LateEnd = absl::AnyInvocable<void(fs::InodeNumber, bool is_lost)>;
  MappedWrites(Executor& executor, LateEnd late_end)
      : executor_(executor), late_end_(std::move(late_end)) {}

  // As Operations::write_mapped(). The file system has to live until drained().
  Task<Result<fs::WriteReply>> write(fs::FileSystem* file_system, fs::InodeNumber inode,
                                     std::uint64_t offset, SharedBytes data, fs::Access access);
  // As Operations::setattr() of a size.
  Task<Result<fs::Covered<fs::Attributes>>> truncate(fs::FileSystem* file_system,
                                                     fs::InodeNumber inode, fs::Changes changes,
                                                     fs::Caller caller, fs::Access access);
  // While this is set no write() waits, also none that has begun.
  void set_hurried(bool is_hurried);
  // From now until then, the same for truncate() of this file.
  void hurry_truncations(fs::InodeNumber inode);

  bool any_late() const { return !late_.empty(); }
  // For the writes that are late now: of one file, or of all.
  Task<void> wait_for_late(std::optional<fs::InodeNumber> inode);
  // Until no write is under way.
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
  // One of those that came before `number`, of one file the last.
  std::optional<Key> late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode) const;
  Task<void> wait_for_late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode);

  Executor& executor_;
  LateEnd late_end_;
  // Each has an event of its own, for its end or a new hurry: there may be 100,000 of them.
  std::map<Key, Event*> under_way_;
  std::set<Key> late_;
  std::map<fs::InodeNumber, std::uint64_t> promises_;  // the last late truncation of a file
  std::uint64_t next_number_ = 0;
  bool is_hurried_ = false;
  std::set<fs::InodeNumber> held_up_;  // see hurry_truncations()
  TaskScope tasks_;
};

}  // namespace plumeria::mount
