#include "fuse/lookups.h"

#include <absl/hash/hash.h>
#include <sys/stat.h>

#include "base/checksum.h"
#include "base/number.h"

namespace plumeria::fuse {

static std::uint32_t rights_of(const fs::Attributes& attributes) {
  return static_cast<std::uint32_t>(absl::HashOf(attributes.mode, attributes.uid, attributes.gid));
}

static std::uint32_t hash_of(fs::Dentry dentry) {
  return static_cast<std::uint32_t>(checksum(as_bytes(dentry.name), raw(dentry.parent)));
}

std::optional<Lookups::Packed> Lookups::Packed::of(fs::InodeNumber inode, const Known& known) {
  constexpr std::uint64_t most = UINT32_MAX;
  if (known.directory || known.is_reused) return {};
  if (known.count > most || known.generation > most) return {};
  return Packed{inode, static_cast<std::uint32_t>(known.count),
                static_cast<std::uint32_t>(known.generation), known.rights, known.name};
}

bool Lookups::add(const fs::Attributes& attributes) {
  Known& known = inodes_[attributes.inode];
  const bool is_new = known.count == 0 || known.generation != attributes.generation;
  known.is_reused = known.is_reused || (is_new && known.count > 0);
  known.generation = attributes.generation;
  known.rights = rights_of(attributes);
  known.directory =
      S_ISDIR(attributes.mode) ? std::make_unique<fs::Attributes>(attributes) : nullptr;
  ++known.count;
  return is_new;
}

bool Lookups::remove(fs::InodeNumber inode, std::uint64_t count) {
  Known* known = inodes_.find(inode);
  if (known == nullptr) return false;
  if (known->count > count) {
    known->count -= count;
    return false;
  }
  inodes_.erase(inode);
  return true;
}

void Lookups::told(const fs::Attributes& attributes) {
  Known* known = inodes_.find(attributes.inode);
  if (known == nullptr) return;
  known->rights = rights_of(attributes);
  if (known->directory != nullptr) *known->directory = attributes;
}

bool Lookups::has_other_rights(const fs::Attributes& attributes) const {
  const Known* known = S_ISREG(attributes.mode) ? inodes_.find(attributes.inode) : nullptr;
  return known != nullptr && known->generation == attributes.generation &&
         known->rights != rights_of(attributes);
}

void Lookups::named(fs::InodeNumber inode, fs::Dentry dentry) {
  if (Known* known = inodes_.find(inode)) known->name = hash_of(dentry);
}

void Lookups::unnamed(fs::InodeNumber inode, fs::Dentry dentry) {
  Known* known = inodes_.find(inode);
  if (known != nullptr && known->name == hash_of(dentry)) known->name = 0;
}

bool Lookups::has_other_name(fs::InodeNumber inode, fs::Dentry dentry) const {
  const Known* known = inodes_.find(inode);
  return known != nullptr && known->name != 0 && known->name != hash_of(dentry);
}

std::vector<fs::InodeNumber> Lookups::all() const {
  std::vector<fs::InodeNumber> all;
  all.reserve(inodes_.size() + 1);
  inodes_.for_each([&all](fs::InodeNumber inode, const Known&) { all.push_back(inode); });
  return all;
}

std::uint64_t Lookups::generation(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known == nullptr ? 0 : known->generation;
}

bool Lookups::is_reused(const fs::Attributes& attributes) const {
  const Known* known = inodes_.find(attributes.inode);
  return known != nullptr && (known->is_reused || known->generation != attributes.generation);
}

bool Lookups::is_reused(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return known != nullptr && known->is_reused;
}

bool Lookups::is_directory(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  return inode == fs::root_inode || (known != nullptr && known->directory != nullptr);
}

std::optional<fs::Attributes> Lookups::removed_directory(fs::InodeNumber inode) const {
  const Known* known = inodes_.find(inode);
  if (known == nullptr || known->directory == nullptr) return {};
  fs::Attributes attributes = *known->directory;
  attributes.links = 0;
  return attributes;
}

}  // namespace plumeria::fuse
