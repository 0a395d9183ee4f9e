#include "file_system/fs/directory/inode_loader.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {

bool InodeLoader::has_expected_generation(InodeNumber inode, const BlockRef& block) const {
  const std::uint64_t meant = upcalls_.cached_generation(inode);
  if (meant == 0) return files_.check_handles(block).has_value();
  return meant == InodeView(block.bytes()).generation();
}

Task<Result<BlockRef>> InodeLoader::load_named(InodeNumber inode, Errc if_gone) {
  BlockRef here = inodes_.find(inode);
  if (here && has_expected_generation(inode, here))
    return Task<Result<BlockRef>>::ready(std::move(here));
  return fetch_named(inode, if_gone);
}

Task<Result<BlockRef>> InodeLoader::fetch_named(InodeNumber inode, Errc if_gone) {
  co_await look_ahead_.read_around(inode);
  auto block = co_await inodes_.load(inode);
  if (block && !has_expected_generation(inode, *block)) {
    rarely<"fs: an inode number means another file than before">();
    block = fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
  }
  if (block || block.error().code != Errc::stale) co_return block;
  const File& file = files_[inode];
  if (file.is_open() && !file.is_lost()) {
    co_await report_stale(inode, upcalls_.cached_generation(inode));
  }
  co_return fail(if_gone, block.error().what);
}

// Logs what is known about an inode that is open here but gone. That should not happen, because
// nobody frees an open inode.
Task<void> InodeLoader::report_stale(InodeNumber inode, std::uint64_t meant) {
  auto block = co_await inodes_.read(inode);
  const File& file = files_[inode];
  if (!block || !file.is_open()) co_return;
  const InodeView view(block->bytes());
  log_error(absl::StrCat(
      "inode ", raw(inode), " is open here ", file.handles().count, " times, but gone: generation ",
      file.handles().generation, ", the kernel's ", meant, ", on the disk ", view.generation(),
      ", version ", format::version_of(block->bytes()), ", mode ", view.mode(), ", links ",
      view.links(), ", lock ", static_cast<int>(clerk_.held(inode_lock(inode))), ", open lock ",
      static_cast<int>(clerk_.held(open_lock(inode)))));
}

}  // namespace plumeria::fs
