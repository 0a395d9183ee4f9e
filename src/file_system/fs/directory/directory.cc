#include "file_system/fs/directory/directory.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"

namespace plumeria::fs {
namespace {

using format::Child;

constexpr std::size_t leaves_ahead_max = 64;
constexpr std::uint64_t hash_mask = ~(format::cookie_collisions - 1);

MutableByteView edit_area(Transaction& transaction, const DirectoryPath& path) {
  if (path.blocks.empty()) {
    return InodeEditor(transaction.edit(path.inode)).inline_area();
  }
  return format::leaf_area(transaction.edit(path.blocks.back()));
}

void count_entries(Transaction& transaction, const DirectoryPath& path, std::int64_t change) {
  MutableByteView inode = transaction.edit(path.inode);
  const std::uint64_t entries = InodeView(inode).directory_entries();
  InodeEditor(inode).directory_entries(entries + static_cast<std::uint64_t>(change));
}

// Grows the index of one directory inside a transaction.
class Inserter {
 public:
  Inserter(Allocator& allocator, Transaction& transaction, DirectoryPath& path,
           const PinnedAllocGroup& alloc_group)
      : allocator_(allocator), transaction_(transaction), path_(path), alloc_group_(alloc_group) {}

  Status insert(std::uint64_t base, const std::string& name, InodeNumber inode, std::uint8_t type) {
    const auto cookie = format::free_cookie(path_.area(), base);
    if (!cookie) return fail(Errc::no_space, "too many names of one hash in a directory");
    const format::EntryView entry{*cookie, raw(inode), type, name};
    if (!format::insert_entry(edit_area(transaction_, path_), entry)) {
      if (path_.blocks.empty()) TRY_STATUS(leave_inline());
      if (!format::insert_entry(edit_area(transaction_, path_), entry)) {
        TRY_STATUS(split_leaf(*cookie));
        if (!format::insert_entry(edit_area(transaction_, path_), entry)) return repeats_cookies();
      }
    }
    count_entries(transaction_, path_, 1);
    return {};
  }

 private:
  std::uint64_t directory() const { return format::owner_of(path_.inode.bytes()); }

  // Only a leaf with more names of one hash than there can be has no useful split.
  Status repeats_cookies() const {
    return fail(Errc::corrupt, absl::StrCat("directory ", directory(), " (repeats a cookie)"));
  }

  Result<BlockRef> new_block() {
    TRY(const std::uint64_t number,
        allocator_.take(transaction_, alloc_group_, Unit::directory_block));
    const MutableByteView inode = transaction_.edit(path_.inode);
    const std::uint64_t space = InodeView(inode).segment_bytes();
    InodeEditor(inode).segment_bytes(space + format::block_size);
    return transaction_.create(format::directory_block(number),
                               inode_lock(InodeNumber{directory()}));
  }

  // Moves the entries out of the inode into a leaf, which becomes the root.
  Status leave_inline() {
    TRY(BlockRef leaf, new_block());
    MutableByteView to = transaction_.edit(leaf);
    format::format_leaf(to, directory(), alloc_group_.next_version(), 0);
    MutableByteView inode = transaction_.edit(path_.inode);
    MutableByteView area = InodeEditor(inode).inline_area();
    for (const format::EntryView& entry : format::sorted_entries(area)) {
      CHECK(format::insert_entry(format::leaf_area(to), entry));
    }
    std::fill(area.begin(), area.end(), std::byte{0});
    InodeEditor editor(inode);
    editor.directory_root(leaf->id().number);
    editor.directory_levels(1);
    path_.blocks = {leaf};
    return {};
  }

  // Moves the upper half of the leaf into a new one; the path then leads to the half for `cookie`.
  Status split_leaf(std::uint64_t cookie) {
    TRY(BlockRef right, new_block());
    const BlockRef left = path_.blocks.back();
    const Bytes old = to_bytes(left.bytes());
    const auto entries = format::sorted_entries(format::leaf_area(ByteView(old)));
    const std::size_t middle = split_point(entries);
    if (middle == 0) return repeats_cookies();
    const std::uint64_t low = entries[middle].cookie & hash_mask;
    MutableByteView left_area = format::leaf_area(transaction_.edit(left));
    std::fill(left_area.begin(), left_area.end(), std::byte{0});
    MutableByteView right_block = transaction_.edit(right);
    format::format_leaf(right_block, directory(), alloc_group_.next_version(), low);
    for (std::size_t i = 0; i < entries.size(); ++i) {
      MutableByteView area = i < middle ? left_area : format::leaf_area(right_block);
      CHECK(format::insert_entry(area, entries[i]));
    }
    const Child child{low, right->id().number};
    TRY_STATUS(insert_child(path_.blocks.size() - 1, child));
    path_.blocks.back() = cookie >= low ? right : left;
    return {};
  }

  // The first entry of the upper half: near the middle by bytes, and not of the same hash as the
  // one before. 0 if there is none.
  static std::size_t split_point(const std::vector<format::EntryView>& entries) {
    const auto size_of = [](const format::EntryView& entry) { return 24 + entry.name.size(); };
    std::size_t total = 0;
    for (const auto& entry : entries) total += size_of(entry);
    std::size_t best = 0;
    std::size_t best_distance = total;
    std::size_t before = 0;
    for (std::size_t i = 1; i < entries.size(); ++i) {
      before += size_of(entries[i - 1]);
      if ((entries[i].cookie & hash_mask) == (entries[i - 1].cookie & hash_mask)) continue;
      const std::size_t distance = before > total / 2 ? before - total / 2 : total / 2 - before;
      if (distance < best_distance) {
        best = i;
        best_distance = distance;
      }
    }
    return best;
  }

  // Puts `child` right after the child that the path takes at depth - 1.
  Status insert_child(std::size_t depth, Child child) {
    if (depth == 0) return grow_root(child);
    const BlockRef parent = path_.blocks[depth - 1];
    const std::size_t index = path_.indices[depth - 1] + 1;
    if (format::inner_size(parent.bytes()) < format::inner_fanout) {
      format::inner_insert(transaction_.edit(parent), index, child);
      return {};
    }
    TRY(BlockRef right, new_block());
    MutableByteView from = transaction_.edit(parent);
    MutableByteView to = transaction_.edit(right);
    const std::size_t middle = format::inner_size(from) / 2;
    const std::uint64_t low = format::inner_child(from, middle).low;
    format::format_inner(to, directory(), alloc_group_.next_version(), low,
                         format::inner_level(from));
    format::inner_split(from, to, middle);
    if (index <= middle) {
      format::inner_insert(from, index, child);
    } else {
      format::inner_insert(to, index - middle, child);
    }
    return insert_child(depth - 1, Child{low, right->id().number});
  }

  Status grow_root(Child right) {
    MutableByteView inode = transaction_.edit(path_.inode);
    const InodeView view(inode);
    const std::uint32_t levels = view.directory_levels();
    if (levels >= format::directory_levels_max) return fail(Errc::no_space, "directory too large");
    TRY(BlockRef root, new_block());
    MutableByteView block = transaction_.edit(root);
    format::format_inner(block, directory(), alloc_group_.next_version(), 0, levels);
    format::inner_insert(block, 0, Child{0, view.directory_root()});
    format::inner_insert(block, 1, right);
    InodeEditor editor(inode);
    editor.directory_root(root->id().number);
    editor.directory_levels(levels + 1);
    return {};
  }

  Allocator& allocator_;
  Transaction& transaction_;
  DirectoryPath& path_;
  const PinnedAllocGroup& alloc_group_;
};

}  // namespace

format::Amount charge_of_name(const DirectoryPath& path, const std::string& name) {
  const InodeView directory(path.inode.bytes());
  if (!directory.quota_tag().charges_blocks) return {};
  Bytes area = to_bytes(path.area());
  const format::EntryView entry{.cookie = 0, .inode = 1, .name = name};
  if (format::insert_entry(area, entry)) return {};
  if (path.blocks.empty()) {
    // The entries move to a leaf. If the name does not fit there either, that leaf is split.
    Bytes leaf(format::block_size - format::directory_area_at);
    for (const format::EntryView& old : format::sorted_entries(area))
      format::insert_entry(leaf, old);
    return format::charge_of_blocks(directory, format::insert_entry(leaf, entry) ? 1 : 3);
  }
  // The leaf is split, and so is each full block above it. If all are, the index gets a new root.
  std::size_t depth = path.blocks.size() - 1;
  while (depth > 0 && format::inner_size(path.blocks[depth - 1].bytes()) >= format::inner_fanout) {
    --depth;
  }
  return format::charge_of_blocks(directory, path.blocks.size() - depth + (depth == 0 ? 1 : 0));
}

ByteView DirectoryPath::area() const {
  if (blocks.empty()) return InodeView(inode.bytes()).inline_area();
  return format::leaf_area(blocks.back().bytes());
}

Task<Result<BlockRef>> Directories::load_block(std::uint64_t number, std::uint64_t directory) {
  const format::BlockId id = format::directory_block(number);
  CO_TRY(BlockRef block, co_await cache_.get(id, inode_lock(InodeNumber{directory})));
  // The cache has checked its contents when it read them.
  CO_TRY_STATUS(format::check_directory_owner(block.bytes(), id, directory));
  co_return std::move(block);
}

// Reads the leaf at `index` and its uncached neighbours, as many as the directory has blocks cached
// already. So a mount that loses a shared directory with each revoke reads it again in a few steps,
// while a lookup of one name reads little.
Task<void> Directories::read_leaves(BlockRef parent, std::size_t index, std::uint64_t directory) {
  const LockName lock = inode_lock(InodeNumber{directory});
  const std::size_t size = format::inner_size(parent.bytes());
  const std::size_t wanted = std::min(cache_.count(lock), leaves_ahead_max);
  std::vector<cache::BlockCache::Wanted> leaves;
  const auto add = [&](std::size_t at) {
    const format::BlockId id =
        format::directory_block(format::inner_child(parent.bytes(), at).block);
    if (!cache_.lock_of(id)) leaves.push_back({id, lock});
  };
  for (std::size_t distance = 0; distance < size && leaves.size() < wanted; ++distance) {
    if (index + distance < size) add(index + distance);
    if (distance > 0 && distance <= index) add(index - distance);
  }
  co_await cache_.read_ahead(std::move(leaves));
}

Task<Result<DirectoryPath>> Directories::directory_path(BlockRef inode, std::uint64_t cookie,
                                                        bool walks) {
  DirectoryPath path;
  path.inode = std::move(inode);
  const InodeView view(path.inode.bytes());
  std::uint64_t number = view.directory_root();
  for (std::uint32_t level = view.directory_levels(); level > 0; --level) {
    CO_TRY(BlockRef block, co_await load_block(number, view.number()));
    const bool inner = format::type_of(block.bytes()) == format::BlockType::directory_inner;
    if (inner != (level > 1) || (inner && format::inner_level(block.bytes()) != level - 1)) {
      co_return fail(Errc::corrupt,
                     absl::StrCat(format::to_string(block->id()),
                                  " (wrong level in the index of directory ", view.number(), ")"));
    }
    if (inner) {
      const std::size_t index = format::inner_find(block.bytes(), cookie);
      number = format::inner_child(block.bytes(), index).block;
      path.indices.push_back(index);
      // If there is more than one inner block, a few leaves are only a small part of the directory.
      const bool reads_ahead = level == 2 && (walks || view.directory_levels() == 2);
      if (reads_ahead && !cache_.find(format::directory_block(number))) {
        co_await read_leaves(block, index, view.number());
      }
    }
    path.blocks.push_back(std::move(block));
  }
  co_return path;
}

Task<Result<NamePath>> Directories::find_name(BlockRef inode, const std::string& name) {
  const std::uint64_t base = format::cookie_base(name, superblock_.hash_seed);
  CO_TRY(DirectoryPath path, co_await directory_path(std::move(inode), base));
  NamePath result;
  if (const auto entry = format::find_entry(path.area(), base, name)) {
    result.found = FoundName{InodeNumber{entry->inode}, entry->type, entry->cookie};
  }
  result.path = std::move(path);
  co_return result;
}

Status Directories::insert_name(Transaction& transaction, DirectoryPath& path,
                                const PinnedAllocGroup& alloc_group, const std::string& name,
                                InodeNumber inode, std::uint8_t type) {
  const std::uint64_t base = format::cookie_base(name, superblock_.hash_seed);
  return Inserter(allocator_, transaction, path, alloc_group).insert(base, name, inode, type);
}

void remove_name(Transaction& transaction, const DirectoryPath& path, std::uint64_t cookie) {
  format::remove_entry(edit_area(transaction, path), cookie);
  count_entries(transaction, path, -1);
}

void change_name(Transaction& transaction, const DirectoryPath& path, std::uint64_t cookie,
                 InodeNumber inode, std::uint8_t type) {
  format::change_entry(edit_area(transaction, path), cookie, raw(inode), type);
}

Task<Result<std::vector<ListedName>>> Directories::list_names(BlockRef inode, std::uint64_t after,
                                                              std::size_t max) {
  std::vector<ListedName> names;
  std::uint64_t from = after;
  // A listing that went back would never end.
  const auto out_of_order = [&inode] {
    return fail(Errc::corrupt, absl::StrCat("directory ", format::owner_of(inode.bytes()),
                                            " (cookies out of order)"));
  };
  // Leaves that have become empty stay in the directory, so a listing may have to pass very many of
  // them. It lets other tasks run after this many leaves.
  constexpr std::uint64_t leaves_at_once = 1024;
  for (std::uint64_t leaves = 1;; ++leaves) {
    if (leaves % leaves_at_once == 0) co_await yield_to(executor_);
    CO_TRY(DirectoryPath path, co_await directory_path(inode, from, /*walks=*/true));
    for (const format::EntryView& entry : format::sorted_entries(path.area())) {
      if (entry.cookie <= after) continue;
      if (names.size() == max) co_return names;
      const bool ascends = names.empty() || entry.cookie > names.back().found.cookie;
      if (!ascends || entry.cookie >> 63 != 0) co_return out_of_order();
      const FoundName found{InodeNumber{entry.inode}, entry.type, entry.cookie};
      names.push_back({std::string(entry.name), found});
    }
    // The next leaf begins where the deepest inner block on the path has a further child.
    bool more = false;
    for (std::size_t depth = path.indices.size(); depth-- > 0 && !more;) {
      const ByteView block = path.blocks[depth].bytes();
      if (path.indices[depth] + 1 < format::inner_size(block)) {
        from = format::inner_child(block, path.indices[depth] + 1).low;
        more = true;
      }
    }
    if (!more) co_return names;
  }
}

Task<Result<DirectoryPath>> Directories::rightmost_path(BlockRef inode) {
  return directory_path(std::move(inode), ~std::uint64_t{0});
}

std::vector<std::uint64_t> alloc_groups_of_path(const DirectoryPath& path) {
  std::vector<std::uint64_t> alloc_groups;
  for (const BlockRef& block : path.blocks) {
    alloc_groups.push_back(format::alloc_group_of(Unit::directory_block, block->id().number));
  }
  return alloc_groups;
}

Result<std::vector<BlockRef>> Directories::free_rightmost(
    Transaction& transaction, const DirectoryPath& path,
    const std::vector<PinnedAllocGroup>& alloc_groups) {
  std::vector<BlockRef> freed;
  for (std::size_t depth = path.blocks.size(); depth-- > 0;) {
    const BlockRef& block = path.blocks[depth];
    const std::uint64_t number = block->id().number;
    TRY_STATUS(allocator_.free(transaction, alloc_groups, Unit::directory_block, number,
                               block->version() + 1));
    freed.push_back(block);
    if (depth == 0) {
      InodeEditor editor(transaction.edit(path.inode));
      editor.directory_root(0);
      editor.directory_levels(0);
      return freed;
    }
    const BlockRef& parent = path.blocks[depth - 1];
    if (format::inner_size(parent.bytes()) > 1) {
      format::inner_remove(transaction.edit(parent), path.indices[depth - 1]);
      return freed;
    }
  }
  return freed;
}

}  // namespace plumeria::fs
