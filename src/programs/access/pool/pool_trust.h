// Who is trusted by the processes of a store on a pool (docs/design/security.md, "Rights on a
// pool").
//
// The processes make their own TLS certificates. A certificate authority is derived from each Ceph
// key together with the store's secret. Others trust it once its certificate is in the store's
// *list of writers*, where only a key that may write can put it. (That list is not the one of the
// leases' writers in `control`.) The readers' authority is derived from the store's secret alone,
// and its certificates are all read-only.
//
// Ownership  Borrows the store, whose disk is open, and like it is destroyed only when the executor
//            runs no more.
// Threads    The executor's. load() runs it, so it must not be called from a task.
// Errors     Those of OpenPool, with its timeout.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "programs/access/identity.h"
#include "programs/access/pool/open_pool.h"
#include "programs/access/runtime.h"
#include "runtime/base/rights.h"
#include "runtime/os/net/certificates.h"
#include "runtime/os/net/tls.h"

namespace plumeria::access {

class PoolTrust {
 public:
  PoolTrust(Runtime& runtime, OpenPool& store) : runtime_(runtime), store_(store) {}

  // Finds this process's authority; all other calls require that. For PeerRole::read_only it writes
  // nothing. For any other role it enters the Ceph key into the list, or fails with Errc::access.
  Status load(PeerRole role);

  // Returns this process's authority, with the certificates of all other writers appended to its
  // own so that they are trusted too. Requires: load() for a role that may write.
  os::Authority authority() const;
  // Issues a certificate for this process, which others reach at `hosts`. A client passes no hosts.
  Result<Tls> identity(const std::vector<std::string>& hosts);
  // Both keep the result of identity() up to date with the list of writers and with a rotated Ceph
  // key, until the store is closed. Requires: identity() was called, and the TLS sessions that use
  // it run on the executor. `on_revocation` is called when a writer has left the list.
  void follow_as_client();
  void follow_as_server(std::function<void()> on_revocation);

  // Removes the keys of a Ceph user, "client.node7" or "node7", from the list, except that of
  // this process. Errc::invalid if there are none.
  Task<Status> revoke(std::string user);

 private:
  using Change = std::function<void(std::vector<std::string>& certificates)>;
  Result<os::Credentials> own_credentials() const;
  Task<Result<std::string>> read_writers();
  Task<Result<bool>> change_writers(Change change);
  Task<Status> enter(std::string key);
  Task<Status> follow_key();
  Task<void> follow(Duration interval, std::function<void()> on_revocation);

  Runtime& runtime_;
  const World world_ = runtime_.world();
  OpenPool& store_;
  PeerRole role_ = PeerRole::none;
  std::string user_, store_secret_;
  std::optional<std::string> followed_key_;  // that the store's connection had at the last look
  std::vector<std::string> hosts_;           // of the identity
  os::Authority own_;
  std::string writers_, readers_;  // certificates of authorities
  std::shared_ptr<os::TlsIdentity> identity_;
  Event woken_{world_.executor};
  Alarm alarm_{world_.executor, [this] { woken_.notify_all(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::access
