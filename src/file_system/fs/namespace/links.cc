#include "file_system/fs/namespace/links.h"

#include <sys/stat.h>

#include <algorithm>
#include <vector>

#include "file_system/fs/namespace/names.h"

namespace plumeria::fs {

Task<Result<Covered<Attributes>>> Links::link(InodeNumber inode, InodeNumber parent,
                                              std::string name, Caller caller) {
  return shares_.with_demand(/*request=*/0,
                             [=, this, new_name = std::move(name)](QuotaDemand& demand) {
                               return try_link(inode, parent, new_name, caller, demand);
                             });
}

Task<Result<Covered<Attributes>>> Links::try_link(InodeNumber inode, InodeNumber parent,
                                                  const std::string& name, const Caller& caller,
                                                  QuotaDemand& demand) {
  CO_TRY_STATUS(check_name(name));
  CO_TRY_STATUS(co_await free_space_.wait_for_space(format::block_size));
  CO_TRY(ChangeGate::Change reservation, co_await change_gate_.begin_change());
  if (inode == parent) co_return fail(Errc::not_permitted);
  Covered<Attributes> reply;
  related_locks_.request_ahead(std::max(inode, parent));
  std::vector<InodeNumber> both{inode, parent};
  CO_TRY(reply.pins, co_await committer_.pin_all(std::move(both)));
  CO_TRY(const BlockRef directory, co_await loader_.load_parent(parent));
  CO_TRY_STATUS(check_parent(directory.bytes()));
  CO_TRY(const BlockRef target, co_await loader_.load_named(inode));
  const InodeView view(target.bytes());
  if (view.is_directory()) co_return fail(Errc::not_permitted);
  OwnerChecks checks(upcalls_, caller, view);
  CO_TRY_STATUS(co_await checks.check_link(xattr_store_, target));
  const bool gets_first = view.links() == 0 &&
                          (files_[inode].handles().may_be_linked || caller.is_redo) &&
                          files_.check_handles(target);
  if (view.links() == 0 && !gets_first) co_return fail(Errc::no_entry);
  if (view.links() >= file_links_max) co_return fail(Errc::too_many_links);
  CO_TRY(NamePath place, co_await directories_.find_name(directory, name));
  if (place.found) co_return fail(Errc::exist);
  const format::QuotaTag tree = InodeView(directory.bytes()).quota_tag();
  const QuotaId left = view.quota_id() == tree.id ? QuotaId::none : view.quota_id();
  if (view.quota_id() != tree.id && !gets_first) {
    CO_TRY(const bool crosses, co_await shares_.is_either_a_tree(view.quota_id(), tree.id));
    if (crosses) co_return fail(Errc::cross_device);
  }
  if (files_.check_handles(target)) CO_TRY_STATUS(lost_data_.report_loss(inode));
  CO_TRY_STATUS(co_await committer_.commit(inode, Reason::order));
  if (journal_.has_gap(inode)) CO_TRY_STATUS(co_await change_gate_.sync_log());  // as in a rename
  CO_TRY(const EditableInode editable, co_await committer_.make_movable(target, tree));
  const Amount charge = editable.charge_of_move(tree) + charge_of_name(place.path, name);
  if (!demand.cover(tree.id, charge)) co_return fail(Errc::needs_share);
  Needs needs;
  needs.directory_blocks = insert_blocks_max;
  CO_TRY(PinnedAllocGroup alloc_group, co_await allocator_.pin(needs));
  CO_TRY(const Pin share, co_await shares_.pin_to_remove(left));
  if (!journal_.may_take_effect(caller.request)) co_return fail(Errc::interrupted);
  const std::int64_t now = lease_.store_time();
  auto entry = journal_.begin(CallKind::link, caller.request, {target, directory});
  Transaction transaction(cache_);
  CO_TRY_STATUS(directories_.insert_name(transaction, place.path, alloc_group, name, inode,
                                         entry_type(view.mode())));
  touch_directory(transaction.edit(directory), now);
  InodeEditor editor = editable.edit(transaction, now);
  editor.links(view.links() + 1);
  editor.quota_tag(tree);
  if (gets_first) orphans_.remove(transaction, Orphan{OrphanKind::inode, raw(inode)});
  CO_TRY_STATUS(transaction.commit(reservation));
  entry.name = name;
  journal_.end(entry);
  editable.moved(demand);
  if (const FileRef file = files_.find(inode)) file->linked();
  related_locks_.named(parent, inode);
  // Without its name the file may be durable as an orphan, which is freed before a redo.
  if (gets_first && journal_.has_journal()) CO_TRY_STATUS(co_await change_gate_.sync_log());
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  reply.value = files_.view(target.bytes()).attributes();
  co_return reply;
}

Task<Status> Links::remove(InodeNumber parent, std::string name, bool directory, Caller caller) {
  if (name == ".") co_return fail(Errc::invalid);
  if (name == "..") co_return fail(Errc::not_empty);
  CO_TRY(ChangeGate::Change reservation, co_await change_gate_.begin_change());
  CO_TRY(auto child, co_await lookup_.pin_child(parent, name, Mode::exclusive));
  if (!child.child) co_return fail(Errc::no_entry);
  CO_TRY_STATUS(check_sticky(child.directory, name, child.child, caller));
  const InodeView view(child.child.bytes());
  if (directory && !view.is_directory()) co_return fail(Errc::not_directory);
  if (!directory && view.is_directory()) co_return fail(Errc::is_directory);
  if (directory && view.directory_entries() > 0) co_return fail(Errc::not_empty);
  CO_TRY_STATUS(co_await free_space_.take_space_for_copy(child.child, FreeSpace::Purpose::removal));
  CO_TRY(const EditableInode editable, co_await committer_.make_editable(child.child));
  CO_TRY(const Pin share, co_await shares_.pin_to_remove(view.quota_id()));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  if (!journal_.may_take_effect(caller.request)) co_return fail(Errc::interrupted);
  const std::int64_t now = lease_.store_time();
  auto entry = journal_.begin(CallKind::remove, caller.request, {child.child, child.directory});
  Transaction transaction(cache_);
  remove_name(transaction, child.name.path, child.name.found->cookie);
  touch_directory(transaction.edit(child.directory), now, directory ? -1 : 0);
  drop_link(transaction, editable, now);
  CO_TRY_STATUS(transaction.commit(reservation));
  entry.name = name;
  journal_.end(entry);
  after_link_drop({parent, name}, child.child);
  related_locks_.changed(parent);
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  if (!directory) {
    child.directory_pin.drop();
    child.child_pin.drop();
    look_ahead_.unlinked(child.name.found->inode, child.was_asked_for);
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
Status Links::check_sticky(const BlockRef& directory, std::string_view name, const BlockRef& child,
                           const Caller& caller) const {
  const InodeView view(directory.bytes());
  if ((view.mode() & S_ISVTX) == 0) return {};
  const InodeView file(child.bytes());
  const Status checked = OwnerChecks(upcalls_, caller, file).check_sticky(view.uid());
  if (checked || checked.error().code != Errc::stale) return checked;
  const Dentry dentry{InodeNumber{view.number()}, name};
  return upcalls_.has_cached_owner(dentry, InodeNumber{file.number()}, file.uid()) ? Status()
                                                                                   : checked;
}

void Links::drop_link(Transaction& transaction, const EditableInode& child, std::int64_t now) {
  const InodeView view(child.block().bytes());
  const bool is_last = view.is_directory() || view.links() <= 1;
  child.edit(transaction, now).links(is_last ? 0 : view.links() - 1);
  if (is_last) orphans_.add(transaction, Orphan{OrphanKind::inode, view.number()});
}

void Links::after_link_drop(Dentry name, const BlockRef& child) {
  const InodeView view(child.bytes());
  const InodeNumber inode{view.number()};
  if (!lease_.is_redoing()) upcalls_.lost_link(name, inode, /*has_links=*/view.links() > 0);
  if (view.links() == 0) orphans_.reclaim_when_unused(inode);
}

}  // namespace plumeria::fs
