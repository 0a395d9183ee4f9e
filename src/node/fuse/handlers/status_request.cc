#include "node/fuse/handlers/status_request.h"

#include <unistd.h>

#include <cerrno>

#include "node/fuse/handlers/xattr_requests.h"
#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse {

bool asks_for_status(const Request& request, Arguments arguments) {
  if (request.opcode != FUSE_GETXATTR) return false;
  arguments.get<fuse_getxattr_in>();
  return as_text(arguments.rest()).starts_with("system.") && arguments.text() == status_attribute;
}

void reply_with_status(Replies& replies, const Request& request, Arguments arguments,
                       const MountPoint& point, std::string_view status) {
  const bool is_open_to_all = point.allows_others || ::geteuid() == 0;
  if (!is_open_to_all && request.caller.uid != ::getuid()) return replies.failed(request, EACCES);
  const std::uint32_t size = arguments.get<fuse_getxattr_in>().size;
  reply_xattr_value(replies, request, size, to_bytes(as_bytes(status)));
}

}  // namespace plumeria::fuse
