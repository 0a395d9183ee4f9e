#include "lock_service/clerk/changes/notices.h"

#include <algorithm>
#include <utility>

#include "lock_service/clerk/lease/lease_client.h"
#include "lock_service/clerk/locks/locks.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "schema/lock/layout.h"
#include "schema/lock/open_locks.h"

namespace plumeria::clerk {

bool Notices::are_available() const { return lease_client_.store_release() >= ReleaseNumber::v1_4; }

std::uint64_t Notices::exclusive_grant(std::uint64_t inode) const {
  const LockName name{lock::LockClass::inode, inode};
  return locks_.core().held(name) == Mode::exclusive ? locks_.core().fence(name) : 0;
}

// ---- The writer ----

// A notice that is still pending is replaced. Only growth says all that earlier growth has said.
void Notices::announce(lock::FileChange change) {
  const LockName name{lock::LockClass::inode, change.inode};
  if (locks_.core().held(name) == Mode::exclusive && !locks_.is_listened(name)) return;
  if (!are_available() || lease_client_.is_over()) return;
  Pending& pending = pending_[change.inode];
  if (pending.announcement == nullptr) {
    pending.announcement = std::make_shared<Announcement>(world_.executor);
  } else if (pending.notice.change.kind != lock::FileChangeKind::grown) {
    change = {change.inode};
  }
  pending.notice = {change, ++last_serial_};
  pending.fence = exclusive_grant(change.inode);
  pending.listeners.reset();
  pending.confirmed.clear();
  send(pending);
}

std::shared_ptr<Announcement> Notices::pending(std::uint64_t inode) const {
  const auto found = pending_.find(inode);
  return found == pending_.end() ? nullptr : found->second.announcement;
}

Notices::Pending* Notices::find(std::uint64_t inode, std::uint64_t serial) {
  const auto found = pending_.find(inode);
  const bool is_meant = found != pending_.end() && found->second.notice.serial == serial;
  return is_meant ? &found->second : nullptr;
}

void Notices::send(Pending& pending) {
  pending.sent = world_.clock.now();
  servers_.send(lock::listener_lock_of(pending.notice.change.inode), pending.notice);
  next_repetition_.set(pending.sent + repetition_interval);
}

void Notices::ask_again() { repeat(Duration::zero()); }

void Notices::repeat(Duration age) {
  std::vector<std::uint64_t> inodes;
  for (const auto& [inode, pending] : pending_) inodes.push_back(inode);
  const TimePoint now = world_.clock.now();
  for (const std::uint64_t inode : inodes) {
    Pending& pending = pending_.at(inode);
    if (lease_client_.is_over()) {
      end(pending);
    } else if (now >= pending.deadline && pending.listeners) {
      for (const LeaseNumber lease : *pending.listeners) {
        if (!pending.confirmed.contains(lease)) late_.insert(lease);
      }
      end(pending);
    } else if (now - pending.sent >= age) {
      if (pending.fence == 0 || pending.fence != exclusive_grant(inode)) {
        pending.notice.change = {inode};
      }
      send(pending);
    } else {
      next_repetition_.set(pending.sent + repetition_interval);
    }
  }
}

// No mount begins to listen without taking the inode's lock, which would end the grant.
void Notices::receive(const lock::Listeners& item) {
  Pending* const pending = find(item.inode, item.serial);
  if (pending == nullptr) return;
  if (item.leases.empty() && pending->fence == exclusive_grant(item.inode)) {
    locks_.nobody_listens({lock::LockClass::inode, item.inode});
  }
  pending->listeners = item.leases;
  pending->deadline =
      std::min(pending->deadline, world_.clock.now() + lease_client_.join_result().lease_duration);
  end_if_followed(*pending);
}

void Notices::receive(const lock::NoticeConfirmed& item) {
  late_.erase(item.peer);
  Pending* const pending = find(item.inode, item.serial);
  if (pending == nullptr) return;
  pending->confirmed.insert(item.peer);
  end_if_followed(*pending);
}

void Notices::end_if_followed(Pending& pending) {
  const auto is_done = [&](LeaseNumber lease) {
    return pending.confirmed.contains(lease) || late_.contains(lease);
  };
  if (pending.listeners && std::ranges::all_of(*pending.listeners, is_done)) end(pending);
}

void Notices::end(Pending& pending) {
  pending.announcement->has_ended = true;
  pending.announcement->ended.notify_all();
  const std::uint64_t inode = pending.notice.change.inode;
  pending_.erase(inode);
}

// ---- The listener ----

// A later change may have been followed before a notice that comes again, or out of its order.
void Notices::receive(const lock::NoticeForwarded& item) {
  if (lease_client_.is_over()) return;
  lock::FileChange change = item.notice.change;
  std::uint64_t& newest =
      newest_[{item.writer, lock::group_of(lock::listener_lock_of(change.inode))}];
  if (item.notice.serial <= newest) change = {change.inode};
  newest = std::max(newest, item.notice.serial);
  Callback confirm = [this, alive = std::weak_ptr(alive_),
                      taken = lock::NoticeTaken{change.inode, item.notice.serial, item.writer}] {
    if (!alive.expired()) servers_.send(lock::listener_lock_of(taken.inode), taken);
  };
  if (listener_) {
    listener_(change, std::move(confirm));
  } else {
    confirm();
  }
}

}  // namespace plumeria::clerk
