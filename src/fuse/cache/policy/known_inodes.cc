#include "fuse/cache/policy/known_inodes.h"

#include <sys/stat.h>

#include <array>

#include "base/checksum.h"

namespace plumeria::fuse {
namespace {

std::uint16_t permissions_of(const fs::Attributes& attributes) {
  const std::array all{attributes.mode, attributes.uid, attributes.gid};
  return static_cast<std::uint16_t>(checksum(std::as_bytes(std::span(all))));
}

}  // namespace

std::optional<KnownInodes::Packed> KnownInodes::Packed::of(fs::InodeNumber inode,
                                                           const Known& known) {
  if (known.count > UINT32_MAX || known.generation > UINT32_MAX) return {};
  return Packed{inode,
                static_cast<std::uint32_t>(known.count),
                static_cast<std::uint32_t>(known.generation),
                known.owner,
                known.permissions,
                known.is_directory,
                known.is_reused};
}

bool KnownInodes::add(const fs::Attributes& attributes) {
  Known& known = inodes_[attributes.inode];
  const bool is_new = known.count == 0 || known.generation != attributes.generation;
  if (is_new) {
    known = {known.count,
             attributes.generation,
             attributes.uid,
             permissions_of(attributes),
             S_ISDIR(attributes.mode),
             known.count > 0};
  }
  ++known.count;
  return is_new;
}

bool KnownInodes::remove(fs::InodeNumber inode, std::uint64_t count) {
  Known* known = inodes_.find(inode);
  if (known == nullptr) return false;
  if (known->count > count) {
    known->count -= count;
    return false;
  }
  inodes_.erase(inode);
  return true;
}

void KnownInodes::set_permissions(const fs::Attributes& attributes) {
  if (Known* known = inodes_.find(attributes.inode))
    known->permissions = permissions_of(attributes);
}

void KnownInodes::set_owner(const fs::Attributes& attributes) {
  if (attributes.inode == fs::root_inode) owner_of_root_ = attributes.uid;
  if (Known* known = inodes_.find(attributes.inode)) known->owner = attributes.uid;
}

std::uint32_t KnownInodes::owner(fs::InodeNumber inode) const {
  const Known* known = inode == fs::root_inode ? nullptr : inodes_.find(inode);
  return known == nullptr ? owner_of_root_ : known->owner;
}

bool KnownInodes::has_other_permissions(const fs::Attributes& attributes) const {
  const Known* known = S_ISREG(attributes.mode) ? inodes_.find(attributes.inode) : nullptr;
  return known != nullptr && known->generation == attributes.generation &&
         known->permissions != permissions_of(attributes);
}

bool KnownInodes::is_directory(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return inode == fs::root_inode || (known != nullptr && known->is_directory);
}

std::uint64_t KnownInodes::generation(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known == nullptr ? 0 : known->generation;
}

bool KnownInodes::is_reused(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known != nullptr && known->is_reused;
}

std::vector<fs::InodeNumber> KnownInodes::all() const {
  std::vector<fs::InodeNumber> all;
  all.reserve(inodes_.size() + 1);
  inodes_.for_each([&all](fs::InodeNumber inode, const Known&) { all.push_back(inode); });
  return all;
}

std::vector<SavedInode> KnownInodes::save() const {
  std::vector<SavedInode> all;
  inodes_.for_each([&all](fs::InodeNumber inode, const Known& known) {
    all.push_back({inode, known.count, known.generation, known.owner, known.permissions,
                   known.is_directory, known.is_reused});
  });
  return all;
}

void KnownInodes::restore(const SavedInode& saved) {
  inodes_[saved.inode] = {saved.lookups,     saved.generation,   saved.owner,
                          saved.permissions, saved.is_directory, saved.is_reused};
}

}  // namespace plumeria::fuse
