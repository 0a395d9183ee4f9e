#include "programs/observe/mount/lock_service_client.h"

#include <absl/strings/str_cat.h>

namespace plumeria::observe {

LockServiceClient::LockServiceClient(World world, access::Link& link) : link_(link) {
  if (!link.traits().is_shared) return;
  client_.emplace(world, *link.admin_transport(), admin::ClientOptions{.is_daemon = true});
}

Task<Result<std::string>> LockServiceClient::exchange(std::string address, admin::Request request) {
  constexpr Duration answer_timeout = 2s;
  if (address.empty()) address = link_.coordinator_address();
  if (address.empty()) co_return fail(Errc::unavailable, "the store has no coordinator");
  Result<std::string> answer = co_await client_->exchange(address, request, answer_timeout);
  if (answer) co_return answer;
  co_return fail(Errc::unavailable,
                 absl::StrCat("the lock server at ", address, ": ", answer.error().message()));
}

}  // namespace plumeria::observe
