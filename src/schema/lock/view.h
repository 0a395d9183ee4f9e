// The view is the durable state of the lock service. It lives in the store's register
// `view_register`, and is changed only by compare-and-swap (docs/design/leases.md, "The view").
//
// Invariant   The leases are sorted by number, and all are below next_lease. No two have the same
//             slot.
// Errors      Errc::corrupt for bytes that do not decode, Errc::version for a newer encoding or a
//             later release.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/release.h"
#include "runtime/base/result.h"
#include "runtime/base/rights.h"
#include "runtime/base/time.h"
#include "schema/lock/lease.h"

namespace plumeria::lock {

constexpr std::string_view view_register = "view";

// The epoch is raised by every start of a coordinator and every change of the layout. Every message
// carries one.
enum class Epoch : std::uint64_t { none = 0 };

enum class LeaseState : std::uint8_t {
  live = 1,
  expired = 2,     // over, but perhaps not yet fenced and replayed
  recovering = 3,  // fenced; `recoverer` replays its log
};
const char* state_name(LeaseState state);

constexpr std::uint32_t no_slot = ~0u;      // of a lease without a log (a lock server)
constexpr std::size_t label_size_max = 64;  // bytes; see recorded_label()
constexpr std::size_t leases_max = 10'500;  // So many fit into a register, with the longest labels.
constexpr std::size_t revoked_max = 1000;   // certificates; they fit beside the leases

// A label as the view records it. The middle of one that is too long is replaced by a hash of the
// whole, so that different labels stay different.
std::string recorded_label(const std::string& label);

// The upper 32 bits of LeaseRecord::instance identify a mount's daemon, and are the same in all its
// leases.
constexpr int daemon_id_shift = 32;

struct LeaseRecord {
  LeaseNumber lease{};
  LeaseState state = LeaseState::live;
  bool is_server = false;   // a lock server's own lease
  bool in_process = false;  // its clerk lives in the lock server's process
  std::uint32_t slot = no_slot;
  std::uint64_t instance = 0;  // the random number that its clerk joined with
  LeaseNumber recoverer{};
  std::string label;  // host:directory, for people
  // Who has joined with it. On disk `recoverer` takes its place once the lease is recovering.
  Principal owner{};
  bool is_read_only = false;  // it has no log, and gets only shared locks

  bool is_of_live_clerk() const { return state == LeaseState::live && !is_server; }
  friend bool operator==(const LeaseRecord&, const LeaseRecord&) = default;
};

// What an elected coordinator publishes about itself (docs/design/election.md). All zero or empty
// where the process that has the store is the coordinator.
struct Coordinator {
  std::string address;  // HOST:PORT; empty: it serves no clerks, as `fsck --repair` does not
  WallTime beat{};      // the store's time at its last change of the view
  bool is_provisional = false;  // started by a mount; a `plumeria lockd` takes over from it
  LeaseNumber lease{};          // its own, which names its term; none: it has resigned
  bool misses_disk = false;     // It cannot fence, so that a challenger which can may take over.

  friend bool operator==(const Coordinator&, const Coordinator&) = default;
};

struct View {
  Epoch epoch{};
  LeaseNumber next_lease{1};
  Duration lease_duration{};  // the longest duration of any lease that may still be running
  ReleaseNumber release{};    // of the store: no mount or lock server is older, and it never falls
  std::vector<LeaseRecord> leases;
  Coordinator coordinator;
  std::vector<CertificateId> revoked;  // in the order of their revocation

  LeaseRecord* find(LeaseNumber lease);
  const LeaseRecord* find(LeaseNumber lease) const;
  // Returns the lease of the clerk that joined with this number, or null. It skips servers' leases.
  const LeaseRecord* find_instance(std::uint64_t instance) const;
  // Records a new live lease and returns it; its number is next_lease, which grows.
  LeaseRecord& add(LeaseRecord record);
  void remove(LeaseNumber lease);
  std::uint32_t lowest_free_slot() const;
  bool has_live_clerk() const;

  friend bool operator==(const View&, const View&) = default;
};

Bytes encode_view(const View& view);
Result<View> decode_view(ByteView bytes);

}  // namespace plumeria::lock
