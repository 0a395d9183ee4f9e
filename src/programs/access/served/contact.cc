#include "programs/access/served/contact.h"

#include <absl/strings/str_cat.h>

#include <chrono>

#include "programs/access/local/sockets.h"
#include "runtime/base/coro/async.h"

namespace plumeria::access {
namespace {

constexpr Duration look_again = 5ms;
constexpr Duration worth_telling = 500ms;  // A server that is just starting answers sooner.

}  // namespace

Error unreachable_at(const std::string& address, const os::AsioTransport::Failure& failure) {
  std::string why = failure.reason.empty() ? "no answer" : failure.reason;
  // The other causes imply their remedy.
  if (failure.cause == os::AsioTransport::Failure::Cause::other && !is_socket_address(address)) {
    why += "; is `plumeria serve` running there, at this port?";
  }
  const bool is_refused = failure.cause == os::AsioTransport::Failure::Cause::user;
  return Error{is_refused ? Errc::not_permitted : Errc::unavailable,
               absl::StrCat(address, ": ", why)};
}

Task<Status> meet(World world, const os::AsioTransport& transport, net::PeerId server,
                  const Context& context) {
  const Duration timeout = context.server_timeout;
  const std::string address = transport.describe(server);
  const TimePoint begun = world.clock.now();
  bool has_told = false;
  for (;;) {
    const os::AsioTransport::Contact contact = transport.contact(server);
    if (contact == os::AsioTransport::Contact::standing) co_return Status{};
    const Duration waited = world.clock.now() - begun;
    const Error error = unreachable_at(address, transport.last_failure(server));
    if (contact == os::AsioTransport::Contact::foreign || waited >= timeout) {
      co_return fail(error);
    }
    if (!has_told && waited >= worth_telling) {
      has_told = true;
      context.tell(absl::StrCat(error.what, "; trying for ",
                                std::chrono::duration<double>(timeout).count(), " s"));
    }
    co_await sleep_for(world, look_again);
  }
}

}  // namespace plumeria::access
