#include "node/fuse/handlers/live_permissions.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <span>
#include <vector>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {
namespace {

using snapdir::SnapshotInode;

// Whether the list grants `wanted` to the caller, whatever the request does not tell about it.
bool grants_in_any_case(const fs::Acl& acl, const fs::Attributes& file, const fs::Caller& caller,
                        std::uint32_t wanted) {
  const auto grants = [&](std::uint32_t uid, std::uint32_t group) {
    return fs::grants(acl, file.uid, file.gid, uid, caller.gid, std::span(&group, 1), wanted);
  };
  return grants(caller.uid, caller.gid) && grants(caller.uid, file.gid) &&
         std::ranges::all_of(acl, [&](const fs::AclEntry& entry) {
           return grants(caller.uid, entry.id) &&
                  (caller.uid != unknown_id || grants(entry.id, caller.gid));
         });
}

}  // namespace

// Only file handles ask for "." and "..", and they pass no directories among the live files either.
Task<Status> LivePermissions::check_lookup(fs::InodeNumber parent, std::string name) {
  if (name == "." || name == "..") co_return Status();
  CO_TRY(const auto found, co_await operations_.lookup(parent, name));
  if (!found.attributes) co_return co_await check_access(parent, X_OK);
  if (found.attributes->uid == caller_.uid) co_return Status();
  CO_TRY(const fs::Attributes old_parent, co_await attributes_of(parent));
  CO_TRY_STATUS(co_await check_path(old_parent, X_OK));
  co_return co_await check_name(old_parent, std::move(name), *found.attributes);
}

Task<Status> LivePermissions::check_access(fs::InodeNumber inode, std::uint32_t wanted) {
  CO_TRY(const fs::Attributes old, co_await attributes_of(inode));
  if (old.uid == caller_.uid) co_return Status();
  co_return co_await check_path(old, wanted);
}

// Checks `old` and, if it is a directory, all above it, because a path may begin at a working
// directory.
Task<Status> LivePermissions::check_path(fs::Attributes old, std::uint32_t wanted) {
  for (;; wanted = X_OK) {
    const fs::InodeNumber number = SnapshotInode::of(old.inode).inode;
    const bool is_last = !S_ISDIR(old.mode) || number == root_ || number == fs::root_inode;
    CO_TRY(const File live, co_await live_file_of(old));
    if (live) CO_TRY_STATUS(co_await check_file(*live, wanted, old));
    if (live && !is_last && live->parent != SnapshotInode::of(old.parent).inode) {
      CO_TRY_STATUS(co_await check_live_path(live->parent));
    }
    if (is_last) co_return Status();
    CO_TRY_STATUS(co_await take_step());
    CO_TRY(old, co_await attributes_of(old.parent));
  }
}

// Checks that a path leads the caller from the mount's root into this live directory.
Task<Status> LivePermissions::check_live_path(fs::InodeNumber directory) {
  while (directory != root_) {
    CO_TRY(const fs::Attributes live, co_await attributes_of(directory));
    if (directory == fs::root_inode) co_return check_privilege(live);
    CO_TRY_STATUS(co_await check_file(live, X_OK, std::nullopt));
    CO_TRY_STATUS(co_await take_step());
    directory = live.parent;
  }
  co_return Status();
}

// Checks what has become of a name: its file may have been moved, or replaced by another one.
Task<Status> LivePermissions::check_name(fs::Attributes old_parent, std::string name,
                                         fs::Attributes old) {
  CO_TRY(const File live, co_await live_file_of(old));
  if (live && S_ISDIR(old.mode)) {
    if (live->parent == SnapshotInode::of(old_parent.inode).inode) co_return Status();
    co_return co_await check_live_path(live->parent);
  }
  CO_TRY(const File parent, co_await directory_in_place_of(old_parent));
  CO_TRY(const File named, co_await find_in(parent, std::move(name)));
  if (!live) {
    // An editor saves a file under a new number, and a later chmod(1) means the old text too.
    if (!named) co_return Status();
    const bool are_directories = S_ISDIR(old.mode) && S_ISDIR(named->mode);
    co_return co_await check_file(*named, are_directories ? R_OK | X_OK : R_OK, old);
  }
  if (named && named->inode == live->inode) co_return Status();
  // Only directories know their parent, so a file that has left its directory may be anywhere.
  if (parent) {
    CO_TRY(const std::string new_name, co_await name_in(parent->inode, live->inode));
    if (!new_name.empty()) co_return Status();
  }
  co_return live->uid == caller_.uid ? Status() : check_privilege(*live);
}

// The live directory, or else the one that has been made in its place, which the caller must be
// allowed to search.
Task<Result<LivePermissions::File>> LivePermissions::directory_in_place_of(fs::Attributes old) {
  std::vector<fs::Attributes> removed;
  CO_TRY(File live, co_await live_file_of(old));
  while (!live && old.parent != snapdir::snapshot_directory) {
    CO_TRY_STATUS(co_await take_step());
    removed.push_back(old);
    CO_TRY(old, co_await attributes_of(old.parent));
    CO_TRY(live, co_await live_file_of(old));
  }
  for (; live && !removed.empty(); removed.pop_back()) {
    CO_TRY(std::string name, co_await name_in(removed.back().parent, removed.back().inode));
    CO_TRY(live, co_await find_in(live, std::move(name)));
    if (!live || !S_ISDIR(live->mode)) co_return File();
    CO_TRY_STATUS(co_await check_file(*live, X_OK, removed.back()));
  }
  co_return live;
}

// If the permissions are still those of `old`, the kernel's check stands. It knows the caller
// better than /proc does, which shows neither the clients of nfsd nor other PID namespaces.
Task<Status> LivePermissions::check_file(fs::Attributes live, std::uint32_t wanted, File old) {
  CO_TRY(const fs::Acl acl, co_await acl_of(live));
  if (grants_in_any_case(acl, live, caller_, wanted)) co_return Status();
  if (old && old->permissions() == live.permissions()) {
    CO_TRY(const fs::Acl old_acl, co_await acl_of(*old));
    if (old_acl == acl) co_return Status();
  }
  const fs::Credentials known = credentials_of(caller_, live.permissions());
  const bool is_granted = known.is_complete && fs::grants(acl, live.uid, live.gid, caller_.uid,
                                                          caller_.gid, known.groups, wanted);
  if (!is_granted && !known.reads_any_file) co_return fail(Errc::access);
  co_return Status();
}

Status LivePermissions::check_privilege(const fs::Attributes& live) const {
  if (!credentials_of(caller_, live.permissions()).reads_any_file) return fail(Errc::access);
  return {};
}

// A user decides how deep a tree is and how long a listing, and a damaged store can have a cycle.
Task<Status> LivePermissions::take_step() {
  constexpr std::uint32_t steps_in_a_turn = 16;
  constexpr std::uint32_t steps_max = 1U << 16;
  if (++steps_ > steps_max) co_return fail(Errc::access);
  if (steps_ % steps_in_a_turn == 0) co_await yield_to(executor_);
  co_return Status();
}

Task<Result<fs::Attributes>> LivePermissions::attributes_of(fs::InodeNumber inode) {
  CO_TRY(const auto found, co_await operations_.getattr(inode));
  co_return found.value;
}

// Nothing if the file has been removed.
Task<Result<LivePermissions::File>> LivePermissions::live_file_of(fs::Attributes old) {
  const auto found = co_await attributes_of(SnapshotInode::of(old.inode).inode);
  if (!found && found.error().code != Errc::stale) co_return fail(found.error());
  if (!found || found->generation != old.generation || found->links == 0) co_return File();
  co_return File(*found);
}

// Linux ignores a list whose mask is empty (acl_permission_check() in fs/namei.c).
Task<Result<fs::Acl>> LivePermissions::acl_of(fs::Attributes file) {
  std::string name(fs::access_acl_name);
  CO_TRY(const auto found, co_await operations_.getxattr(file.inode, std::move(name)));
  if (found.value && (file.mode & S_IRWXG) != 0) co_return fs::decode_acl(*found.value);
  co_return fs::minimal_acl(file.mode);
}

Task<Result<LivePermissions::File>> LivePermissions::find_in(File directory, std::string name) {
  if (!directory) co_return File();
  CO_TRY(const auto found, co_await operations_.lookup(directory->inode, std::move(name)));
  co_return found.attributes;
}

// Empty if the directory has no entry for the inode. Of a live one only the beginning is searched,
// or else to read many renamed files would take quadratic time.
Task<Result<std::string>> LivePermissions::name_in(fs::InodeNumber directory,
                                                   fs::InodeNumber inode) {
  constexpr std::size_t batch = 256;
  constexpr std::size_t live_entries_max = 4096;
  for (std::uint64_t cookie = 0, searched = 0;; searched += batch) {
    if (searched >= live_entries_max && !snapdir::is_in_snapshots(directory)) {
      co_return std::string();
    }
    CO_TRY_STATUS(co_await take_step());
    CO_TRY(const auto listing, co_await operations_.readdir(directory, cookie, batch, false));
    if (listing.value.empty()) co_return std::string();
    const auto entry = std::ranges::find(listing.value, inode, &fs::DirectoryEntry::inode);
    if (entry != listing.value.end()) co_return entry->name;
    cookie = listing.value.back().cookie;
  }
}

}  // namespace plumeria::fuse
