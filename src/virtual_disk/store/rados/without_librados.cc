// What remains of rados_store.h in a build without librados.
#include <cstdlib>

#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {

bool has_librados() { return false; }

Task<Result<std::unique_ptr<disk::ObjectStore>>> connect_to_pool(os::RealExecutor&, RadosUrl url,
                                                                 CephOptions) {
  co_return fail_because(
      Errc::not_supported,
      url.text() + " needs librados, which this program was built without (install " +
          "the package libradospp-dev, and build again with -DPLUMERIA_RADOS=ON)");
}

// No store can have come from connect_to_pool(), which these require.
Task<Status> choose_data_pool(disk::ObjectStore&, std::string) { std::abort(); }
std::optional<std::string> data_pool_name(const disk::ObjectStore&) { std::abort(); }
Task<Status> check_may_fence(disk::ObjectStore&) { std::abort(); }
CephKey key_of(const disk::ObjectStore&) { std::abort(); }
std::string local_ip_address(const disk::ObjectStore&) { std::abort(); }
std::string awaited_daemons(disk::ObjectStore&) { std::abort(); }
Result<os::FileDescriptor> hand_down_access(const disk::ObjectStore&) { std::abort(); }

}  // namespace plumeria::stores
