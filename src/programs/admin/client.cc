#include "programs/admin/client.h"

#include <algorithm>

#include "programs/admin/questions.h"

namespace plumeria::admin {
namespace {

constexpr Duration idle_max = 10s;
constexpr Duration refusal_look_again = 20ms;  // A failed attempt to connect makes no event.

}  // namespace

Client::Client(World world, net::Transport& transport, ClientOptions options)
    : world_(world), transport_(transport), options_(std::move(options)) {
  transport_.on_message(net::Channel::admin,
                        [this](net::PeerId from, ByteView fragment) { receive(from, fragment); });
  transport_.on_connection(net::Channel::admin, [this](net::PeerId peer, bool connected) {
    Line* const line = line_of(peer);
    if (line == nullptr) return;
    line->is_up = connected;
    line->has_closed |= !connected && !options_.is_daemon;
    line->begun.clear();
    news_.notify_all();
  });
}

Client::~Client() {
  transport_.on_message(net::Channel::admin, {});
  transport_.on_connection(net::Channel::admin, {});
}

Task<Result<std::string>> Client::exchange(std::string address, Request request, Duration timeout) {
  Line& line = lines_[address];
  if (line.peer == net::PeerId::none) line.peer = transport_.connect(address);
  line.used_at = world_.clock.now();
  const TimePoint until = line.used_at + timeout;
  Envelope envelope;
  envelope.ask = request.name;
  if (options_.is_daemon) {
    envelope.id = ++last_id_;
    idle_.set(line.used_at + idle_max);
  }
  const std::uint64_t id = envelope.id.value_or(0);
  line.answers.try_emplace(id);
  while (!line.is_up && !line.has_closed && world_.clock.now() < until &&
         (options_.is_daemon || transport_.last_error(line.peer).empty())) {
    const TimePoint next = std::min(until, world_.clock.now() + refusal_look_again);
    co_await wait_for_news(next);
  }
  std::optional<Received> answer;
  if (line.is_up && !line.has_closed) {
    send_message(transport_, line.peer, envelope, request.body);
    answer = co_await take_answer(line, id, until);
  }
  if (options_.is_daemon) line.answers.erase(id);
  if (!answer) co_return fail(no_answer(address, line));
  // The member "error" of a status is a part of the report.
  co_return outcome_of(address, request.name != AskStatus::kind.name, *std::move(answer));
}

Task<Result<std::string>> Client::next_answer(std::string address, Duration timeout) {
  Line& line = lines_[address];
  std::optional<Received> answer = co_await take_answer(line, 0, world_.clock.now() + timeout);
  if (answer) co_return outcome_of(address, /*may_fail=*/true, *std::move(answer));
  if (!line.has_closed) co_return fail_because(Errc::again, address + " has not finished");
  co_return fail(Errc::unavailable, address + " closed the connection before it had answered");
}

Task<std::optional<Client::Received>> Client::take_answer(Line& line, std::uint64_t id,
                                                          TimePoint until) {
  std::deque<Received>& answers = line.answers[id];
  while (answers.empty() && !line.has_closed && world_.clock.now() < until) {
    co_await wait_for_news(until);
  }
  if (answers.empty()) co_return std::nullopt;
  Received answer = std::move(answers.front());
  answers.pop_front();
  co_return answer;
}

Task<void> Client::wait_for_news(TimePoint until) {
  deadline_.set(until);
  co_await news_.next();
}

Result<std::string> Client::outcome_of(const std::string& address, bool may_fail, Received answer) {
  const std::optional<Envelope>& envelope = answer.envelope;
  if (!envelope) return fail_because(Errc::version, address + ": its answer cannot be understood");
  if (envelope->denied) return fail(Errc::not_permitted, *envelope->denied);
  if (!may_fail || !envelope->error) return std::move(answer.text);
  return fail_because(envelope->code.value_or(Errc::io), *envelope->error);
}

Error Client::no_answer(const std::string& address, const Line& line) const {
  if (options_.no_answer) {
    return options_.no_answer(address,
                              line.is_up || line.has_closed ? net::PeerId::none : line.peer);
  }
  const std::string why = transport_.last_error(line.peer);
  return {Errc::unavailable, why.empty() ? "it does not answer" : why};
}

Client::Line* Client::line_of(net::PeerId peer) {
  for (auto& entry : lines_) {
    if (entry.second.peer == peer) return &entry.second;
  }
  return nullptr;
}

void Client::receive(net::PeerId from, ByteView fragment) {
  Line* const line = line_of(from);
  if (line == nullptr || !append_fragment(line->begun, fragment)) return;
  Received answer{json::decode<Envelope>(line->begun), std::exchange(line->begun, {})};
  const bool has_id = options_.is_daemon && answer.envelope;
  const auto awaited = line->answers.find(has_id ? answer.envelope->id.value_or(0) : 0);
  if (awaited == line->answers.end()) return;
  awaited->second.push_back(std::move(answer));
  news_.notify_all();
}

// A line on which a question is open stays, however long this process was stopped.
void Client::close_idle_lines() {
  for (auto at = lines_.begin(); at != lines_.end();) {
    Line& line = at->second;
    if (!line.answers.empty()) line.used_at = world_.clock.now();
    if (world_.clock.now() < line.used_at + idle_max) {
      idle_.set(line.used_at + idle_max);
      ++at;
    } else {
      const net::PeerId peer = line.peer;
      at = lines_.erase(at);
      transport_.forget(peer);
    }
  }
}

}  // namespace plumeria::admin
