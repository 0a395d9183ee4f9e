// The dentries of the model of the kernel, and how long they keep their inodes. The daemon's side
// follows fuse/cache/dentry_cache.cc and fuse/cache/directory_checks.cc.
#include <sys/stat.h>

#include <algorithm>

#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {

// --- Lookups -------------------------------------------------------------------------------------

// The check of permissions needs the directory's attributes. That is all that keeps a caller from a
// stale dentry.
Task<Result<Kernel::Found>> Kernel::look_up(InodeNumber parent, std::string name) {
  const Result<Attributes> directory = co_await attributes_of(parent);
  if (!directory) co_return fail(directory.error());
  const auto& entries = inode_at(parent).entries;
  if (const auto cached = entries.find(name);
      cached != entries.end() && now() < cached->second.valid_until) {
    ++count_.served_names;
    co_return cached->second.found;
  }
  co_await request_time();
  CO_TRY(auto reply, co_await operations_->lookup(parent, name));
  const Found found = take_entry({parent, name}, reply.attributes, reply.pins, /*is_new=*/false);
  reply.pins.clear();
  co_await request_time();
  co_return found;
}

Kernel::Found Kernel::take_inode(const Attributes& attributes, const Pins& pins) {
  known_.add(attributes);
  ++inode_at(attributes.inode).lookups;
  take_attributes(attributes, covered(pins, attributes.inode));
  return {attributes.inode, attributes.mode & S_IFMT, use_of(attributes.inode)};
}

Kernel::Found Kernel::take_entry(fs::Dentry dentry, const std::optional<Attributes>& attributes,
                                 const Pins& pins, bool is_new) {
  const Found found = attributes ? take_inode(*attributes, pins) : Found();
  Duration timeout = dentries_.replied(now(), dentry, found.inode.value_or(fuse::no_inode),
                                       covered(pins, dentry.parent), is_new);
  if (timeout > Duration() && !is_new && attributes && covered(pins, attributes->inode) &&
      is_old(*attributes)) {
    old_files_.name_cached(now(), dentry, attributes->inode);
    timeout = fuse::long_timeout;
  }
  put_entry(dentry, {found, valid_until(timeout)});
  return found;
}

void Kernel::put_entry(fs::Dentry dentry, Entry entry) {
  const InodeNumber number = entry.found.inode.value_or(fuse::no_inode);
  const bool is_directory = entry.found.type == S_IFDIR;
  if (is_directory) {
    // A directory has one dentry, which a lookup of its new name moves (d_splice_alias() in Linux).
    const fuse::Name former = std::exchange(inode_at(number).place, fuse::Name(dentry));
    if (former.parent != fuse::no_inode) {
      auto& entries = inode_at(former.parent).entries;
      const auto alias = entries.find(former.text);
      if (alias != entries.end() && alias->second.found.inode == number) entries.erase(alias);
    }
  }
  if (number != fuse::no_inode && (is_directory || !is_alone())) {
    names_.add(now(), number, is_directory, dentry, /*is_cached=*/false);
  } else {
    names_.contradict(dentry);
  }
  inode_at(dentry.parent).entries[std::string(dentry.name)] = std::move(entry);
}

std::optional<Kernel::Entry> Kernel::remove_entry(fs::Dentry dentry) {
  names_.remove(TimePoint::max(), names_.inode_at(dentry), dentry);
  auto removed = inode_at(dentry.parent).entries.extract(std::string(dentry.name));
  if (removed.empty()) return {};
  return std::move(removed.mapped());
}

// The next use of the name asks the daemon, as with LOOKUP_REVAL in Linux.
void Kernel::expire_entry(fs::Dentry dentry) {
  auto& entries = inode_at(dentry.parent).entries;
  const auto found = entries.find(std::string(dentry.name));
  if (found != entries.end()) found->second.valid_until = TimePoint::min();
}

// --- Changes by this mount -----------------------------------------------------------------------

Kernel::Found Kernel::entry_made(fs::Dentry dentry, const fs::Covered<Attributes>& made) {
  forget_attributes(dentry.parent);
  return take_entry(dentry, made.value, made.pins, /*is_new=*/true);
}

void Kernel::entry_removed(fs::Dentry dentry) {
  dentries_.removed(now(), dentry);
  old_files_.removed(now(), dentry, old_files_.stamp());
  remove_entry(dentry);
  forget_attributes(dentry.parent);
}

bool Kernel::is_rename_source(fs::Dentry dentry, InodeNumber file) const {
  const InodeNumber old = old_files_.uncovered_at(dentry);
  if (old != fuse::no_inode && old != file) return false;
  return is_alone() || dentries_.cached_at(now(), dentry).value_or(file) == file;
}

// Linux moves dentries only at the reply, but it has both directories locked until then, so that no
// invalidation comes in between. The model has no such lock, and moves them now.
void Kernel::renamed(fs::Dentry from, fs::Dentry to, InodeNumber moved, InodeNumber exchanged) {
  dentries_.renamed(now(), from, to, moved, exchanged);
  const std::optional<Entry> source = remove_entry(from), target = remove_entry(to);
  if (source) put_entry(to, *source);
  if (target && exchanged != fuse::no_inode) put_entry(from, *target);
  old_files_.renamed(now(), from, to, exchanged != fuse::no_inode);
  for (const InodeNumber changed : {from.parent, to.parent, moved}) forget_attributes(changed);
  if (target && target->found.inode) forget_attributes(*target->found.inode);
}

// --- After a revoke ------------------------------------------------------------------------------

// Invalidations do not wait for the directory's i_rwsem here, so nothing needs to be revalidated.
Task<Status> Kernel::check_entries(InodeNumber directory) {
  const fuse::DentryTable::Stamp arrival = dentries_.stamp();
  if (dentries_.is_checked(now(), directory, arrival)) co_return Status{};
  const Mutex::Guard guard = co_await inode_at(directory).checking.lock();
  if (dentries_.is_checked(now(), directory, arrival)) co_return Status{};
  ++count_.checks;
  const fuse::DentryTable::Check check = dentries_.begin_check(now(), directory);
  CO_TRY(auto found, co_await operations_->find_names(directory, check.names));
  std::vector<std::string> stale = dentries_.compare(directory, check.names, found.value);
  found.pins.clear();
  trace("checks dentries", directory, stale.size());
  if (!stale.empty()) co_await request_time();
  for (const std::string& name : dentries_.end_check(directory, std::move(stale), check.stamp)) {
    ++count_.invalidated_names;
    remove_entry({directory, name});
  }
  co_return Status{};
}

void Kernel::revoke_old_names(InodeNumber file, bool with_lease) {
  for (const InodeNumber directory : old_files_.revoked(now(), file, with_lease)) {
    forget_attributes(directory);
  }
}

void Kernel::expire_old_names(InodeNumber directory) {
  for (const fuse::Name& name : old_files_.due(now(), directory, SIZE_MAX)) {
    expire_entry(name.dentry());
    old_files_.expired(now(), name.dentry(), old_files_.stamp());
  }
}

// --- Renames by other mounts ---------------------------------------------------------------------

// The lookups may wait for the next lease, which does not begin before this has returned.
Task<void> Kernel::follow_directory(InodeNumber directory) {
  const auto is_done = std::make_shared<bool>(false);
  const TimePoint deadline = now() + fuse::follow_timeout;
  tasks_.spawn(look_up_new_path(directory, is_done));
  while (!*is_done && now() < deadline) co_await sleep_for(world_, 1ms);
}

// Unlike the daemon, it does not try again if the directory moves on meanwhile.
Task<void> Kernel::look_up_new_path(InodeNumber directory, std::shared_ptr<bool> is_done) {
  const Result<std::string> path = co_await true_path_of(directory);
  if (path) (void)co_await find(*path);
  *is_done = true;
}

Task<Result<std::string>> Kernel::true_path_of(InodeNumber directory) {
  std::string path;
  for (InodeNumber inode = directory; inode != fs::root_inode;) {
    co_await request_time();
    CO_TRY(auto found, co_await operations_->getattr(inode));
    found.pins.clear();
    const InodeNumber parent = found.value.parent;
    std::vector<std::string> name(1, names_.last_name(inode).value_or(fuse::Name()).text);
    CO_TRY(auto known, co_await operations_->find_names(parent, name));
    known.pins.clear();
    if (known.value.front() != inode) {
      CO_TRY(const auto listing, co_await operations_->readdir(parent, 0, 1u << 20, false));
      const auto entry = std::ranges::find(listing.value, inode, &fs::DirectoryEntry::inode);
      if (entry == listing.value.end() || entry->name == "." || entry->name == "..")
        co_return fail(Errc::stale);
      name.front() = entry->name;
    }
    path = path.empty() ? name.front() : name.front() + "/" + path;
    inode = parent;
  }
  co_return path;
}

// --- FORGET --------------------------------------------------------------------------------------

// The last Use may end in the middle of anything, also while the process is destroyed.
Kernel::Use Kernel::use_of(InodeNumber number) {
  Inode& inode = inode_at(number);
  if (Use use = inode.use.lock()) return use;
  const Use use(&inode, [this, number, life = std::weak_ptr(life_)](const Inode*) {
    if (life.expired() || number == fs::root_inode) return;
    world_.executor.post([this, number, life] {
      if (!life.expired()) tasks_.spawn(evict(number));
    });
  });
  inode.use = use;
  return use;
}

// FUSE keeps no inode that is not in use (generic_delete_inode() in Linux). This is a task,
// because FORGET may free the inode, and the checker of locks tells operations apart by their task.
Task<void> Kernel::evict(InodeNumber number) {
  Inode& inode = inode_at(number);
  if (!inode.use.expired()) co_return;
  inode.entries.clear();
  inode.invalidate_attributes();
  inode.erase_clean_pages(fuse::Range());
  if (!known_.remove(number, std::exchange(inode.lookups, 0))) co_return;
  trace("FORGET", number);
  ++count_.forgets;
  dentries_.forgotten(number);
  old_files_.forgotten(number);
  names_.forget(number);
  handles_.forget(number);
  operations_->forget(number);
}

bool Kernel::may_hold(InodeNumber number) const { return known_.contains(number); }

void Kernel::prune(InodeNumber number) { tasks_.spawn(prune_soon(number)); }

Task<void> Kernel::prune_soon(InodeNumber number) {
  co_await request_time();
  for (const fuse::Name& name : names_.names_of(number)) {
    count_.pruned_names += inode_at(name.parent).entries.erase(name.text);
  }
}

void Kernel::drop_caches() {
  for (const auto& [number, inode] : inodes_) inode->entries.clear();
}

}  // namespace plumeria::sim
