#include "programs/csi/volumes.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <vector>

#include "node/fuse/mounting/mount_table.h"
#include "programs/access/local/quotas.h"
#include "programs/access/local/sockets.h"
#include "runtime/base/log/log.h"

namespace plumeria::csi {
namespace {

constexpr const char* volume_mark = "user.plumeria.csi";

bool is_missing(const Result<Directory>& opened) {
  return !opened && opened.error().code == Errc::no_entry;
}

bool is_mount_point(const Directory& directory) {
  struct statx found{};
  return ::statx(directory.fd(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &found) == 0 &&
         (found.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

// Returns 0 for a volume without a limit of its own, which somebody has made by hand.
Result<std::int64_t> capacity_of(const Directory& volume) {
  TRY(const auto attributes, volume.attributes());
  const auto quota = access::quota_of(volume.fd(), volume.path());
  if (!quota && quota.error().code != Errc::no_data) return fail(quota.error());
  if (quota && quota->inode == 0) return fail(Errc::unavailable, "the daemon has no socket here");
  return quota && quota->inode == attributes.st_ino ? quota->bytes.limit.value_or(0) : 0;
}

Status set_capacity(const Directory& volume, std::int64_t bytes) {
  TRY_STATUS(access::set_quota(volume.fd(), volume.path(), {.bytes = bytes}));
  return {};
}

// Whether the driver has made this directory. Normally the extended attribute `volume_mark` shows
// that. Two kinds of the driver's directories lack it: an empty one whose creation was killed, and
// a volume that is older than the mark, and that version 1.2 has left as it was. Those are
// recognized by their mode, owner, entries and quota.
Result<bool> is_made_by_driver(const Directory& volume) {
  if (::fgetxattr(volume.fd(), volume_mark, nullptr, 0) >= 0) return true;
  if (errno != ENODATA) return fail(os::host_error(errno, "read its mark", volume.path()));
  TRY(const auto attributes, volume.attributes());
  if ((attributes.st_mode & ACCESSPERMS) != S_IRWXU || attributes.st_uid != ::geteuid()) {
    return false;
  }
  TRY(const auto names, os::names_in(volume.path_in_proc()));
  if (names.empty()) return true;
  if (names.size() > 1 || (names[0] != "data" && names[0] != "new")) return false;
  TRY(const std::int64_t capacity, capacity_of(volume));
  return capacity > 0;
}

Status check_made_by_driver(const Directory& volume) {
  TRY(const bool is_ours, is_made_by_driver(volume));
  if (is_ours) return {};
  return fail_because(
      Errc::not_permitted,
      absl::StrCat(volume.path(),
                   " was not made by this driver; move it away, or hand it over with "
                   "`setfattr -n ",
                   volume_mark, "`"));
}

// Pods of any user can write to a new volume. The directories above keep other users out.
Status make_data(const Directory& volume) {
  TRY_STATUS(volume.check(::fsetxattr(volume.fd(), volume_mark, "", 0, 0), "mark it"));
  TRY(const Directory data, volume.open_or_make("new"));
  TRY_STATUS(data.check(::fchmod(data.fd(), 0777), "set the mode"));
  return volume.rename("new", volume, "data");
}

}  // namespace

bool Volumes::is_ready() const {
  const auto entry = fuse::mount_containing(root_);
  return entry && access::may_ask(access::admin_address(entry->connection));
}

Result<std::int64_t> Volumes::create(const VolumeId& id, CapacityRange range) const {
  TRY(std::int64_t capacity, range.choose());
  TRY(const Directory root, Directory::open_root(root_));
  TRY_STATUS(root.open_or_make("trash"));  // The store may be full when it is needed.
  TRY(const Directory all, root.open_or_make("volumes"));
  TRY(const Directory volume, all.open_or_make(id.text()));
  TRY_STATUS(check_made_by_driver(volume));
  if (const auto data = volume.open("data"); is_missing(data)) {
    if (const Status set = set_capacity(volume, capacity); !set) {
      ::unlinkat(all.fd(), id.text().c_str(), AT_REMOVEDIR);  // Nobody deletes what was refused.
      return fail(set.error());
    }
    TRY_STATUS(make_data(volume));
  } else {
    if (!data) return fail(data.error());
    TRY(capacity, capacity_of(volume));
    if (!range.admits(capacity)) {
      return fail_because(Errc::exist, absl::StrCat("it exists, with ", capacity, " bytes"));
    }
  }
  TRY_STATUS(volume.sync());
  return capacity;
}

Result<std::int64_t> Volumes::expand(const VolumeId& id, CapacityRange range) const {
  TRY(const std::int64_t wanted, range.choose());
  TRY(const Directory volume, open_volume(id));
  TRY_STATUS(volume.open("data"));
  TRY_STATUS(check_made_by_driver(volume));
  TRY(const std::int64_t present, capacity_of(volume));
  const std::int64_t capacity = std::max(present, wanted);
  if (!range.admits(capacity)) {
    return fail_because(Errc::range, absl::StrCat("it has ", present, " bytes, and cannot shrink"));
  }
  // Also if nothing changes, because a killed call may have set a limit that is not durable yet.
  TRY_STATUS(set_capacity(volume, capacity));
  return capacity;
}

Status Volumes::remove(const VolumeId& id) const {
  TRY(const Directory root, Directory::open_root(root_));
  TRY(const Directory all, root.open_or_make("volumes"));
  if (const auto volume = all.open(id.text()); !is_missing(volume)) {
    if (!volume) return fail(volume.error());
    TRY_STATUS(check_made_by_driver(*volume));
    TRY(const auto attributes, volume->attributes());
    TRY(const Directory trash, root.open_or_make("trash"));
    TRY_STATUS(all.rename(id.text(), trash, absl::StrCat(attributes.st_ino)));
  }
  return all.sync();
}

Result<Directory> Volumes::open_volume(const VolumeId& id) const {
  TRY(const Directory root, Directory::open_root(root_));
  TRY(const Directory all, root.open("volumes"));
  return all.open(id.text());
}

Result<Directory> Volumes::open_data(const VolumePath& volume) const {
  const std::vector<std::string> names = absl::StrSplit(volume.text(), '/', absl::SkipEmpty());
  TRY(Directory reached, Directory::open_root(root_));
  for (const std::string& name : names) {
    TRY(reached, reached.open(name));
    // The mount table would not show a bind of another mount as this volume.
    if (is_mount_point(reached)) return fail(Errc::invalid, reached.path() + " is a mount point");
  }
  return reached;
}

Result<Directory> Volumes::open_trash() const {
  TRY(const Directory root, Directory::open_root(root_));
  return root.open("trash");
}

Result<Directory> Volumes::open_deleted(const Directory& trash, const std::string& name) {
  if (name.find_first_not_of("0123456789") != name.npos) return fail(Errc::no_entry);
  Result<Directory> volume = trash.open(name);
  if (!volume)
    return volume.error().code == Errc::not_directory ? fail(Errc::no_entry) : fail(volume.error());
  TRY(const auto attributes, volume->attributes());
  if (name != absl::StrCat(attributes.st_ino)) return fail(Errc::no_entry);
  TRY(const bool is_ours, is_made_by_driver(*volume));
  if (!is_ours) return fail(Errc::no_entry);
  return volume;
}

}  // namespace plumeria::csi
