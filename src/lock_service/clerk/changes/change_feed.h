// The part of a clerk that sends its mount's change records to the coordinator, and receives those
// of other mounts (docs/design/events.md, "Records"). It never waits, and repeats no record.
//
// Invariant   Nothing is sent unless this mount subscribes, or the coordinator has said that
//             another one does. A change whose record is not sent makes the serial number skip.
// Ownership   Borrows the other parts of the clerk, and the subscriber.
// Threads     Every call comes from the executor.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <utility>
#include <vector>

#include "lock_service/clerk/changes/subscriber.h"
#include "runtime/base/coro/alarm.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

class LeaseClient;
class LockServers;

class ChangeFeed {
 public:
  ChangeFeed(World world, LockServers& servers, const LeaseClient& lease_client)
      : world_(world), servers_(servers), lease_client_(lease_client) {}

  // Whether another mount subscribes.
  bool is_wanted() const { return is_wanted_; }
  // Sends the record within 20 ms. Repeated writes to a file become one record.
  void publish(lock::ChangeRecord record);
  // Notes that the mount has made a change without a record.
  void skip();
  // Sends the waiting records now. Before the release of a lock, this puts them ahead of those of
  // the lock's next holder.
  void flush();
  // To be called when the mount makes no more changes, before it leaves.
  void finish();

  // Subscribes until the lease ends. Requires: the clerk has joined.
  void subscribe(Subscriber& subscriber);

  // The coordinator's items, which are of the clerk's present epoch.
  void receive(const lock::ChangesWanted& item);
  void receive(const lock::ChangesForwarded& item);

 private:
  void send_records(bool is_last = false);
  void send_subscription();
  bool send(const lock::Item& item);

  World world_;
  LockServers& servers_;
  const LeaseClient& lease_client_;

  bool is_wanted_ = false, has_skipped_ = false, is_finished_ = false;
  std::uint64_t sent_serial_ = 0;
  TimePoint sent_at_{};
  std::vector<lock::ChangeRecord> records_;
  absl::flat_hash_set<std::uint64_t> modified_;  // the inodes whose last waiting record is a write
  Alarm next_records_{world_.executor, [this] { send_records(); }};

  Subscriber* subscriber_ = nullptr;
  std::pair<lock::Epoch, std::uint64_t> received_{};  // of the last item: its epoch and serial
  Alarm next_subscription_{world_.executor, [this] { send_subscription(); }};
};

}  // namespace plumeria::clerk
