#include "lock_service/lockd/change_relay.h"

#include <algorithm>
#include <map>
#include <set>

namespace plumeria::lockd {
namespace {

constexpr Duration follow_leases_interval = 250ms;
// A writer sends an item every second. One that has been silent for this long is asked again.
constexpr Duration writer_silence_max = 2s;
// A subscriber with more bytes queued than this gets a gap instead, so that its grants and revokes
// do not wait behind records.
constexpr std::size_t subscriber_backlog_max = 256u << 10;
constexpr std::uint64_t root_inode_number = 1;

}  // namespace

bool ChangeRelay::is_writer(LeaseNumber lease) const {
  if (subscribers_.size() == subscribers_.count(lease)) return false;
  const lock::LeaseRecord* const record = term_.view().find(lease);
  return record != nullptr && record->slot != lock::no_slot && groups_.reports().live(lease);
}

void ChangeRelay::heard(LeaseNumber lease) {
  if (subscribers_.empty() || writers_.contains(lease) || !is_writer(lease)) return;
  ask(lease, writers_[lease] = {.complete_until = term_.store_clock().now()});
}

void ChangeRelay::ask(LeaseNumber lease, Writer& writer) {
  const net::PeerId peer = groups_.peer_of(lease);
  if (peer == net::PeerId::none || !transport_.is_connected(peer)) return;
  writer.ask_again_at = world_.clock.now() + writer_silence_max;
  send(lease, lock::ChangesWanted{true});
}

void ChangeRelay::subscribe(LeaseNumber lease) {
  if (subscribers_.try_emplace(lease, 0).second) follow_leases();
  send_records(lease, {});
}

void ChangeRelay::tick() {
  if (!subscribers_.empty() && world_.clock.now() >= follow_at_) follow_leases();
}

void ChangeRelay::follow_leases() {
  const TimePoint now = world_.clock.now();
  follow_at_ = now + follow_leases_interval;
  absl::erase_if(subscribers_, [this](auto& one) { return !groups_.reports().live(one.first); });
  absl::erase_if(writers_, [this](const auto& one) {
    if (is_writer(one.first)) return false;
    if (!one.second.has_left) report_gap(one.first);
    return true;
  });
  complete_until_ = term_.store_clock().now();
  for (const lock::LeaseRecord& record : term_.view().leases) {
    heard(record.lease);
    const auto found = writers_.find(record.lease);
    if (found == writers_.end() || found->second.has_left) continue;
    Writer& writer = found->second;
    if (now >= writer.ask_again_at) ask(record.lease, writer);
    complete_until_ = std::min(complete_until_, writer.complete_until);
  }
}

// An inotify watch keeps its inode in the kernel, and the mount then keeps the inode's lock or its
// open lock. The holders of a lock are unknown during a rebuild, or if a member has its group.
std::vector<LeaseNumber> ChangeRelay::subscribers_with(std::uint64_t inode) const {
  std::vector<LeaseNumber> found;
  for (const lock::LockClass lock_class : {lock::LockClass::inode, lock::LockClass::open}) {
    const LockName name{lock_class, inode};
    if (inode == root_inode_number || groups_.layout().of(name).server != 0 ||
        !groups_.locks().granting(name)) {
      for (const auto& [lease, serial] : subscribers_) found.push_back(lease);
      break;
    }
    if (!groups_.locks().has(name)) continue;
    for (const LockTable::Party& holder : groups_.locks().parties(name).holders) {
      if (subscribers_.contains(holder.lease)) found.push_back(holder.lease);
    }
  }
  return found;
}

void ChangeRelay::forward(LeaseNumber from, const lock::ChangesMade& item) {
  const auto found = writers_.find(from);
  if (found == writers_.end()) return send(from, lock::ChangesWanted{false});
  Writer& writer = found->second;
  if (item.serial <= writer.serial) return;
  if (item.serial != writer.serial + 1) report_gap(from);
  writer = {item.serial, item.sent, world_.clock.now() + writer_silence_max, item.is_last};

  const std::vector<LeaseNumber> everybody = subscribers_with(root_inode_number);
  std::map<std::uint64_t, std::vector<LeaseNumber>> with_inode{{0, {}}};
  std::map<LeaseNumber, std::vector<lock::ChangeRecord>> of_subscriber;
  for (const lock::ChangeRecord& record : item.records) {
    std::set<LeaseNumber> receivers;
    for (const lock::FileId& file :
         {record.file, record.name.directory, record.new_name.directory, record.replaced}) {
      const auto [known, is_new] = with_inode.try_emplace(file.inode);
      if (is_new) known->second = subscribers_with(file.inode);
      receivers.insert(known->second.begin(), known->second.end());
    }
    // Any subscriber may have records waiting for a directory below the one that has been opened.
    if (record.widens_access) receivers.insert(everybody.begin(), everybody.end());
    receivers.erase(from);
    for (const LeaseNumber lease : receivers) of_subscriber[lease].push_back(record);
  }
  for (auto& [lease, records] : of_subscriber) send_records(lease, std::move(records));
}

void ChangeRelay::report_gap(LeaseNumber of_writer) {
  for (auto& [lease, serial] : subscribers_) {
    if (lease == of_writer) continue;
    ++serial;
    send_records(lease, {});
  }
}

void ChangeRelay::send_records(LeaseNumber subscriber, std::vector<lock::ChangeRecord> records) {
  const lock::ChangesForwarded item{++subscribers_.at(subscriber), complete_until_,
                                    std::move(records)};
  const net::PeerId peer = groups_.peer_of(subscriber);
  if (peer != net::PeerId::none && transport_.queued(peer) <= subscriber_backlog_max) {
    send(subscriber, item);
  }
}

void ChangeRelay::send(LeaseNumber to, const lock::Item& item) {
  const net::PeerId peer = groups_.peer_of(to);
  if (peer != net::PeerId::none) groups_.send_to_peer(peer, to, item);
}

}  // namespace plumeria::lockd
