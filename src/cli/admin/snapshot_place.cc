#include "cli/admin/snapshot_place.h"

#include <absl/strings/str_cat.h>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "admin/server.h"
#include "fuse/connection/mount_table.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {

namespace {

constexpr Duration place_timeout = 5s;

using Kind = SnapshotPlace::Kind;

SnapshotPlace server_at(const std::string& address) {
  return SnapshotPlace{Kind::server, address, address};
}

// Finds the place from the source of the mount at `directory`.
Result<SnapshotPlace> of_mount(const std::string& directory) {
  auto status = ask(admin_address_of_mount(directory), "status", place_timeout);
  if (!status) {
    const bool is_silent = status.error().code == Errc::unavailable;
    return fail(is_silent ? no_answer_of_mount(directory) : std::move(status).error());
  }
  // The source comes from the mount table, because JSON cannot carry a path that is not UTF-8.
  const std::string source = fuse::find_mount(directory).value_or(fuse::MountEntry()).source;
  if (status->contains("snapshot") || source.empty()) {
    return fail(Errc::invalid, absl::StrCat(directory, " is a snapshot itself"));
  }
  if (stores::is_rados_url(source)) {
    // Ceph's options can name files to write and code to load, so no stranger's are taken.
    if (!os::is_socket_directory_trusted()) return SnapshotPlace{Kind::pool, source, ""};
    TRY(const nlohmann::json access, ask(admin_address_of_mount(directory), "ceph", place_timeout));
    adopt_ceph_access(access);
    return SnapshotPlace{Kind::pool, source, ""};
  }
  if (status->contains("unchangeable")) return SnapshotPlace{Kind::unused_store, source, ""};
  if (!status->contains("store")) {
    TRY_STATUS(adopt_certificate_of_mount(admin_address_of_mount(directory)));
    return server_at(source);
  }
  return SnapshotPlace{Kind::mount_of_store, source, admin_address(source)};
}

}  // namespace

Target SnapshotPlace::target() const {
  if (kind == Kind::server) return {Target::Kind::server, address};
  return {kind == Kind::pool ? Target::Kind::pool : Target::Kind::directory, text};
}

Result<SnapshotPlace> find_snapshot_place(const std::string& text) {
  TRY(const Target target, resolve(text));
  if (target.kind == Target::Kind::server) return server_at(target.text);
  if (target.kind == Target::Kind::pool) return SnapshotPlace{Kind::pool, target.text, ""};
  if (fuse::is_mounted(target.text)) return of_mount(target.text);
  const std::string address = admin_address(target.text);
  const auto status = ask(address, "status", place_timeout);
  if (status && status->contains("mount")) {
    return SnapshotPlace{Kind::mount_of_store, target.text, address};
  }
  if (status) return SnapshotPlace{Kind::server, target.text, address};
  if (status.error().code != Errc::unavailable) return fail(status.error());
  const std::string above = fuse::mount_point_above(target.text);
  if (!above.empty()) {
    return fail(Errc::invalid,
                absl::StrCat(target.text, " is a part of what is mounted at ", above));
  }
  return SnapshotPlace{Kind::unused_store, target.text, ""};
}

}  // namespace plumeria::cli
