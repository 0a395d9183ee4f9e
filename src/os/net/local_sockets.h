// Where the daemons of this machine have their Unix sockets, and whether one can be asked there.
//
// Threads  Any; only wait_for_end() waits for a daemon.
#pragma once

#include <string>

#include "base/result.h"
#include "base/world.h"
#include "os/file/host_file.h"

namespace plumeria::os {

// $PLUMERIA_RUN; else /run/plumeria for root, and for other users a directory of their own.
std::string socket_directory();
// If that fails, listening there does, and tells why.
void make_socket_directory();
// Its name; who listens there keeps the connections that he has.
void remove_socket(const std::string& path);
// Errc::unavailable: nobody listens at this socket; Errc::access: not for this user.
Status probe_socket(const std::string& path);
// The process that listens at this socket (pidfd_open(2)); none if that cannot be found out.
FileDescriptor process_at_socket(const std::string& path);
// Whether it has ended in time.
bool wait_for_end(const FileDescriptor& process, Duration timeout);

}  // namespace plumeria::os
