#include "access/runtime.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>

#include <csignal>

#include "fuse/connection/mount_table.h"
#include "os/file/host_file.h"
#include "os/file/host_path.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"
#include "store/rados/rados_store.h"

namespace plumeria::cli {
namespace {

constexpr std::size_t pool_threads = 4;

}  // namespace

Runtime::Runtime() : pool(executor, pool_threads) {
  // A server has a descriptor for each connection, and the store's files besides.
  os::raise_open_files_max();
}

void Runtime::on_signal(std::function<void(int)> handler) {
  const bool is_watching = signal_handler_ != nullptr;
  signal_handler_ = std::move(handler);
  if (!is_watching) signals.watch(executor, [this](int signal) { signal_handler_(signal); });
}

void Runtime::wind_up_at_signal(std::function<void()> handler) {
  on_signal([this, wind_up = std::move(handler)](int signal) {
    end_soon(signal);
    wind_up();
  });
}

void Runtime::end_soon(int signal) {
  signals.let_through();
  os::raise_after(signal == SIGHUP ? SIGTERM : signal, wind_up_time);  // nohup(1) ignores SIGHUP.
}

Result<std::string> directory_path(const std::string& path) {
  const std::string named = os::normal_path(path);
  if (fuse::is_mounted(named)) return named;
  return os::real_directory(path);
}

Error with_hint(Error error, const Target& target) {
  if (target.kind == Target::Kind::server && error.code == Errc::unavailable &&
      !absl::StrContains(target.text, ":")) {
    absl::StrAppend(&error.what, ", and there is no directory of this name");
  }
  return error;
}

std::string other_owner_hint(const fuse::MountEntry& mount) {
  if (mount.owner == os::user_id()) return {};
  return absl::StrCat(" (user ", mount.owner, " has mounted it; run the command as that user)");
}

Error no_answer_of_mount(const std::string& point) {
  const std::optional<fuse::MountEntry> mount = fuse::find_mount(point);
  const char* why = fuse::is_dead_mount(point) ? "has died (mount it again)" : "does not answer";
  return {Errc::unavailable,
          absl::StrCat(point, ": its daemon ", why, mount ? other_owner_hint(*mount) : "")};
}

bool is_mount_for_store(const std::string& path) {
  return fuse::find_mount(path) && !os::length_of(path + "/store");
}

Result<Target> resolve_store(const std::string& text) {
  if (stores::is_rados_url(text)) {
    TRY(const stores::RadosUrl url, stores::parse_rados_url(text));
    return Target{Target::Kind::pool, url.text()};
  }
  TRY(std::string path, directory_path(text));
  return Target{Target::Kind::directory, std::move(path)};
}

Result<Target> resolve(const std::string& text) {
  if (stores::is_rados_url(text)) return resolve_store(text);
  auto path = directory_path(text);
  if (path) return Target{Target::Kind::directory, *path};
  const bool is_file = path.error().code != Errc::no_entry;
  const bool is_path = absl::StrContains(text, "/") && !absl::StartsWith(text, "unix:");
  if (is_file || is_path) {
    return fail(path.error().code,
                absl::StrCat(text, " (neither a store nor HOST:PORT; mkfs makes a store)"));
  }
  TRY_STATUS(os::check_address(text));
  // A name without a port may be a misspelt directory, so do not wait for an unknown host.
  if (!absl::StrContains(text, ":") && !os::knows_host(text)) {
    return fail(Errc::unavailable, absl::StrCat("cannot find host ", text,
                                                ", and there is no directory of this name"));
  }
  return Target{Target::Kind::server, text};
}

}  // namespace plumeria::cli
