#include "file_system/fs/namespace/lookup.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <algorithm>
#include <optional>

#include "file_system/fs/directory/offsets.h"
#include "file_system/fs/namespace/names.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

static_assert(format::cookie_dotdot <= reserved_offset_max);

// Returns at most `max` entries after `offset`, with their offsets in place of their cookies.
Task<Result<std::vector<ListedName>>> list_after_offset(Directories& directories,
                                                        BlockRef directory, std::uint64_t offset,
                                                        std::size_t max) {
  // Some more are read, because the first bucket may be listed already and the last incomplete.
  constexpr std::size_t spare = 8;
  const std::uint64_t after = std::max<std::uint64_t>(first_cookie_at(offset), 1) - 1;
  for (std::size_t count = max + spare;; count *= 2) {
    CO_TRY(std::vector<ListedName> names, co_await directories.list_names(directory, after, count));
    const bool is_all = names.size() < count;
    std::vector<std::uint64_t> cookies;
    cookies.reserve(names.size());
    for (const ListedName& name : names) {
      const std::uint64_t bucket = bucket_of_cookie(name.found.cookie);
      if (!is_all && bucket == bucket_of_cookie(names.back().found.cookie)) break;
      cookies.push_back(name.found.cookie);
    }
    std::vector<PlacedEntry> placed = place_entries(cookies, offset);
    if (!is_all && placed.size() < max) continue;
    placed.resize(std::min(placed.size(), max));
    std::vector<ListedName> listed;
    listed.reserve(placed.size());
    for (const PlacedEntry& entry : placed) {
      listed.emplace_back(std::move(names[entry.index])).found.cookie = entry.offset;
    }
    co_return listed;
  }
}

}  // namespace

Task<Result<Operations::LookupReply>> NameLookup::lookup(InodeNumber parent, std::string name) {
  if (name.size() > name_max) co_return fail(Errc::name_too_long);
  if (name == "." || name == "..") co_return co_await lookup_by_number(parent, name == "..");
  CO_TRY(auto&& child, co_await pin_child(parent, name, Mode::shared));
  Operations::LookupReply reply;
  reply.pins.reserve(2);
  reply.pins.push_back(std::move(child.directory_pin));
  if (child.child) {
    look_ahead_.looked_up(parent, *child.name.found, child.was_asked_for);
    const File& file = files_[child.name.found->inode];
    reply.attributes = FileView(child.child.bytes(), file).attributes();
    // A file that has lost data here stays uncovered, so that the kernel calls getattr() each
    // time and gets the error.
    if (!file.is_lost()) reply.pins.push_back(std::move(child.child_pin));
  }
  co_return reply;
}

Task<Result<Covered<std::vector<InodeNumber>>>> NameLookup::find_names(
    InodeNumber directory, std::vector<std::string> names) {
  Covered<std::vector<InodeNumber>> reply;
  reply.value.resize(names.size());
  CO_TRY(reply.pins.emplace_back(), co_await clerk_.acquire(inode_lock(directory), Mode::shared));
  const auto block = co_await loader_.load_named(directory);
  if (!block && block.error().code != Errc::stale) co_return fail(block.error());
  if (!block || !InodeView(block->bytes()).is_directory()) co_return reply;
  if (InodeView(block->bytes()).links() == 0) co_return reply;
  for (std::size_t i = 0; i < names.size(); ++i) {
    CO_TRY(const NamePath path, co_await directories_.find_name(*block, names[i]));
    if (path.found) reply.value[i] = path.found->inode;
  }
  co_return reply;
}

Task<Result<std::optional<FoundName>>> NameLookup::find_entry(InodeNumber directory,
                                                              std::string name) {
  if (name.size() > name_max) co_return fail(Errc::name_too_long);
  if (!is_inode_number(directory)) co_return fail(Errc::no_entry);
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(directory), Mode::shared));
  CO_TRY(const BlockRef block, co_await loader_.load_parent(directory));
  CO_TRY_STATUS(check_parent(block.bytes()));
  CO_TRY(const NamePath path, co_await directories_.find_name(block, name));
  co_return path.found;
}

// Serves file handles (name_to_handle_at(2)), for which the kernel has a number and no name.
Task<Result<Operations::LookupReply>> NameLookup::lookup_by_number(InodeNumber inode, bool parent) {
  if (!is_inode_number(inode)) co_return fail(Errc::stale);  // A handle that we did not make.
  if (parent) {
    CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
    CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
    const InodeView view(block.bytes());
    if (!view.is_directory()) co_return fail(Errc::not_directory);
    if (inode != root_inode) inode = InodeNumber{view.parent()};
  }
  CO_TRY(Covered<Attributes> found, co_await attributes_.getattr(inode));
  // The kernel asks only if it does not have the inode, so a removed one only waits to be freed.
  if (found.value.links == 0 && !files_[inode].is_open()) co_return fail(Errc::stale);
  Operations::LookupReply reply;
  reply.attributes = found.value;
  reply.pins = std::move(found.pins);
  co_return reply;
}

Task<Result<NameLookup::PinnedChild>> NameLookup::pin_child(InodeNumber parent,
                                                            const std::string& name, Mode mode) {
  std::optional<InodeNumber>
      expected;  // pinned before the directory because it comes first in the order
  bool was_asked_for = false;
  // The shared lock tells the child, whose lock can then come during the directory's upgrade.
  if (mode == Mode::exclusive && clerk_.held(inode_lock(parent)) == Mode::shared) {
    const auto seen = co_await find_entry(parent, name);
    if (seen && *seen) was_asked_for = related_locks_.request_ahead((*seen)->inode);
  }
  for (;;) {
    PinnedChild result;
    if (expected) {
      CO_TRY(result.child_pin, co_await clerk_.acquire(inode_lock(*expected), mode));
    }
    if (auto at_once = clerk_.try_local(inode_lock(parent), mode)) {
      result.directory_pin = *std::move(at_once);
    } else if (expected && files_[*expected].has_own_changes()) {
      // The child has to be committed before the wait, which takes its exclusive pin.
      result.child_pin.drop();
      std::vector<InodeNumber> both{*expected, parent};
      CO_TRY(std::vector<Pin> pins, co_await committer_.pin_all(std::move(both)));
      result.child_pin = std::move(pins.front());
      result.directory_pin = std::move(pins.back());
    } else {
      CO_TRY(result.directory_pin, co_await clerk_.acquire(inode_lock(parent), mode));
    }
    CO_TRY(result.directory, co_await loader_.load_parent(parent));
    CO_TRY_STATUS(check_parent(result.directory.bytes()));
    CO_TRY(result.name, co_await directories_.find_name(result.directory, name));
    if (!result.name.found) {
      result.child_pin.drop();
      co_return result;
    }
    const InodeNumber inode = result.name.found->inode;
    if (expected != inode) {
      if (inode == parent) {
        co_return fail(Errc::corrupt, absl::StrCat("directory ", raw(parent), " (names itself)"));
      }
      result.child_pin.drop();
      if (auto at_once = clerk_.try_local(inode_lock(inode), mode)) {
        result.child_pin = std::move(*at_once);
      } else if (was_asked_for = true;
                 raw(inode) > raw(parent) || planted(Fault::locked_out_of_order)) {
        CO_TRY(result.child_pin, co_await clerk_.acquire(inode_lock(inode), mode));
      } else {
        rarely<"fs: a child is locked before its directory">();
        expected = inode;
        continue;
      }
    }
    if (!was_asked_for && !inodes_.find(inode)) co_await look_ahead_.read_around(inode);
    auto child = co_await inodes_.load(inode);
    if (!child) {
      if (child.error().code != Errc::stale) co_return fail(std::move(child).error());
      co_return fail(Errc::corrupt, absl::StrCat("directory ", raw(parent),
                                                 " (names the free inode ", raw(inode), ")"));
    }
    result.child = std::move(*child);
    result.was_asked_for = was_asked_for;
    co_return result;
  }
}

Task<Result<Covered<std::vector<DirectoryEntry>>>> NameLookup::readdir(InodeNumber inode,
                                                                       std::uint64_t cookie,
                                                                       std::size_t max, bool plus) {
  CO_TRY(Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  auto directory = co_await loader_.load_named(inode);
  Covered<std::vector<DirectoryEntry>> reply;
  // Somebody's working directory that was removed elsewhere is empty, as one removed here.
  if (!directory && directory.error().code == Errc::stale) co_return reply;
  CO_TRY_STATUS(directory);
  const InodeView view(directory->bytes());
  if (!view.is_directory()) co_return fail(Errc::not_directory);
  reply.pins.push_back(std::move(pin));
  if (view.links() == 0) co_return reply;
  const auto add = [&reply](std::string name, InodeNumber number, std::uint32_t type,
                            std::uint64_t at) {
    DirectoryEntry entry;
    entry.name = std::move(name);
    entry.inode = number;
    entry.type = type;
    entry.cookie = at;
    reply.value.push_back(std::move(entry));
  };
  if (cookie < format::cookie_dot && reply.value.size() < max) {
    add(".", inode, S_IFDIR, format::cookie_dot);
  }
  if (cookie < format::cookie_dotdot && reply.value.size() < max) {
    add("..", InodeNumber{view.parent()}, S_IFDIR, format::cookie_dotdot);
  }
  CO_TRY(auto names,
         co_await list_after_offset(directories_, *directory, cookie, max - reply.value.size()));
  for (ListedName& name : names) {
    add(std::move(name.name), name.found.inode, std::uint32_t{name.found.type} << 12,
        name.found.cookie);
  }
  const auto lacks_lock = [this](const DirectoryEntry& entry) {
    return entry.cookie > format::cookie_dotdot &&
           clerk_.held(inode_lock(entry.inode)) == Mode::none;
  };
  const bool is_miss = plus && std::ranges::any_of(reply.value, lacks_lock);
  if (plus) co_await add_attributes(inode, reply.value, reply.pins);
  look_ahead_.listed(inode, InodeNumber{view.parent()}, reply.value, /*is_first=*/cookie == 0,
                     is_miss);
  co_return reply;
}

// Adds the attributes of those entries whose lock can be had without a revoke, except for the
// old files that the kernel has already.
Task<void> NameLookup::add_attributes(InodeNumber directory, std::vector<DirectoryEntry>& entries,
                                      std::vector<Pin>& pins) {
  std::vector<std::size_t> indices;
  std::vector<InodeNumber> inodes;
  for (std::size_t i = 0; i < entries.size(); ++i) {
    if (entries[i].cookie <= format::cookie_dotdot || lost_data_.has_lost_data(entries[i].inode))
      continue;
    if (upcalls_.has_old_file({directory, entries[i].name}, entries[i].inode)) continue;
    indices.push_back(i);
    inodes.push_back(entries[i].inode);
  }
  std::vector<std::optional<Pin>> taken = co_await look_ahead_.take_for_listing(std::move(inodes));
  for (std::size_t i = 0; i < taken.size(); ++i) {
    if (!taken[i]) continue;
    DirectoryEntry& entry = entries[indices[i]];
    const auto block = co_await inodes_.load(entry.inode);
    if (!block) continue;  // The lookup that follows will tell.
    entry.attributes = files_.view(block->bytes()).attributes();
    pins.push_back(std::move(*taken[i]));
  }
}

}  // namespace plumeria::fs
