// Requests of the kernel for attributes, handles and data, which wait for their turn while a lock
// goes (PageGate), and tell sizes that the kernel believes (docs/kernel.md, "Sizes").
//
// Threads     The executor's. Ownership: borrows all that it is made with.
#pragma once

#include <map>
#include <set>

#include "base/task.h"
#include "fuse/encode.h"
#include "fuse/lock_requests.h"
#include "fuse/replies.h"

namespace plumeria::fuse {

// Of a request that touches no pages.
inline DataRequest for_attributes(const Request& request, bool waits = false) {
  return {request.unique, DataKind::attributes, {0, 0}, waits};
}

class DataRequests {
 public:
  DataRequests(os::RealExecutor& executor, fs::Operations& operations, KernelCache& cache,
               Replies& replies, LockRequests& locks);

  // Whether the kernel maps files that it reads directly (FUSE_DIRECT_IO_ALLOW_MMAP).
  void set_direct_may_map(bool may) { direct_may_map_ = may; }
  // Whether it keeps the file locks of this mount itself.
  void set_kernel_keeps_locks(bool keeps) { kernel_keeps_locks_ = keeps; }

  Task<void> getattr(Request request);
  Task<void> setattr(Request request, fuse_setattr_in in);
  Task<void> open_file(Request request, std::uint32_t flags);
  Task<void> flush(Request request, fuse_flush_in in);
  Task<void> release(Request request, fuse_release_in in);
  Task<void> read(Request request, fuse_read_in in);
  Task<void> write(Request request, fuse_write_in in, SharedBytes data);
  Task<void> fallocate(Request request, fuse_fallocate_in in);
  Task<void> seek(Request request, fuse_lseek_in in);
  Task<void> fsync(Request request, bool data_only);
  Task<void> statfs(Request request);

  // Before a reply tells the kernel where the file ends: it is to believe that. True: it does, or
  // the file is gone. To be tried size_attempts times at most.
  static constexpr std::uint32_t size_attempts = 3;
  static bool is_last(std::uint32_t attempt) { return attempt + 1 >= size_attempts; }
  Task<bool> make_sure_of_size(fs::InodeNumber inode, fs::Access access);
  // Before a reply after which a write(2) begins unannounced: has the lock exclusively, and the
  // kernel know the size. From then on the lock waits for that write(2).
  Task<void> let_writers_in(Request request);
  // Answers a request for which the kernel keeps writers out, and which takes no turn.
  Task<void> while_writers_wait(Request request, Task<Status> operation);

  // What `look` says of a thread that has sent a request, as soon as it sleeps.
  Task<bool> caller_is(std::function<std::optional<bool>(std::uint32_t)> look,
                       std::uint32_t thread);

  // Of a handle, by the flags of open(2): the FOPEN_* flags for a reply.
  std::uint32_t open_flags_for(std::uint32_t flags) const;

  // For a request that changes the kernel's cache by its reply alone: `call(access)` makes a Task
  // of its operation, and is made again when its turn comes again because the lock went. The reply
  // is to be sent next.
  template <class R, class Call>
  Task<R> in_turn(fs::InodeNumber inode, DataRequest data, Call call) {
    for (;;) {
      const fs::Access access = co_await admitted(inode, data);
      R done = co_await call(access);
      cache_.executed(inode, access);
      if (!done) {
        const bool repeat = co_await to_be_repeated(inode, data, access, done.error().code);
        if (repeat) continue;
      }
      cache_.replying(inode, data, access);
      co_return done;
    }
  }

 private:
  // The attributes for a request that was admitted; with a normal access, under a lock of `mode`.
  Task<Result<fs::Covered<fs::Attributes>>> attributes(fs::InodeNumber inode, fs::Access access,
                                                       lock::Mode mode);
  // Such as a reply to SETATTR may tell without the kernel clearing anything of the file.
  Task<Result<fs::Covered<fs::Attributes>>> attributes_to_take(fs::InodeNumber inode,
                                                               fs::Access access);
  // GETATTR and SETATTR of our own threads.
  Task<void> tell_size(Request request);
  Task<void> pass_barrier(Request request);
  // Right after an operation on the file: the kernel learns what others have made it longer by.
  Task<void> catch_up(fs::InodeNumber inode);
  SharedBytes with_settling_write(fs::InodeNumber inode, std::uint64_t offset, SharedBytes bytes);
  // Waits until a data request may run; tells how.
  Task<fs::Access> admitted(fs::InodeNumber inode, DataRequest data);
  // Whether the request is to be admitted again, because it did nothing.
  Task<bool> to_be_repeated(fs::InodeNumber inode, DataRequest data, fs::Access access, Errc code);
  // Of a READ to make sure of the size.
  struct SizeAttempts {
    TimePoint began, ran;          // `ran`: when what is in the way was last seen to run
    std::uint32_t times, in_vain;  // `in_vain`: though nobody was in the way
  };
  bool reaches_behind_end(fs::InodeNumber inode, std::uint64_t end) const;
  void count_attempt(fs::InodeNumber inode, SizeAttempts& attempts) const;
  bool may_try_again(fs::InodeNumber inode, const SizeAttempts& attempts) const;
  Task<void> back_off(std::uint32_t times);
  bool may_have_lost_track_of_size(fs::InodeNumber inode);
  Task<Result<fs::WriteReply>> write_once(Request request, fuse_write_in in, SharedBytes bytes,
                                          fs::Access access);
  Task<void> flush_before_append(fs::InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                 fs::Access access);
  void reply_attributes(const Request& request, const fs::Attributes& attributes, bool valid);
  void reply_attributes(const Request& request, const DataRequest& data, fs::Access access,
                        const Result<fs::Covered<fs::Attributes>>& found);

  os::RealExecutor& executor_;
  fs::Operations& operations_;
  KernelCache& cache_;
  Replies& replies_;
  LockRequests& locks_;
  bool direct_may_map_ = false, kernel_keeps_locks_ = false;
  fs::Attributes root_;                            // as the kernel was told last
  std::set<std::uint64_t> failed_direct_handles_;  // of which a direct WRITE has failed
  // WRITEs and holes that are done, or being done, and that the kernel's pages may lack: by inode
  // and request.
  struct Settling {
    Range range;
    SharedBytes bytes;  // empty: zeros
  };
  std::map<std::pair<fs::InodeNumber, std::uint64_t>, Settling> settling_writes_;
};

}  // namespace plumeria::fuse
