// The one place where an Errc becomes an errno.
#pragma once

#include "runtime/base/result.h"

namespace plumeria::fuse {

// Errors that POSIX has no name for, such as a lost lease or a damaged block, become EIO.
int errno_of(Errc code);

// Whether the error becomes EIO. The application then does not learn the reason, so it is logged.
bool worth_a_log_line(Errc code);

}  // namespace plumeria::fuse
