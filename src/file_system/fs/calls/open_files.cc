#include "file_system/fs/calls/open_files.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>

#include <algorithm>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

bool opens_for_writing(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }

std::optional<RunningPrograms::Use> use_of(std::uint32_t flags) {
  if (opens_for_writing(flags)) return RunningPrograms::Use::write;
  if ((flags & open_for_execution) != 0) return RunningPrograms::Use::run;
  return {};
}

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
  handle.runs = use_of(flags) == RunningPrograms::Use::run;
  const FileRef file = files_.get(inode);
  const BlockRef block = inodes_.find(inode);
  handle.loss_epoch = block ? InodeView(block.bytes()).loss_epoch() : file->handles().loss_epoch;
  file->open(handle);
  if (block) file->saw_atime_sets(InodeView(block.bytes()).atime_sets());
  handles_.emplace(handle.id, handle);
  return handle.id;
}

Task<Result<HandleId>> OpenFiles::open(InodeNumber inode, std::uint32_t flags) {
  const auto attempt = [=, this] { return try_open(inode, flags); };
  const std::optional<RunningPrograms::Use> use = use_of(flags);
  return use ? programs_.admit(inode, *use, attempt) : attempt();
}

Task<Result<HandleId>> OpenFiles::try_open(InodeNumber inode, std::uint32_t flags) {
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
  const std::optional<RunningPrograms::Use> use = use_of(flags);
  if (use) CO_TRY_STATUS(programs_.check(block, *use));
  if (use == RunningPrograms::Use::run) CO_TRY_STATUS(check_program(block));
  co_return add_handle(inode, InodeView(block.bytes()).generation(), flags);
}

Task<Status> OpenFiles::check_program(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  CO_TRY_STATUS(files_.check_handles(block));
  co_return files_[inode].handles().runners > 0 ? check_program(block) : Status();
}

// Under one lease only utimensat(2) can change the version, which does no harm.
Status OpenFiles::check_program(const BlockRef& block) {
  const Attributes file = files_.view(block.bytes()).attributes();
  const ProgramVersion version{file.mtime, file.size};
  const Program known = std::exchange(running_[file.inode], {version});
  if (known.is_of_earlier_lease &&
      (known.version != version || programs_.has_other_writers(file.inode))) {
    log_warning(absl::StrCat(
        "inode ", raw(file.inode),
        " runs here, and another mount may have written to it while this one had no lease"));
    files_.get(file.inode)->lose();
  }
  return lost_data_.check_lost(file.inode);
}

// The exclusive lock also ends the grants that other mounts got while there was no writer lock.
Task<void> OpenFiles::readmit_writers() {
  const auto is_written = [](const File& file) {
    return file.handles().writers > 0 && !file.is_lost();
  };
  if (clerk_.held(presence_lock) == Mode::exclusive) co_return;
  for (const InodeNumber inode : files_.select(is_written)) {
    if (lease_.is_stopping()) break;
    {
      const Result<Pin> pin = co_await clerk_.acquire(inode_lock(inode), Mode::shared);
      if (!pin) continue;
      const Result<BlockRef> block = co_await inodes_.load(inode);
      if (!block || !is_executable(*block) || !is_written(files_[inode])) continue;
    }
    const Result<HandleId> handle = co_await this->open(inode, O_WRONLY);
    if (handle) (void)co_await release(*handle);
    if (!handle && handle.error().code == Errc::text_busy && is_written(files_[inode])) {
      files_.get(inode)->lose();
    }
  }
}

Task<Status> OpenFiles::release(HandleId id) {
  const auto entry = handles_.find(id);
  if (entry == handles_.end()) co_return fail(Errc::bad_handle);
  const Handle handle = entry->second;
  handles_.erase(entry);
  const bool was_last = files_.get(handle.inode)->close(handle);
  if (handle.runs && files_[handle.inode].handles().runners == 0) running_.erase(handle.inode);
  programs_.release_unless_needed(handle.inode);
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
    const auto program = running_.find(handle.inode);
    if (program != running_.end()) all.back().program = program->second.version;
  }
  return all;
}

void OpenFiles::adopt(const std::vector<Handle>& handles) {
  for (const Handle& handle : handles) {
    files_.get(handle.inode)->open(handle);
    handles_.emplace(handle.id, handle);
    if (handle.runs) running_[handle.inode] = {handle.program, handle.program.has_value()};
    next_handle_ = std::max(next_handle_, raw(handle.id) + 1);
  }
}

}  // namespace plumeria::fs
