// What a coordinator knows about all mounts of its store, and the sums that `plumeria top` and the
// dashboard show. These are plain values and pure functions.
//
// Each mount keeps its own figures and reports them to whichever process is the coordinator, so
// they go on when that changes. observe/cluster_watcher.h fetches a view.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/stats/activity.h"
#include "schema/stats/death.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/outage.h"
#include "schema/stats/quota.h"

namespace plumeria::stats {

// The holder of a lease: a mount, or a program that takes locks.
struct ClientView {
  lock::LeaseNumber lease{};
  std::string label;            // host:directory of a mount
  std::uint32_t daemon_id = 0;  // the same in all leases of one mount, whereas labels may repeat
  bool is_mount = true;
  // "live"; "silent" if its renewals or an answer are overdue; "evicted" while its lease runs out;
  // then "expired", and "recovering" while its log is replayed.
  std::string state;
  Duration lease_left{};
  std::optional<MountFigures> figures;  // nothing until its first report to this coordinator
  Duration figures_age{};               // An idle mount rarely reports, so this may be large.
  Duration store_silence{};             // how long the store has not answered it, as last told
  std::string encoded_figures;          // `figures` in transit, since daemons pass them on unparsed
  std::string version;                  // of its program; empty while it is not connected
  Duration silence{};                   // since it was last heard, if its renewals are overdue

  // Whether its lease has run out for lack of messages, and lasts only because nobody wants it.
  bool is_silent_beyond_lease() const {
    return state == "silent" && silence > Duration() && lease_left == Duration() &&
           store_silence == Duration();
  }
};

struct LockServerView {
  std::string address;  // empty: the coordinator
  std::string version;
};

struct ClusterView {
  std::string store;        // as messages name it
  std::string coordinator;  // its address; empty if there is none, or it is part of the mount
  std::uint64_t epoch = 0;
  bool is_rebuilding = false;       // A new coordinator has not yet heard from every client.
  std::string replay_error;         // why a dead mount's log cannot be replayed; usually empty
  std::vector<ClientView> clients;  // by lease
  std::vector<Death> deaths;        // the most recent ones, the newest last
  // For a view that was fetched through a mount: that mount's lease. If the mount cannot reach the
  // coordinator, `trouble` says why, and the view has that mount alone.
  std::optional<lock::LeaseNumber> own_lease;
  std::string trouble;
  std::optional<Outage> outage;  // of that mount
  bool is_on_pool = false;
  Duration store_silence{};  // the age of the coordinator's oldest unanswered request to the store
  std::vector<LockServerView> lock_servers;
  std::vector<Quota> quotas;  // only if they were asked for

  const ClientView* find(lock::LeaseNumber lease) const;
};

// The sums over some mounts.
struct Summary {
  struct Waiting {
    std::string mount;
    WaitingCall call;  // `waited` includes the age of the figures
  };

  Activity total;   // It shrinks when a mount leaves.
  Activity recent;  // of the last second or two, for the latencies
  std::array<double, operation_count> operations_per_second{};
  double all_per_second = 0, bytes_read_per_second = 0, bytes_written_per_second = 0;
  std::uint64_t waiting_count = 0;
  std::vector<Waiting> waiting;          // the longest wait first
  std::vector<ContendedPath> contended;  // the worst first
};
// Adds up the figures of the clients. A mount whose figures are more than a few seconds old adds
// only to `total` and `contended`: it is either idle or hung.
Summary summarize(std::span<const ClientView> clients);

// Puts the deaths of `earlier` that `view` lacks before its own, because a coordinator knows only
// those of its own term.
void inherit_deaths(ClusterView& view, const std::vector<Death>& earlier);

}  // namespace plumeria::stats
