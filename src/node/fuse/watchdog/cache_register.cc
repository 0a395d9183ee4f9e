#include "node/fuse/watchdog/cache_register.h"

#include <fcntl.h>

#include <algorithm>

#include "node/fuse/protocol/wire.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {
namespace {

// The capacity of the table. An inode and its dentry take about 1 KiB of the kernel's memory, so a
// table with one slot for every 256 bytes of memory cannot fill up. The lower limit is for small
// virtual machines that are given more memory later.
std::uint32_t kernel_inodes_max() {
  return std::clamp<std::uint64_t>(os::physical_memory() / 256, 1u << 24, UINT32_MAX);
}

}  // namespace

Result<CacheRegister> CacheRegister::map() {
  TRY(auto memory, os::SharedMemory::map(sizeof(std::atomic<TimePoint>)));
  TRY(auto inodes, SharedTable<Inode>::map(kernel_inodes_max()));
  return CacheRegister(std::move(memory), std::move(inodes));
}

CacheRegister::CacheRegister(os::SharedMemory memory, SharedTable<Inode> inodes)
    : memory_(std::move(memory)),
      deadline_(new(memory_.data()) std::atomic(TimePoint::max())),
      inodes_(std::move(inodes)) {}

void CacheRegister::heard(std::uint32_t opcode, std::uint64_t node, Arguments arguments) {
  if (opcode == FUSE_FORGET) {
    forget(node, arguments.get<fuse_forget_in>().nlookup);
  } else if (opcode == FUSE_BATCH_FORGET) {
    const std::uint32_t count = arguments.get<fuse_batch_forget_in>().count;
    for (std::uint32_t i = 0; i < count && arguments.ok(); ++i) {
      const auto one = arguments.get<fuse_forget_one>();
      forget(one.nodeid, one.nlookup);
    }
  } else if (opcode == FUSE_RELEASE) {
    Inode* const inode = inodes_.find(node);
    if (inode == nullptr || inode->handles <= 0) return;
    if (--inode->handles == 0) inode->may_be_dirty = false;
  } else if (opcode == FUSE_OPEN && (arguments.get<fuse_open_in>().flags & O_ACCMODE) == O_RDWR) {
    note_writer(node);
  }
}

void CacheRegister::replying(std::uint32_t opcode, std::uint64_t node, ByteView body) {
  const auto entry = [body] { return Arguments(body).get<fuse_entry_out>().nodeid; };
  switch (opcode) {
    case FUSE_LOOKUP:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_SYMLINK:
    case FUSE_LINK:
      return add_lookups(entry(), 1);
    case FUSE_CREATE:
    case FUSE_TMPFILE:
      add_lookups(entry(), 1);
      note_writer(entry());
      return add_handle(entry());
    case FUSE_OPEN:
      return add_handle(node);
    case FUSE_READDIRPLUS:
      return add_listing(body);
    default:
      return;
  }
}

void CacheRegister::note_writer(std::uint64_t node) {
  if (Inode* const inode = inodes_.find(node)) inode->may_be_dirty = true;
}

// Adds a lookup for each entry in the reply to a READDIRPLUS.
void CacheRegister::add_listing(ByteView entries) {
  for (Arguments rest(entries); rest.ok() && !rest.rest().empty();) {
    const std::uint64_t node = rest.get<fuse_entry_out>().nodeid;
    const std::uint32_t length = rest.get<fuse_dirent>().namelen;
    const std::string_view name = as_text(rest.bytes(FUSE_DIRENT_ALIGN(length))).substr(0, length);
    if (name != "." && name != "..")
      add_lookups(node, 1);  // The kernel counts no lookup for these.
  }
}

// A reply has the node id 0 for a name that does not exist, and for an entry of a listing that
// comes without attributes.
void CacheRegister::add_lookups(std::uint64_t node, std::uint64_t count) {
  if (node == 0 || snapdir::is_in_snapshots(fs::InodeNumber{node})) return;
  inodes_.find_or_add(node).lookups += static_cast<std::uint32_t>(count);
}

void CacheRegister::add_handle(std::uint64_t node) {
  if (Inode* const inode = inodes_.find(node)) {
    inode->handles = std::max(inode->handles.load(), 0) + 1;
  }
}

void CacheRegister::forget(std::uint64_t node, std::uint64_t count) {
  Inode* const inode = inodes_.find(node);
  if (inode == nullptr) return;
  inode->lookups -= static_cast<std::uint32_t>(count);
  if (inode->lookups == 0) inodes_.remove(*inode);
}

std::vector<CachedNode> CacheRegister::nodes() const {
  std::vector<CachedNode> all, dirty;
  std::size_t open_files = 0;
  inodes_.for_each([&](std::uint64_t node, const Inode& inode) {
    const std::int32_t handles = inode.handles;
    if (handles > 0 && inode.may_be_dirty) return dirty.push_back({node});
    all.push_back({node, handles != 0});
    if (handles > 0) std::swap(all[open_files++], all.back());
  });
  all.insert(all.end(), dirty.begin(), dirty.end());
  return all;
}

}  // namespace plumeria::fuse
