// The entries of one directory: the inline list or the B+ tree of docs/reference/format.md,
// "Directory".
//
// Entries are ordered by their *cookie*, which consists of the name's hash and three bits that tell
// names of equal hash apart (format/directory.h). A caller finds a name's path with find_name(),
// which may read blocks, and then changes the entry in a transaction, which never waits. A `type`
// is the file type of the entry's inode, as in FoundName.
//
// Locks    Every function requires that the directory's lock is pinned: shared to read, and
//          exclusively to change.
// Threads  The executor's.
// Errors   Those of the cache and the allocator, and Errc::corrupt if the index is damaged.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "file_system/fs/alloc/allocator.h"
#include "runtime/base/world.h"
#include "schema/format/directory.h"
#include "schema/format/quota.h"
#include "schema/format/superblock.h"

namespace plumeria::fs {

// The blocks from the index's root to the leaf for one cookie; only the inode for an inline
// directory. An insertion into the directory can split blocks, so no earlier path may be used
// after it.
struct DirectoryPath {
  BlockRef inode;
  std::vector<BlockRef> blocks;      // root first, leaf last
  std::vector<std::size_t> indices;  // which child was taken, one for each inner block

  ByteView area() const;  // the entry list for the cookie
};

// The path to where `name` is or would be.
struct NamePath {
  DirectoryPath path;
  std::optional<FoundName> found;
};

struct ListedName {
  std::string name;
  FoundName found;
};

// Directory blocks that one insert_name() may take.
constexpr std::uint32_t insert_blocks_max = format::directory_levels_max + 1;

// Returns an upper bound for what a quota is charged for the blocks that the directory gains when
// insert_name() adds `name` at `path`.
format::Amount charge_of_name(const DirectoryPath& path, const std::string& name);

struct DirectoriesUses {
  Executor& executor_;
  cache::BlockCache& cache_;
  const format::Superblock& superblock_;
  Allocator& allocator_;
};

class Directories : private DirectoriesUses {
 public:
  explicit Directories(DirectoriesUses uses) : DirectoriesUses(uses) {}

  // `inode` is the directory's block. A name that does not exist is no error.
  Task<Result<NamePath>> find_name(BlockRef inode, const std::string& name);
  // Entries with cookies above `after`, in order, at most `max`; "." and ".." are not among them.
  Task<Result<std::vector<ListedName>>> list_names(BlockRef inode, std::uint64_t after,
                                                   std::size_t max);
  // Adds an entry. Requires: `path` is from a find_name() that has not found `name`. Splits blocks
  // as needed, allocating from `alloc_group`. Errc::no_space if that group is full, the tree has
  // its greatest height, or too many names have one hash. An error undoes nothing, so the caller
  // must abandon the transaction.
  Status insert_name(Transaction& transaction, DirectoryPath& path,
                     const PinnedAllocGroup& alloc_group, const std::string& name,
                     InodeNumber inode, std::uint8_t type);

  // The blocks of an empty directory are freed by repeating these two calls. This one returns the
  // path to the rightmost leaf, which has no blocks once the directory has none left.
  Task<Result<DirectoryPath>> rightmost_path(BlockRef inode);
  // Frees the last block of the path, and those above it that become empty. Returns them, to be
  // passed to Allocator::block_freed() once the transaction is committed. Requires: `alloc_groups`
  // has the group of each of them (see alloc_groups_of_path()).
  Result<std::vector<BlockRef>> free_rightmost(Transaction& transaction, const DirectoryPath& path,
                                               const std::vector<PinnedAllocGroup>& alloc_groups);

 private:
  // With `walks`, the caller will want the neighbouring leaves too.
  Task<Result<DirectoryPath>> directory_path(BlockRef inode, std::uint64_t cookie,
                                             bool walks = false);
  Task<Result<BlockRef>> load_block(std::uint64_t number, std::uint64_t directory);
  Task<void> read_leaves(BlockRef parent, std::size_t index, std::uint64_t directory);
};

// These two remove an entry, or point it to another inode. Neither takes or frees a block, so an
// empty leaf stays in the tree. Requires: the entry list of `path` has an entry with `cookie`.
void remove_name(Transaction& transaction, const DirectoryPath& path, std::uint64_t cookie);
void change_name(Transaction& transaction, const DirectoryPath& path, std::uint64_t cookie,
                 InodeNumber inode, std::uint8_t type);
// The allocation groups that free_rightmost() may need.
std::vector<std::uint64_t> alloc_groups_of_path(const DirectoryPath& path);

}  // namespace plumeria::fs
