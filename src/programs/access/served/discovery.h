// Announces a served store on the local network, and finds such stores.
//
// Security  Anybody can announce anything. An announcement only suggests an address, and whether
//           the server there is trusted depends on its certificate alone.
// Threads   discover_stores() and resolve_label() block their caller.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "programs/access/context.h"
#include "programs/access/served/announced_store.h"
#include "runtime/base/result.h"
#include "runtime/os/net/dns_sd.h"

namespace plumeria::access {

// Long enough for a busy machine to answer.
constexpr Duration discovery_timeout = 3s;

// Announces the store that this process serves. `named` is what --listen says, and `bound` is the
// address that came of it. Returns null if only this machine can reach that.
std::unique_ptr<os::Announcement> announce_store(const std::string& label, const std::string& named,
                                                 const std::string& bound, bool has_tls);

// Errc::unavailable: Avahi does not run.
Result<std::vector<AnnouncedStore>> discover_stores(Duration timeout);

// Returns `text` if it names a directory, a file in a mount, a pool or a server (see locate()).
// Otherwise it is taken for a label, which is looked for until `timeout`, and the result is the
// address at which the one store of that label has answered. Errc::exist: several stores have it.
// Errc::not_permitted: there is neither TLS nor --insecure. If none has the label, the error is
// that of locate().
Result<std::string> resolve_label(const std::string& text, Duration timeout, Context context);

}  // namespace plumeria::access
