#include "node/fuse/page_size.h"

#include <unistd.h>

namespace plumeria::fuse {

const std::uint64_t page_size = ::sysconf(_SC_PAGESIZE);

}  // namespace plumeria::fuse
