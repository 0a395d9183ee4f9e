// Locates and probes the Unix sockets of the daemons on this machine.
//
// Threads     Any. Only wait_for_end() waits for a daemon.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::os {

// $PLUMERIA_RUN; else /run/plumeria for root, and for other users a directory of their own.
std::string socket_directory();
// Where the daemons of this user have their sockets, unless its environment says otherwise.
std::vector<std::string> usual_socket_directories(std::uint32_t user);
// Errors are ignored: listening in the directory then fails and reports the reason.
void make_socket_directory();
// Whether only this user and root can have made the sockets in that directory. Anybody can create a
// directory in /tmp.
bool is_socket_directory_trusted();
// Whether `path` lies in the directory that PLUMERIA_RUN names, and that directory is this user's.
// So root asks the daemons of a user.
bool is_in_named_directory_of(const std::string& path, std::uint32_t user);
// Unlinks the socket's file. The listener keeps the connections that it has.
void remove_socket(const std::string& path);
// Errc::unavailable: no process listens at this socket. Errc::access: this user may not connect.
Status probe_socket(const std::string& path);
// Returns a pidfd of the process that listens at this socket; empty if it cannot be determined.
FileDescriptor process_at_socket(const std::string& path);
// A short text beside a daemon's socket, which others can read even while the daemon hangs or after
// it was killed. It replaces an earlier note. If it cannot be made, there is none.
class SocketNote {
 public:
  SocketNote(const std::string& socket_path, const std::string& text);
  ~SocketNote();  // removes it, unless another daemon has replaced it
  SocketNote(const SocketNote&) = delete;
  SocketNote& operator=(const SocketNote&) = delete;

  static std::optional<std::string> read(const std::string& socket_path);

 private:
  const std::string path_;
  FileDescriptor link_;  // keeps its inode number from being reused
};

// Returns true if the process exited within `timeout`.
bool wait_for_end(const FileDescriptor& process, Duration timeout);

}  // namespace plumeria::os
