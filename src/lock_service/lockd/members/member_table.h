// The coordinator's record of the members: which want to take part, and which are silent
// (docs/design/lock-servers.md, "Several lock servers"). A pure state machine.
//
// A member is identified by its *instance*, a random number of its process. It is *known*
// (lock::Serve::known) once every lease has reported to it, and only then does it get lock groups.
//
// Its judgement only decides how long the locks of a dead member are unavailable. Taking a live
// member for dead does no harm.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/time.h"
#include "runtime/net/transport.h"
#include "schema/lock/layout.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

constexpr Duration member_beat = 500ms;  // interval between a member's heartbeats
constexpr Duration member_silence_max = 3s;
constexpr Duration member_reconnect_max = 1s;  // once its connection has broken

class MemberTable {
 public:
  struct Member {
    net::PeerId peer{};
    lock::Serve said;       // its last heartbeat
    TimePoint silent_at{};  // when it is dropped, unless it is heard again
  };

  // Records a heartbeat. Returns Errc::invalid, with the reason, if the sender cannot take part. A
  // member that was `known` once stays known.
  Status heard(TimePoint now, net::PeerId from, lock::Serve serve);
  // The member's connection broke, so its process may be dead. Shortens its timeout.
  void disconnected(TimePoint now, net::PeerId peer);
  // Removes the member and bars its instance: heard() refuses it with `why`. Returns false, and
  // does nothing, if there is no such member.
  bool remove_member(std::uint64_t instance, const std::string& why);
  // Drops the members that were silent for too long. Returns true if one of them had not announced
  // that it leaves.
  bool drop_silent(TimePoint now);
  // When drop_silent() has something to do; TimePoint::max() if there is no member.
  TimePoint next_silent() const;
  // Restarts all timeouts, after the coordinator was itself stopped.
  void extend_all(TimePoint now);
  // Removes the member without barring it.
  void forget(std::uint64_t instance) { members_.erase(instance); }

  // sharing() returns the known members, which are to have groups. newcomers() returns those that
  // clerks must first connect to. Both are sorted by instance, and omit members that are leaving.
  std::vector<lock::ServerPlace> sharing() const { return places(/*known=*/true); }
  std::vector<lock::ServerPlace> newcomers() const { return places(/*known=*/false); }
  const absl::btree_map<std::uint64_t, Member>& members() const { return members_; }

  // Aborts if an invariant is broken.
  void check_invariants() const;

 private:
  std::vector<lock::ServerPlace> places(bool known) const;

  absl::btree_map<std::uint64_t, Member> members_;             // by instance
  std::deque<std::pair<std::uint64_t, std::string>> removed_;  // instances, and why
};

}  // namespace plumeria::lockd
