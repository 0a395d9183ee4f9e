// Notices that a new coordinator is of a version that cannot talk to the holders of the leases that
// it has inherited, and keeps those leases from running out meanwhile (docs/design/versions.md,
// "Programs that cannot talk").
//
// Clerks do not listen, so the evidence is indirect: no holder has been heard in this term, while
// clients keep failing the handshake. A wrong conclusion costs only time, because no lock is
// granted before a holder has been heard or all are gone.
//
// Ownership   Borrows all constructor arguments, and takes Transport::on_incompatible().
// Threads     Every call comes from the executor.
#pragma once

#include <string>

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/leases/leases.h"
#include "lock_service/lockd/members/groups.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"

namespace plumeria::lockd {

class MismatchWatch {
 public:
  MismatchWatch(World world, net::Transport& transport, const Term& term, Leases& leases,
                Groups& groups)
      : world_(world), transport_(transport), term_(term), leases_(leases), groups_(groups) {}
  ~MismatchWatch() { stop(); }

  // Requires: the leases have just been inherited.
  void start();
  // The clerk of a live lease has sent a message.
  void heard(LeaseNumber lease) {
    if (is_inherited(lease)) stop();
  }
  // As LockServer::mismatch().
  std::string mismatch() const;

 private:
  bool is_inherited(LeaseNumber lease) const { return lease < term_.own_lease(); }
  const lock::LeaseRecord* awaited_lease() const;
  void refused(const std::string& why);
  void stop();

  World world_;
  net::Transport& transport_;
  const Term& term_;
  Leases& leases_;
  Groups& groups_;
  bool is_watching_ = false;
  // The present series of failed handshakes, and the reason for its last one.
  TimePoint first_at_ = TimePoint::min(), last_at_ = TimePoint::min();
  std::string why_;
};

}  // namespace plumeria::lockd
