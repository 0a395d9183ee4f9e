#include "fs/namespace/rename.h"

#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/testing/rare.h"
#include "fs/data/blocks/data_writer.h"
#include "fs/directory/directory.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;

Status check_movable(const std::string& name) {
  if (name.size() > name_max) return fail(Errc::name_too_long);
  if (name == "." || name == "..") return fail(Errc::busy);
  if (name.empty()) return fail(Errc::invalid);
  return {};
}

bool names_directory(const std::optional<FoundName>& found) {
  return found && std::uint32_t{found->type} << 12 == S_IFDIR;
}

}  // namespace

struct Rename::RenamePeek {
  std::optional<FoundName> source, target;
  bool moves_directory = false;  // a directory changes its parent
  Pin rename_pin;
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
  CO_TRY(ChangeGate::Change change, co_await change_gate_.begin_change());
  for (;;) {
    auto peek = co_await peek_rename(request);
    if (!peek) co_return fail(std::move(peek).error());
    auto done = co_await try_rename(request, *peek, change);
    if (!done) co_return fail(std::move(done).error());
    if (!*done) continue;
    std::vector<InodeNumber> directories;
    if (names_directory(peek->source)) directories.push_back(peek->source->inode);
    if ((request.flags & RENAME_EXCHANGE) != 0 && names_directory(peek->target)) {
      directories.push_back(peek->target->inode);
    }
    co_return directories;
  }
}

// Finds out which inodes the rename involves, without keeping their locks. If a directory moves to
// another parent, the store-wide rename lock stays pinned. No other directory moves meanwhile, so
// what is_below() saw stays true.
Task<Result<Rename::RenamePeek>> Rename::peek_rename(const RenameRequest& request) {
  const auto look = [](Rename& self, InodeNumber parent,
                       std::string name) -> Task<Result<std::optional<FoundName>>> {
    auto pin = co_await self.core_.clerk.acquire(inode_lock(parent), Mode::shared);
    if (!pin) co_return fail(std::move(pin).error());
    auto directory = co_await self.inodes_.load_parent(parent);
    if (!directory) co_return fail(std::move(directory).error());
    if (!InodeView(directory->bytes()).is_directory()) co_return fail(Errc::not_directory);
    if (InodeView(directory->bytes()).links() == 0) co_return fail(Errc::no_entry);
    auto found = co_await find_name(self.core_, *directory, name);
    if (!found) co_return fail(std::move(found).error());
    co_return found->found;
  };
  RenamePeek peek;
  for (bool with_rename_lock : {false, true}) {
    auto source = co_await look(*this, request.parent, request.name);
    if (!source) co_return fail(std::move(source).error());
    auto target = co_await look(*this, request.new_parent, request.new_name);
    if (!target) co_return fail(std::move(target).error());
    if (!*source) co_return fail(Errc::no_entry);
    peek.source = *source;
    peek.target = *target;
    const bool exchange = (request.flags & RENAME_EXCHANGE) != 0;
    peek.moves_directory =
        request.parent != request.new_parent &&
        (names_directory(peek.source) || (exchange && names_directory(peek.target)));
    if (!peek.moves_directory || with_rename_lock) break;
    auto pin = co_await core_.clerk.acquire(rename_lock, Mode::exclusive);
    if (!pin) co_return fail(std::move(pin).error());
    peek.rename_pin = std::move(*pin);
  }
  if (!peek.moves_directory) co_return peek;
  auto below = co_await is_below(request.new_parent, peek.source->inode);
  if (!below) co_return fail(std::move(below).error());
  if (*below) co_return fail(Errc::invalid);
  if ((request.flags & RENAME_EXCHANGE) != 0 && peek.target) {
    auto other_way = co_await is_below(request.parent, peek.target->inode);
    if (!other_way) co_return fail(std::move(other_way).error());
    if (*other_way) co_return fail(Errc::invalid);
  }
  co_return peek;
}

// Whether `directory` is `ancestor` or lies below it. Requires: the rename lock is pinned.
Task<Result<bool>> Rename::is_below(InodeNumber directory, InodeNumber ancestor) {
  InodeNumber at = directory;
  // With their generations, because a directory may be removed and its number used again meanwhile.
  absl::flat_hash_set<std::pair<InodeNumber, std::uint64_t>> visited;
  for (;;) {
    if (at == ancestor) co_return true;
    if (at == root_inode) co_return false;
    auto pin = co_await core_.clerk.acquire(inode_lock(at), Mode::shared);
    if (!pin) co_return fail(std::move(pin).error());
    auto block = co_await core_.load_inode(at);
    if (!block && block.error().code != Errc::stale) co_return fail(std::move(block).error());
    // The rename lock does not keep the directory from being removed.
    if (!block || !InodeView(block->bytes()).is_directory()) co_return fail(Errc::no_entry);
    if (!visited.emplace(at, InodeView(block->bytes()).generation()).second) {
      co_return fail(Errc::corrupt, absl::StrCat("inode ", raw(at), " (its own ancestor)"));
    }
    const InodeNumber up{InodeView(block->bytes()).parent()};
    if (raw(up) == 0) {
      co_return fail(Errc::corrupt, absl::StrCat("inode ", raw(at), " (directory without parent)"));
    }
    at = up;
  }
}

// Pins all inodes in the order of their numbers and makes the change. Returns false if the caller
// has to start over, as when a name has changed since the peek.
Task<Result<bool>> Rename::try_rename(const RenameRequest& request, const RenamePeek& peek,
                                      wal::Reservation& reservation) {
  const bool exchange = (request.flags & RENAME_EXCHANGE) != 0;
  if (exchange && !peek.target) co_return fail(Errc::no_entry);
  if ((request.flags & RENAME_NOREPLACE) != 0 && peek.target) co_return fail(Errc::exist);
  std::vector<InodeNumber> inodes{request.parent, request.new_parent, peek.source->inode};
  if (peek.target) inodes.push_back(peek.target->inode);
  std::sort(inodes.begin(), inodes.end());
  inodes.erase(std::unique(inodes.begin(), inodes.end()), inodes.end());
  std::vector<Pin> pins;
  for (InodeNumber inode : inodes) {
    auto pin = co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive);
    if (!pin) co_return fail(std::move(pin).error());
    pins.push_back(std::move(*pin));
  }
  auto from = co_await inodes_.load_parent(request.parent);
  if (!from) co_return fail(std::move(from).error());
  auto to = co_await inodes_.load_parent(request.new_parent);
  if (!to) co_return fail(std::move(to).error());
  if (InodeView(to->bytes()).links() == 0) co_return fail(Errc::no_entry);
  auto old_place = co_await find_name(core_, *from, request.name);
  if (!old_place) co_return fail(std::move(old_place).error());
  auto new_place = co_await find_name(core_, *to, request.new_name);
  if (!new_place) co_return fail(std::move(new_place).error());
  const auto same = [](const std::optional<FoundName>& a, const std::optional<FoundName>& b) {
    return a.has_value() == b.has_value() && (!a || (a->inode == b->inode && a->type == b->type));
  };
  if (!same(old_place->found, peek.source) || !same(new_place->found, peek.target)) {
    rarely<"fs: a rename finds other names than it saw">();
    co_return false;
  }
  const InodeNumber source_number = peek.source->inode;
  if (peek.target && peek.target->inode == source_number) co_return true;  // two links of one file
  auto source = co_await core_.load_inode(source_number);
  if (!source) co_return fail(std::move(source).error());
  CO_TRY_STATUS(links_.check_sticky(*from, *source, request.caller));
  const bool source_is_directory = InodeView(source->bytes()).is_directory();
  // A program that writes a new file and renames it over the old one must not replace it by less
  // than it wrote. If it does not sync, this is the last opportunity to report the loss.
  if (!source_is_directory && core_.check_handles(*source)) {
    CO_TRY_STATUS(lost_data_.report_loss(source_number));
  }
  BlockRef target;
  bool target_is_directory = false;
  if (peek.target) {
    auto loaded = co_await core_.load_inode(peek.target->inode);
    if (!loaded) co_return fail(std::move(loaded).error());
    target = std::move(*loaded);
    CO_TRY_STATUS(links_.check_sticky(*to, target, request.caller));
    const InodeView view(target.bytes());
    target_is_directory = view.is_directory();
    if (exchange && !target_is_directory && core_.check_handles(target)) {
      CO_TRY_STATUS(lost_data_.report_loss(peek.target->inode));
    }
    if (!exchange) {
      if (source_is_directory && !target_is_directory) co_return fail(Errc::not_directory);
      if (!source_is_directory && target_is_directory) co_return fail(Errc::is_directory);
      if (target_is_directory && view.directory_entries() > 0) co_return fail(Errc::not_empty);
    }
    // A program that replaces a file must find either the old or the new data after a crash.
    CO_TRY_STATUS(lost_data_.check_whole(*source));
    if (exchange) CO_TRY_STATUS(lost_data_.check_whole(target));
    CO_TRY_STATUS(co_await commit_before_next_record(core_, source_number));
    if (exchange) CO_TRY_STATUS(co_await commit_before_next_record(core_, peek.target->inode));
  }
  CO_TRY_STATUS(co_await commit_delta(core_, source_number));
  if (peek.target) CO_TRY_STATUS(co_await commit_delta(core_, peek.target->inode));
  const Dentry old_name{request.parent, request.name},
      new_name{request.new_parent, request.new_name};
  if (!upcalls_.is_rename_source(old_name, source_number) ||
      (exchange && !upcalls_.is_rename_source(new_name, peek.target->inode))) {
    co_return fail(Errc::stale);
  }
  const bool leaves_whiteout = (request.flags & RENAME_WHITEOUT) != 0;
  std::optional<PinnedAllocGroup> alloc_group;
  if (!peek.target || leaves_whiteout) {
    Needs needs;
    needs.inodes = leaves_whiteout ? 1 : 0;
    needs.directory_blocks = peek.target ? 0 : insert_blocks_max;
    auto pinned = co_await allocator_.pin(needs);
    if (!pinned) co_return fail(std::move(pinned).error());
    alloc_group = std::move(*pinned);
  }
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  std::optional<Allocator::NewInode> whiteout;
  if (leaves_whiteout) whiteout = allocator_.pick_inode(*alloc_group);
  if (leaves_whiteout && !whiteout) {
    alloc_group.reset();
    pins.clear();
    co_await allocator_.refill(/*stays=*/false);
    co_return false;
  }
  if (!upcalls_.may_take_effect(request.caller.request)) co_return fail(Errc::interrupted);
  const std::int64_t now = core_.now();
  const std::uint8_t source_type = old_place->found->type;
  Transaction transaction(core_.cache);
  if (exchange) {
    change_name(transaction, old_place->path, old_place->found->cookie, peek.target->inode,
                new_place->found->type);
    change_name(transaction, new_place->path, new_place->found->cookie, source_number, source_type);
  } else {
    if (whiteout) {
      creation_.make_whiteout(transaction, *alloc_group, whiteout->number, from->bytes());
      change_name(transaction, old_place->path, old_place->found->cookie, whiteout->number,
                  S_IFCHR >> 12);
    } else {
      remove_name(transaction, old_place->path, old_place->found->cookie);
    }
    if (peek.target) {
      change_name(transaction, new_place->path, new_place->found->cookie, source_number,
                  source_type);
    } else {
      CO_TRY_STATUS(insert_name(core_, transaction, new_place->path, *alloc_group, request.new_name,
                                source_number, source_type));
    }
  }
  // Each ".." entry counts as a link of the parent.
  std::int64_t from_links = 0;
  std::int64_t to_links = 0;
  if (request.parent != request.new_parent) {
    if (source_is_directory) --from_links, ++to_links;
    if (exchange && target_is_directory) ++from_links, --to_links;
  }
  if (!exchange && target_is_directory) --to_links;
  for (auto [directory, change] : {std::pair{*from, from_links}, std::pair{*to, to_links}}) {
    MutableByteView bytes = transaction.edit(directory);
    const InodeView view(bytes);
    InodeEditor editor(bytes);
    editor.links(static_cast<std::uint32_t>(view.links() + change));
  }
  core_.touch_directory(transaction.edit(*from), now);
  if (request.new_parent != request.parent) core_.touch_directory(transaction.edit(*to), now);
  MutableByteView source_bytes = transaction.edit(*source);
  InodeEditor source_editor(source_bytes);
  core_.touch_inode(source_bytes, now);
  if (source_is_directory) source_editor.parent(raw(request.new_parent));
  if (target && exchange) {
    MutableByteView bytes = transaction.edit(target);
    InodeEditor editor(bytes);
    core_.touch_inode(bytes, now);
    if (target_is_directory) editor.parent(raw(request.parent));
  }
  if (target && !exchange) links_.drop_link(transaction, target, now);
  auto position = transaction.commit(reservation);
  if (!position) co_return fail(std::move(position).error());
  if (target && !exchange) links_.after_link_drop(new_name, target);
  CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
  upcalls_.renamed(old_name, new_name, source_number,
                   exchange ? peek.target->inode : InodeNumber{});
  co_return true;
}

}  // namespace plumeria::fs
