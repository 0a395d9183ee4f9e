#include "os/local_sockets.h"

#include <absl/strings/str_cat.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>

namespace plumeria::os {
namespace {

// Whether a process listens at this socket, or may do so: its file stays behind when it was killed.
bool listens(const std::string& path) {
  sockaddr_un where{};
  where.sun_family = AF_UNIX;
  if (path.size() >= sizeof where.sun_path) return false;
  std::copy(path.begin(), path.end(), where.sun_path);
  const int socket = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (socket < 0) return true;
  const bool refused =
      ::connect(socket, reinterpret_cast<const sockaddr*>(&where), sizeof where) != 0 &&
      (errno == ECONNREFUSED || errno == ENOENT);
  ::close(socket);
  return !refused;
}

}  // namespace

std::string socket_folder() {
  const char* chosen = std::getenv("PLUMERIA_RUN");
  if (chosen != nullptr && *chosen != '\0') return chosen;
  if (::geteuid() == 0) return "/run/plumeria";
  const char* runtime = std::getenv("XDG_RUNTIME_DIR");
  if (runtime != nullptr && *runtime != '\0') return absl::StrCat(runtime, "/plumeria");
  return absl::StrCat("/tmp/plumeria-", ::geteuid());
}

void make_socket_folder() { ::mkdir(socket_folder().c_str(), ::geteuid() == 0 ? 0755 : 0700); }

void remove_socket(const std::string& path) { ::unlink(path.c_str()); }

Status probe_socket(const std::string& path) {
  if (!listens(path)) return fail(Errc::unavailable, "no daemon of this machine");
  if (::access(path.c_str(), W_OK) != 0 && errno == EACCES) {
    return fail(Errc::access, "only its owner, mostly root, may ask the daemon");
  }
  return {};
}

}  // namespace plumeria::os
