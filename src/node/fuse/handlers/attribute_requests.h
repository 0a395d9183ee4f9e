// GETATTR, STATX and SETATTR. The kernel is made to take a new size and new permissions before a
// reply names them (docs/design/kernel.md, "Sizes" and "Permissions").
#pragma once

#include <map>

#include "node/fuse/handlers/handler.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class AttributeRequests : public Handler {
 public:
  using Handler::Handler;
  using Found = Result<fs::Covered<fs::Attributes>>;

  // `is_for_handle`: a read or a seek asks, and no check of permissions follows.
  Task<void> getattr(Request request, bool is_for_handle);
  Task<void> getattr_in_snapshots(Request request);
  Task<void> setattr(Request request, fuse_setattr_in in);

  // The attributes of the turn's file, under a lock of at least `mode`.
  Task<Found> get(Turn& turn, lock::Mode mode);
  // The same, at a time when the kernel may be given their size. Until then it pins nothing, and
  // the request is outside the gate. See KernelSizes::would_mislead_reader().
  Task<Found> get_behind_readers(Turn& turn, lock::Mode mode);
  // The same, after the kernel was made to take their size and permissions. That can fail, which
  // KernelSizes and KernelPermissions tell. For a READ only a size that is too large is corrected.
  Task<Found> get_corrected(Turn& turn);
  // Corrects an inode for a request that has no Turn, and nothing pinned. The caller's next use of
  // the file reports any error.
  Task<void> correct(Request request, fs::InodeNumber inode);
  // Fails a request whose caller has the inode locked. After Errc::stale the kernel checks the
  // caller again, so it gets the true owner first.
  Task<void> refuse(Request request, fs::InodeNumber inode, Error error);
  // Before a file lock is granted: the kernel uses its own size for the position after an append,
  // for RWF_APPEND, mappings and sendfile(2).
  Task<void> revalidate_size(Request request);
  // After an operation for which the kernel zeroes pages from the end that it knows: lets it know
  // what other mounts have added.
  Task<void> catch_up(Turn& turn);
  // A direct WRITE has failed. The kernel may undo it by a truncation to the end that it knows.
  void direct_write_failed(const Request& request, const fuse_write_in& in);
  // For every request, when it arrives.
  void heard_from(const Request& request);

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  struct FailedWrite {
    std::uint64_t handle = 0;
    TimePoint when{};
  };

  bool would_mislead_reader(const Found& found);
  Task<Found> wait_and_get_again(Turn& turn, lock::Mode mode, Found found);
  bool undoes_failed_write(const Request& request, const fuse_setattr_in& in);
  Task<Found> truncate(Turn& turn, Request request, fs::Changes changes, bool undoes_write);

  std::map<std::uint32_t, FailedWrite> failed_writes_;  // by thread
};

}  // namespace plumeria::fuse
