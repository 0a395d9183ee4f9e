#include "runtime/os/net/local_sockets.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <cstdlib>

#include "runtime/os/process/pidfd.h"

namespace plumeria::os {
namespace {

// Returns an errno, or 0.
int connect_locally(const std::string& path, FileDescriptor& socket) {
  sockaddr_un where{};
  where.sun_family = AF_UNIX;
  if (path.size() >= sizeof where.sun_path) return ENOENT;
  std::copy(path.begin(), path.end(), where.sun_path);
  socket = FileDescriptor(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const auto* const address = reinterpret_cast<const sockaddr*>(&where);
  return socket && ::connect(socket.get(), address, sizeof where) == 0 ? 0 : errno;
}

// Whether a process listens at this socket, or may do so: its file stays behind when it was killed.
bool listens(const std::string& path) {
  FileDescriptor socket;
  const int error = connect_locally(path, socket);
  return error != ECONNREFUSED && error != ENOENT;
}

bool is_own_directory(const std::string& path) {
  struct stat found{};
  return ::stat(path.c_str(), &found) == 0 && S_ISDIR(found.st_mode) && found.st_uid == ::geteuid();
}

std::string note_path(const std::string& socket_path) { return socket_path + ".note"; }

}  // namespace

// The note is a symbolic link, because that is made in one step.
SocketNote::SocketNote(const std::string& socket_path, const std::string& text)
    : path_(note_path(socket_path)) {
  ::unlink(path_.c_str());
  if (::symlink(text.c_str(), path_.c_str()) != 0) return;
  link_ = FileDescriptor(::open(path_.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
}

SocketNote::~SocketNote() {
  struct stat own{};
  struct stat present{};
  if (::fstat(link_.get(), &own) != 0 || ::lstat(path_.c_str(), &present) != 0) return;
  if (own.st_ino == present.st_ino) ::unlink(path_.c_str());
}

std::optional<std::string> SocketNote::read(const std::string& socket_path) {
  std::string text(PATH_MAX, '\0');
  const ssize_t size = ::readlink(note_path(socket_path).c_str(), text.data(), text.size());
  if (size < 0) return std::nullopt;
  return text.substr(0, static_cast<std::size_t>(size));
}

// su(1) passes another user's XDG_RUNTIME_DIR on, and cron(8) sets none. The root of a user
// namespace does not own /run.
std::string socket_directory() {
  const char* chosen = std::getenv("PLUMERIA_RUN");
  if (chosen != nullptr && *chosen != '\0') return chosen;
  if (::geteuid() == 0 && (::access("/run", W_OK) == 0 || errno != EACCES)) return "/run/plumeria";
  const char* runtime = std::getenv("XDG_RUNTIME_DIR");
  if (runtime != nullptr && is_own_directory(runtime)) return absl::StrCat(runtime, "/plumeria");
  const std::string usual = absl::StrCat("/run/user/", ::geteuid());
  if (is_own_directory(usual)) return usual + "/plumeria";
  return absl::StrCat("/tmp/plumeria-", ::geteuid());
}

std::vector<std::string> usual_socket_directories(std::uint32_t user) {
  if (user == 0) return {"/run/plumeria"};
  return {absl::StrCat("/run/user/", user, "/plumeria"), absl::StrCat("/tmp/plumeria-", user)};
}

void make_socket_directory() {
  ::mkdir(socket_directory().c_str(), ::geteuid() == 0 ? 0755 : 0700);
}

bool is_socket_directory_trusted() {
  struct stat found{};
  return ::lstat(socket_directory().c_str(), &found) == 0 && S_ISDIR(found.st_mode) &&
         (found.st_uid == 0 || found.st_uid == ::geteuid()) &&
         (found.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

bool is_in_named_directory_of(const std::string& path, std::uint32_t user) {
  struct stat found{};
  return std::getenv("PLUMERIA_RUN") != nullptr && path.starts_with(socket_directory() + "/") &&
         ::stat(socket_directory().c_str(), &found) == 0 && found.st_uid == user;
}

void remove_socket(const std::string& path) { ::unlink(path.c_str()); }

Status probe_socket(const std::string& path) {
  if (!listens(path)) return fail(Errc::unavailable, "no daemon of this machine");
  // Any user can make the directory in /tmp first.
  if (std::getenv("PLUMERIA_RUN") == nullptr && path.starts_with(socket_directory() + "/") &&
      !is_socket_directory_trusted()) {
    return fail_because(Errc::access, absl::StrCat("other users can change ", socket_directory(),
                                                   "; remove it, or set PLUMERIA_RUN"));
  }
  if (::access(path.c_str(), W_OK) != 0 && errno == EACCES) {
    return fail_because(Errc::access, "only its owner, mostly root, may ask the daemon");
  }
  return {};
}

FileDescriptor process_at_socket(const std::string& path) {
  FileDescriptor socket;
  if (connect_locally(path, socket) != 0) return {};
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return {};
  return open_pidfd(peer.pid);
}

bool wait_for_end(const FileDescriptor& process, Duration timeout) {
  pollfd ended{process.get(), POLLIN, 0};
  return ::poll(&ended, 1, static_cast<int>(timeout / 1ms)) == 1;
}

}  // namespace plumeria::os
