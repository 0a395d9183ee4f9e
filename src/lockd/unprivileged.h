// The items that an unprivileged client (net::Transport::is_unprivileged) may send to a lock
// server: only those that a program needs for its locks. The caller must check whose lease a
// message names, because only the coordinator knows which leases belong to mounts.
#pragma once

#include <algorithm>
#include <string_view>
#include <variant>

#include "lock/messages.h"

namespace plumeria::lockd {

constexpr std::string_view unprivileged_refusal = "this user may only take locks of programs";

// One overload for each kind of message and no default, so that a new kind does not compile until
// somebody has decided whether unprivileged clients may send it.
struct UnprivilegedPolicy {
  static bool is_program_lock(lock::LockName name) {
    return name.lock_class == lock::LockClass::program;
  }

  bool operator()(const lock::Join& join) const { return !join.has_log; }
  bool operator()(const lock::Renew&) const { return true; }
  bool operator()(const lock::Leave&) const { return true; }
  bool operator()(const lock::Abandon&) const { return true; }
  bool operator()(const lock::Ping&) const { return true; }
  bool operator()(const lock::Unreachable&) const { return true; }  // The coordinator ignores it.
  bool operator()(const lock::Request& request) const { return is_program_lock(request.name); }
  bool operator()(const lock::Release& release) const { return is_program_lock(release.name); }
  bool operator()(const lock::Keep& keep) const { return is_program_lock(keep.name); }
  bool operator()(const lock::Named& named) const { return is_program_lock(named.name); }
  bool operator()(const lock::Report& report) const {
    return report.file_locks.empty() &&
           std::ranges::all_of(report.holds, is_program_lock, &lock::Hold::name);
  }

  // Only mounts and lock servers send these.
  bool operator()(const lock::FileLockCall&) const { return false; }
  bool operator()(const lock::Working&) const { return false; }
  bool operator()(const lock::Serve&) const { return false; }
  bool operator()(const lock::Evict&) const { return false; }
  bool operator()(const lock::Joined&) const { return false; }
  bool operator()(const lock::JoinRefused&) const { return false; }
  bool operator()(const lock::Renewed&) const { return false; }
  bool operator()(const lock::Rejoin&) const { return false; }
  bool operator()(const lock::Lost&) const { return false; }
  bool operator()(const lock::Left&) const { return false; }
  bool operator()(const lock::Grant&) const { return false; }
  bool operator()(const lock::Refused&) const { return false; }
  bool operator()(const lock::Revoke&) const { return false; }
  bool operator()(const lock::ReportReceived&) const { return false; }
  bool operator()(const lock::Ready&) const { return false; }
  bool operator()(const lock::FileLockAnswer&) const { return false; }
  bool operator()(const lock::Pong&) const { return false; }
  bool operator()(const lock::MembershipList&) const { return false; }
  bool operator()(const lock::Removed&) const { return false; }
  bool operator()(const lock::RolledBack&) const { return false; }
};

inline bool unprivileged_may_send(const lock::Item& item) {
  return std::visit(UnprivilegedPolicy(), item);
}

}  // namespace plumeria::lockd
