// Converts between the register and the state of a take-over.
#include <absl/container/flat_hash_map.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "node/fuse/cache/reloader.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/watchdog/cache_register.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {

void CacheRegister::inherit(const SavedSession& saved, const SavedDevice& device) {
  const auto node_of = [&device](fs::InodeNumber inode) { return device.swap_roots(raw(inode)); };
  set_events_complete_until(saved.events_complete_until);
  // No thread is marked yet, and the predecessor had no more marks than there is room for.
  for (const std::uint32_t thread : saved.echo_threads) {
    if (may_be_killed(thread)) CHECK(echo_marks().add(thread));
  }
  for (const SavedInode& one : saved.inodes) {
    add_inode(node_of(one.inode), one.lookups, one.generation, one.is_directory ? S_IFDIR : 0);
    if (Inode* const inode = inodes_.find(node_of(one.inode))) inode->is_reused = one.is_reused;
  }
  absl::flat_hash_map<fs::HandleId, fs::Handle> of_mount;
  for (const fs::Handle& one : saved.mount.handles) of_mount[one.id] = one;
  for (const SavedHandle& one : saved.handles) {
    const fs::Handle in_snapshots{.id = one.handle};
    add_handle(node_of(one.inode), one.flags,
               of_mount.try_emplace(one.handle, in_snapshots).first->second);
  }
  if (!survival_) return;

  for (const SavedPermissions& one : saved.permissions) {
    if (Inode* const inode = inodes_.find(node_of(one.inode))) inode->describe(0, one.mode);
  }
  for (const SavedPlaceholder& one : saved.placeholders) {
    add_inode(raw(one.node), 1, one.generation, one.mode);
    survival_->placeholders.find_or_add(raw(one.node)).inode = raw(one.link.inode);
    add_name({node_of(one.link.parent), one.link.name, raw(one.node), /*is_current=*/false});
  }
  for (const SavedName& one : saved.names) {
    if (!one.is_current && !one.is_active && !one.is_last) continue;
    add_name({node_of(one.link.parent), one.link.name, node_of(one.link.inode), one.is_current},
             one.is_last);
  }
  for (const SavedLink& one : saved.old_names) {
    const auto current = survival_->names.find_current(node_of(one.parent), one.name);
    const bool is_current = current && current->node == node_of(one.inode);
    add_name({node_of(one.parent), one.name, node_of(one.inode), is_current, /*is_long=*/true},
             /*is_last=*/false);
  }
  for (const fs::InodeNumber missing : saved.missing_inodes) {
    if (Inode* const inode = inodes_.find(node_of(missing))) inode->doubts = 1;
  }
}

// Fills a SavedSession in. It may run in the watchdog, which has none of the tables' indexes.
class CacheRegister::Saver {
 public:
  Saver(const CacheRegister& shared, const SavedDevice& device, SavedSession& saved)
      : register_(shared), device_(device), saved_(saved) {
    shared.inodes_.for_each(
        [this](std::uint64_t node, const Inode& one) { inodes_.emplace(node, &one); });
  }

  void save_inodes() {
    register_.inodes_.for_each([this](std::uint64_t node, const Inode& one) {
      const fs::InodeNumber inode = inode_of(node);
      if (is_made_up(node) || inode == fs::root_inode) return;
      saved_.inodes.push_back({.inode = inode,
                               .lookups = std::max(one.lookups, 1u),
                               .generation = one.generation,
                               .is_directory = S_ISDIR(one.mode()),
                               .is_reused = one.is_reused});
      saved_.permissions.push_back(
          {.inode = inode, .mode = static_cast<std::uint16_t>(one.mode())});
      if (!S_ISREG(one.mode())) return;
      saved_.sizes.push_back({inode, 0, fs::file_size_max});
      if (one.handles == 0) saved_.closed_with_pages.push_back(inode);  // A purge leaves those.
    });
  }

  void save_names() {
    register_.survival_->placeholders.for_each(
        [this](std::uint64_t node, const Placeholder& one) { placeholders_[node] = one.inode; });
    register_.survival_->names.for_each([this](const auto& name) { save_name(name); });
    // The kernel has a directory in one place only. If the register has none or several for it, the
    // directory is saved without a parent, and the successor moves it to its true one.
    for (const SavedInode& one : saved_.inodes) {
      if (!one.is_directory || raw(one.inode) == device_.root) continue;
      SavedName& place = places_[one.inode];
      if (place.link.parent == no_inode) {
        place = {{no_inode, std::to_string(raw(one.inode)), one.inode}, false, false, true};
      }
      saved_.names.push_back(std::move(place));
    }
  }

  // The report has the handles whose loss epoch is not 0. A handle that is younger than the report
  // gets the epoch 0, which can only cause one error too many.
  void save_handles() {
    absl::flat_hash_map<fs::HandleId, std::uint16_t> epochs;
    for (const fs::Handle& one : std::exchange(saved_.mount.handles, {})) {
      epochs[one.id] = one.loss_epoch;
    }
    register_.survival_->handles.for_each([&](std::uint64_t number, const Handle& one) {
      if (one.node == 0) return;
      const fs::HandleId id{number};
      const fs::InodeNumber inode = inode_of(one.node);
      saved_.handles.push_back({id, inode, one.flags});
      if (snapdir::is_in_snapshots(inode)) {
        saved_.next_snapshot_handle = std::max(saved_.next_snapshot_handle, number + 1);
        return;
      }
      const bool writes = (one.flags & O_ACCMODE) != O_RDONLY;
      saved_.mount.handles.push_back({.id = id,
                                      .inode = inode,
                                      .generation = one.generation,
                                      .writable = writes,
                                      .mappable = (one.flags & O_ACCMODE) == O_RDWR,
                                      .writes_synchronously = writes && (one.flags & O_DSYNC) != 0,
                                      .may_be_linked = one.may_be_linked,
                                      .loss_epoch = epochs[id]});
    });
  }

 private:
  fs::InodeNumber inode_of(std::uint64_t node) const {
    return fs::InodeNumber{device_.swap_roots(node)};
  }

  void save_name(const NameRegister::Entry& name) {
    const auto found = inodes_.find(name.node);
    if (found == inodes_.end() || !inodes_.contains(name.parent)) return;
    const Inode& inode = *found->second;
    const SavedLink link{inode_of(name.parent), std::string(name.text), inode_of(name.node)};
    const SavedName saved{link, name.is_current, /*is_active=*/true, /*is_last=*/true};
    if (is_made_up(name.node)) {
      const SavedLink real{link.parent, link.name, fs::InodeNumber{placeholders_[name.node]}};
      saved_.placeholders.push_back({link.inode, no_inode, real, inode.generation, inode.mode()});
      saved_.placeholders_given =
          std::max(saved_.placeholders_given, name.node - raw(Reloader::private_directory));
    } else if (S_ISDIR(inode.mode())) {
      SavedName& place = places_.try_emplace(link.inode, saved).first->second;
      place.is_current |= name.is_current;
      const bool is_same = place.link.parent == link.parent && place.link.name == link.name;
      if (!is_same) place.link.parent = no_inode;
    } else {
      // Until they are pruned, there are also the names from before a rename, and those of an
      // earlier file of this number. A loss must not be reported under one of them.
      const bool is_last = name.is_current && tag_of(name) == inode.last_name;
      saved_.names.push_back({link, name.is_current, /*is_active=*/true, is_last});
      if (name.is_long && S_ISREG(inode.mode())) saved_.old_names.push_back(link);
    }
  }

  const CacheRegister& register_;
  const SavedDevice& device_;
  SavedSession& saved_;
  absl::flat_hash_map<std::uint64_t, const Inode*> inodes_;
  absl::flat_hash_map<std::uint64_t, std::uint64_t> placeholders_;
  absl::flat_hash_map<fs::InodeNumber, SavedName> places_;  // of directories
};

std::optional<SavedSession> CacheRegister::save(const SavedDevice& device, bool is_snapshot) const {
  std::optional<SavedSession> saved = survival_->risks.read();
  if (!saved) return saved;
  Saver saver(*this, device, *saved);
  saver.save_inodes();
  saver.save_names();
  saver.save_handles();
  saved->events_complete_until = events_complete_until();
  saved->echo_threads = echo_marks().all();
  if (is_snapshot) {  // What the kernel has of a snapshot never becomes stale.
    saved->sizes.clear();
    saved->closed_with_pages.clear();
  }
  return saved;
}

}  // namespace plumeria::fuse
