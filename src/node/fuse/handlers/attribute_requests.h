// Answers GETATTR, STATX and SETATTR. The kernel may ignore the attributes in a reply. So before a
// reply names a new size or new permissions, the kernel's inode is *corrected* to have them
// (docs/design/kernel.md, "Sizes" and "Permissions"). Other handlers use that correction too.
//
// A Turn is the passage of one request through the gate of its file (fuse/cache/request_gates.h).
// The methods that take one send no reply. Threads and ownership are as in handler.h.
#pragma once

#include <set>

#include "node/fuse/handlers/failed_writes.h"
#include "node/fuse/handlers/handler.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class AttributeRequests : public Handler {
 public:
  using Handler::Handler;
  // A file's attributes, with the pins that keep them valid.
  using Found = Result<fs::Covered<fs::Attributes>>;

  // `is_for_handle`: the kernel asks on behalf of an open file, as for a read or a seek. It will
  // not check permissions with the result.
  Task<void> getattr(Request request, bool is_for_handle);
  // Answers for an inode in .snapshots, which needs neither the gate nor a correction.
  Task<void> getattr_in_snapshots(Request request);
  Task<void> setattr(Request request, fuse_setattr_in in);
  // Answers a SETATTR with the file's present attributes, and changes nothing.
  Task<void> repeat_attributes(Request request);

  // Takes the request through its file's gate, and returns the file's attributes under a lock of at
  // least `mode`.
  Task<Found> get(Turn& turn, lock::Mode mode);
  // Like get(), but if the file's size would mislead a late reader
  // (KernelSizes::would_mislead_reader()), it waits for that reader and gets the attributes again.
  // While it waits it pins nothing, and the request is outside the gate.
  Task<Found> get_behind_readers(Turn& turn, lock::Mode mode);
  // Like get_behind_readers(), but it also corrects the kernel's size and permissions. The
  // correction can fail without an error being returned; KernelSizes and KernelPermissions tell
  // whether it has succeeded. For a READ it corrects only a size that is too large.
  Task<Found> get_corrected(Turn& turn);
  // Corrects an inode on behalf of a request that has no Turn and has nothing pinned. It ignores
  // errors, because the handler's next use of the file will meet them again.
  Task<void> correct(Request request, fs::InodeNumber inode);
  // Fails a request whose caller has the inode locked in the kernel. For Errc::stale it corrects
  // the inode first, because the kernel will restart the call and check the caller against that
  // inode.
  Task<void> refuse(Request request, fs::InodeNumber inode, Error error);
  // Waits until the other mounts have followed the change of size or owner that the request has
  // made. Returns false if there was nothing to wait for. Otherwise the request has left its gate,
  // unless it is a cached WRITE. Requires: nothing is pinned.
  Task<bool> wait_for_listeners(Turn& turn);
  // Whether a SETATTR of the file is waiting so. Its reply is going to have the present attributes.
  bool will_set_attributes(fs::InodeNumber inode) const { return announcing_.contains(inode); }
  // Corrects the size, if it may be outdated, before a handle or a file lock is granted. The kernel
  // uses its own size without a request: for the position after an append, RWF_APPEND, mappings and
  // sendfile(2).
  Task<void> revalidate_size(Request request);
  // Raises the kernel's size by what other mounts have appended. It is needed before the reply to
  // an operation after which the kernel zeroes its pages from the end that it knows.
  Task<void> catch_up(Turn& turn);
  // Records that a direct WRITE has failed. The kernel may try to undo it by a truncation to the
  // size that it knows, which must not remove what other mounts have appended.
  void direct_write_failed(const Request& request, const fuse_write_in& in);
  // To be called when a request arrives. Most show that the kernel will not undo a failed WRITE
  // of the same thread, so that record is dropped.
  void heard_from(const Request& request);

  // For a take-over. The only state is the records of direct_write_failed().
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  bool would_mislead_reader(const Found& found);
  Task<Found> wait_and_get_again(Turn& turn, lock::Mode mode, Found found);
  Task<Found> get_when_caught_up(Turn& turn);
  bool may_undo_write(const Request& request, const fuse_setattr_in& in);
  Task<Found> truncate(Turn& turn, Request request, fs::Changes changes, bool may_undo);
  Task<void> reply_to_setattr(Turn& turn, Request request, Found done, bool is_truncation);

  FailedWrites failed_writes_;
  std::multiset<fs::InodeNumber> announcing_;
};

}  // namespace plumeria::fuse
