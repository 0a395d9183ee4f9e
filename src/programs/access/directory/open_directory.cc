#include "programs/access/directory/open_directory.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/mounting/mount_table.h"
#include "programs/access/location.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/file/host_file.h"
#include "schema/lock/server_end.h"
#include "virtual_disk/store/directory/control_files.h"

namespace plumeria::access {
namespace {

constexpr Duration holder_timeout = 300ms;  // for a holder to announce that it is exiting
constexpr Duration exit_timeout = 60s;      // for an exiting holder to finish writing
constexpr Duration store_look_again = 10ms;

}  // namespace

Status OpenDirectory::attach() {
  if (purpose_ == Purpose::create) return create();
  if (purpose_ == Purpose::rewrite || purpose_ == Purpose::receive) return attach_for_restore();
  TRY_STATUS(open_disk(name_));
  if (purpose_ == Purpose::read_snapshots) return {};
  Status has_view = check_view();
  if (!has_view && purpose_ == Purpose::repair) return fail(beyond_repair(has_view.error(), name_));
  return has_view;
}

// Other snapshot commands take a mount point or an address, so users will try these here too.
Status OpenDirectory::attach_for_restore() {
  const char* const advice =
      "unmount the store everywhere, stop its server, and name its directory or pool";
  const Result<std::string> found = directory_path(name_);
  if (found && is_mount_for_store(*found)) {
    return fail_because(Errc::in_use, absl::StrCat(name_, " is a mount point; ", advice));
  }
  if (purpose_ == Purpose::rewrite && fuse::mount_containing(name_) &&
      !os::length_of(name_ + "/store")) {
    return fail_because(Errc::in_use, absl::StrCat(name_, " is in a mount; ", advice));
  }
  if (!found && looks_like_address(name_)) {
    return fail_because(Errc::invalid, absl::StrCat(name_, " is an address; ", advice));
  }
  if (purpose_ == Purpose::receive) {
    Status made = create();
    if (made || made.error().code != Errc::exist) return made;
  }
  TRY(const std::string path, directory_path(name_));
  Status opened = open_disk(path);
  if (opened) return check_view();
  if (opened.error().code != Errc::in_use) return opened;
  return fail_because(Errc::in_use, opened.error().message() + "; unmount or stop that first");
}

Status OpenDirectory::create() {
  TRY_STATUS(check_new_directory(name_, "make the store in a directory on that machine"));
  TRY(disk_, stores::DirectoryStore::create(runtime_.executor, runtime_.pool, name_, {}));
  is_new_ = true;
  return {};
}

// Opening a store for writing changes its control files, and opening it for its snapshots hides the
// view. In both cases a store of another version is therefore refused by a read-only look first.
Status OpenDirectory::open_disk(const std::string& path) {
  const bool snapshots_only = purpose_ == Purpose::read_snapshots;
  if (!is_read_only() || snapshots_only) {
    const Status looked = open_when_free(path, {.read_only = true});
    if (!looked && looked.error().code == Errc::in_use) return looked;
    if (looked) TRY_STATUS(OpenStore::check_version());
    // A superblock or a view that is lost is damage, and no sign of age.
    if (looked && purpose_ == Purpose::join && read_superblock()) {
      TRY_STATUS(check_view(/*is_look=*/true).and_then([this] { return check_release(); }));
    }
    is_version_checked_ = looked || snapshots_only;
    disk_.reset();
  }
  return open_when_free(path, {.read_only = is_read_only(),
                               .salvage = options_.salvage,
                               .had_broken = options_.had_broken,
                               .snapshots_only = snapshots_only});
}

// The look has failed if the control files were damaged. A repair has mended them by now.
Status OpenDirectory::check_version() {
  return is_version_checked_ ? Status() : OpenStore::check_version();
}

Status OpenDirectory::open_when_free(const std::string& path,
                                     const stores::DirectoryStore::Options& options) {
  const TimePoint begun = runtime_.executor.now();
  // The short timeout applies only after a look at the holder.
  for (Duration timeout = exit_timeout;;) {
    auto opened = stores::DirectoryStore::open(runtime_.executor, runtime_.pool, path, options);
    if (opened || opened.error().code != Errc::in_use ||
        runtime_.executor.now() > begun + timeout) {
      TRY(disk_, std::move(opened));
      return {};
    }
    runtime_.run(sleep_for(runtime_.world(), store_look_again));
    timeout = stores::is_holder_ending(path) ? exit_timeout : holder_timeout;
  }
}

// The first lease is recorded in the view before it writes anything and before it is fenced. So a
// store that shows signs of use must have a view. A store that is too new is refused here, before
// anything has been written.
Status OpenDirectory::check_view(bool is_look) {
  TRY(const disk::Register view, runtime_.run(disk_->read_register(lock::view_register)));
  TRY(const disk::Register end, runtime_.run(disk_->read_register(lock::server_end_register)));
  const bool was_used = end.version > 0 || disk_->is_fenced(lock::LeaseNumber{1});
  const Result<lock::View> decoded = lock::decode_view(view.value);
  const bool is_too_new = !decoded && decoded.error().code == Errc::version;
  if (!is_too_new && (view.version > 0 || !was_used)) return {};
  if (disk_->was_clean() && !is_look)
    (void)runtime_.run(disk_->close());  // It stays as it was found.
  if (is_too_new) return fail(named(decoded.error()));
  return fail(Errc::corrupt, disk_->path() + "/registers/view (missing)");
}

Task<Status> OpenDirectory::close(bool has_failed) {
  if (has_failed && is_new_) {
    disk_.reset();
    stores::DirectoryStore::remove(name_);
    return Task<Status>::ready();
  }
  const bool stays_as_found = has_failed || purpose_ == Purpose::amend;
  const bool stays_unclean = stays_as_found && (!disk_->was_clean() || purpose_ == Purpose::repair);
  return is_read_only() || stays_unclean ? Task<Status>::ready() : disk_->close();
}

admin::StoreReport OpenDirectory::report() const {
  std::vector<admin::StoreReport::LateChanges> late;
  for (const auto& [lease, changes] : disk_->late_changes()) {
    late.push_back({lease, changes.tried, changes.refused});
  }
  return {disk_->path(), superblock(), disk_->incarnation(), disk_->was_clean(), late};
}

}  // namespace plumeria::access
