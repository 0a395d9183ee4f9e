#include "programs/access/open_store.h"

#include <absl/strings/str_cat.h>

#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/lockd/election/term.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::access {
namespace {

struct Checks {
  bool superblock = false, release = false, rights = false, restore_mark = false, unused = false;
};

// A mount and a server look at the restore mark themselves, whenever they join or start. A store of
// any release can be read, repaired and restored, because its upgrade may depend on that.
Checks checks_for(Purpose purpose) {
  switch (purpose) {
    case Purpose::inspect:
      return {.superblock = true};
    case Purpose::read:
      return {.superblock = true, .unused = true};
    case Purpose::join:
      return {.superblock = true, .release = true, .rights = true};
    case Purpose::coordinate:
      return {.superblock = true, .release = true, .rights = true, .restore_mark = true};
    case Purpose::upgrade:
      return {.superblock = true, .rights = true, .restore_mark = true};
    case Purpose::repair:
      return {.rights = true, .restore_mark = true};
    case Purpose::rewrite:
      return {.rights = true};
    case Purpose::create:  // These two need the rights before there is a disk.
    case Purpose::receive:
    case Purpose::read_snapshots:
    case Purpose::amend:
      break;
  }
  return {};
}

}  // namespace

Status OpenStore::open(bool checks_version) {
  TRY_STATUS(attach());
  const Checks checks = checks_for(purpose_);
  if (checks.superblock) {
    TRY(superblock_, read_superblock());
  } else if (checks_version && purpose_ != Purpose::create) {
    TRY_STATUS(check_version());
  }
  if (checks.release) TRY_STATUS(check_release());
  if (checks.rights) TRY_STATUS(check_rights());
  if (checks.restore_mark) TRY_STATUS(check_not_half_restored());
  return checks.unused ? check_unused() : Status();
}

Error OpenStore::named(Error error) const {
  if (error.what.starts_with(name_)) return error;
  error.what = name_ + (error.what.empty() ? "" : ": " + error.what);
  return error;
}

Result<format::Superblock> OpenStore::read_superblock() {
  Result<format::Superblock> found = runtime_.run(fsck::read_superblock(disk()));
  if (!found) return fail(named(found.error()));
  return found;
}

Status OpenStore::check_version() {
  const Result<format::Superblock> found = read_superblock();
  if (found) return {};
  const Errc code = found.error().code;
  return code == Errc::version || code == Errc::unavailable ? fail(found.error()) : Status();
}

Result<lock::View> OpenStore::read_view() {
  TRY(lockd::Sighting seen, runtime_.run(lockd::read_view(disk())));
  return std::move(seen.view);
}

Status OpenStore::check_release() {
  const Result<lock::View> view = read_view();
  return view && view->release < previous_release ? needs_upgrade() : Status();
}

std::unexpected<Error> OpenStore::needs_upgrade() const {
  return fail_because(Errc::version,
                      absl::StrCat(name_, ": the store is older than release 1.3; run `plumeria ",
                                   "upgrade ", name_for_upgrade(), "` while nobody uses it"));
}

Status OpenStore::check_not_half_restored() {
  TRY_STATUS(runtime_.run(disk::check_not_half_restored(disk())));
  return {};
}

Error beyond_repair(const Error& error, const std::string& store) {
  if (error.code != Errc::corrupt) return error;
  const char* const advice = ": this cannot be repaired; restore the store from a backup";
  return fail_because(error.code, absl::StrCat(store, ": ", error.message(), advice)).error();
}

}  // namespace plumeria::access
