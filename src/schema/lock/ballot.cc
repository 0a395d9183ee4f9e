#include "schema/lock/ballot.h"

#include "runtime/base/codec.h"
#include "runtime/base/number.h"

namespace plumeria::lock {
namespace {

enum class BallotKind : std::uint8_t { vote = 1, poll = 2, ballot = 3 };

template <class T>
std::optional<T> decode_as(BallotKind expected, ByteView bytes) {
  BallotKind kind{};
  T message;
  if (!codec::decode(bytes, kind, message) || kind != expected) return std::nullopt;
  return message;
}

}  // namespace

std::string invitee_name(MachineId machine) { return "machine " + std::to_string(raw(machine)); }

Bytes encode(Vote vote) {
  vote.label = recorded_label(vote.label);
  return codec::encode(BallotKind::vote, vote);
}
Bytes encode(const Poll& poll) { return codec::encode(BallotKind::poll, poll); }
Bytes encode(const Ballot& ballot) { return codec::encode(BallotKind::ballot, ballot); }

std::optional<Vote> decode_vote(ByteView bytes) { return decode_as<Vote>(BallotKind::vote, bytes); }
std::optional<Poll> decode_poll(ByteView bytes) { return decode_as<Poll>(BallotKind::poll, bytes); }
Ballot decode_ballot(ByteView bytes, LeaseNumber term) {
  const std::optional<Ballot> ballot = decode_as<Ballot>(BallotKind::ballot, bytes);
  return ballot && ballot->term == term ? *ballot : Ballot{term};
}

}  // namespace plumeria::lock
