// The requests for handles and for the data of files (docs/design/kernel.md, "Direct handles" and
// "Revoking pages").
#pragma once

#include <map>

#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/handlers/handler.h"
#include "node/fuse/handlers/lock_requests.h"

namespace plumeria::fuse {

class DataRequests : public Handler {
 public:
  DataRequests(CacheParts& cache, AttributeRequests& attributes, LockRequests& locks,
               const mount::LockHolders& holders)
      : Handler(cache), attributes_(attributes), locks_(locks), holders_(holders) {}

  Task<void> open(Request request, std::uint32_t flags);
  Task<void> flush(Request request, fuse_flush_in in);
  Task<void> release(Request request, fuse_release_in in);
  Task<void> read(Request request, fuse_read_in in);
  Task<void> write(Request request, fuse_write_in in, SharedBytes bytes);
  Task<void> fallocate(Request request, fuse_fallocate_in in);
  Task<void> seek(Request request, fuse_lseek_in in);
  Task<void> fsync(Request request, fuse_fsync_in in);

 private:
  // Turns the result of a call into an error if its handle has lost a lock. That is checked after
  // the call, which may have waited while the lock was lost.
  template <class R>
  R unless_lost(const Request& request, std::uint64_t handle, R result) const {
    TRY_STATUS(holders_.check(request.inode, fs::HandleId{handle}));
    return result;
  }
  Task<bool> reads_directly(fs::InodeNumber inode, std::uint32_t flags);
  Task<void> read_directly(Request request, fuse_read_in in);
  Task<void> follow_growth(Request request);
  Task<void> read_pages(Request request, fuse_read_in in);
  std::uint64_t end_of_earlier_writes(fs::InodeNumber inode, const fuse_write_in& in);
  void fail_write(const Request& request, const fuse_write_in& in, int error);
  Task<void> append(Request request, fuse_write_in in, SharedBytes bytes);
  Task<void> write_now(Request request, fuse_write_in in, SharedBytes bytes);
  Task<void> write_spilled(Request request, fuse_write_in in);
  Task<void> write_pages_back(Request request, fuse_write_in in, SharedBytes bytes);
  Task<void> write_for_caller(Request request, fuse_write_in in, SharedBytes bytes,
                              HeldData::Share held);
  Task<void> wait_for_late_readers(Turn& turn, std::uint64_t size);
  Task<Result<fs::WriteReply>> write_in_place(Turn& turn, const Request& request, fuse_write_in& in,
                                              SharedBytes bytes);
  Task<Result<fs::WriteReply>> write_unless_torn(const Request& request, const fuse_write_in& in,
                                                 SharedBytes bytes, fs::Access access,
                                                 std::uint64_t required_end);
  Task<Result<fs::WriteReply>> write_once(const Request& request, const fuse_write_in& in,
                                          SharedBytes bytes, fs::Access access);
  Task<Status> fallocate_once(const Request& request, const fuse_fallocate_in& in,
                              fs::Access access);
  Task<void> before_overshoot(Turn& turn);
  Task<void> flush_before_append(Turn& turn);

  AttributeRequests& attributes_;
  LockRequests& locks_;
  const mount::LockHolders& holders_;
  std::map<fs::InodeNumber, Mutex> appends_;  // of the files that have direct appends under way
};

}  // namespace plumeria::fuse
