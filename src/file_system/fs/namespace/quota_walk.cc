#include "file_system/fs/namespace/quota_walk.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

constexpr std::size_t names_per_batch = 256;

bool awaits_walk(const InodeView& inode) { return inode.is_directory() && inode.is_unfinished(); }

}  // namespace

void assign_quota(MutableByteView inode, format::QuotaTag tag) {
  const InodeView view(inode);
  InodeEditor editor(inode);
  editor.quota_tag(tag);
  if (!view.is_directory()) return;
  editor.is_unfinished(true);
  editor.quota_epoch(view.quota_epoch() + 1);
}

Task<Result<QuotaWalk::Step>> QuotaWalk::begin_step(InodeNumber parent, InodeNumber child) {
  if (is_stopped_ || (lease_.is_stopping() && !lease_.is_lost())) {
    co_return fail_because(Errc::shut_down, "the mount is ending; repeat the command to finish it");
  }
  Step step;
  CO_TRY(step.change, co_await change_gate_.begin_change());
  const std::set<InodeNumber> in_order{parent, child};
  for (const InodeNumber inode : in_order) {
    const Mode mode = inode == child ? Mode::exclusive : Mode::shared;
    CO_TRY(step.pins.emplace_back(), co_await clerk_.acquire(inode_lock(inode), mode));
    if (inode == child && child < parent) co_await committer_.commit_before_waiting(child);
  }
  CO_TRY(step.parent, co_await inodes_.read(parent));
  CO_TRY(step.child, co_await inodes_.read(child));
  co_return std::move(step);
}

Task<Status> QuotaWalk::finish(InodeNumber top) {
  const auto running = running_.insert(running_.end(), Running{top});
  const Status walked = co_await walk(*running);
  running_.erase(running);
  co_return walked;
}

std::uint64_t QuotaWalk::visited(InodeNumber top) const {
  std::uint64_t most = 0;
  for (const Running& one : running_) {
    if (one.top == top) most = std::max(most, one.visited);
  }
  return most;
}

void QuotaWalk::interrupt(InodeNumber top) {
  for (Running& one : running_) one.is_interrupted |= one.top == top;
}

Task<Status> QuotaWalk::walk(Running& running) {
  std::vector<Level> levels;
  levels.push_back({running.top});
  while (!levels.empty()) {
    if (running.is_interrupted) {
      co_return fail_because(Errc::interrupted, "stopped; repeat the command to finish it");
    }
    Level& level = levels.back();
    if (level.names.empty()) {
      CO_TRY_STATUS(co_await list_or_finish(level));
      co_await prefetch(level);
      if (level.names.empty()) levels.pop_back();
      continue;
    }
    const ListedName entry = std::move(level.names.back());
    level.names.pop_back();
    ++running.visited;
    const auto attempt = [&](QuotaDemand& demand) { return visit(level.directory, entry, demand); };
    const Result<bool> descends =
        co_await shares_.with_demand(/*request=*/0, attempt, Shares::Limit::ignored);
    if (!descends) {
      const bool is_passed_over = co_await is_unreadable(entry.found.inode);
      if (is_passed_over) continue;
    }
    CO_TRY_STATUS(descends);
    if (*descends) levels.push_back({entry.found.inode});
  }
  co_return Status();
}

Task<void> QuotaWalk::finish_quietly(InodeNumber top) {
  co_await yield_to(world_.executor);  // The caller may be in the middle of a change.
  (void)co_await finish(top);
}

// Whether the inode's block is damaged or cannot be read from the disk. If so, it logs a warning.
Task<bool> QuotaWalk::is_unreadable(InodeNumber inode) {
  const Result<Pin> pin = co_await clerk_.acquire(inode_lock(inode), Mode::shared);
  if (!pin) co_return false;
  const Result<BlockRef> block = co_await inodes_.read(inode);
  if (block || (block.error().code != Errc::corrupt && block.error().code != Errc::io)) {
    co_return false;
  }
  log_warning(absl::StrCat("inode ", raw(inode), " keeps its former quota: ",
                           block.error().message(), "; run `plumeria fsck --repair`"));
  co_return true;
}

// Puts the directory's next batch of names into `level.names`. If no names are left, it marks the
// directory as finished. `level.names` stays empty then, and also if another walk has finished it.
Task<Status> QuotaWalk::list_or_finish(Level& level) {
  CO_TRY(Step step, co_await begin_step(level.directory, level.directory));
  const InodeView view(step.child.bytes());
  if (!awaits_walk(view)) co_return Status();
  // If the directory's tag has changed again since the last batch, the entries visited so far have
  // got an outdated tag. The listing then starts over.
  const std::pair epoch(view.generation(), view.quota_epoch());
  if (std::exchange(level.epoch, epoch) != epoch) level.cookie = 0;
  CO_TRY(level.names, co_await directories_.list_names(step.child, level.cookie, names_per_batch));
  if (!level.names.empty()) {
    level.cookie = level.names.back().found.cookie;
    co_return Status();
  }
  Transaction transaction(cache_);
  InodeEditor(transaction.edit(step.child)).is_unfinished(false);
  CO_TRY_STATUS(transaction.commit(step.change));
  co_return Status();
}

// Requests the locks and the inodes of a whole batch at once, to save a round trip for each.
Task<void> QuotaWalk::prefetch(const Level& level) {
  // If all inodes are cached, the walk never waits. It yields here so that other calls get a turn.
  co_await yield_to(world_.executor);
  if (level.names.empty()) co_return;
  std::vector<InodeNumber> inodes;
  std::vector<LockName> locks;
  for (const ListedName& name : level.names) {
    locks.push_back(inode_lock(inodes.emplace_back(name.found.inode)));
  }
  co_await clerk_.prefetch(std::move(locks), Mode::exclusive, Take::if_unused);
  co_await look_ahead_.take(std::move(inodes), Take::if_free);
}

// Gives the entry's inode the tag of `directory`. Returns whether that inode is an unfinished
// directory, into which the walk has to descend.
Task<Result<bool>> QuotaWalk::visit(InodeNumber directory, const ListedName& entry,
                                    QuotaDemand& demand) {
  CO_TRY(Step step, co_await begin_step(directory, entry.found.inode));
  const InodeView parent(step.parent.bytes()), child(step.child.bytes());
  if (!awaits_walk(parent) || child.is_free() || child.is_quota_root()) co_return false;
  // The name is looked up again. The inode may have been moved out of the tree since the listing,
  // and must not get the tree's tag then.
  if (!planted(Fault::quota_walk_by_inode)) {
    CO_TRY(const NamePath now, co_await directories_.find_name(step.parent, entry.name));
    if (!now.found || now.found->inode != entry.found.inode) co_return false;
    if (entry.found.inode == directory ||
        (child.is_directory() && child.parent() != raw(directory))) {
      co_return fail(Errc::corrupt, to_string(step.child->id()) + " (has another parent)");
    }
  }
  const format::QuotaTag tag = parent.quota_tag();
  if (child.quota_tag() == tag) co_return awaits_walk(child);

  CO_TRY_STATUS(co_await free_space_.take_space_for_copy(step.child, FreeSpace::Purpose::change));
  CO_TRY(const EditableInode editable, co_await committer_.make_movable(step.child, tag));
  if (!demand.cover(tag.id, editable.charge_of_move(tag))) co_return fail(Errc::needs_share);
  CO_TRY(const Pin share, co_await shares_.pin_to_remove(child.quota_id()));
  Transaction transaction(cache_);
  assign_quota(transaction.edit(step.child), tag);
  CO_TRY_STATUS(transaction.commit(step.change));
  editable.moved(demand);
  co_return child.is_directory();
}

}  // namespace plumeria::fs
