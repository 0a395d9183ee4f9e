#include "programs/access/location.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdlib>

#include "programs/access/asker.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "programs/access/pool/ceph_access.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/net/address.h"
#include "schema/format/superblock.h"

namespace plumeria::access {
namespace {

using Kind = Location::Kind;

constexpr Duration holder_answer_timeout = 5s;

// Whether the text names a store by itself, without a look at any file or host.
bool is_url(const std::string& text) { return stores::is_rados_url(text); }

// Whether the part before the first slash has a colon, or the whole text is like 192.0.2.1.
bool is_meant_as_address(const std::string& text) {
  return absl::StrContains(text.substr(0, text.find('/')), ":") ||
         (std::ranges::count(text, '.') == 3 && text.find_first_not_of("0123456789.") == text.npos);
}

Result<Location> parse_url(const std::string& text) {
  TRY(const stores::RadosUrl url, stores::parse_rados_url(text));
  return Location{Kind::pool, url.text()};
}

Result<Location> parse(const std::string& text, Naming naming) {
  if (is_url(text)) return parse_url(text);
  if (naming == Naming::unchecked) return Location{Kind::directory, text};
  const Result<std::string> path =
      naming == Naming::store ? store_directory_path(text) : directory_path(text);
  if (path) return Location{Kind::directory, *path};
  if (naming == Naming::store) return fail(path.error());
  const bool is_file = path.error().code == Errc::not_directory;
  if (is_file && naming >= Naming::mount && fuse::mount_containing(text)) {
    return Location{Kind::directory, text};  // for follow_path()
  }
  const bool is_path = absl::StrContains(text, "/") && !is_socket_address(text);
  if (is_path && !is_file && path.error().code != Errc::no_entry) return fail(path.error());
  if (is_file || is_path) {
    return fail(path.error().code,
                absl::StrCat(text, " (neither a store nor HOST:PORT; mkfs makes a store)"));
  }
  TRY(const std::string address, os::absolute_address(text));
  // A name without a port may be a misspelt directory, so do not wait for an unknown host.
  if (!absl::StrContains(text, ":") && !os::knows_host(text)) {
    return fail(Errc::unavailable, absl::StrCat("cannot find host ", text,
                                                ", and there is no directory of this name"));
  }
  return Location{Kind::served, address, address};
}

Result<Location> source_of(const fuse::MountEntry& mount, const admin::StatusReport& status,
                           Context& context) {
  const std::string daemon = admin_address(mount.connection);
  // The source comes from the mount table, because JSON cannot carry a path that is not UTF-8.
  const std::string& source = mount.source;
  if (status.snapshot) return fail(Errc::invalid, mount.directory + " is a snapshot itself");
  adopt_server_user(status.server_user);
  if (is_url(source)) {
    // Ceph's options can name files to write and code to load, so no stranger's are taken.
    if (os::is_socket_directory_trusted()) {
      TRY(const auto ceph, ask_daemon(daemon, admin::AskCeph(), holder_answer_timeout));
      adopt_ceph_access(ceph, context.ceph);
    }
    return parse_url(source);
  }
  if (status.is_unchangeable) return Location{Kind::directory, source};
  if (status.store) return Location{Kind::mounted, source, admin_address(source)};
  TRY_STATUS(context.identity.adopt_from_mount(daemon, context.tell));
  if (!context.identity.tls() && os::is_socket_directory_trusted()) allow_insecure(source);
  return Location{Kind::served, source, source};
}

Result<Location> store_of_mount(const fuse::MountEntry& mount, bool is_inside, Context& context) {
  const auto status =
      ask_daemon(admin_address(mount.connection), admin::AskStatus(), holder_answer_timeout);
  if (!status) {
    const bool is_silent = status.error().code == Errc::unavailable;
    return fail(is_silent ? no_answer_of_mount(mount.directory) : status.error());
  }
  TRY(Location location, source_of(mount, *status, context));
  location.is_named_by_part = is_inside || !mount.is_whole || !status->subdirectory.empty();
  return location;
}

Result<Location> follow_path(const std::string& path, Context& context) {
  if (const auto mount = fuse::find_mount(path)) {
    return store_of_mount(*mount, /*is_inside=*/false, context);
  }
  const std::string holder = admin_address(path);
  const auto status = ask_daemon(holder, admin::AskStatus(), holder_answer_timeout);
  if (status) return Location{status->mount ? Kind::mounted : Kind::served, path, holder};
  if (status.error().code != Errc::unavailable) return fail(status.error());
  TRY_STATUS(check_may_use(path));
  // A store that is kept in a mount stands for itself, and not for the store around it.
  const bool is_store = os::length_of(path + "/store") && os::length_of(path + "/registers");
  const auto around = fuse::mount_containing(path);
  if (around && !is_store) return store_of_mount(*around, /*is_inside=*/true, context);
  return Location{Kind::directory, path};
}

}  // namespace

Result<Location> locate(const std::string& text, Naming naming, Context& context) {
  if (text.empty() && naming == Naming::lock_service) {
    const char* const variable = std::getenv("PLUMERIA_STORE");
    if (variable != nullptr && *variable != '\0') return locate(variable, naming, context);
    return fail(Errc::invalid,
                "no store: give its HOST:PORT or rados://POOL/NAME with --store, or set "
                "PLUMERIA_STORE to it");
  }
  TRY(const Location named, parse(text, naming));
  if (named.kind != Kind::directory || naming < Naming::mount) return named;
  TRY(const Location found, follow_path(named.name, context));
  if (naming == Naming::mount || found.kind == Kind::pool) return found;
  if (found.kind == Kind::served) return Location{Kind::served, found.address, found.address};
  return fail(Errc::invalid, named.name +
                                 " is not served, and has no lock service without `plumeria serve` "
                                 "(if another user serves it, give its HOST:PORT)");
}

bool may_be_path(const std::string& text) { return !is_url(text); }

bool may_be_label(const std::string& text) {
  return may_be_path(text) && text.size() <= format::label_max && !absl::StrContains(text, "/");
}

bool looks_like_address(const std::string& text) {
  return is_socket_address(text) || (absl::StrContains(text, ":") && !absl::StrContains(text, "/"));
}

Status check_new_directory(const std::string& path, const std::string& advice) {
  if (!is_meant_as_address(path) || directory_path(path.substr(0, path.find('/')))) return {};
  return fail(Errc::invalid, absl::StrCat(path, " is an address; ", advice, ", or write ./", path,
                                          " for a directory of this name"));
}

Result<std::string> store_directory_path(const std::string& path) {
  Result<std::string> found = directory_path(path);
  if (found || !is_meant_as_address(path)) return found;
  return fail(Errc::invalid, path +
                                 " is an address; run the command on the store's machine, and "
                                 "name the store's directory");
}

Result<std::string> directory_path(const std::string& path) {
  const std::string named = os::normal_path(path);
  if (fuse::is_mounted(named)) return named;
  return os::real_directory(path);
}

Status check_may_use(const std::string& directory) {
  const auto registers = os::names_in(directory + "/registers");
  if (registers || registers.error().code != Errc::access) return {};
  return fail_because(Errc::access, directory +
                                        ": permission denied; run the command as the store's "
                                        "owner, or give the HOST:PORT of its server");
}

Error with_hint(Error error, const Location& location) {
  if (location.kind == Kind::served && error.code == Errc::unavailable &&
      !absl::StrContains(location.address, ":")) {
    absl::StrAppend(&error.what, ", and there is no directory of this name");
  }
  return error;
}

bool is_mount_for_store(const std::string& path) {
  return fuse::find_mount(path) && !os::length_of(path + "/store");
}

}  // namespace plumeria::access
