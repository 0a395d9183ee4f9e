// The pages that mappings have made dirty, on their way into the file system.
//
// The kernel does not forget a page before its WRITE is answered, and a write may wait for a disk
// that is out of reach, or for somebody who does. So while the lease runs out such a write is
// answered without waiting for its end. It is *late* then: whatever could tell that it has not
// happened yet has to wait for it (docs/kernel.md, "Leases"). The kernel's limit of dirty pages
// bounds the memory of late writes.
//
// Threads: the executor's.
#pragma once

#include <absl/functional/any_invocable.h>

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
      : late_end_(std::move(late_end)), changed_(executor) {}

  // As Operations::write_mapped(). The file system has to live until drained().
  Task<Result<fs::WriteReply>> write(fs::FileSystem* file_system, fs::InodeNumber inode,
                                     std::uint64_t offset, SharedBytes data, fs::Access access);
  // While this is set no write() waits, also none that has begun.
  void set_hurried(bool is_hurried);

  bool any_late() const { return !late_.empty(); }
  // For the writes that are late now: of one file, or of all.
  Task<void> wait_for_late(std::optional<fs::InodeNumber> inode);
  // Until no write is under way.
  Task<void> drained();

 private:
  struct Write;
  Task<void> carry_out(std::shared_ptr<Write> write, fs::Access access);
  Task<void> wait_for_late_before(std::uint64_t number, std::optional<fs::InodeNumber> inode);

  LateEnd late_end_;
  std::set<std::pair<fs::InodeNumber, std::uint64_t>> late_;  // with their numbers
  std::uint64_t next_number_ = 0;
  bool is_hurried_ = false;
  Event changed_;
  TaskScope tasks_;
};

}  // namespace plumeria::mount
