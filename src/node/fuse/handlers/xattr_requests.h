// The requests for extended attributes. Of these the kernel caches only access control lists.
#pragma once

#include <optional>
#include <string>

#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/handlers/handler.h"

namespace plumeria::fuse {

class XattrRequests : public Handler {
 public:
  XattrRequests(CacheParts& cache, AttributeRequests& attributes)
      : Handler(cache), attributes_(attributes) {}

  // `size`: the bytes that the caller's buffer holds; 0: it asks for the length.
  Task<void> get(Request request, std::uint32_t size, std::string name);
  Task<void> list(Request request, std::uint32_t size);
  Task<void> set(Request request, fuse_setxattr_in in, std::string name, Bytes value);
  Task<void> remove(Request request, std::string name);

 private:
  Task<void> get_acl(Request request, std::uint32_t size, std::string name);
  Task<void> get_quota(Request request, std::uint32_t size);
  Task<void> get_other(Request request, std::uint32_t size, std::string name);
  Task<void> change(Request request, Task<Status> operation);

  AttributeRequests& attributes_;
};

// The reply to GETXATTR. `size` is as above.
void reply_xattr_value(Replies& replies, const Request& request, std::uint32_t size,
                       const std::optional<Bytes>& value);

}  // namespace plumeria::fuse
