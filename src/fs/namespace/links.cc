#include "fs/namespace/links.h"

#include <sys/stat.h>

#include <algorithm>
#include <vector>

#include "fs/data/blocks/data_writer.h"
#include "fs/directory/directory.h"
#include "fs/namespace/names.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;

}  // namespace

Task<Result<Covered<Attributes>>> Links::link(InodeNumber inode, InodeNumber parent,
                                              std::string name, std::uint64_t request) {
  CO_TRY_STATUS(check_name(name));
  CO_TRY_STATUS(co_await free_space_.wait_for_space(format::block_size));
  auto reservation = co_await change_gate_.begin_change();
  if (!reservation) co_return fail(std::move(reservation).error());
  if (inode == parent) co_return fail(Errc::not_permitted);
  Covered<Attributes> reply;
  for (InodeNumber number : {std::min(inode, parent), std::max(inode, parent)}) {
    auto pin = co_await core_.clerk.acquire(inode_lock(number), Mode::exclusive);
    if (!pin) co_return fail(std::move(pin).error());
    reply.pins.push_back(std::move(*pin));
  }
  auto directory = co_await inodes_.load_parent(parent);
  if (!directory) co_return fail(std::move(directory).error());
  CO_TRY_STATUS(check_parent(directory->bytes()));
  auto target = co_await inodes_.load_named(inode);
  if (!target) co_return fail(std::move(target).error());
  const InodeView view(target->bytes());
  if (view.is_directory()) co_return fail(Errc::not_permitted);
  const FileState* const open = core_.find_file(inode);
  const bool gets_first =
      view.links() == 0 && open != nullptr && open->may_be_linked && core_.check_handles(*target);
  if (view.links() == 0 && !gets_first) co_return fail(Errc::no_entry);
  if (view.links() >= links_max) co_return fail(Errc::too_many_links);
  auto place = co_await find_name(core_, *directory, name);
  if (!place) co_return fail(std::move(place).error());
  if (place->found) co_return fail(Errc::exist);
  if (core_.check_handles(*target)) CO_TRY_STATUS(lost_data_.report_loss(inode));
  CO_TRY_STATUS(co_await commit_delta(core_, inode));
  Needs needs;
  needs.directory_blocks = insert_blocks_max;
  auto alloc_group = co_await allocator_.pin(needs);
  if (!alloc_group) co_return fail(std::move(alloc_group).error());
  if (!upcalls_.may_take_effect(request)) co_return fail(Errc::interrupted);
  const std::int64_t now = core_.now();
  Transaction transaction(core_.cache);
  CO_TRY_STATUS(insert_name(core_, transaction, place->path, *alloc_group, name, inode,
                            entry_type(view.mode())));
  core_.touch_directory(transaction.edit(*directory), now);
  const MutableByteView bytes = transaction.edit(*target);
  InodeEditor(bytes).links(view.links() + 1);
  core_.touch_inode(bytes, now);
  if (gets_first) orphans_.remove(transaction, Orphan{OrphanKind::inode, raw(inode)});
  auto position = transaction.commit(*reservation);
  if (!position) co_return fail(std::move(position).error());
  if (FileState* file = core_.find_file(inode)) file->may_be_linked = false;
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  reply.value = attributes_of(target->bytes(), core_.find_file(inode));
  co_return reply;
}

Task<Status> Links::remove(InodeNumber parent, std::string name, bool directory, Caller caller) {
  if (name == ".") co_return fail(Errc::invalid);
  if (name == "..") co_return fail(Errc::not_empty);
  auto reservation = co_await change_gate_.begin_change();
  if (!reservation) co_return fail(std::move(reservation).error());
  auto child = co_await lookup_.pin_child(parent, name, Mode::exclusive);
  if (!child) co_return fail(std::move(child).error());
  if (!child->child) co_return fail(Errc::no_entry);
  CO_TRY_STATUS(check_sticky(child->directory, child->child, caller));
  const InodeView view(child->child.bytes());
  if (directory && !view.is_directory()) co_return fail(Errc::not_directory);
  if (!directory && view.is_directory()) co_return fail(Errc::is_directory);
  if (directory && view.directory_entries() > 0) co_return fail(Errc::not_empty);
  CO_TRY_STATUS(co_await commit_delta(core_, child->name.found->inode));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  if (!upcalls_.may_take_effect(caller.request)) co_return fail(Errc::interrupted);
  const std::int64_t now = core_.now();
  Transaction transaction(core_.cache);
  remove_name(transaction, child->name.path, child->name.found->cookie);
  MutableByteView bytes = transaction.edit(child->directory);
  core_.touch_directory(bytes, now);
  if (directory) InodeEditor(bytes).links(InodeView(bytes).links() - 1);
  drop_link(transaction, child->child, now);
  auto position = transaction.commit(*reservation);
  if (!position) co_return fail(std::move(position).error());
  after_link_drop({parent, name}, child->child);
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  if (!directory) {
    child->directory_pin.drop();
    child->child_pin.drop();
    look_ahead_.unlinked(child->name.found->inode, child->was_asked_for);
  }
  co_return Status();
}

Task<Status> Links::unlink(InodeNumber parent, std::string name, Caller caller) {
  return remove(parent, std::move(name), false, std::move(caller));
}

Task<Status> Links::rmdir(InodeNumber parent, std::string name, Caller caller) {
  return remove(parent, std::move(name), true, std::move(caller));
}

// The kernel has checked the file that it had looked up, if any. But another mount may since have
// given the name to another user's file.
Status Links::check_sticky(const BlockRef& directory, const BlockRef& child,
                           const Caller& caller) const {
  const InodeView view(directory.bytes());
  if ((view.mode() & S_ISVTX) == 0) return {};
  if (upcalls_.acts_as_owner(caller, InodeView(child.bytes()).uid())) return {};
  if (upcalls_.acts_as_owner(caller, view.uid())) return {};
  return fail(Errc::not_permitted);
}

void Links::drop_link(Transaction& transaction, const BlockRef& child, std::int64_t now) {
  const MutableByteView bytes = transaction.edit(child);
  const InodeView view(bytes);
  const bool is_last = view.is_directory() || view.links() <= 1;
  InodeEditor(bytes).links(is_last ? 0 : view.links() - 1);
  core_.touch_inode(bytes, now);
  if (is_last) orphans_.add(transaction, Orphan{OrphanKind::inode, view.number()});
}

void Links::after_link_drop(Dentry name, const BlockRef& child) {
  const InodeView view(child.bytes());
  const InodeNumber inode{view.number()};
  upcalls_.lost_link(name, inode, /*has_links=*/view.links() > 0);
  if (view.links() == 0) orphans_.reclaim_when_unused(inode);
}

}  // namespace plumeria::fs
