// This machine's TLS identity, loaded from the directory that --tls or PLUMERIA_TLS names, or taken
// from a mount that the command was given. A value, which is empty without TLS.
//
// Threads  Loading also sets PLUMERIA_TLS for child processes, so it comes before any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "programs/access/local/sockets.h"
#include "programs/admin/status.h"
#include "runtime/base/result.h"
#include "runtime/os/net/asio_transport.h"
#include "runtime/os/net/certificates.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/net/tls.h"

namespace plumeria::access {

// Shows one line to the user who is waiting.
using Tell = std::function<void(std::string_view)>;
using Tls = std::shared_ptr<const os::TlsIdentity>;

constexpr const char* tls_variable = "PLUMERIA_TLS";

class MachineIdentity {
 public:
  // --tls takes precedence over a mount, and a mount over the environment. `tell` gets the
  // expiry_warning().
  Status load_named(const std::string& directory, const Tell& tell);
  Status load_from_environment(const Tell& tell);
  // Takes the certificate of the mount with this admin socket, or none if the mount has none.
  Status adopt_from_mount(const std::string& admin_address, const Tell& tell);
  // For the daemon of a mount: tells commands where its certificate is, for as long as the result
  // lives. They cannot ask for that, because `evict` is for a daemon that no longer answers.
  std::unique_ptr<os::SocketNote> publish(const std::string& admin_address) const;

  const Tls& tls() const { return tls_; }
  std::optional<admin::CertificateReport> report() const;
  // The certificate that the server at `address` is shown, if any.
  std::optional<os::CertificateFacts> shown_at(const std::string& address) const;
  // A warning if the certificate or its authority has expired or soon will; otherwise empty.
  std::string expiry_warning() const;
  // Errc::invalid if clients would reject the certificate of a server that listens at `address`. If
  // `is_reached_there`, clients connect by that host name, so the certificate must list it.
  Status check_may_serve(const std::string& address, bool is_reached_there) const;

 private:
  Status load(const std::string& directory, const Tell& tell);

  Tls tls_;
  std::string directory_;  // absolute
  bool is_named_ = false;
};

// Makes this process and its children trust the servers that `user`, a name or a uid, runs on this
// machine. Errc::invalid if there is no such user.
Status trust_server_of(const std::string& user);
// Lets this process and its children use servers beyond loopback without TLS: os::all_servers, or
// the one at the address that a mount of this machine uses already.
void allow_insecure(const std::string& servers);
// Trusts the user whom a mount of this machine trusts, unless one has been named.
void adopt_server_user(std::optional<std::uint32_t> of_mount);

// For a transport that connects to lock servers. A restarted one waits one lease for its clerks, so
// the pause between attempts must be shorter than the shortest lease.
inline os::AsioTransport::Options client_options(Tls tls) {
  return {.retry_max = 400ms, .tls = std::move(tls)};
}

}  // namespace plumeria::access
