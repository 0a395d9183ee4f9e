// The certificates that the coordinator has revoked (docs/design/security.md, "Revoked
// certificates"). It keeps them in the view, and has its transport refuse them.
//
// Invariant   A certificate is refused before its revocation is durable, so that a slow or full
//             disk does not prolong its holder's access.
// Ownership   Borrows the transport and the term.
// Threads     Every call comes from the executor.
#pragma once

#include <vector>

#include "lock_service/lockd/election/term.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/rights.h"
#include "runtime/net/transport.h"

namespace plumeria::lockd {

class Revocations {
 public:
  Revocations(net::Transport& transport, Term& term) : transport_(transport), term_(term) {}

  // Loads the list that earlier coordinators have left in the view, and has the transport refuse
  // those certificates.
  void inherit();
  // Errc::no_space if the list is full, and does not have the certificate yet.
  Status check_space_for(CertificateId certificate) const;
  // Ends the certificate's connections and refuses new ones, for as long as this process lives.
  // Adding it twice is harmless. Requires: check_space_for() has succeeded.
  void add(CertificateId certificate);
  // Writes the list into the view. Errors: those of Term::change().
  Task<Status> make_durable();

  const std::vector<CertificateId>& all() const { return all_; }  // durable or not

 private:
  bool contains(CertificateId certificate) const;

  net::Transport& transport_;
  Term& term_;
  std::vector<CertificateId> all_;
};

}  // namespace plumeria::lockd
