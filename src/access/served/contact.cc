#include "access/served/contact.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>

#include <algorithm>

#include "base/coro/async.h"

namespace plumeria::cli {
namespace {

constexpr Duration look_again = 5ms;
constexpr Duration worth_telling = 500ms;  // A server that is just starting answers sooner.

// Whether the reason already implies the remedy, so that it needs no hint.
bool explains_itself(const std::string& why) {
  return absl::StrContains(why, "TLS") || absl::StrContains(why, "version") ||
         absl::StrContains(why, "find host");
}

}  // namespace

Error unreachable(const std::string& address, std::string why) {
  if (absl::StartsWith(why, address + " ")) why.erase(0, address.size() + 1);
  if (why.empty()) why = "no answer";
  const bool is_daemon_of_this_machine = absl::StartsWith(address, "unix:");
  if (!explains_itself(why) && !is_daemon_of_this_machine) {
    why += "; is `plumeria serve` running there, at this port?";
  }
  return Error{Errc::unavailable, absl::StrCat(address, ": ", why)};
}

Task<Status> meet(World world, const os::AsioTransport& transport, net::PeerId server,
                  Duration timeout, const Tell& tell) {
  const std::string address = transport.describe(server);
  const TimePoint begun = world.clock.now();
  bool has_told = false;
  for (;;) {
    const os::AsioTransport::Contact contact = transport.contact(server);
    if (contact == os::AsioTransport::Contact::standing) co_return Status{};
    const Duration waited = world.clock.now() - begun;
    const Error error = unreachable(address, transport.last_error(server));
    if (contact == os::AsioTransport::Contact::foreign || waited >= timeout) {
      co_return fail(error);
    }
    if (!has_told && waited >= worth_telling) {
      has_told = true;
      tell(absl::StrCat(error.what, "; trying for ", std::chrono::duration<double>(timeout).count(),
                        " s"));
    }
    co_await sleep_for(world, look_again);
  }
}

Task<Status> meet(World world, const os::AsioTransport& transport, disk::RemoteDisk& disk,
                  Duration timeout, const Tell& tell) {
  const TimePoint last = world.clock.now() + timeout;
  CO_TRY_STATUS(co_await meet(world, transport, disk.server(), timeout, tell));
  co_return co_await disk.wait_until_connected(std::max(last - world.clock.now(), Duration(1ms)));
}

}  // namespace plumeria::cli
