// What the model of the kernel does with names, and what it caches of them.
#include <absl/strings/str_split.h>
#include <sys/stat.h>

#include <algorithm>

#include "sim/cluster/kernel_model.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {

// --- Names ---------------------------------------------------------------------------------------

Kernel::Found Kernel::found_at(const Entry& entry) {
  return {entry.inode, entry.type, entry.inode ? inode_at(*entry.inode).use : Use()};
}

Task<Result<Kernel::Found>> Kernel::look_up(InodeNumber parent, std::string name) {
  const auto& entries = inode_at(parent).entries;
  if (const auto cached = entries.find(name); cached != entries.end()) {
    ++count_.served_names;
    co_return found_at(cached->second);
  }
  co_await request_time();
  auto reply = co_await operations_->lookup(parent, name);
  if (!reply) co_return fail(std::move(reply).error());
  Entry entry;
  if (reply->attributes) {
    entry = Entry{reply->attributes->inode, reply->attributes->mode & S_IFMT};
    take_attributes(*reply->attributes, covered(reply->pins, *entry.inode));
  }
  if (covered(reply->pins, parent)) inode_at(parent).entries[name] = entry;
  Found found = found_at(entry);
  reply->pins.clear();
  co_await request_time();
  co_return found;
}

Task<Result<Kernel::Resolved>> Kernel::resolve(std::string path) {
  ++count_.calls;
  forget_removed_directories();
  Resolved at{fs::root_inode, "", Use()};
  if (path.empty()) co_return at;
  const std::vector<std::string> names = absl::StrSplit(path, '/');
  for (std::size_t i = 0; i + 1 < names.size(); ++i) {
    auto found = co_await look_up(at.parent, names[i]);
    if (!found) co_return fail(std::move(found).error());
    if (!found->inode) co_return fail(Errc::no_entry);
    if (found->type != S_IFDIR) co_return fail(Errc::not_directory);
    at.parent = *found->inode;
    at.use = std::move(found->use);
  }
  at.name = names.back();
  if (at.name.size() > fs::name_max) co_return fail(Errc::name_too_long);
  co_return at;
}

Task<Result<Kernel::Found>> Kernel::find(std::string path) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  const Entry root{fs::root_inode, S_IFDIR};
  if (at->name.empty()) co_return found_at(root);
  co_return co_await look_up(at->parent, at->name);
}

Task<Result<Kernel::Used>> Kernel::must_find(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  co_return Used{*found->inode, std::move(found->use)};
}

void Kernel::entry_made(InodeNumber parent, const std::string& name,
                        const fs::Covered<Attributes>& made) {
  take_attributes(made.value, covered(made.pins, made.value.inode));
  directory_changed(parent);
  auto& entries = inode_at(parent).entries;
  entries.erase(name);
  if (covered(made.pins, parent)) {
    entries[name] = Entry{made.value.inode, made.value.mode & S_IFMT};
  }
}

Task<Status> Kernel::mkdir(std::string path, std::uint32_t mode) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::exist);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (found->inode) co_return fail(Errc::exist);
  co_await request_time();
  auto made = co_await operations_->mkdir(at->parent, at->name, mode, caller());
  if (!made) co_return fail(std::move(made).error());
  entry_made(at->parent, at->name, *made);
  co_return Status{};
}

Task<Status> Kernel::mknod(std::string path, std::uint32_t mode, std::uint32_t rdev) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::exist);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (found->inode) co_return fail(Errc::exist);
  co_await request_time();
  auto made = co_await operations_->mknod(at->parent, at->name, mode, rdev, caller());
  if (!made) co_return fail(std::move(made).error());
  entry_made(at->parent, at->name, *made);
  co_return Status{};
}

Task<Status> Kernel::symlink(std::string target, std::string path) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::exist);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (found->inode) co_return fail(Errc::exist);
  co_await request_time();
  auto made = co_await operations_->symlink(at->parent, at->name, target, caller());
  if (!made) co_return fail(std::move(made).error());
  entry_made(at->parent, at->name, *made);
  co_return Status{};
}

Task<Status> Kernel::link(std::string from, std::string to) {
  auto source = co_await find(from);
  if (!source) co_return fail(std::move(source).error());
  if (!source->inode) co_return fail(Errc::no_entry);
  if (source->type == S_IFDIR) co_return fail(Errc::not_permitted);
  co_return co_await link_inode(*source->inode, std::move(to));
}

Task<Status> Kernel::link_open(Descriptor from, std::string to) {
  CO_TRY(const File file, file_of(from));
  CO_TRY(const Attributes attributes, co_await fstat(from));
  if (attributes.links == 0 && (!file.flags.nameless || file.flags.exclusive))
    co_return fail(Errc::no_entry);
  CO_TRY_STATUS(co_await link_inode(file.inode, std::move(to)));
  files_.at(from).flags.nameless = false;  // Once it has lost that name, it is gone like any other.
  co_return Status{};
}

Task<Status> Kernel::link_inode(InodeNumber inode, std::string to) {
  auto at = co_await resolve(to);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::exist);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (found->inode) co_return fail(Errc::exist);
  co_await request_time();
  auto made = co_await operations_->link(inode, at->parent, at->name);
  if (!made) co_return fail(std::move(made).error());
  entry_made(at->parent, at->name, *made);
  co_return Status{};
}

Task<Status> Kernel::unlink(std::string path) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::is_directory);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type == S_IFDIR) co_return fail(Errc::is_directory);
  co_await request_time();
  auto done = co_await operations_->unlink(at->parent, at->name, {});
  if (!done) co_return done;
  inode_at(at->parent).entries.erase(at->name);
  directory_changed(at->parent);
  forget_attributes(*found->inode);
  co_return done;
}

Task<Status> Kernel::rmdir(std::string path) {
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::busy);
  auto guard = co_await inode_at(at->parent).changing.lock();
  auto found = co_await look_up(at->parent, at->name);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type != S_IFDIR) co_return fail(Errc::not_directory);
  co_await request_time();
  auto done = co_await operations_->rmdir(at->parent, at->name, {});
  if (!done) co_return done;
  inode_at(at->parent).entries.erase(at->name);
  directory_changed(at->parent);
  directory_removed(*found->inode);
  co_return done;
}

Task<Status> Kernel::rename(std::string from, std::string to, std::uint32_t flags) {
  auto source = co_await resolve(from);
  if (!source) co_return fail(std::move(source).error());
  auto target = co_await resolve(to);
  if (!target) co_return fail(std::move(target).error());
  if (source->name.empty() || target->name.empty()) co_return fail(Errc::busy);
  std::optional<Mutex::Guard> across, first, second;
  if (source->parent != target->parent) across.emplace(co_await renaming_.lock());
  first.emplace(co_await inode_at(std::min(source->parent, target->parent)).changing.lock());
  if (source->parent != target->parent) {
    second.emplace(co_await inode_at(std::max(source->parent, target->parent)).changing.lock());
  }
  auto moved = co_await look_up(source->parent, source->name);
  if (!moved) co_return fail(std::move(moved).error());
  if (!moved->inode) co_return fail(Errc::no_entry);
  auto replaced = co_await look_up(target->parent, target->name);
  if (!replaced) co_return fail(std::move(replaced).error());
  if (*moved->inode == target->parent) co_return fail(Errc::invalid);  // Into itself.
  Inode& old_parent = inode_at(source->parent);
  Inode& new_parent = inode_at(target->parent);
  const std::uint64_t drops_before = old_parent.names_dropped + new_parent.names_dropped;
  co_await request_time();
  auto done = co_await operations_->rename(source->parent, source->name, target->parent,
                                           target->name, flags, {});
  if (!done) co_return done;
  const auto kept_entry = old_parent.entries.find(source->name);
  const bool still_covered = drops_before == old_parent.names_dropped + new_parent.names_dropped &&
                             kept_entry != old_parent.entries.end() &&
                             kept_entry->second.inode == moved->inode;
  const bool hard_linked = replaced->inode == moved->inode;
  if (hard_linked || (flags & rename_exchange) != 0 || !still_covered) {
    old_parent.entries.erase(source->name);
    new_parent.entries.erase(target->name);
  } else {
    const Entry entry = kept_entry->second;
    old_parent.entries.erase(kept_entry);
    new_parent.entries[target->name] = entry;
  }
  directory_changed(source->parent);
  directory_changed(target->parent);
  forget_attributes(*moved->inode);
  if (replaced->inode) forget_attributes(*replaced->inode);
  if (replaced->inode && replaced->type == S_IFDIR && (flags & rename_exchange) == 0) {
    directory_removed(*replaced->inode);
  }
  co_return done;
}

Task<Result<std::string>> Kernel::readlink(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type != S_IFLNK) co_return fail(Errc::invalid);
  co_await request_time();
  co_return co_await operations_->readlink(*found->inode);
}

Task<Result<std::vector<ListedName>>> Kernel::list(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type != S_IFDIR) co_return fail(Errc::not_directory);
  Inode& directory = inode_at(*found->inode);
  if (directory.listing) {
    ++count_.served_listings;
    co_return *directory.listing;
  }
  std::vector<ListedName> names;
  bool all_covered = true;
  std::uint64_t cookie = 0, versions_before = 0;
  for (bool first = true;; first = false) {
    co_await request_time();
    const std::size_t max = random_.between(3, 40);
    const bool plus = random_.with_probability(1, 2);
    auto reply = co_await operations_->readdir(directory.number, cookie, max, plus);
    if (!reply) co_return fail(std::move(reply).error());
    if (first) versions_before = directory.names_dropped + directory.changes;
    if (!covered(reply->pins, directory.number)) all_covered = false;
    for (const fs::DirectoryEntry& entry : reply->value) {
      cookie = entry.cookie;
      if (entry.name == "." || entry.name == "..") continue;
      names.push_back(ListedName{entry.name, entry.type & S_IFMT});
      if (entry.attributes) {
        take_attributes(*entry.attributes, covered(reply->pins, entry.inode));
        if (covered(reply->pins, directory.number)) {
          directory.entries[entry.name] = Entry{entry.inode, entry.type & S_IFMT};
        }
      }
    }
    if (reply->value.empty()) break;
  }
  const auto by_name = [](const ListedName& a, const ListedName& b) { return a.name < b.name; };
  std::sort(names.begin(), names.end(), by_name);
  if (all_covered && versions_before == directory.names_dropped + directory.changes) {
    directory.listing = names;
  }
  co_return names;
}

}  // namespace plumeria::sim
