#include "file_system/fs/calls/open_files.h"

#include <fcntl.h>

#include <algorithm>
#include <utility>

#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

bool opens_for_writing(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }

}  // namespace

HandleId OpenFiles::add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags,
                               bool may_be_linked) {
  Handle handle;
  handle.id = HandleId{next_handle_++};
  handle.inode = inode;
  handle.generation = generation;
  handle.writable = opens_for_writing(flags);
  handle.mappable = (flags & O_ACCMODE) == O_RDWR;
  handle.writes_synchronously = handle.writable && (flags & O_DSYNC) != 0;
  handle.may_be_linked = may_be_linked;
  const FileRef file = files_.get(inode);
  const BlockRef block = inodes_.find(inode);
  handle.loss_epoch = block ? InodeView(block.bytes()).loss_epoch() : file->handles().loss_epoch;
  file->open(handle);
  handles_.emplace(handle.id, handle);
  return handle.id;
}

Task<Result<HandleId>> OpenFiles::open(InodeNumber inode, std::uint32_t flags) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  // With a writer here, pages may be cached only under the exclusive lock. So it is taken before
  // the first store into a mapping can happen.
  const bool exclusive =
      opens_for_writing(flags) && !planted(Fault::fuse_pages_under_shared_with_writer);
  const Mode mode = exclusive ? Mode::exclusive : Mode::shared;
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), mode));
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY_STATUS(files_.check_handles(block));
  co_return add_handle(inode, InodeView(block.bytes()).generation(), flags);
}

Task<Status> OpenFiles::release(HandleId id) {
  const auto entry = handles_.find(id);
  if (entry == handles_.end()) co_return fail(Errc::bad_handle);
  const Handle handle = entry->second;
  handles_.erase(entry);
  const bool was_last = files_.get(handle.inode)->close(handle);
  if (was_last) {
    ranged_files_.closed(handle.inode);
    orphans_.use_ended(handle.inode);
  }
  co_return Status();
}

bool OpenFiles::may_be_mapped(InodeNumber inode) const {
  if (planted(Fault::fuse_pages_under_shared_with_writer)) return false;
  return files_[inode].handles().mappers > 0;
}

std::vector<Handle> OpenFiles::handles() const {
  std::vector<Handle> all;
  for (const auto& [id, handle] : handles_) {
    const File& file = files_[handle.inode];
    all.push_back(handle);
    all.back().may_be_linked = file.handles().may_be_linked;
    all.back().loss_epoch = file.handles().loss_epoch;
  }
  return all;
}

void OpenFiles::adopt(const std::vector<Handle>& handles) {
  for (const Handle& handle : handles) {
    files_.get(handle.inode)->open(handle);
    handles_.emplace(handle.id, handle);
    next_handle_ = std::max(next_handle_, raw(handle.id) + 1);
  }
}

}  // namespace plumeria::fs
