#include "node/fuse/cache/kernel_state.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>

#include "node/fuse/protocol/encode.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {

KernelState::KernelState(Connection& its_connection, fs::Operations& its_operations,
                         CacheOptions its_options)
    : connection(its_connection),
      operations(its_operations),
      options(its_options),
      old_files(
          {options.timeout, options.keeps_old_files() ? std::optional(old_file_age) : std::nullopt},
          names),
      handles({.is_alone = is_alone(),
               .direct_may_map = options.direct_may_map,
               .repeats_short_reads = options.repeats_short_reads}) {}

bool KernelState::is_alone() const { return options.timeout == for_ever; }

bool KernelState::is_old(const fs::Attributes& file) const {
  return old_files.is_old(connection.executor().wall(), file) && !handles.has_writer(file.inode) &&
         !inodes.is_reused(file.inode);
}

bool KernelState::invalidate_attributes(fs::InodeNumber inode) {
  if (connection.has_ended()) return true;
  ++invalidations_of(inode);
  old_files.attributes_outdated(inode);
  const int error = connection.device().invalidate_attributes(raw(inode));
  if (error != 0 && error != ENOENT) report_failure(inode, "invalidate the attributes", error);
  if (error == ENOENT) invalidate_when_made(inode);
  return error != ENOENT;
}

void KernelState::invalidate_when_made(fs::InodeNumber inode) {
  if (!once_old.contains(inode)) return;
  unmade_.push_back(inode);
  if (unmade_.size() == 1) tasks.spawn(invalidate_unmade());
}

// These invalidations run in the thread pool. Nothing keeps the kernel from evicting the inodes
// meanwhile, and an invalidation can then block.
Task<void> KernelState::invalidate_unmade() {
  for (const TimePoint began = now(); !unmade_.empty() && !connection.has_ended();) {
    co_await connection.pause(began);
    const auto missing = std::make_shared<std::vector<fs::InodeNumber>>(unmade_);
    const auto tried = std::ssize(unmade_);
    for (const fs::InodeNumber inode : unmade_) ++invalidations_of(inode);
    const auto call = connection.threads().start([&device = connection.device(), missing] {
      std::erase_if(*missing,
                    [&](auto inode) { return device.invalidate_attributes(raw(inode)) == 0; });
      return 0;
    });
    (void)co_await ThreadPool::finish(call);
    unmade_.erase(unmade_.begin(), unmade_.begin() + tried);
    for (const fs::InodeNumber inode : *missing) {
      if (once_old.contains(inode) && !inodes.is_reused(inode)) unmade_.push_back(inode);
    }
  }
}

std::shared_ptr<BlockingCall> KernelState::invalidate_dentries(std::vector<Name> dentries,
                                                               std::uint32_t flags) {
  auto call = connection.threads().start([&device = connection.device(), dentries, flags] {
    int first_error = 0;
    for (const Name& name : dentries) {
      // For a barrier alone, the name "/" is used, which no dentry can have.
      const int error =
          device.invalidate_dentry(raw(name.parent), name.text.empty() ? "/" : name.text, flags);
      if (first_error == 0 && error != ENOENT && error != ENOTDIR) first_error = error;
    }
    return first_error;
  });
  tasks.spawn(record_invalidation(call, std::move(dentries), flags));
  return call;
}

Task<void> KernelState::record_invalidation(std::shared_ptr<BlockingCall> call,
                                            std::vector<Name> dentries, std::uint32_t flags) {
  const TimePoint began = now();
  const OldFiles::Stamp stamp = old_files.stamp();
  NumberSet<fs::InodeNumber> renewed;
  for (const Name& name : dentries) {
    const fs::InodeNumber inode = names.inode_at(name.dentry());
    if (flags == FUSE_EXPIRE_ONLY &&
        in_flight.any(began, Effect::renews_name, inode, Range(), reply_timeout)) {
      renewed.insert(inode);
    }
  }
  const int error = co_await ThreadPool::finish(call);
  if (error != 0) co_return report_failure(dentries.front().parent, "invalidate dentries", error);
  for (const Name& name : dentries) {
    if (flags == FUSE_EXPIRE_ONLY) {
      old_files.expired(began, name.dentry(), stamp);
      // A reply in flight that renews the name needs no lock of the directory. If the kernel took
      // it after the expiry, the dentry would have its timeout back. So such a name stays active.
      const fs::InodeNumber inode = names.inode_at(name.dentry());
      if (!renewed.contains(inode)) names.expired(began, inode, name.dentry());
    } else {
      old_files.removed(began, name.dentry(), stamp);
      names.remove(began, names.inode_at(name.dentry()), name.dentry());
    }
    names.passed_barrier(began, name.parent);
  }
}

void KernelState::passed_barrier(fs::InodeNumber inode) {
  inodes.passed_barrier(inode);
  open_appends.erase(inode);
  in_flight.taken(Effect::sets_attributes, inode);
}

bool KernelState::reply_without_lock(const Request& request, fs::InodeNumber inode) {
  if (!invalidate_attributes(inode)) return false;
  const fs::Permissions known = inodes.permissions(inode);
  const std::uint32_t type = inodes.is_directory(inode) ? S_IFDIR : S_IFREG;
  const fs::Attributes file{.inode = inode,
                            .generation = inodes.generation(inode),
                            .mode = known.mode != 0 ? known.mode : type,
                            .links = 1,
                            .uid = known.uid,
                            .gid = known.gid};
  if (request.opcode != FUSE_LOOKUP) {
    connection.replies().with(request, encode_attributes(file, {}));
  } else if (connection.replies().with(request, encode_entry(file, {})) == 0) {
    inodes.add(file);
  }
  return true;
}

Route KernelState::route_to(fs::InodeNumber inode) const {
  Route route{raw(inode), inodes.generation(inode)};
  if (!inodes.is_directory(inode)) return route;
  std::vector<PathStep> path;
  // Last names were recorded at different times, and may form a cycle.
  for (NumberSet<fs::InodeNumber> passed; inode != connection.root();) {
    std::optional<Name> name = names.last_name(inode);
    if (!name || passed.contains(inode)) return route;
    passed.insert(inode);
    path.push_back({raw(name->parent), raw(inode), std::move(name->text)});
    inode = name->parent;
  }
  std::ranges::reverse(path);
  route.path = std::move(path);
  return route;
}

Task<bool> KernelState::wait_until_taken(Effect effect, fs::InodeNumber inode) {
  const auto is_taken = [this, effect, inode] { return !is_in_flight(effect, inode); };
  const bool has_ended = co_await connection.poll(reply_timeout, is_taken);
  if (!has_ended) report_expired_wait(inode, "a caller to take its reply");
  co_return has_ended;
}

void KernelState::warn(fs::InodeNumber inode, const std::string& text) {
  log_.warn(now(), [&] { return absl::StrCat(path_of(inode), ": ", text); });
}

void KernelState::report_failure(fs::InodeNumber inode, std::string_view what, int error) {
  if (!connection.device().is_connected()) return;
  ++statistics.failed_invalidations;
  warn(inode, absl::StrCat("cannot ", std::string(what), " in the kernel: ", std::strerror(error)));
}

void KernelState::report_expired_wait(fs::InodeNumber inode, std::string_view what) {
  ++statistics.expired_waits;
  warn(inode, absl::StrCat("gave up waiting for ", std::string(what)));
}

void KernelState::report_slow(fs::InodeNumber inode, std::string_view what) {
  warn(inode, absl::StrCat("still waiting for ", std::string(what)));
}

}  // namespace plumeria::fuse
