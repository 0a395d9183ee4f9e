#include "file_system/fs/namespace/rename.h"

#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "file_system/fs/namespace/names.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

Status check_movable(const std::string& name) {
  if (name.size() > name_max) return fail(Errc::name_too_long);
  if (name == "." || name == "..") return fail(Errc::busy);
  if (name.empty()) return fail(Errc::invalid);
  return {};
}

bool is_directory(const BlockRef& inode) { return InodeView(inode.bytes()).is_directory(); }

Status check_replaceable(const BlockRef& source, const BlockRef& target) {
  if (!is_directory(target)) return is_directory(source) ? fail(Errc::not_directory) : Status();
  if (!is_directory(source)) return fail(Errc::is_directory);
  return InodeView(target.bytes()).directory_entries() > 0 ? fail(Errc::not_empty) : Status();
}

bool names_directory(const std::optional<FoundName>& found) {
  return found && std::uint32_t{found->type} << 12 == S_IFDIR;
}

// Returns the quota tag that `inode` has after a move from the directory `from` to the directory
// `to`. Returns nothing if the move may cross the border of a tree with a quota, which
// tag_after_move() then has to decide (docs/design/quotas.md, "Names").
std::optional<format::QuotaTag> tag_within_tree(const InodeView& inode, const InodeView& from,
                                                const InodeView& to) {
  if (inode.is_directory()) {
    const bool is_walked = inode.is_unfinished() && !planted(Fault::quota_unfinished_renamed);
    const bool fits = inode.quota_tag() == to.quota_tag() && !is_walked;
    if (!fits && !inode.is_quota_root()) return std::nullopt;
    return inode.quota_tag();
  }
  if (inode.links() <= 1) return to.quota_tag();
  if (from.quota_id() != to.quota_id()) return std::nullopt;
  // Another link may be in the tree that it counts for. But it must not escape a walk.
  return from.is_unfinished() ? to.quota_tag() : inode.quota_tag();
}

bool is_walked_after_move(const BlockRef& moved) {
  const InodeView view(moved.bytes());
  return view.is_directory() && view.is_unfinished() && !view.is_quota_root() &&
         !planted(Fault::quota_unfinished_renamed);
}

}  // namespace

struct Rename::RenamePeek {
  std::optional<FoundName> source, target;
  bool moves_directory = false;  // a directory changes its parent
  Pin rename_pin;
};

// All that one attempt has pinned and read.
struct Rename::Move {
  std::vector<Pin> pins;
  BlockRef from, to;  // the directories
  NamePath old_place, new_place;
  std::optional<EditableInode> source, target;
  // The quota tags that the two inodes have after the rename. A target that is replaced gets none.
  format::QuotaTag source_tag, target_tag;
  std::optional<PinnedAllocGroup> alloc_group;
  std::optional<Allocator::NewInode> whiteout;
  BlockRef whiteout_block;
};

Task<Status> Rename::rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                            std::string new_name, std::uint32_t flags, Caller caller) {
  if ((flags & ~(RENAME_NOREPLACE | RENAME_EXCHANGE | RENAME_WHITEOUT)) != 0 ||
      ((flags & RENAME_EXCHANGE) != 0 && flags != RENAME_EXCHANGE)) {
    co_return fail(Errc::invalid);
  }
  CO_TRY_STATUS(check_movable(name));
  CO_TRY_STATUS(check_movable(new_name));
  Status has_space = co_await free_space_.try_for_space(format::block_size);
  if (!has_space && has_space.error().code == Errc::no_space) {
    has_space = co_await free_space_.try_for_space_in_reserve();
  }
  if (!has_space && has_space.error().code == Errc::no_space) {
    has_space = co_await free_space_.wait_for_space(format::block_size);
  }
  CO_TRY_STATUS(has_space);
  RenameRequest request;
  request.parent = parent;
  request.new_parent = new_parent;
  request.name = std::move(name);
  request.new_name = std::move(new_name);
  request.flags = flags;
  request.caller = std::move(caller);
  CO_TRY(std::vector<InodeNumber> directories, co_await change_names(request));
  if (!directories.empty()) co_await directory_renames_.announce(std::move(directories));
  co_return Status();
}

// Returns the directories that have a new name.
Task<Result<std::vector<InodeNumber>>> Rename::change_names(const RenameRequest& request) {
  Demands demands{shares_.demand(), shares_.demand(), shares_.demand()};
  for (;;) {
    if (std::exchange(demands.lacks_inode, false)) co_await allocator_.refill(/*stays=*/false);
    CO_TRY_STATUS(co_await shares_.obtain(demands.of_new_name));
    CO_TRY_STATUS(co_await shares_.obtain(demands.of_old_name));
    CO_TRY_STATUS(co_await shares_.obtain(demands.of_directory));
    CO_TRY(ChangeGate::Change change, co_await change_gate_.begin_change());
    CO_TRY(const RenamePeek peek, co_await peek_rename(request));
    CO_TRY(const bool done, co_await try_rename(request, peek, change, demands));
    if (!done) continue;
    std::vector<InodeNumber> directories;
    if (names_directory(peek.source)) directories.push_back(peek.source->inode);
    if (request.has(RENAME_EXCHANGE) && names_directory(peek.target)) {
      directories.push_back(peek.target->inode);
    }
    co_return directories;
  }
}

// Finds out which inodes the rename involves, without keeping their locks. If a directory moves to
// another parent, the store-wide rename lock stays pinned. No other directory moves meanwhile, so
// what is_below() saw stays true.
Task<Result<Rename::RenamePeek>> Rename::peek_rename(const RenameRequest& request) {
  RenamePeek peek;
  for (bool with_rename_lock : {false, true}) {
    CO_TRY(peek.source, co_await peek_name(request.parent, request.name));
    CO_TRY(peek.target, co_await peek_name(request.new_parent, request.new_name));
    if (!peek.source) co_return fail(Errc::no_entry);
    const bool exchange = request.has(RENAME_EXCHANGE);
    peek.moves_directory =
        request.parent != request.new_parent &&
        (names_directory(peek.source) || (exchange && names_directory(peek.target)));
    if (!peek.moves_directory || with_rename_lock) break;
    CO_TRY(peek.rename_pin, co_await clerk_.acquire(rename_lock, Mode::exclusive));
  }
  if (!peek.moves_directory) co_return peek;
  CO_TRY(const bool below, co_await is_below(request.new_parent, peek.source->inode));
  if (below) co_return fail(Errc::invalid);
  if (request.has(RENAME_EXCHANGE) && peek.target) {
    CO_TRY(const bool other_way, co_await is_below(request.parent, peek.target->inode));
    if (other_way) co_return fail(Errc::invalid);
  }
  co_return peek;
}

Task<Result<std::optional<FoundName>>> Rename::peek_name(InodeNumber parent,
                                                         const std::string& name) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(parent), Mode::shared));
  CO_TRY(const BlockRef directory, co_await loader_.load_parent(parent));
  CO_TRY_STATUS(check_parent(directory.bytes()));
  CO_TRY(const NamePath place, co_await directories_.find_name(directory, name));
  co_return place.found;
}

// Whether `directory` is `ancestor` or lies below it. Requires: the rename lock is pinned.
Task<Result<bool>> Rename::is_below(InodeNumber directory, InodeNumber ancestor) {
  InodeNumber at = directory;
  // With their generations, because a directory may be removed and its number used again meanwhile.
  absl::flat_hash_set<std::pair<InodeNumber, std::uint64_t>> visited;
  for (;;) {
    if (at == ancestor) co_return true;
    if (at == root_inode) co_return false;
    CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(at), Mode::shared));
    auto block = co_await inodes_.load(at);
    if (!block && block.error().code != Errc::stale) co_return fail(std::move(block).error());
    // The rename lock does not keep the directory from being removed.
    if (!block || !InodeView(block->bytes()).is_directory()) co_return fail(Errc::no_entry);
    if (!visited.emplace(at, InodeView(block->bytes()).generation()).second) {
      co_return fail(Errc::corrupt, absl::StrCat("inode ", raw(at), " (its own ancestor)"));
    }
    // The walk is bounded because it holds the rename lock, for which all other moves of
    // directories in the store are waiting.
    if (visited.size() > directory_depth_max) co_return fail(Errc::name_too_long);
    const InodeNumber up{InodeView(block->bytes()).parent()};
    if (raw(up) == 0) {
      co_return fail(Errc::corrupt, absl::StrCat("inode ", raw(at), " (directory without parent)"));
    }
    at = up;
  }
}

// Returns false if the caller has to start over, as when a name has changed since the peek.
Task<Result<bool>> Rename::try_rename(const RenameRequest& request, const RenamePeek& peek,
                                      wal::Reservation& reservation, Demands& demands) {
  const bool exchange = request.has(RENAME_EXCHANGE),
             leaves_whiteout = request.has(RENAME_WHITEOUT);
  if (exchange && !peek.target) co_return fail(Errc::no_entry);
  if (request.has(RENAME_NOREPLACE) && peek.target) co_return fail(Errc::exist);
  Move move;
  CO_TRY(const bool is_unchanged, co_await pin_names(request, peek, move));
  if (!is_unchanged) co_return false;
  const InodeNumber source = peek.source->inode;
  if (peek.target && peek.target->inode == source) co_return true;  // two links of one file
  CO_TRY_STATUS(co_await prepare_inodes(request, move));
  // Otherwise a redo would have to stop at this call.
  if (journal_.has_gap(source) || (exchange && journal_.has_gap(peek.target->inode))) {
    CO_TRY_STATUS(co_await change_gate_.sync_log());
  }
  if (!cover_charges(request, move, demands)) co_return false;
  const Dentry old_name{request.parent, request.name};
  const Dentry new_name{request.new_parent, request.new_name};
  if (!request.caller.is_redo &&
      (!upcalls_.is_rename_source(old_name, source) ||
       (exchange && !upcalls_.is_rename_source(new_name, peek.target->inode)))) {
    co_return fail(Errc::stale);
  }
  if (!peek.target || leaves_whiteout) {
    Needs needs;
    needs.inodes = leaves_whiteout ? 1 : 0;
    needs.directory_blocks = peek.target ? 0 : insert_blocks_max;
    CO_TRY(move.alloc_group, co_await allocator_.pin(needs));
  }
  CO_TRY_STATUS(co_await pin_shares(move));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  if (leaves_whiteout) move.whiteout = allocator_.pick_inode(*move.alloc_group);
  demands.lacks_inode = leaves_whiteout && !move.whiteout;
  if (demands.lacks_inode) co_return false;
  if (!journal_.may_take_effect(request.caller.request)) co_return fail(Errc::interrupted);
  const std::int64_t now = lease_.store_time();
  if (move.whiteout) {
    const InodeNumber number = move.whiteout->number;
    move.whiteout_block = cache_.create(format::inode_block(raw(number)), inode_lock(number));
  }
  auto entry =
      journal_.begin(CallKind::rename, request.caller.request,
                     {move.source->block(), move.from, move.to,
                      move.target ? move.target->block() : BlockRef(), move.whiteout_block});
  Transaction transaction(cache_);
  CO_TRY_STATUS(move_names(transaction, request, move));
  edit_inodes(transaction, request, move, now);
  CO_TRY_STATUS(transaction.commit(reservation));
  entry.name = request.name;
  entry.new_name = request.new_name;
  entry.flags = request.flags;
  journal_.end(entry);
  move.source->moved(demands.of_new_name);
  if (exchange) move.target->moved(demands.of_old_name);
  demands.of_old_name.charged();
  demands.of_directory.charged();
  // A walk may be removing the former quota from these directories, and would no longer find them
  // at their old place. So each gets a walk of its own.
  if (is_walked_after_move(move.source->block())) walk_.finish_later(source);
  if (exchange && is_walked_after_move(move.target->block())) {
    walk_.finish_later(peek.target->inode);
  }
  related_locks_.named(request.new_parent, source);
  if (move.target && !exchange) links_.after_link_drop(new_name, move.target->block());
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  if (request.caller.is_redo) co_return true;
  upcalls_.renamed(old_name, new_name, source, exchange ? peek.target->inode : InodeNumber{});
  co_return true;
}

// Pins all inodes in the order of their numbers. Returns whether the names still lead to them.
Task<Result<bool>> Rename::pin_names(const RenameRequest& request, const RenamePeek& peek,
                                     Move& move) {
  std::vector<InodeNumber> inodes{request.parent, request.new_parent, peek.source->inode};
  if (peek.target) inodes.push_back(peek.target->inode);
  std::sort(inodes.begin(), inodes.end());
  inodes.erase(std::unique(inodes.begin(), inodes.end()), inodes.end());
  for (std::size_t i = 1; i < inodes.size(); ++i) related_locks_.request_ahead(inodes[i]);
  CO_TRY(move.pins, co_await committer_.pin_all(std::move(inodes)));
  CO_TRY(move.from, co_await loader_.load_parent(request.parent));
  CO_TRY(move.to, co_await loader_.load_parent(request.new_parent));
  if (InodeView(move.to.bytes()).links() == 0) co_return fail(Errc::no_entry);
  CO_TRY(move.old_place, co_await directories_.find_name(move.from, request.name));
  CO_TRY(move.new_place, co_await directories_.find_name(move.to, request.new_name));
  const auto same = [](const std::optional<FoundName>& a, const std::optional<FoundName>& b) {
    return a.has_value() == b.has_value() && (!a || (a->inode == b->inode && a->type == b->type));
  };
  const bool is_unchanged =
      same(move.old_place.found, peek.source) && same(move.new_place.found, peek.target);
  if (!is_unchanged) rarely<"fs: a rename finds other names than it saw">();
  co_return is_unchanged;
}

// Returns the quota tag that `moved` has after its move, or Errc::cross_device if it would cross
// the border of a tree with a quota. Inodes may still carry the id of a quota that has been
// removed, and such an id makes no border.
Task<Result<format::QuotaTag>> Rename::tag_after_move(BlockRef moved, BlockRef from, BlockRef to) {
  const InodeView inode(moved.bytes()), old_parent(from.bytes()), new_parent(to.bytes());
  if (const auto tag = tag_within_tree(inode, old_parent, new_parent)) co_return *tag;
  const QuotaId left = inode.is_directory() ? inode.quota_id() : old_parent.quota_id();
  CO_TRY(const bool crosses, co_await shares_.is_either_a_tree(left, new_parent.quota_id()));
  if (crosses) co_return fail(Errc::cross_device);
  co_return inode.is_directory() || old_parent.is_unfinished() ? new_parent.quota_tag()
                                                               : inode.quota_tag();
}

// Checks that the two inodes may be moved or replaced, and commits what has to precede the rename.
Task<Status> Rename::prepare_inodes(const RenameRequest& request, Move& move) {
  const bool exchange = request.has(RENAME_EXCHANGE);
  // A program that writes a new file and renames it over the old one must not replace it by less
  // than it wrote. If it does not sync, this is the last opportunity to report the loss.
  const auto report_loss = [this](const BlockRef& moved) {
    if (is_directory(moved) || !files_.check_handles(moved)) return Status();
    return lost_data_.report_loss(number_of(moved.bytes()));
  };
  CO_TRY(const BlockRef source, co_await inodes_.load(move.old_place.found->inode));
  CO_TRY_STATUS(links_.check_sticky(move.from, request.name, source, request.caller));
  CO_TRY_STATUS(report_loss(source));
  if (!move.new_place.found) {
    CO_TRY(move.source_tag, co_await tag_after_move(source, move.from, move.to));
    CO_TRY_STATUS(co_await committer_.commit(move.old_place.found->inode, Reason::order));
    CO_TRY(move.source, co_await committer_.make_movable(source, move.source_tag));
    co_return Status();
  }
  CO_TRY(const BlockRef target, co_await inodes_.load(move.new_place.found->inode));
  CO_TRY_STATUS(links_.check_sticky(move.to, request.new_name, target, request.caller));
  CO_TRY_STATUS(exchange ? report_loss(target) : check_replaceable(source, target));
  CO_TRY(move.source_tag, co_await tag_after_move(source, move.from, move.to));
  if (exchange) {
    CO_TRY(move.target_tag, co_await tag_after_move(target, move.to, move.from));
  }
  // A program that replaces a file must find either the old or the new data after a crash.
  CO_TRY_STATUS(lost_data_.check_whole(source));
  if (exchange) CO_TRY_STATUS(lost_data_.check_whole(target));
  CO_TRY_STATUS(co_await committer_.commit(move.old_place.found->inode, Reason::order));
  if (exchange) {
    CO_TRY_STATUS(co_await committer_.commit(move.new_place.found->inode, Reason::order));
  }
  CO_TRY(move.source, co_await committer_.make_movable(source, move.source_tag));
  CO_TRY(move.target, co_await committer_.make_movable(target, move.target_tag));
  co_return Status();
}

// Returns false if a demand lacks something.
bool Rename::cover_charges(const RenameRequest& request, Move& move, Demands& demands) {
  const InodeView from(move.from.bytes()), to(move.to.bytes());
  if (request.has(RENAME_EXCHANGE)) {
    const Amount charge = move.target->charge_of_move(move.target_tag);
    if (!demands.of_old_name.cover(move.target_tag.id, charge)) return false;
  } else if (request.has(RENAME_WHITEOUT)) {
    if (!demands.of_old_name.cover(from.quota_id(), format::charge_of_size(0))) return false;
  }
  const Amount of_name =
      move.target ? Amount() : charge_of_name(move.new_place.path, request.new_name);
  if (!demands.of_directory.cover(to.quota_id(), of_name)) return false;
  return demands.of_new_name.cover(move.source_tag.id,
                                   move.source->charge_of_move(move.source_tag));
}

// Pins the share locks of the trees that lose an inode, in their order.
Task<Status> Rename::pin_shares(Move& move) {
  const auto left_by = [](const std::optional<EditableInode>& inode, QuotaId afterwards) {
    const QuotaId now = inode ? InodeView(inode->block().bytes()).quota_id() : afterwards;
    return now == afterwards ? QuotaId::none : now;
  };
  const QuotaId one = left_by(move.source, move.source_tag.id);
  const QuotaId other = left_by(move.target, move.target_tag.id);
  if (one != other) {
    CO_TRY(move.pins.emplace_back(), co_await shares_.pin_to_remove(std::min(one, other)));
  }
  CO_TRY(move.pins.emplace_back(), co_await shares_.pin_to_remove(std::max(one, other)));
  co_return Status();
}

Status Rename::move_names(Transaction& transaction, const RenameRequest& request, Move& move) {
  const FoundName source = *move.old_place.found;
  const std::optional<FoundName> target = move.new_place.found;
  const DirectoryPath& old_path = move.old_place.path;
  if (request.has(RENAME_EXCHANGE)) {
    change_name(transaction, old_path, source.cookie, target->inode, target->type);
  } else if (move.whiteout) {
    const InodeNumber whiteout = move.whiteout->number;
    creation_.make_whiteout(transaction, *move.alloc_group, move.whiteout_block, move.from.bytes());
    change_name(transaction, old_path, source.cookie, whiteout, entry_type(S_IFCHR));
  } else {
    remove_name(transaction, old_path, source.cookie);
  }
  if (!target) {
    return directories_.insert_name(transaction, move.new_place.path, *move.alloc_group,
                                    request.new_name, source.inode, source.type);
  }
  change_name(transaction, move.new_place.path, target->cookie, source.inode, source.type);
  return {};
}

void Rename::edit_inodes(Transaction& transaction, const RenameRequest& request, const Move& move,
                         std::int64_t now) {
  const bool exchange = request.has(RENAME_EXCHANGE);
  // Each ".." entry counts as a link of the parent.
  const int of_source = is_directory(move.source->block()) ? 1 : 0;
  const int of_target = move.target && is_directory(move.target->block()) ? 1 : 0;
  const int from_links = (exchange ? of_target : 0) - of_source, to_links = of_source - of_target;
  if (request.parent == request.new_parent) {
    touch_directory(transaction.edit(move.from), now, from_links + to_links);
  } else {
    touch_directory(transaction.edit(move.from), now, from_links);
    touch_directory(transaction.edit(move.to), now, to_links);
  }
  const auto move_into = [&](const EditableInode& inode, InodeNumber parent, format::QuotaTag tag) {
    InodeEditor editor = inode.edit(transaction, now);
    if (InodeView(inode.block().bytes()).quota_tag() != tag) {
      assign_quota(transaction.edit(inode.block()), tag);
    }
    if (is_directory(inode.block())) editor.parent(raw(parent));
  };
  move_into(*move.source, request.new_parent, move.source_tag);
  if (exchange) move_into(*move.target, request.parent, move.target_tag);
  if (move.target && !exchange) links_.drop_link(transaction, *move.target, now);
}

}  // namespace plumeria::fs
