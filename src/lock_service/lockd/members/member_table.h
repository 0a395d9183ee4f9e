// The coordinator's record of the members: which want to take part, and which are silent
// (docs/design/lock-servers.md, "Several lock servers"). A pure state machine.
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
    lock::Serve said;  // its last heartbeat
    TimePoint silent_at{};
  };

  // Records a heartbeat. Returns Errc::invalid, with the reason, if the sender cannot take part. A
  // member that was `known` once stays known.
  Status heard(TimePoint now, net::PeerId from, lock::Serve serve);
  // The member's connection broke, so its process may be dead. Shortens its timeout.
  void disconnected(TimePoint now, net::PeerId peer);
  // Removes the member and bars its instance number. Does nothing if there is no such member.
  bool remove_member(std::uint64_t instance, const std::string& why);
  // Drops the members that were silent for too long. Returns true if one of them had not announced
  // that it leaves.
  bool drop_silent(TimePoint now);
  TimePoint next_silent() const;
  void extend_all(TimePoint now);  // the coordinator was stopped itself
  void forget(std::uint64_t instance) { members_.erase(instance); }

  // The members that are to have groups, and those that clerks must first connect to. Both lists
  // are sorted by instance.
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
