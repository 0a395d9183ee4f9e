#include "node/snapdir/directory.h"

#include <fcntl.h>
#include <sys/stat.h>

namespace plumeria::snapdir {

using fs::InodeNumber;
using fs::Operations;

template <class Reply, class... Parameters, class... Arguments>
Task<Reply> Directory::in_snapshot(Task<Reply> (Operations::*operation)(InodeNumber, Parameters...),
                                   InodeNumber inode, Arguments... arguments) {
  if (inode == snapshot_directory) return Task<Reply>::ready(fail(Errc::is_directory));
  const SnapshotInode place = SnapshotInode::of(inode);
  return snapshots_.run(place.snapshot, [=](OpenSnapshot& snapshot) {
    return (snapshot.operations().*operation)(place.inode, arguments...);
  });
}

// Its times are the present, so that a client of NFS never keeps an old listing. One link tells
// find(1) that the subdirectories are not counted.
fs::Attributes Directory::own_attributes() const {
  fs::Attributes attributes{.inode = snapshot_directory,
                            .mode = S_IFDIR | 0555,
                            .links = 1,
                            .uid = options_.uid,
                            .gid = options_.gid};
  attributes.atime = attributes.mtime = attributes.ctime = attributes.btime = clock_.wall();
  return attributes;
}

Task<Result<Directory::LookupReply>> Directory::lookup_self() {
  CO_TRY(const bool exists, co_await names_.has_directory());
  if (!exists) co_return LookupReply();
  co_return LookupReply{own_attributes()};
}

Task<Result<Directory::LookupReply>> Directory::lookup_snapshot(std::string name) {
  // Only file handles ask for these. The kernel asks for ".." to find the directory's name in the
  // listing of the root, which does not have it.
  if (name == ".") co_return co_await lookup_self();
  if (name == "..") co_return fail(Errc::stale);
  CO_TRY(const std::optional<disk::SnapshotId> id, co_await names_.find(std::move(name)));
  if (!id) co_return LookupReply();
  const auto find_root = [this](OpenSnapshot& snapshot) { return find_parent_in(snapshot); };
  CO_TRY(const LookupReply root, co_await snapshots_.run(*id, find_root));
  if (!root.attributes) co_return fail(Errc::no_entry);
  co_return LookupReply{renumbered(*id, *root.attributes)};
}

// Returns the attributes that the parent of .snapshots has in `snapshot`. Returns an empty reply if
// that directory did not exist yet, or had been removed, when the snapshot was made.
Task<Result<Directory::LookupReply>> Directory::find_parent_in(OpenSnapshot& snapshot) const {
  const auto found = co_await snapshot.operations().getattr(options_.parent);
  if (options_.parent != fs::root_inode) {
    const bool is_absent =
        found ? found->value.generation != options_.parent_generation() || found->value.links == 0
              : found.error().code == Errc::stale;
    if (is_absent) co_return LookupReply();
  }
  if (!found) co_return fail(found.error());
  co_return LookupReply{found->value};
}

Task<Result<Directory::LookupReply>> Directory::lookup(InodeNumber parent, std::string name) {
  if (parent == snapshot_directory) co_return co_await lookup_snapshot(std::move(name));
  const SnapshotInode place = SnapshotInode::of(parent);
  if (place.inode == options_.parent && name == "..") co_return co_await lookup_self();
  CO_TRY(const LookupReply found, co_await in_snapshot(&Operations::lookup, parent, name));
  if (!found.attributes) co_return LookupReply();
  co_return LookupReply{renumbered(place.snapshot, *found.attributes)};
}

Task<Result<fs::Covered<fs::Attributes>>> Directory::getattr(InodeNumber inode) {
  using Reply = fs::Covered<fs::Attributes>;
  if (inode == snapshot_directory) co_return Reply{own_attributes()};
  CO_TRY(const Reply found, co_await in_snapshot(&Operations::getattr, inode));
  co_return Reply{renumbered(SnapshotInode::of(inode).snapshot, found.value)};
}

Task<Result<Directory::Listing>> Directory::readdir(InodeNumber inode, std::uint64_t cookie,
                                                    std::size_t max, bool plus) {
  if (inode == snapshot_directory) {
    CO_TRY(const std::vector<disk::Snapshot> all, co_await names_.list());
    Listing names{list_snapshot_directory(all, cookie)};
    if (names.value.size() > max) names.value.resize(max);
    co_return names;
  }
  CO_TRY(Listing listing, co_await in_snapshot(&Operations::readdir, inode, cookie, max, plus));
  listing.pins.clear();
  for (fs::DirectoryEntry& entry : listing.value) {
    entry = renumbered(SnapshotInode::of(inode), std::move(entry));
  }
  co_return listing;
}

Task<Result<std::string>> Directory::readlink(InodeNumber inode) {
  return in_snapshot(&Operations::readlink, inode);
}

// A program that raises its caller's privileges may have been replaced because it was unsafe. The
// flag nosuid belongs to the whole mount, so the old program is not run at all.
Task<Result<fs::HandleId>> Directory::open(InodeNumber inode, std::uint32_t flags) {
  if ((flags & O_ACCMODE) != O_RDONLY) co_return fail(Errc::read_only);
  if ((flags & fs::open_for_execution) != 0) {
    CO_TRY(const auto attributes, co_await getattr(inode));
    std::string name = "security.capability";
    CO_TRY(const std::optional<Bytes> capabilities, co_await getxattr(inode, std::move(name)));
    if (is_set_id_program(attributes.value.mode) || capabilities) co_return fail(Errc::access);
  }
  co_return fs::HandleId{next_handle_++};
}

Task<Result<Bytes>> Directory::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size) {
  return in_snapshot(&Operations::read, inode, offset, size, fs::Access::normal);
}

Task<Result<std::uint64_t>> Directory::seek(InodeNumber inode, std::uint64_t offset, bool hole) {
  return in_snapshot(&Operations::seek, inode, offset, hole, fs::Access::normal);
}

Task<Result<std::optional<Bytes>>> Directory::getxattr(InodeNumber inode, std::string name) {
  if (inode == snapshot_directory) co_return std::nullopt;
  CO_TRY(auto found, co_await in_snapshot(&Operations::getxattr, inode, name));
  co_return std::move(found.value);
}

Task<Result<std::vector<std::string>>> Directory::listxattr(InodeNumber inode) {
  if (inode == snapshot_directory) co_return std::vector<std::string>();
  co_return co_await in_snapshot(&Operations::listxattr, inode);
}

}  // namespace plumeria::snapdir
