// The link of an embedded mount, which has the store and its lock server in its own process. When
// the host's disk breaks, it keeps trying to open the store again.
#pragma once

#include <memory>

#include "programs/access/directory/open_directory.h"
#include "programs/access/link.h"
#include "programs/access/runtime.h"

namespace plumeria::access {

// Recovers the store if need be. Requires: it is open for Purpose::join.
Result<std::unique_ptr<Link>> start_embedded_link(Runtime& runtime,
                                                  std::unique_ptr<OpenDirectory> store);

}  // namespace plumeria::access
