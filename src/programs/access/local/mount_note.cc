#include "programs/access/local/mount_note.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <vector>

#include "programs/access/local/sockets.h"
#include "runtime/base/checksum.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::access {
namespace {

std::string note_path_in(const std::string& directory, std::uint32_t connection) {
  const std::string socket = admin_address(connection);
  return absl::StrCat(directory, socket.substr(socket.rfind('/')), ".store");
}

// A killed daemon's note outlives its mount, whose connection number the kernel then reuses.
std::string origin_of(const fuse::MountEntry& mount) {
  return absl::StrCat(checksum(as_bytes(mount.source)));
}

// The origin, the store, the journal, the connection and the mount namespace.
std::vector<std::string> words_of_note(const std::string& path) {
  std::vector<std::string> words = absl::StrSplit(os::SocketNote::read(path).value_or(""), ' ');
  words.resize(5);
  return words;
}

}  // namespace

std::uint64_t store_mark(const std::array<std::uint64_t, 2>& uuid, std::uint32_t owner) {
  return checksum(as_bytes(absl::StrCat(uuid[0], " ", uuid[1], " ", owner))) | 1U;
}

std::unique_ptr<os::SocketNote> publish_note(std::uint32_t connection, const MountNote& note) {
  const std::vector<fuse::MountEntry> mounts = fuse::mounts_of(connection);
  os::make_socket_directory();
  if (mounts.empty() || !os::is_socket_directory_trusted()) return nullptr;
  return std::make_unique<os::SocketNote>(
      note_path_in(os::socket_directory(), connection),
      absl::StrCat(origin_of(mounts.front()), " ", note.store, " ", note.journal, " ", connection,
                   " ", fuse::mount_namespace()));
}

std::optional<MountNote> note_of(const fuse::MountEntry& mount) {
  std::vector<std::string> directories = os::usual_socket_directories(mount.owner);
  directories.insert(directories.begin(), os::socket_directory());
  for (const std::string& directory : directories) {
    const std::vector<std::string> words = words_of_note(note_path_in(directory, mount.connection));
    if (words[0] != origin_of(mount)) continue;
    MountNote note{.journal = words[2]};
    if (absl::SimpleAtoi(words[1], &note.store)) return note;
  }
  return std::nullopt;
}

bool has_detached_mount(std::uint64_t store) {
  const std::string sockets = os::socket_directory();
  const auto tells_of_one = [&](const std::string& name) {
    if (!name.ends_with(".store.note")) return false;
    const std::vector<std::string> words =
        words_of_note(absl::StrCat(sockets, "/", name.substr(0, name.rfind('.'))));
    std::uint32_t connection = 0;
    return words[1] == absl::StrCat(store) && words[4] == absl::StrCat(fuse::mount_namespace()) &&
           absl::SimpleAtoi(words[3], &connection) && fuse::mounts_of(connection).empty() &&
           fuse::has_superblock(connection) && may_ask(admin_address(connection));
  };
  return os::is_socket_directory_trusted() &&
         std::ranges::any_of(os::names_in(sockets).value_or(std::vector<std::string>()),
                             tells_of_one);
}

}  // namespace plumeria::access
