#include "cli/backup/restored_store.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include <utility>

#include "access/pool/ceph_access.h"
#include "cli/store.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr const char* needs_unused =
    "unmount the store everywhere, stop its server, and name its directory or pool";

}  // namespace

// Other snapshot commands take a mount point or an address, so users will try these here too.
Status RestoredStore::check_name() const {
  const Result<std::string> path = directory_path(name_);
  if (path && is_mount_for_store(*path)) {
    return fail_because(Errc::in_use, absl::StrCat(name_, " is a mount point; ", needs_unused));
  }
  const bool is_address = absl::StartsWith(name_, "unix:") ||
                          (absl::StrContains(name_, ":") && !absl::StrContains(name_, "/"));
  if (path || !is_address) return {};
  return fail_because(Errc::invalid, absl::StrCat(name_, " is an address; ", needs_unused));
}

Status RestoredStore::open() {
  if (stores::is_rados_url(name_)) return open_pool();
  TRY_STATUS(check_name());
  return open_directory();
}

Status RestoredStore::open_or_create() {
  if (stores::is_rados_url(name_)) {
    TRY(const Target target, resolve_store(name_));
    pool_.emplace(runtime_, target.text, ceph_options().timeout);
    const Status made = runtime_.executor.run_until_done(pool_->create());
    if (made || made.error().code != Errc::exist) return made;
    TRY_STATUS(open_pool());
    // A creation that was interrupted may have left it without a secret, and nobody could mount it.
    TRY_STATUS(runtime_.executor.run_until_done(pool_->secrets()));
    return {};
  }
  TRY_STATUS(check_name());
  auto made = stores::DirectoryStore::create(runtime_.executor, runtime_.pool, name_, {});
  if (!made) return made.error().code == Errc::exist ? open_directory() : fail(made.error());
  directory_ = *std::move(made);
  is_new_directory_ = true;
  return {};
}

Status RestoredStore::open_directory() {
  TRY(const std::string path, directory_path(name_));
  auto opened = open_when_free(runtime_, path, {});
  if (!opened && opened.error().code == Errc::in_use) {
    return fail_because(Errc::in_use,
                        absl::StrCat(opened.error().message(), "; unmount or stop that first"));
  }
  TRY(directory_, std::move(opened));
  return runtime_.executor.run_until_done(check_view(*directory_));
}

Status RestoredStore::open_pool() {
  TRY(const Target target, resolve_store(name_));
  if (!pool_) pool_.emplace(runtime_, target.text, ceph_options().timeout);
  TRY_STATUS(runtime_.executor.run_until_done(pool_->open_disk()));
  return runtime_.executor.run_until_done(pool_->check_may_coordinate());
}

disk::VirtualDisk& RestoredStore::disk() {
  if (pool_) return pool_->disk();
  return *directory_;
}

backup::RestoreOptions RestoredStore::options(const std::string& command) const {
  return {.is_shared = pool_.has_value(), .label = os::process_label(command)};
}

Status RestoredStore::close(Status outcome) {
  if (!outcome) outcome = fail(explained(outcome.error()));
  if (pool_) {
    runtime_.executor.run_until_done(pool_->close());
    return outcome;
  }
  if (!outcome && is_new_directory_) {
    stores::DirectoryStore::remove(name_);
    return outcome;
  }
  // A store that has refused the command stays as it was found.
  if (!outcome && !directory_->was_clean()) return outcome;
  const Status closed = runtime_.executor.run_until_done(directory_->close());
  return outcome ? closed : outcome;
}

Error RestoredStore::explained(const Error& error) {
  std::string text = error.message();
  if (error.code != Errc::in_use && !is_new_directory_) {
    const auto whole = runtime_.executor.run_until_done(disk::check_not_half_restored(disk()));
    if (!whole && whole.error().message() != text) {
      absl::StrAppend(&text, "; ", whole.error().message());
    }
  }
  // The layers below do not know the name, and the user should be able to paste the command.
  const std::string rollback = absl::StrCat("rollback ", name_);
  absl::StrReplaceAll({{"rollback STORE", rollback}}, &text);
  if (!absl::StartsWith(text, name_ + ":")) text = absl::StrCat(name_, ": ", text);
  return fail_because(error.code, std::move(text)).value();
}

}  // namespace plumeria::cli
