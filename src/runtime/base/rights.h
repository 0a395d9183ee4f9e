// Who is at the other end of a connection, and what it may do (docs/design/security.md, "Rights").
//
// The transport gives each peer a PeerRole. Every kind of request, on every channel, names the
// Right that it needs, and its server asks allows() before it acts.
//
// Threads    Any.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "runtime/base/result.h"
#include "runtime/base/version.h"

namespace plumeria {

// In order of trust.
enum class PeerRole : std::uint8_t {
  none,
  unprivileged,  // another user of the server's machine, on loopback without TLS
  read_only,
  read_write,
  administrator,
};

// Locks of programs are the named locks of `plumeria lock` and libplumeria-lock. A lease without a
// log is what such a program or a read-only mount has.
enum class Right : std::uint8_t {
  inquire,        // status and lists; a lease without a log; shared locks of programs
  lock_programs,  // exclusive locks of programs
  read,           // files and their names: the disk, its snapshots, shared locks of files
  write,          // a log, exclusive locks, changes of the disk, new snapshots
  administer,     // deleting snapshots, evicting, revoking certificates, being a lock server
};

constexpr bool allows(PeerRole role, Right right) {
  switch (right) {
    case Right::inquire:
      return role >= PeerRole::unprivileged;
    case Right::lock_programs:
      return role == PeerRole::unprivileged || role >= PeerRole::read_write;
    case Right::read:
      return role >= PeerRole::read_only;
    case Right::write:
      return role >= PeerRole::read_write;
    case Right::administer:
      return role == PeerRole::administrator;
  }
  return false;
}

// "read-only", "read-write", "administrator", …
const char* role_name(PeerRole role);

// Identifies a certificate by its public key.
enum class CertificateId : std::uint64_t { none = 0 };
std::string to_string(CertificateId id);  // 16 hexadecimal digits

// The owner of leases and disk sessions: a hash of a name and a role. Unlike a CertificateId it
// stays the same when a machine's certificate is renewed.
enum class Principal : std::uint64_t { none = 0 };

// What a server's bounds apply to (docs/design/security.md, "Bounds"). For a peer that may write it
// is the principal at one host, because a whole cluster may share a key. For any other it is the
// principal. MachineKey::none is the server's own process, which has no bounds.
enum class MachineKey : std::uint64_t { none = 0 };

struct Identity {
  // `name` is that of the machine in its certificate, or "user N". `address` is HOST:PORT,
  // or else only a part of `description`, and may be empty.
  static Identity of(PeerRole role, std::string_view name, CertificateId certificate = {},
                     std::string_view address = {});
  // The identity of a peer on a transport that does not authenticate, as within one process. It is
  // an administrator.
  static const Identity& trusted();
  // The identity of a peer that is not known, or not any more. It has no rights.
  static const Identity& unknown();

  bool may(Right right) const { return allows(role, right); }
  // Whether it may use a lease or a session of `owner`. `is_read_only` says whether that owner is
  // read-only. The principal alone does not show that: the role is only the seed of its hash, and
  // two short names can have the same hash under different seeds.
  bool may_act_for(Principal owner, bool is_read_only) const {
    if (role == PeerRole::read_only && !is_read_only) return false;
    return may(Right::administer) || principal == owner;
  }
  // Whether its machine, which has `owned` of a server's `total` connections, sessions or leases,
  // may have another while `used` are taken. Some are always left for other machines that write.
  bool may_take_place(std::size_t owned, std::size_t used, std::size_t total) const {
    constexpr std::size_t of_local_user_max = 512;
    if (machine == MachineKey::none) return true;
    if (may(Right::write)) return owned < total / 4 || used < total - total / 32;
    return owned < total / 4 && used < total - total / 8 &&
           (may(Right::read) || owned < of_local_user_max);
  }
  // Why `what` is not allowed to this peer, in words for its user. Errc::not_permitted.
  Error refusal(std::string_view what) const;

  PeerRole role = PeerRole::none;
  Principal principal{};
  MachineKey machine{};
  CertificateId certificate{};  // none: it has shown none
  std::string description;      // for the log: "node7 (read-only, certificate 5f…) at HOST:PORT"
  std::string name;
  ProgramVersion version{};  // as its handshake claims
};

// Writes the line "audit: <act> by <who>: <outcome>" to the log, with Severity::info. Unlike
// other lines that peers cause, it is not rate-limited.
void audit(const Identity& who, std::string_view act, const Status& outcome);

}  // namespace plumeria
