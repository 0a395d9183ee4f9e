#include "fs/calls/open_files.h"

#include <fcntl.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/testing/fault.h"
#include "fs/data/ranges/ranged_files.h"

namespace plumeria::fs {
namespace {

using format::InodeView;

bool opens_for_writing(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }

}  // namespace

HandleId OpenFiles::add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags) {
  Handle handle;
  handle.id = HandleId{next_handle_++};
  handle.inode = inode;
  handle.generation = generation;
  handle.writable = opens_for_writing(flags);
  handle.mappable = (flags & O_ACCMODE) == O_RDWR;
  handle.writes_synchronously = handle.writable && (flags & O_DSYNC) != 0;
  FileState& file = core_.file(inode);
  file.generation = generation;
  if (const BlockRef block = core_.find_inode(inode); block && file.handles == 0) {
    file.loss_epoch = InodeView(block.bytes()).loss_epoch();
  }
  ++file.handles;
  if (handle.writable) ++file.writers;
  if (handle.mappable) ++file.mappers;
  if (handle.writes_synchronously) ++file.synchronous_writers;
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
  auto pin = co_await core_.clerk.acquire(inode_lock(inode), mode);
  if (!pin) co_return fail(std::move(pin).error());
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  auto block = co_await inodes_.load_named(inode);
  if (!block) co_return fail(std::move(block).error());
  CO_TRY_STATUS(core_.check_handles(*block));
  co_return add_handle(inode, InodeView(block->bytes()).generation(), flags);
}

Task<Status> OpenFiles::release(HandleId id) {
  const auto entry = handles_.find(id);
  if (entry == handles_.end()) co_return fail(Errc::bad_handle);
  const Handle handle = entry->second;
  handles_.erase(entry);
  FileState& file = core_.file(handle.inode);
  CHECK(file.handles > 0);
  if (handle.writable) --file.writers;
  if (handle.mappable) --file.mappers;
  if (handle.writes_synchronously) --file.synchronous_writers;
  if (--file.handles == 0) {
    file.lost = false;
    file.generation = 0;
    core_.forget_if_idle(handle.inode);
    core_.ranged_files->closed(handle.inode);
    orphans_.use_ended(handle.inode);
  }
  co_return Status();
}

bool OpenFiles::has_writer(InodeNumber inode) const {
  const auto entry = core_.files.find(inode);
  return entry != core_.files.end() && entry->second->writers > 0;
}

bool OpenFiles::may_be_mapped(InodeNumber inode) const {
  if (planted(Fault::fuse_pages_under_shared_with_writer)) return false;
  const auto entry = core_.files.find(inode);
  return entry != core_.files.end() && entry->second->mappers > 0;
}

std::vector<Handle> OpenFiles::handles() const {
  std::vector<Handle> all;
  for (const auto& [id, handle] : handles_) {
    const FileState& file = core_.file(handle.inode);
    all.push_back(handle);
    all.back().may_be_linked = file.may_be_linked;
    all.back().loss_epoch = file.loss_epoch;
  }
  return all;
}

void OpenFiles::adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses) {
  for (const Handle& handle : handles) {
    FileState& file = core_.file(handle.inode);
    ++file.handles;
    if (handle.writable) ++file.writers;
    if (handle.mappable) ++file.mappers;
    if (handle.writes_synchronously) ++file.synchronous_writers;
    file.generation = handle.generation;
    file.may_be_linked = handle.may_be_linked;
    file.loss_epoch = handle.loss_epoch;
    handles_.emplace(handle.id, handle);
    next_handle_ = std::max(next_handle_, raw(handle.id) + 1);
  }
  for (const Loss& loss : losses) lost_data_.note(loss);
}

}  // namespace plumeria::fs
