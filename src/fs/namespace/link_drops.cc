// What becomes of an inode when it loses a name, by unlink, rmdir or rename: with the last one it
// is freed at once, or becomes an orphan that is looked at when nobody uses it any more.
#include <sys/stat.h>

#include <algorithm>

#include "fs/file_system.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;

// Whoever has one open did not open it with us: a directory, or a pipe, socket or device, which the
// kernel opens by itself.
bool may_outlive_names(const FileSystemOptions& options, const InodeView& view) {
  if (view.is_regular() || S_ISLNK(view.mode())) return false;
  return options.generation_told && options.generation_told(InodeNumber{view.number()}) != 0;
}

}  // namespace

// The kernel has checked the file that it had looked up, or none; another mount may have given the
// name to somebody else's since.
Status FileSystem::check_sticky(const BlockRef& directory, const BlockRef& child,
                                const ActsAs& acts_as) {
  const InodeView view(directory.bytes());
  if (!acts_as || (view.mode() & S_ISVTX) == 0) return {};
  if (acts_as(InodeView(child.bytes()).uid()) || acts_as(view.uid())) return {};
  return fail(Errc::not_permitted);
}

FileSystem::LinkDrop FileSystem::plan_link_drop(const BlockRef& child, std::uint32_t links) {
  LinkDrop drop;
  drop.child = child;
  const InodeView view(child.bytes());
  const InodeNumber inode{view.number()};
  drop.last = view.is_directory() || view.links() <= links;
  if (!drop.last || view.is_directory() || view.xattr_block() != 0) return drop;
  if (may_outlive_names(options_, view)) return drop;
  const FileState* file = core_.find_file(inode);
  if ((file != nullptr && file->handles > 0) || !core_.sole.contains(inode)) return drop;
  std::vector<std::uint64_t> alloc_groups = alloc_groups_to_free(child.bytes());
  for (std::uint64_t alloc_group : alloc_groups) {
    if (alloc_group != alloc_groups.front()) return drop;
  }
  drop.alloc_group = allocator_.try_pin(alloc_groups.front());
  return drop;
}

void FileSystem::drop_link(Transaction& transaction, LinkDrop& drop, std::uint32_t links,
                           std::int64_t now) {
  if (drop.alloc_group) {
    std::vector<PinnedAllocGroup> alloc_groups;
    alloc_groups.push_back(std::move(*drop.alloc_group));
    drop.freed = free_inode_in(core_, transaction, drop.child, BlockRef(), alloc_groups);
    drop.alloc_group = std::move(alloc_groups.front());
    return;
  }
  MutableByteView bytes = transaction.edit(drop.child);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  editor.links(drop.last ? 0 : view.links() - links);
  core_.touch_inode(bytes, now);
  if (drop.last) orphans_.add(transaction, Orphan{OrphanKind::inode, view.number()});
}

void FileSystem::after_link_drop(LinkDrop& drop, LogPosition position) {
  const InodeNumber inode{format::owner_of(drop.child.bytes())};
  if (drop.alloc_group) {
    after_free(core_, inode, drop.freed, position);
    return;
  }
  if (!drop.last) {
    if (options_.lost_link) options_.lost_link(inode);
    return;
  }
  FileState* file = core_.find_file(inode);
  if (may_outlive_names(options_, InodeView(drop.child.bytes()))) {
    // Taken apart when the kernel lets go of it.
    core_.removed_directories.insert(inode);
  } else if (file != nullptr && file->handles > 0) {
    file->reclaim_on_close = true;
  } else {
    orphans_.look_at(Orphan{OrphanKind::inode, raw(inode)});
  }
}

}  // namespace plumeria::fs
