// TLS 1.3 between machines that know each other by certificates of one authority.
//
// A machine has an identity: a directory with `ca.crt` (whom it believes), `node.crt` and `node.key`
// (who it is), made by os/net/certificates.h or anybody else. Both sides show a certificate; a client
// also checks that the server's is for the address that it has connected to.
//
// Certificates are renewed under running processes: after a session has failed, or when ours has
// expired, a new session reads the directory again, once a second at most. If that fails, or finds a
// certificate that has expired, or a client's for who serves, what was read before stays.
//
// A session is pure in this respect: bytes from the network go in, bytes for it come out. It owns
// no socket and never waits. Threads: any, one at a time.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace plumeria::os {

class TlsIdentity {
 public:
  // Errc::no_entry, access, invalid: the message names the file.
  static Result<std::shared_ptr<const TlsIdentity>> load(const std::string& directory);
  ~TlsIdentity();
  TlsIdentity(const TlsIdentity&) = delete;
  TlsIdentity& operator=(const TlsIdentity&) = delete;

  // Whether it is a server's, and for this name or address unless that is empty.
  bool may_serve(const std::string& host) const;
  // Whether the certificate has expired, or will have in so many days.
  bool expires_within(int days) const;

 private:
  friend class TlsSession;
  struct State;
  explicit TlsIdentity(std::shared_ptr<State> state);
  std::shared_ptr<State> state_;  // with its sessions
};

class TlsSession {
 public:
  // `server`: the host that a client has connected to; empty: this is the server's side.
  TlsSession(const TlsIdentity& identity, const std::string& server);
  ~TlsSession();
  TlsSession(const TlsSession&) = delete;
  TlsSession& operator=(const TlsSession&) = delete;

  // Bytes have come. Errc::access: it is nobody who may talk to us; output() may still tell him so.
  Status receive(ByteView encrypted);
  // Of what has come, what it said; 0: nothing more.
  Result<std::size_t> read(MutableByteView into);
  // Whether write() may be called yet.
  bool is_open() const;
  Status write(ByteView plain);

  // What is to be sent, until sent() has told that it was.
  ByteView output() const { return ByteView(output_).subspan(sent_); }
  void sent(std::size_t size);

 private:
  Status proceed();
  Error failure(const std::string& why);
  void collect_output();

  struct State;
  std::unique_ptr<State> state_;
  Bytes output_;
  std::size_t sent_ = 0;
};

}  // namespace plumeria::os
