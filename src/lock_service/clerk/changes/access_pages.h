// A mount's copies of pages of the table of access times, and its reports of reads
// (docs/design/access-times.md). The coordinator sends a page on demand, and then each later entry
// of it. No lock covers them.
//
// Invariant   Whenever an entry may have been missed, with a connection or a coordinator, a new
//             *round* begins: all pages are dropped, and the listener is told of all their inodes.
// Memory      4 KiB for a page that has an entry, and at most lock::followed_pages_max pages.
// Ownership   Borrows the other parts of the clerk.
// Threads     Every call comes from the executor.
// Errors      None. Reads that are not reported when the lease ends are lost.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

class LeaseClient;
class LockServers;

class AccessPages {
 public:
  AccessPages(World world, LockServers& servers, const LeaseClient& lease_client)
      : world_(world), servers_(servers), lease_client_(lease_client) {}
  AccessPages(const AccessPages&) = delete;
  AccessPages& operator=(const AccessPages&) = delete;

  // Asks for the inode's page unless that has been done. Returns whether there is nothing to wait
  // for: the page has come, the store's release has no table, or the lease is over.
  bool request(std::uint64_t inode);
  Task<void> wait_for(std::uint64_t inode);  // until request() is true
  // The inode's entry as far as it is known, with this mount's own reads.
  lock::AccessTime find(std::uint64_t inode) const;
  // The listener gets each inode whose entry another mount may have changed. It must not call back.
  void set_listener(std::function<void(std::uint64_t inode)> listener) {
    listener_ = std::move(listener);
  }

  // Records a read, and reports it within a second. Returns false if the store has no table, or if
  // the coordinator has left too many reads unanswered. The next read of the file then tries again.
  bool note(const lock::Access& access);
  bool has_unstored() const { return !unsent_.empty() || !sent_.accesses.empty(); }
  // Reports now, and waits until the reads so far are stored. Errc::unavailable if the coordinator
  // is not connected, or takes more than a few seconds; the report is then repeated later.
  Task<Status> report();

  // The items of the coordinator.
  void receive(const lock::AccessPage& item);
  void receive(const lock::AccessesForwarded& item);
  void receive(const lock::AccessesStored& item);
  // To be called after each message, which may have brought a new epoch or release, and when the
  // lease is lost.
  void look_at_lease();
  void begin_round();  // To be called for a new connection to the coordinator.

 private:
  struct Page {
    std::vector<lock::AccessTime> entries;  // none, or all
    bool has_come = false;
    TimePoint asked{};
  };

  bool merge(Page& page, const lock::Access& access);
  void ask(std::uint64_t number, Page& page);
  bool send_report();
  void repeat();

  World world_;
  LockServers& servers_;
  const LeaseClient& lease_client_;
  std::function<void(std::uint64_t)> listener_;
  std::uint64_t round_ = 0;
  lock::Epoch epoch_{};     // of this round
  bool has_table_ = false;  // likewise
  absl::btree_map<std::uint64_t, Page> pages_;
  absl::btree_map<std::uint64_t, lock::AccessTime> unsent_;  // by inode
  lock::AccessesMade sent_;    // the last report; it has no accesses once it is answered
  std::uint64_t awaited_ = 0;  // Reports up to this serial number follow each other at once.
  Event changed_{world_.executor};
  Alarm next_repetition_{world_.executor, [this] { repeat(); }};
};

}  // namespace plumeria::clerk
