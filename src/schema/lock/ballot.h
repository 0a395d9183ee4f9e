// What clerks and candidates exchange in order to find the coordinator that most machines reach
// (docs/design/election.md, "The ballot"). Votes and polls travel on net::Channel::election, and
// the ballot is a register of the store.
//
// A *challenger* is a candidate that tries to replace a coordinator which still runs. Both *poll*
// the clerks that are connected to them, and count the machines that answer with a *vote*. A
// coordinator that wants to hand over *invites* a successor, which then also wins a tie.
//
// Errors  The decoders accept untrusted bytes, and return nothing for bad ones.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"

namespace plumeria::lock {

constexpr std::string_view ballot_register = "ballot";
constexpr std::size_t challengers_max = 32;

// Processes with the same id have one network stack, and so have one vote together.
enum class MachineId : std::uint64_t { none = 0 };

// A clerk sends it to a candidate when it has connected, and in answer to each poll.
struct Vote {
  MachineId machine{};
  std::string label;        // of a mount that can start a candidate; otherwise empty
  bool wants_poll = false;  // The candidate is to answer with a poll at once.
  bool is_leaving = false;  // The clerk's lease has ended, and its process is about to end.
  void fields(auto& wire) {
    wire(machine, label, wants_poll, is_leaving);
    wire.require(label.size() <= label_size_max);
  }
  friend bool operator==(const Vote&, const Vote&) = default;
};

// A candidate's question to a clerk. Only a coordinator sets any of the members.
struct Poll {
  bool is_coordinator = false;
  bool misses_disk = false;    // as in lock::Coordinator
  bool is_invitation = false;  // The clerk is to start a challenger.
  // The coordinator is on the clerk's machine, which must not go away before it has handed over.
  bool needs_machine = false;
  std::vector<std::string> challengers;  // their addresses
  void fields(auto& wire) {
    wire(is_coordinator, misses_disk, is_invitation, needs_machine, challengers);
  }
  friend bool operator==(const Poll&, const Poll&) = default;
};

// Challengers add their addresses. Everything else is written by the coordinator.
struct Ballot {
  LeaseNumber term{};  // the lease of the coordinator that is being challenged
  std::vector<std::string> challengers;
  // How many machines reach the coordinator; nothing until it has counted them.
  std::optional<std::uint32_t> reach;
  // Who wins a tie: members by their addresses, provisional candidates by invitee_name().
  std::vector<std::string> invited;
  void fields(auto& wire) {
    constexpr std::uint32_t not_counted = ~0u;
    std::uint32_t machines = reach.value_or(not_counted);
    wire(term, challengers, machines, invited);
    if (wire.is_decoding && machines != not_counted) reach = machines;
  }
  friend bool operator==(const Ballot&, const Ballot&) = default;
};

// The entry of Ballot::invited that stands for a provisional candidate on this machine.
std::string invitee_name(MachineId machine);

Bytes encode(Vote vote);
Bytes encode(const Poll& poll);
Bytes encode(const Ballot& ballot);
std::optional<Vote> decode_vote(ByteView bytes);
std::optional<Poll> decode_poll(ByteView bytes);
// Returns an empty ballot of `term` for one of another term, and for bad bytes.
Ballot decode_ballot(ByteView bytes, LeaseNumber term);

}  // namespace plumeria::lock
