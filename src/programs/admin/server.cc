#include "programs/admin/server.h"

#include <algorithm>

#include "programs/admin/questions.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"

namespace plumeria::admin {
namespace {

constexpr Duration shutdown_timeout = 2s;
// The most unanswered questions that a principal may have, without and with the right to write.
constexpr std::size_t open_questions_max = 64, open_questions_of_writer_max = 4096;
constexpr std::size_t question_max = 1000;  // bytes; no valid question is longer

}  // namespace

Server::Server(World world, net::Transport& transport) : world_(world), transport_(transport) {
  transport_.on_message(net::Channel::admin,
                        [this](net::PeerId from, ByteView message) { receive(from, message); });
}

Server::~Server() { transport_.on_message(net::Channel::admin, {}); }

void Server::receive(net::PeerId from, ByteView message) {
  const std::string text(as_text(message).substr(0, question_max));
  const Envelope asked = json::decode<Envelope>(text).value_or(Envelope());
  const auto known = known_.find(asked.ask);
  const Identity& asker = transport_.identity(from);
  static_assert(AskEnd::kind.needed == Right::administer);
  if (!asker.may(known == known_.end() ? Right::administer : known->second.kind.needed)) {
    const std::string why = asker.refusal(asked.ask).what;
    refusals_.line(world_.clock.now(), Severity::warning,
                   absl::StrCat("refused to ", asker.description, ": ", why));
    send_message(transport_, from, {.id = asked.id, .denied = why});
  } else if (knows_revocations_ && !knows_revocations_()) {
    send_message(transport_, from,
                 {.id = asked.id,
                  .denied = "this lock server does not know yet which certificates are revoked; "
                            "it answers when it has reached its server"});
  } else if (open_[asker.principal] >=
             (asker.may(Right::write) ? open_questions_of_writer_max : open_questions_max)) {
    send_message(transport_, from, {.id = asked.id, .denied = "too many questions at once"});
  } else if (known != known_.end()) {
    tasks_.spawn(reply(from, known->second, text, asked.id.value_or(0)));
  } else if (asked.ask == AskEnd::kind.name) {
    if (!std::ranges::contains(waiting_for_end_, from)) waiting_for_end_.push_back(from);
    send_message(transport_, from, {}, body_of(AskEnd::Answer{.is_waiting = true}));
  } else {
    transport_.disconnect(from, "an unknown question on the admin channel");
  }
}

Task<void> Server::reply(net::PeerId to, const Known& known, std::string question,
                         std::uint64_t id) {
  const Identity asker = transport_.identity(to);  // The act may end the connection.
  Work work = known.begin(question);
  Task<Result<Body>> answering = std::move(work.answering);
  ++open_[asker.principal];
  const Result<Body> answer = co_await answering;
  --open_[asker.principal];
  if (!work.act.empty()) audit(asker, work.act, answer ? Status() : fail(answer.error()));
  Envelope envelope;
  if (!answer) envelope.error = answer.error().message();
  if (!answer && known.kind.form != AnswerForm::plain) envelope.code = answer.error().code;
  if (known.kind.form == AnswerForm::numbered) envelope.id = id;
  send_message(transport_, to, envelope, answer.value_or(Body()));
}

Task<void> Server::ended(Status outcome) {
  Envelope envelope;
  if (!outcome) envelope.error = outcome.error().message();
  for (const net::PeerId peer : waiting_for_end_) send_message(transport_, peer, envelope);
  const auto under_way = [this] {
    return std::any_of(waiting_for_end_.begin(), waiting_for_end_.end(),
                       [this](net::PeerId peer) { return transport_.queued(peer) > 0; });
  };
  const TimePoint last = world_.clock.now() + shutdown_timeout;
  do {
    co_await sleep_for(world_, 1ms);
  } while (under_way() && world_.clock.now() < last);
  waiting_for_end_.clear();
}

}  // namespace plumeria::admin
