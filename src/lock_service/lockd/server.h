// The coordinator of the lock service. It decides who holds which lock and which leases are live,
// and has dead mounts recovered (docs/design/locks.md).
//
// It is a thin shell around pure state machines for locks, file locks and leases. It receives the
// clerks' messages, keeps the leases in the store's register "view" by compare-and-swap, admits and
// fences leases at the disk, and has the logs of dead mounts replayed. It also counts the inodes
// for the `df` of all mounts (lockd/inode_counter.h), and forwards their change records
// (lockd/change_relay.h).
//
// Invariant   The locks of a dead lease are granted to others only after it is fenced and its log
//             is replayed.
// Ownership   Borrows the world, the transport, the disk and the recoverer, which outlive it.
// Threads     Every call comes from the executor.
// Errors      Those of the disk, and those that lockd/election/term.h names.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/table/listing.h"
#include "lock_service/lockd/versions/upgrade_report.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/rights.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"
#include "schema/lock/lease_clock.h"
#include "schema/lock/store_history.h"
#include "schema/lock/view.h"
#include "schema/stats/death.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/prober.h"

namespace plumeria::lockd {

using lock::LeaseNumber;

// Replays the log of a slot whose lease is expired and fenced. Idempotent. An error freezes the
// locks of that lease and is retried.
class Recoverer {
 public:
  virtual ~Recoverer() = default;
  virtual Task<Status> recover(LeaseNumber dead, std::uint32_t slot) = 0;
};

// The longest that an upgrade waits for mounts and lock servers that are not connected.
constexpr Duration upgrade_wait_max = 15s;

// How many inodes are in use, by the number of their allocation group.
using InodeCounts = std::map<std::uint64_t, std::uint64_t>;

struct LockServerOptions {
  Duration lease_duration = 10s;
  // A lease whose client has been silent for this long ends even if nobody wants its locks.
  Duration silence_limit = lock::silence_limit_default;
  // The greatest ratio of the speeds of two clocks, in thousandths, from 1000 to 4000. 1010 allows
  // them to differ by 1 %.
  std::uint32_t clock_ratio_milli = 1010;
  // A holder that has not answered a revoke within this time is evicted.
  Duration revoke_deadline = 60s;
  // The revoke deadline for locks of programs, on all servers. Zero: none.
  Duration program_deadline{};
  bool in_process = false;   // this server's clerks live and die with it (embedded mount)
  bool of_snapshot = false;  // the disk is a snapshot: no lease in its view is live
  // The history of the disk, which outlives the server. If null, no client is refused for its
  // position.
  const lock::StoreHistory* history = nullptr;
  // Runs VirtualDisk::probe_fence(), and outlives the server. Null if the disk is in this process.
  disk::Prober* prober = nullptr;
  // Reads the counts from the server's disk. If null, lock::CountInodes is not answered.
  Task<Result<InodeCounts>> (*read_inode_counts)(disk::VirtualDisk&) = nullptr;
};

// What a process publishes about itself if it wins an election.
struct Candidacy {
  std::string address;          // at which clerks reach it; empty: it serves none
  std::string label;            // for people
  bool is_provisional = false;  // as in serve::CandidateOptions
};

struct LeaseStatus {
  LeaseNumber lease{};
  std::string state;  // live, expired, recovering
  std::string label;
  std::uint32_t daemon_id = 0;  // the same in all leases of one mount's daemon
  std::uint32_t slot = 0;       // lock::no_slot if it has no log
  Duration left{};              // until it expires, if live
  std::uint64_t locks = 0;      // that it holds in the coordinator's own groups
  bool is_read_only = false;
  CertificateId certificate{};  // with which its clerk is connected now, if any
  bool is_evicted = false;      // It is live, but no longer renewed.
  bool is_overdue = false;      // It is live, but has not been renewed for half of its time.
  // How long the store has not answered its mount, as told with the last renewal.
  Duration store_silence{};
  // These two are empty while its clerk is not connected.
  std::string version;
  std::string machine;  // the name in `certificate`
  Duration silence{};   // since its clerk was last heard, if it is overdue
};
// The last lock::Figures of a mount.
struct ReportedFigures {
  Bytes encoded;
  Duration age{};
};
// One of the store's lock servers, as the coordinator sees it. The first is the coordinator.
struct ServerStatus {
  std::string address;  // empty: the coordinator's
  std::uint64_t groups = 0, locks = 0;
  std::string version;  // empty while it is not connected
};
struct LockServerStatus {
  std::uint64_t epoch = 0;
  bool rebuilding = false;
  LeaseNumber own_lease{};
  std::vector<LeaseStatus> leases;
  std::vector<ServerStatus> servers;
  std::vector<CertificateId> revoked;
  std::vector<stats::Death> deaths;  // the last ones of this term, the newest last
  // `locks`, `waiting` (requests), `grants` and `revokes` count only the coordinator's own groups.
  // `expired` and `recovered` count leases.
  std::uint64_t locks = 0, waiting = 0, grants = 0, revokes = 0, expired = 0, recovered = 0;
  Duration store_silence{};  // for which the store, or a part of it, has not answered this server
};

class LockServer {
 public:
  LockServer(World world, net::Transport& transport, disk::VirtualDisk& disk, Recoverer& recoverer,
             LockServerOptions options);
  ~LockServer();
  LockServer(const LockServer&) = delete;
  LockServer& operator=(const LockServer&) = delete;

  // Reads the view (creating it in a new store), gets itself a lease, raises the epoch and makes
  // both durable. Clerks are not served yet: the caller replays what must be replayed first, with
  // own_lease().
  Task<Status> prepare();
  // Takes the place of prepare() on a store whose coordinator is elected (docs/design/election.md).
  // Tries one compare-and-swap against `version` of the view, and returns Errc::mismatch if the
  // view has changed. After a success call serve() at once: the mounts go on writing, so their logs
  // must not be replayed. After an error the server may only be destroyed.
  Task<Status> claim(std::uint64_t version, Candidacy candidacy);
  LeaseNumber own_lease() const;
  // The view as this server last read or wrote it.
  const lock::View& view() const;
  // The slots of all leases that the view records as not yet gone, and of these the ones that
  // surely have no living owner (in-process clerks of a former process; leases already expired).
  std::vector<std::uint32_t> slots_in_use() const;
  std::vector<std::uint32_t> slots_of_the_dead() const;
  // The caller has replayed and trimmed the logs in these slots. Records their leases as gone,
  // which frees the slots. Live leases are skipped. Requires: serve() has not been called.
  Task<Status> mark_recovered(std::vector<std::uint32_t> slots);

  // Serves clerks from now on. Leases that were live are given one lease duration to report what
  // they hold (rebuild); nothing is granted before every one has, or is expired and recovered.
  void serve();

  // Shuts a certificate out for good: ends its leases, and its connections to every lock server.
  // Returns the leases when the revocation is durable. After an error of the disk it holds only
  // until this server ends. Errc::no_space: lock::revoked_max is reached, and nothing was done.
  // Requires: prepare() or claim() has succeeded.
  Task<Result<std::vector<LeaseNumber>>> revoke_certificate(CertificateId certificate);

  // Raises the store's release for good, and returns when that is durable. If a mount or a lock
  // server, including this one, is not known to be that new, nothing changes and the report names
  // it. The server may be stopped and destroyed meanwhile. Requires: prepare() or claim() has
  // succeeded.
  Task<Result<UpgradeReport>> upgrade(ReleaseNumber wanted);

  // Whether it has been stopped, or has noticed that another coordinator has taken over.
  bool is_over() const;
  // Whether every live lease is silent, and every recovery has ended or keeps failing.
  bool is_idle() const;
  // Whether the store has refused the last fence that this server has tried.
  bool cannot_fence() const;
  // For a third of a lease duration, leases expire that much later. Their clerks may be about to
  // elect a coordinator that they reach.
  void delay_expiries();

  // Stops serving, and ends the server's own lease. An elected coordinator first resigns, so that a
  // successor need not wait. When this returns, the server may be destroyed.
  Task<Status> stop();

  LockServerStatus status() const;
  const lock::Layout& layout() const;
  // Lists only the locks in the coordinator's own groups.
  ListPage program_locks(const ListQuestion& question) const;
  // Has holders and waiters only if the lock is in one of the coordinator's own groups.
  lock::Parties parties(lock::LockName name) const;
  // Asks the file's delegate, if any, to return its file locks, so that parties() can list them.
  void recall_delegation(std::uint64_t inode);

  // Nothing if the mount has not reported to this coordinator yet.
  std::optional<ReportedFigures> figures_of(LeaseNumber lease) const;
  // Asks the mount to send its figures now, with all that it knows about `inode` (0: none). The
  // request is not repeated. The answer appears in figures_of().
  void ask_for_figures(LeaseNumber lease, std::uint64_t inode);

  // An administrator's eviction (docs/design/leases.md, "Eviction"). The lease is no longer
  // renewed, and ends when its mount abandons it or when it runs out. `at_once` ends it without
  // that wait, so a client that still runs may use its locks for a moment after others have got
  // them. Has no effect on a lease that is not live. A later coordinator knows nothing of it until
  // the lease has ended.
  void evict(LeaseNumber lease, std::string why, bool at_once);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::lockd
