// A descriptor of a process, which becomes readable when that process has exited (pidfd_open(2)).
//
// Threads     Any.
#pragma once

#include <sys/types.h>

// The header of glibc 2.36 does not say that its functions are C.
extern "C" {
#include <sys/pidfd.h>
}

#include "runtime/os/file/host_file.h"

namespace plumeria::os {

// Invalid if it cannot be opened, and then errno says why.
inline FileDescriptor open_pidfd(pid_t process) { return FileDescriptor(::pidfd_open(process, 0)); }

}  // namespace plumeria::os
