// The lock servers beside the coordinator, as the coordinator knows them: who wants to take part, who is silent
// (docs/protocol.md, "Several lock servers"). A pure state machine.
//
// Nothing rests on its judgement but how long a lock of a dead server is waited for: who is taken
// for dead and is not does no harm.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "base/time.h"
#include "lock/layout.h"
#include "lock/messages.h"
#include "net/transport.h"

namespace plumeria::lockd {

constexpr Duration member_beat = 500ms;  // how often a server says that it is there
constexpr Duration member_silence_max = 3s;
constexpr Duration member_reconnect_max = 1s;  // once its connection has broken

class MemberTable {
 public:
  struct Member {
    net::PeerId peer{};
    lock::Serve said;  // last
    TimePoint silent_at{};
  };

  // Errc::invalid if it cannot take part, with the reason. Who was `known` once stays so.
  Status heard(TimePoint now, net::PeerId from, lock::Serve serve);
  // Its process may be dead, or the network: it has less time now.
  void disconnected(TimePoint now, net::PeerId peer);
  // It is not to come back with this instance number; nothing if it is not here.
  bool remove_member(std::uint64_t instance, const std::string& why);
  // Those who have been silent too long go; true if one of them had not said that it leaves.
  bool drop_silent(TimePoint now);
  TimePoint next_silent() const;
  void extend_all(TimePoint now);  // the coordinator was stopped itself
  void forget(std::uint64_t instance) { members_.erase(instance); }

  // Who is to have groups, and who is to be known first. Both by instance.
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
