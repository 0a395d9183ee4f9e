// TLS 1.3 between machines whose certificates come from one authority.
//
// TLS sits inside the transport, between its buffers and the socket, so no higher layer knows of
// it. The bytes are copied into OpenSSL's record and out of it, and nowhere else. A tunnel beside
// the daemons would have to be set up correctly on every machine before the first mount.
//
// A machine's identity is a directory with `ca.crt` (the authority that it trusts), `node.crt` and
// `node.key`, made by certificates.h or by any other tool. Both sides present a certificate, which
// must name a role. A client also checks that the server's certificate is an administrator's, and
// is for the address that it connected to.
//
// Renewal     The files can be replaced under a running process. facts() looks at them, and so does
//             a new session, at most once a second. A valid certificate of the same name, role and
//             authority is taken at once. Any other is taken only after a session has failed or the
//             old one has expired, unless it has expired itself, or a server finds a client's. A
//             certificate expires with the first authority above it, at the latest.
// I/O         A session owns no socket and never waits. It takes the bytes that were received, and
//             produces the bytes to send.
// Threads     Any, one at a time.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/os/net/certificates.h"

namespace plumeria::os {

using RevokedCertificates = std::set<CertificateId>;

class TlsIdentity {
 public:
  // Errc::no_entry, access, invalid: the message names the file. A key that other users can read is
  // refused (check_key_is_private()).
  static Result<std::shared_ptr<const TlsIdentity>> load(const std::string& directory);
  // An identity without files, which is never renewed. Errc::invalid if a part does not decode.
  // `readers` may be the certificate of a further authority, which is trusted less: whatever its
  // certificates say, they all stand for one read-only machine.
  static Result<std::shared_ptr<TlsIdentity>> of(const Credentials& credentials,
                                                 const std::string& readers = {});
  ~TlsIdentity();
  TlsIdentity(const TlsIdentity&) = delete;
  TlsIdentity& operator=(const TlsIdentity&) = delete;

  // Replaces Credentials::authority, for the sessions that begin from now on.
  void trust(const std::string& authorities);
  // Replaces all the credentials, for the sessions that begin from now on.
  Status present(const Credentials& credentials);
  // `handler` is called whenever a session fails, on that session's thread.
  void on_failure(std::function<void()> handler);

  // Whether the certificate is a server's and, unless `host` is empty, valid for that host.
  bool may_serve(const std::string& host) const;
  // Describes the certificate that the next session will show.
  CertificateFacts facts() const;

 private:
  friend class TlsSession;
  struct State;
  explicit TlsIdentity(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;  // with its sessions
};

class TlsSession {
 public:
  // `server` is the host that a client connected to; empty on the server's side. A peer is refused
  // if `revoked` has its certificate when it shows it.
  TlsSession(const TlsIdentity& identity, const std::string& server,
             std::shared_ptr<const RevokedCertificates> revoked);
  ~TlsSession();
  TlsSession(const TlsSession&) = delete;
  TlsSession& operator=(const TlsSession&) = delete;

  // Borrows bytes from the network until read() returns 0, which must precede the next call.
  // Errc::access: the peer is not authorized; output() may then still hold an alert for it.
  Status receive(ByteView encrypted);
  // Decrypts received bytes into `into` and returns their count; 0 if there are no more.
  // Errc::not_permitted: the peer says that this side's certificate is revoked.
  Result<std::size_t> read(MutableByteView into);
  // Whether write() may be called yet.
  bool is_open() const;
  Status write(ByteView plain);
  // Describes the certificate that the peer has shown. Requires: is_open().
  CertificateFacts peer() const;

  // The bytes waiting to be sent. sent() removes the first `size` of them.
  ByteView output() const;
  void sent(std::size_t size);

 private:
  Status proceed();
  Error failure(const std::string& why);

  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::os
