#include "lock/ballot.h"

#include "base/number.h"
#include "lock/view.h"

namespace plumeria::lock {
namespace {

enum class BallotKind : std::uint8_t { vote = 1, poll = 2, ballot = 3 };
constexpr std::uint32_t not_counted = ~0u;

void put_texts(Writer& writer, const std::vector<std::string>& texts) {
  writer.put(static_cast<std::uint8_t>(texts.size()));
  for (const std::string& text : texts) writer.put_text(text);
}

std::vector<std::string> get_texts(Reader& reader) {
  std::vector<std::string> texts(reader.get<std::uint8_t>());
  for (std::string& text : texts) text = reader.get_text();
  return texts;
}

bool get_flag(Reader& reader) { return reader.get<std::uint8_t>() != 0; }

}  // namespace

std::string invitee_name(MachineId machine) { return "machine " + std::to_string(raw(machine)); }

Bytes encode(const Vote& vote) {
  Writer writer;
  writer.put(BallotKind::vote);
  writer.put(vote.machine);
  writer.put_text(recorded_label(vote.label));
  for (const std::uint8_t flag : {vote.wants_poll, vote.is_leaving}) writer.put(flag);
  return writer.take();
}

Bytes encode(const Poll& poll) {
  Writer writer;
  writer.put(BallotKind::poll);
  for (const std::uint8_t flag :
       {poll.is_coordinator, poll.misses_disk, poll.is_invitation, poll.needs_machine}) {
    writer.put(flag);
  }
  put_texts(writer, poll.challengers);
  return writer.take();
}

Bytes encode(const Ballot& ballot) {
  Writer writer;
  writer.put(BallotKind::ballot);
  writer.put(ballot.term);
  put_texts(writer, ballot.challengers);
  writer.put(ballot.reach.value_or(not_counted));
  put_texts(writer, ballot.invited);
  return writer.take();
}

std::optional<Vote> decode_vote(ByteView bytes) {
  Reader reader(bytes);
  if (reader.get<BallotKind>() != BallotKind::vote) return std::nullopt;
  Vote vote{reader.get<MachineId>(), reader.get_text(), get_flag(reader), get_flag(reader)};
  if (!reader.finished() || vote.label.size() > label_size_max) return std::nullopt;
  return vote;
}

std::optional<Poll> decode_poll(ByteView bytes) {
  Reader reader(bytes);
  if (reader.get<BallotKind>() != BallotKind::poll) return std::nullopt;
  Poll poll{get_flag(reader), get_flag(reader), get_flag(reader), get_flag(reader),
            get_texts(reader)};
  if (!reader.finished()) return std::nullopt;
  return poll;
}

Ballot decode_ballot(ByteView bytes, LeaseNumber term) {
  Reader reader(bytes);
  if (reader.get<BallotKind>() != BallotKind::ballot) return {term};
  Ballot ballot{reader.get<LeaseNumber>(), get_texts(reader), reader.get<std::uint32_t>(),
                get_texts(reader)};
  if (ballot.reach == not_counted) ballot.reach.reset();
  return reader.finished() && ballot.term == term ? ballot : Ballot{term};
}

}  // namespace plumeria::lock
