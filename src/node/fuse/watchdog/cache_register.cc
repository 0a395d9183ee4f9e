#include "node/fuse/watchdog/cache_register.h"

#include <absl/hash/hash.h>
#include <fcntl.h>

#include <algorithm>

#include "node/fuse/cache/reloader.h"
#include "node/fuse/events/ghosts.h"
#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/protocol/call_kinds.h"
#include "node/fuse/protocol/wire.h"
#include "node/fuse/timeouts.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint8_t doubts_max = 3;

// The capacity of each table. An inode and its dentry take about 1 KiB of the kernel's memory, so a
// table with one slot for every 256 bytes of memory cannot fill up. The lower limit is for small
// virtual machines that are given more memory later.
std::uint32_t kernel_inodes_max() {
  return std::clamp<std::uint64_t>(os::physical_memory() / 256, 1u << 24, UINT32_MAX);
}

}  // namespace

Result<CacheRegister> CacheRegister::map(bool is_complete) {
  const std::uint32_t capacity = kernel_inodes_max();
  TRY(auto memory, os::SharedMemory::map(sizeof(Header)));
  TRY(auto inodes, SharedTable<Inode>::map(capacity));
  CacheRegister shared(std::move(memory), std::move(inodes));
  if (!is_complete) return shared;
  TRY(auto names, NameRegister::map(capacity));
  TRY(auto handles, SharedTable<Handle>::map(capacity));
  TRY(auto placeholders, SharedTable<Placeholder>::map(capacity));
  TRY(auto risks, RiskRegister::map());
  shared.survival_.emplace(
      Survival{std::move(names), std::move(handles), std::move(placeholders), std::move(risks)});
  return shared;
}

CacheRegister::CacheRegister(os::SharedMemory memory, SharedTable<Inode> inodes)
    : memory_(std::move(memory)), header_(new(memory_.data()) Header), inodes_(std::move(inodes)) {}

// Whether the node is the private directory of reloads, or a placeholder.
bool CacheRegister::is_made_up(std::uint64_t node) {
  return node >= raw(Reloader::private_directory) && node != inner_root_node;
}

void CacheRegister::Inode::describe(std::uint64_t its_generation, std::uint32_t its_mode) {
  if (its_generation != 0) generation = its_generation;
  if (its_mode != 0) type = static_cast<std::uint8_t>(its_mode >> 12);
}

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
    release(node, arguments.get<fuse_release_in>().fh);
  }
}

void CacheRegister::replying(const Asked& request, ByteView body) {
  Arguments out(body);
  switch (request.opcode) {
    case FUSE_LOOKUP:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_CREATE:
    case FUSE_TMPFILE: {
      const auto entry = out.get<fuse_entry_out>();
      add_entry(request, name_in(request.opcode, request.arguments), entry);
      if (request.opcode != FUSE_CREATE && request.opcode != FUSE_TMPFILE) return;
      return opened(request, entry.nodeid, entry.generation, out.get<fuse_open_out>().fh);
    }
    case FUSE_OPEN:
      return opened(request, request.node, generation(request.node), out.get<fuse_open_out>().fh);
    case FUSE_READDIRPLUS:
      return add_listing(request, body);
    case FUSE_RENAME:
    case FUSE_RENAME2:
      return rename(request);
    default:
      return;
  }
}

// A new generation is recorded only after its reply. If it were recorded and the reply not sent, a
// successor would take the kernel's inode of the former file for the new file. The opposite mistake
// only causes ESTALE.
void CacheRegister::replied() {
  for (const fuse_entry_out& entry : reuses_) {
    Inode& inode = inodes_.find_or_add(entry.nodeid);
    inode.is_reused = true;
    inode.describe(entry.generation, entry.attr.mode);
  }
  reuses_.clear();
}

void CacheRegister::add_entry(const Asked& request, std::string_view name,
                              const fuse_entry_out& entry) {
  const std::uint64_t node = entry.nodeid, known = generation(node);
  if (events::is_ghost(node)) {
    // An echoed rename of the ghost must not move the inode that has had its name.
    if (survival_ && survival_->names.find_current(request.node, name)) {
      survival_->names.add({request.node, name, node});
    }
    return;
  }
  if (known != 0 && entry.generation != 0 && known != entry.generation) {
    add_inode(node, 1, 0, 0);
    reuses_.push_back(entry);
  } else {
    add_inode(node, 1, entry.generation, entry.attr.mode);
  }
  if (!survival_ || node == raw(Reloader::private_directory)) return;
  // The daemon itself keeps looking up an inode that another mount wants to free (Pruner).
  if (Inode* const inode = request.is_own ? nullptr : inodes_.find(node)) inode->doubts = 0;
  if (is_made_up(node)) survival_->placeholders.find_or_add(node).inode = entry.attr.ino;
  const bool is_long = entry.entry_valid == std::uint64_t{long_timeout / 1s};
  add_name({request.node, name, node, /*is_current=*/true, is_long});
}

void CacheRegister::add_listing(const Asked& request, ByteView entries) {
  for (Arguments rest(entries); rest.ok() && !rest.rest().empty();) {
    const auto entry = rest.get<fuse_entry_out>();
    const std::uint32_t length = rest.get<fuse_dirent>().namelen;
    const std::string_view name = as_text(rest.bytes(FUSE_DIRENT_ALIGN(length))).substr(0, length);
    // The kernel counts no lookup for these two.
    if (name != "." && name != "..") add_entry(request, name, entry);
  }
}

// A reply has the node id 0 for a name that does not exist, and for an entry of a listing that
// comes without attributes.
void CacheRegister::add_inode(std::uint64_t node, std::uint64_t lookups, std::uint64_t generation,
                              std::uint32_t mode) {
  if (node == 0 || snapdir::is_in_snapshots(fs::InodeNumber{node})) return;
  Inode& inode = inodes_.find_or_add(node);
  inode.describe(generation, mode);
  inode.lookups += static_cast<std::uint32_t>(lookups);
}

std::uint32_t CacheRegister::tag_of(const NameRegister::Entry& name) {
  return static_cast<std::uint32_t>(absl::HashOf(name.parent, name.text));
}

// The kernel makes no dentry for "." and "..", by which it resolves a file handle.
void CacheRegister::add_name(const NameRegister::Entry& name, bool is_last) {
  if (name.text.empty() || name.text == "." || name.text == "..") return;
  Inode* const inode = inodes_.find(name.node);
  if (name.parent == 0 || is_made_up(name.parent) || inode == nullptr) return;
  survival_->names.add(name);
  if (is_last) inode->last_name = tag_of(name);
}

void CacheRegister::add_former_name(std::uint64_t parent, std::string_view text,
                                    std::uint64_t node) {
  if (survival_) add_name({parent, text, node, /*is_current=*/false}, /*is_last=*/false);
}

// The kernel moves the dentries with their timeouts. The old name stays until it is pruned.
void CacheRegister::rename(const Asked& request) {
  if (!survival_) return;
  const Renaming names = renaming_in(request.opcode, request.arguments);
  const auto moved = survival_->names.find_current(request.node, names.from);
  const auto replaced = survival_->names.find_current(names.new_parent, names.to);
  if (moved) add_name({names.new_parent, names.to, moved->node, true, moved->is_long});
  if (replaced && names.is_exchange) {
    add_name({request.node, names.from, replaced->node, true, replaced->is_long});
  }
}

void CacheRegister::opened(const Asked& request, std::uint64_t node, std::uint64_t its_generation,
                           std::uint64_t handle) {
  if (handle == events::echo_handle) return;
  header_->last_opener.store(0, std::memory_order_release);
  header_->last_handle.store(handle, std::memory_order_release);
  header_->last_opener.store(request.unique & ~resend_bit, std::memory_order_release);
  const bool may_be_linked = request.opcode == FUSE_TMPFILE && (request.open_flags & O_EXCL) == 0;
  add_handle(
      node, request.open_flags,
      {.id = fs::HandleId{handle}, .generation = its_generation, .may_be_linked = may_be_linked});
}

void CacheRegister::add_handle(std::uint64_t node, std::uint32_t flags, const fs::Handle& handle) {
  if (Inode* const inode = inodes_.find(node)) {
    if ((flags & O_ACCMODE) == O_RDWR) inode->may_be_dirty = true;
    inode->handles = std::max(inode->handles.load(), 0) + 1;
  }
  if (!survival_) return;
  Handle& record = survival_->handles.find_or_add(raw(handle.id));
  record.generation = handle.generation;
  record.flags = flags;
  record.may_be_linked = handle.may_be_linked;
  record.node.store(node, std::memory_order_release);
}

void CacheRegister::release(std::uint64_t node, std::uint64_t handle) {
  if (handle == events::echo_handle) return;
  if (Handle* const record = survival_ ? survival_->handles.find(handle) : nullptr) {
    survival_->handles.remove(*record);
  }
  Inode* const inode = inodes_.find(node);
  if (inode == nullptr || inode->handles <= 0) return;
  if (--inode->handles == 0) inode->may_be_dirty = false;
}

void CacheRegister::forget(std::uint64_t node, std::uint64_t count) {
  Inode* const inode = inodes_.find(node);
  if (inode == nullptr) return;
  inode->lookups -= static_cast<std::uint32_t>(count);
  if (inode->doubts == 0) inode->doubts = 1;
  if (inode->lookups != 0) return;
  inodes_.remove(*inode);
  if (Placeholder* const one = survival_ ? survival_->placeholders.find(node) : nullptr) {
    survival_->placeholders.remove(*one);
  }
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

std::uint64_t CacheRegister::generation(std::uint64_t node) {
  const Inode* const inode = inodes_.find(node);
  return inode == nullptr ? 0 : inode->generation;
}

void CacheRegister::prune_names(absl::FunctionRef<bool(const NameRegister::Entry&)> is_needed) {
  survival_->names.prune([&](const NameRegister::Entry& name) {
    return inodes_.find(name.node) != nullptr && (is_made_up(name.node) || is_needed(name));
  });
}

std::vector<std::uint64_t> CacheRegister::doubted() const {
  std::vector<std::uint64_t> all;
  inodes_.for_each([&all](std::uint64_t node, const Inode& inode) {
    if (inode.doubts > 0 && !is_made_up(node)) all.push_back(node);
  });
  return all;
}

bool CacheRegister::resolve_doubt(std::uint64_t node, bool is_missing) {
  Inode* const inode = inodes_.find(node);
  if (inode == nullptr || inode->doubts == 0) return false;
  inode->doubts = is_missing ? static_cast<std::uint8_t>(inode->doubts + 1) : 0;
  if (inode->doubts <= doubts_max) return false;
  inodes_.remove(*inode);
  return true;
}

std::uint64_t CacheRegister::handle_opened_by(std::uint64_t unique) const {
  return header_->last_opener == (unique & ~resend_bit) ? header_->last_handle.load() : 0;
}

}  // namespace plumeria::fuse
