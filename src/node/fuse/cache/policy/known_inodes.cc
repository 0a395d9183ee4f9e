#include "node/fuse/cache/policy/known_inodes.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>

namespace plumeria::fuse {
namespace {

// Whether the permissions differ in the owner, the group, the sticky bit or the set-id bits. Calls
// such as chmod(2), link(2) and unlink(2) check those without refreshing the inode first.
bool differ_for_owners(fs::Permissions one, fs::Permissions other) {
  return one.uid != other.uid || one.gid != other.gid || ((one.mode ^ other.mode) & S_ISVTX) != 0 ||
         one.raises_privileges() != other.raises_privileges();
}

}  // namespace

std::optional<KnownInodes::Packed> KnownInodes::Packed::of(fs::InodeNumber inode,
                                                           const Known& known) {
  if (known.count > UINT32_MAX || known.generation > UINT32_MAX) return {};
  return Packed{inode, static_cast<std::uint32_t>(known.count),
                static_cast<std::uint32_t>(known.generation), known.record};
}

void KnownInodes::Record::set(fs::Permissions permissions) {
  mode = static_cast<std::uint16_t>(permissions.mode);
  uid = permissions.uid;
  gid = permissions.gid;
}

const KnownInodes::Record* KnownInodes::find(fs::InodeNumber inode,
                                             std::optional<std::uint64_t> generation) const {
  if (inode == fs::root_inode) return &root_;
  const Known* known = inodes_.find(inode);
  const bool is_meant = known != nullptr && (!generation || known->generation == *generation);
  return is_meant ? &known->record : nullptr;
}

KnownInodes::Record* KnownInodes::edit(fs::InodeNumber inode,
                                       std::optional<std::uint64_t> generation) {
  if (inode == fs::root_inode) return &root_;
  return find(inode, generation) == nullptr ? nullptr : &inodes_.find(inode)->record;
}

bool KnownInodes::add(const fs::Attributes& attributes) {
  Known& known = inodes_[attributes.inode];
  const bool is_new = known.count == 0 || known.generation != attributes.generation;
  if (is_new) {
    known.generation = attributes.generation;
    known.record = {.links_min = attributes.links, .is_reused = known.count > 0};
    known.record.set(attributes.permissions());
  }
  ++known.count;
  if (!is_new || attributes.inode == fs::root_inode) replied(attributes);
  return is_new;
}

bool KnownInodes::remove(fs::InodeNumber inode, std::uint64_t count) {
  Known* known = inodes_.find(inode);
  if (known == nullptr) return false;
  if (known->count > count) {
    known->count -= count;
    // The remaining lookups belong to replies in flight. One of them may create the kernel's inode
    // anew, with the permissions of that earlier reply.
    known->record.is_certain = false;
    return false;
  }
  inodes_.erase(inode);
  return true;
}

void KnownInodes::replied(const fs::Attributes& attributes) {
  Record* record = edit(attributes.inode, attributes.generation);
  if (record == nullptr) return;
  if (may_have_other_permissions(attributes)) {
    record->is_certain = false;
    record->needs_barrier |= differ_for_owners(record->permissions(), attributes.permissions());
    record->has_new_owner |= record->uid != attributes.uid;
  }
  record->set(attributes.permissions());
  record->links_min = std::min(record->links_min, attributes.links);
}

void KnownInodes::will_take(const fs::Attributes& attributes) {
  Record* record = edit(attributes.inode, attributes.generation);
  if (record == nullptr) return;
  *record = {.links_min = attributes.links,
             .is_reused = record->is_reused,
             .depends_on_reply = may_have_other_permissions(attributes)};
  record->set(attributes.permissions());
}

void KnownInodes::confirm(const fs::Attributes& attributes) {
  Record* record = edit(attributes.inode, attributes.generation);
  if (record == nullptr || record->permissions() != attributes.permissions()) return;
  record->is_certain = true;
  record->depends_on_reply = false;
  record->links_min = attributes.links;
}

void KnownInodes::will_drop_link(fs::InodeNumber inode) {
  Record* record = edit(inode);
  if (record != nullptr && record->links_min > 0) --record->links_min;
}

void KnownInodes::passed_barrier(fs::InodeNumber inode) {
  Record* record = edit(inode);
  if (record != nullptr && record->is_certain)
    record->needs_barrier = record->has_new_owner = false;
}

// The root's record has the mode 0 until the first reply about it. That needs no correction,
// because the kernel grants no permission on the root until then.
bool KnownInodes::may_have_other_permissions(const fs::Attributes& attributes) const {
  const Record* record = find(attributes.inode, attributes.generation);
  return record != nullptr &&
         (!record->is_certain ||
          (record->mode != 0 && record->permissions() != attributes.permissions()));
}

bool KnownInodes::depends_on_reply(fs::InodeNumber inode) const {
  const Record* record = find(inode);
  return record != nullptr && record->depends_on_reply;
}

// Directories are left out, because the kernel never decrements their link count.
bool KnownInodes::may_have_fewer_links(const fs::Attributes& attributes) const {
  const Record* record = find(attributes.inode, attributes.generation);
  return record != nullptr && !S_ISDIR(attributes.mode) && record->links_min < attributes.links;
}

fs::Permissions KnownInodes::permissions(fs::InodeNumber inode) const {
  const Record* record = find(inode);
  return record == nullptr ? fs::Permissions() : record->permissions();
}

std::optional<fs::Attributes> KnownInodes::certain_attributes(fs::InodeNumber inode) const {
  const Record* record = find(inode);
  if (record == nullptr || !record->is_certain || record->links_min == 0) return {};
  return fs::Attributes{.inode = inode,
                        .generation = generation(inode),
                        .mode = record->mode,
                        .links = record->links_min,
                        .uid = record->uid,
                        .gid = record->gid};
}

std::optional<fs::Permissions> KnownInodes::checked_against(fs::InodeNumber inode) const {
  const Record* record = find(inode);
  if (record == nullptr || record->needs_barrier) return {};
  return record->permissions();
}

std::optional<std::uint32_t> KnownInodes::checked_owner(fs::InodeNumber inode) const {
  const Record* record = find(inode);
  if (record == nullptr || record->has_new_owner) return {};
  return record->uid;
}

bool KnownInodes::is_directory(fs::InodeNumber inode) const {
  return inode == fs::root_inode || S_ISDIR(permissions(inode).mode);
}

std::uint64_t KnownInodes::generation(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known == nullptr ? 0 : known->generation;
}

bool KnownInodes::is_reused(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known != nullptr && known->record.is_reused;
}

std::vector<fs::InodeNumber> KnownInodes::all() const {
  std::vector<fs::InodeNumber> all;
  all.reserve(inodes_.size() + 1);
  inodes_.for_each([&all](fs::InodeNumber inode, const Known&) { all.push_back(inode); });
  return all;
}

void KnownInodes::save(std::vector<SavedInode>& inodes,
                       std::vector<SavedPermissions>& permissions) const {
  const auto save_record = [&permissions](fs::InodeNumber inode, const Record& record) {
    permissions.push_back({inode, record.uid, record.gid, record.links_min, record.mode,
                           record.is_certain, record.needs_barrier});
  };
  inodes_.for_each([&](fs::InodeNumber inode, const Known& known) {
    const Record& record = known.record;
    inodes.push_back({.inode = inode,
                      .lookups = known.count,
                      .generation = known.generation,
                      .owner = record.uid,
                      .is_directory = S_ISDIR(record.mode),
                      .is_reused = record.is_reused});
    if (inode != fs::root_inode) save_record(inode, record);
  });
  save_record(fs::root_inode, root_);
}

void KnownInodes::restore(const SavedInode& saved) {
  const Record record{.uid = saved.owner,
                      .mode = static_cast<std::uint16_t>(saved.is_directory ? S_IFDIR : 0),
                      .is_certain = false,
                      .needs_barrier = true,
                      .has_new_owner = true,
                      .is_reused = saved.is_reused};
  inodes_[saved.inode] = {saved.lookups, saved.generation, record};
}

// `has_new_owner` is not saved. A new owner always needs a barrier, so `needs_barrier` is a safe
// stand-in for it.
void KnownInodes::restore(const SavedPermissions& saved) {
  if (Record* record = edit(saved.inode)) {
    *record = {.uid = saved.uid,
               .gid = saved.gid,
               .links_min = saved.links_min,
               .mode = saved.mode,
               .is_certain = saved.is_certain,
               .needs_barrier = saved.needs_barrier,
               .has_new_owner = saved.needs_barrier,
               .is_reused = record->is_reused};
  }
}

}  // namespace plumeria::fuse
