// Loads librados when a pool is first used, so that all other commands start whatever librados the
// machine has, or without one.
//
// The program is not linked with librados. Each of its symbols that this directory uses has a
// stand-in instead, which works only after load_librados() has succeeded.
//
// Threads    Any.
#pragma once

#include "runtime/base/result.h"

namespace plumeria::stores {

// Errc::not_supported if librados is missing, is broken, or lacks a symbol; the message says which.
// Only the first call tries. Blocks.
Status load_librados();

}  // namespace plumeria::stores
