// What the model of the kernel does for the system calls about names.
#include <absl/strings/str_split.h>
#include <sys/stat.h>

#include <algorithm>

#include "sim/cluster/kernel/model.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {

Task<Result<Kernel::Resolved>> Kernel::resolve(std::string path) {
  ++count_.calls;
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
  if (at->name.empty()) co_return Found{fs::root_inode, S_IFDIR};
  co_return co_await look_up(at->parent, at->name);
}

Task<Result<Kernel::Used>> Kernel::must_find(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  co_return Used{*found->inode, std::move(found->use)};
}

// Linux drops what it has cached below a directory that it removes.
void Kernel::directory_removed(InodeNumber directory) {
  forget_attributes(directory);
  inode_at(directory).entries.clear();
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
  auto made = co_await operations_->mkdir(at->parent, at->name, mode, new_request(caller()));
  if (!made) co_return fail(std::move(made).error());
  entry_made({at->parent, at->name}, *made);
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
  auto made = co_await operations_->mknod(at->parent, at->name, mode, rdev, new_request(caller()));
  if (!made) co_return fail(std::move(made).error());
  entry_made({at->parent, at->name}, *made);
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
  auto made = co_await operations_->symlink(at->parent, at->name, target, new_request(caller()));
  if (!made) co_return fail(std::move(made).error());
  entry_made({at->parent, at->name}, *made);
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
  auto made = co_await operations_->link(inode, at->parent, at->name, new_request());
  if (!made) co_return fail(std::move(made).error());
  entry_made({at->parent, at->name}, *made);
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
  auto done = co_await operations_->unlink(at->parent, at->name, new_request());
  if (!done) co_return done;
  entry_removed({at->parent, at->name});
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
  auto done = co_await operations_->rmdir(at->parent, at->name, new_request());
  if (!done) co_return done;
  entry_removed({at->parent, at->name});
  directory_removed(*found->inode);
  co_return done;
}

Task<Status> Kernel::rename(std::string from, std::string to, std::uint32_t flags) {
  auto source = co_await resolve(from);
  if (!source) co_return fail(std::move(source).error());
  auto target = co_await resolve(to);
  if (!target) co_return fail(std::move(target).error());
  if (source->name.empty() || target->name.empty()) co_return fail(Errc::busy);
  const Status done = co_await try_rename(*source, *target, flags);
  if (done || done.error().code != Errc::stale) co_return done;
  // The kernel tries once more and looks both names up, to which the daemon then gives no timeout.
  ++count_.refused_renames;
  for (const Resolved* at : {&*source, &*target}) {
    dentries_.set_contended(now(), at->parent);
    expire_entry({at->parent, at->name});
  }
  co_return co_await try_rename(*source, *target, flags);
}

Task<Status> Kernel::try_rename(Resolved source, Resolved target, std::uint32_t flags) {
  std::optional<Mutex::Guard> across, first, second;
  if (source.parent != target.parent) across.emplace(co_await renaming_.lock());
  first.emplace(co_await inode_at(std::min(source.parent, target.parent)).changing.lock());
  if (source.parent != target.parent) {
    second.emplace(co_await inode_at(std::max(source.parent, target.parent)).changing.lock());
  }
  CO_TRY(const Found moved, co_await look_up(source.parent, source.name));
  if (!moved.inode) co_return fail(Errc::no_entry);
  CO_TRY(const Found replaced, co_await look_up(target.parent, target.name));
  if (*moved.inode == target.parent) co_return fail(Errc::invalid);  // Into itself.
  co_await request_time();
  const Request root = new_request();
  CO_TRY_STATUS(co_await operations_->rename(source.parent, source.name, target.parent, target.name,
                                             flags, root));
  // renamed() has moved the dentries.
  for (const InodeNumber changed : {source.parent, target.parent, *moved.inode}) {
    forget_attributes(changed);
  }
  if (replaced.inode) forget_attributes(*replaced.inode);
  if (replaced.type == S_IFDIR && replaced.inode != moved.inode && (flags & rename_exchange) == 0) {
    directory_removed(*replaced.inode);
  }
  co_return Status{};
}

Task<Result<std::string>> Kernel::readlink(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type != S_IFLNK) co_return fail(Errc::invalid);
  co_await request_time();
  co_return co_await operations_->readlink(*found->inode);
}

Task<Result<std::vector<ListedName>>> Kernel::list_unsorted(std::string path) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type != S_IFDIR) co_return fail(Errc::not_directory);
  const InodeNumber directory = *found->inode;
  std::vector<ListedName> names;
  for (std::uint64_t cookie = 0;;) {
    co_await request_time();
    const std::size_t max = random_.between(3, 40);
    const bool plus = random_.with_probability(1, 2);
    CO_TRY(const auto reply, co_await operations_->readdir(directory, cookie, max, plus));
    if (reply.value.empty()) break;
    for (const fs::DirectoryEntry& entry : reply.value) {
      cookie = entry.cookie;
      if (entry.name == "." || entry.name == "..") continue;
      names.push_back(ListedName{entry.name, entry.type & S_IFMT});
      if (entry.attributes) {
        take_entry({directory, entry.name}, entry.attributes, reply.pins, /*is_new=*/false);
      }
    }
  }
  co_return names;
}

Task<Result<std::vector<ListedName>>> Kernel::list(std::string path) {
  CO_TRY(std::vector<ListedName> names, co_await list_unsorted(std::move(path)));
  const auto by_name = [](const ListedName& a, const ListedName& b) { return a.name < b.name; };
  std::sort(names.begin(), names.end(), by_name);
  co_return names;
}

}  // namespace plumeria::sim
