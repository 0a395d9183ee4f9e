#include "lock_service/clerk/changes/change_feed.h"

#include <algorithm>

#include "lock_service/clerk/lease/lease_client.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/number.h"

namespace plumeria::clerk {
namespace {

// A record waits for further ones for at least the first of these times. Items follow each other
// after the second, unless they are full or a lock is released.
constexpr Duration record_delay_min = 1ms, record_interval = 20ms;
// Both directions have an item this often, so that the loss of the last one is noticed.
constexpr Duration feed_heartbeat = 1s;
// With more bytes queued for the coordinator, records are dropped, so that renewals get through.
constexpr std::size_t feed_backlog_max = 1u << 20;

}  // namespace

void ChangeFeed::publish(lock::ChangeRecord record) {
  if (!is_wanted_) return skip();
  if (record.kind != lock::ChangeKind::modified) {
    modified_.erase(record.file.inode);
  } else if (!modified_.insert(record.file.inode).second) {
    return;
  }
  records_.push_back(std::move(record));
  if (records_.size() == lock::change_records_max) return send_records();
  next_records_.set(std::max(world_.clock.now() + record_delay_min, sent_at_ + record_interval));
}

void ChangeFeed::skip() {
  has_skipped_ = true;
  if (is_wanted_) next_records_.set(world_.clock.now() + record_interval);
}

void ChangeFeed::flush() {
  if (!records_.empty()) send_records();
}

void ChangeFeed::finish() {
  if (is_wanted_) send_records(/*is_last=*/true);
  is_finished_ = true;
  is_wanted_ = false;
  next_records_.cancel();
  next_subscription_.cancel();
}

void ChangeFeed::send_records(bool is_last) {
  sent_serial_ += std::exchange(has_skipped_, false) ? 2 : 1;
  sent_at_ = world_.clock.now();
  modified_.clear();
  next_records_.cancel();
  const WallTime now = lease_client_.join_result().store_time(sent_at_);
  if (send(lock::ChangesMade{sent_serial_, now, is_last, std::exchange(records_, {})})) {
    next_records_.set(sent_at_ + feed_heartbeat);
  }
}

// Returns false once the lease is over. Otherwise the item may still have been dropped.
bool ChangeFeed::send(const lock::Item& item) {
  if (lease_client_.is_over()) return false;
  if (servers_.queued_for_coordinator() <= feed_backlog_max) {
    servers_.send_now(item);
  }
  return true;
}

void ChangeFeed::receive(const lock::ChangesWanted& item) {
  if (is_finished_) return;
  is_wanted_ = item.are_wanted;
  if (is_wanted_) return send_records();
  has_skipped_ |= !records_.empty();
  records_.clear();
  modified_.clear();
  next_records_.cancel();
}

void ChangeFeed::subscribe(Subscriber& subscriber) {
  subscriber_ = &subscriber;
  send_subscription();
}

void ChangeFeed::send_subscription() {
  if (send(lock::Subscribe())) next_subscription_.set(world_.clock.now() + feed_heartbeat);
}

// Each coordinator counts anew, and has another epoch than its predecessor.
void ChangeFeed::receive(const lock::ChangesForwarded& item) {
  const std::pair next(servers_.epoch(), item.serial);
  if (subscriber_ == nullptr || is_finished_ || next <= received_) return;
  if (next != std::pair(received_.first, received_.second + 1)) subscriber_->gap();
  received_ = next;
  for (const lock::ChangeRecord& record : item.records) subscriber_->changed(record);
  subscriber_->forwarded_until(item.complete_until);
}

}  // namespace plumeria::clerk
