// The sessions of a RemoteDisk: retries, and resending changes to a restarted server, so that each
// call takes effect exactly once (docs/design/disk.md, "Disk sessions").
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/remote_disk_state.h"

namespace plumeria::disk {

using net::Channel;
using wire::Operation;

// The first tick only begins a silence, and each later one sends a probe.
constexpr int ticks_per_silence = 5;

bool RemoteDisk::State::is_kept(const Request& request) {
  return (request.operation == Operation::write && request.durability == Durability::retain) ||
         request.operation == Operation::discard || request.operation == Operation::preallocate;
}

// ---- sessions

void RemoteDisk::State::connection(bool connected) {
  connection_incarnation = seen.get().incarnation;
  silent_ticks = 0;
  if (connected) return ask_for_session();
  phase = Phase::disconnected;
}

void RemoteDisk::State::ask_for_session() {
  if (seen.is_rolled_back()) return end_after_rollback();
  phase = Phase::opening;
  nonce = world.random.next();
  asked = world.clock.now();
  ask_timeout = options.resend_min;
  send_open();
  arm_timer();
}

void RemoteDisk::State::send_open() {
  wire::Open open;
  open.nonce = nonce;
  open.wanted = session;
  open.seen = seen.get();
  transport.send(server, Channel::disk, encode(open));
}

void RemoteDisk::State::opened(const wire::Opened& message) {
  if (phase != Phase::opening) ++answers;
  if (phase != Phase::opening || message.nonce != nonce) return;
  seen.update(message.position);
  connection_incarnation = seen.get().incarnation;
  if (message.session == session) return continue_session();
  if (session.incarnation != 0 && message.session.incarnation != session.incarnation) {
    ++counters.restarts;
    log_info(absl::StrCat("disk server ", address, " was restarted; sending again ",
                          retained.size(), " changes that no flush had covered"));
  }
  ++counters.sessions;
  session = message.session;
  last_number = 0;
  under_way.clear();
  start_replay();
}

// The server answers a repeated request for the session without its disk.
void RemoteDisk::State::send_probe() {
  if (phase != Phase::disconnected && transport.queued(server) == 0) send_open();
}

Task<Status> RemoteDisk::probe() {
  constexpr Duration look_again = 50ms;
  State& state = *state_;
  for (const std::uint64_t before = state.answers; state.answers == before;) {
    if (state.seen.is_rolled_back()) co_return fail(*state.rollback_answer().reply.error);
    state.send_probe();
    co_await sleep_for(state.world, look_again);
  }
  co_return Status();
}

// The server still has the session: it has executed what it received and remembers the replies.
void RemoteDisk::State::continue_session() {
  phase = replays.empty() && replays_to_send.empty() ? Phase::ready : Phase::replaying;
  for (auto& [number, call] : under_way) transmit(*call);
  if (phase == Phase::replaying) return pump_replay();
  become_ready();
}

void RemoteDisk::State::start_replay() {
  phase = Phase::replaying;
  replays.clear();
  replay_bytes = 0;
  const std::vector<std::uint64_t> orders = retained.unknown_to(session.incarnation);
  replays_to_send.assign(orders.begin(), orders.end());
  pump_replay();
}

// Overlapping changes are resent one at a time, to preserve their order.
bool RemoteDisk::State::may_replay(const Retained::Change& change) const {
  if (replays.empty()) return true;
  if (replay_bytes + change.payload.size() > options.window) return false;
  return std::none_of(replays.begin(), replays.end(), [&](const auto& entry) {
    const Call& other = entry.second;
    return overlap(change.request, change.payload.size(), other.request, other.payload.size());
  });
}

void RemoteDisk::State::pump_replay() {
  constexpr std::size_t replays_max = 256;  // under way
  while (!replays_to_send.empty() && replays.size() < replays_max) {
    const std::uint64_t order = replays_to_send.front();
    const Retained::Change* change = retained.find(order);
    if (change != nullptr && !may_replay(*change)) break;
    replays_to_send.pop_front();
    if (change == nullptr) continue;  // forgotten meanwhile
    Call replay;
    replay.order = order;
    replay.request = change->request;
    replay.payload = change->payload;
    replay.began = world.clock.now();
    replay_bytes += replay.payload.size();
    rarely<"remote disk: a change is sent again to a new incarnation">();
    ++counters.replayed;
    send_first_time(replays.emplace(order, std::move(replay)).first->second);
  }
  if (replays.empty() && replays_to_send.empty()) become_ready();
}

void RemoteDisk::State::replay_answered(const Call& call, const Reply& reply) {
  replay_bytes -= call.payload.size();
  if (retained.find(call.order) == nullptr) return;  // forgotten meanwhile
  if (!reply.error) {
    retained.acknowledged(call.order, call.request, call.payload, session.incarnation);
    return;
  }
  rarely<"remote disk: an acknowledged change is refused">();
  retained.erase(call.order);
  log_error(absl::StrCat("disk server ", address, " lost an acknowledged change at ",
                         to_string(call.request.address),
                         " and refuses to take it again: ", reply.error->message()));
  losses.emplace(call.request.lease, *reply.error);
}

void RemoteDisk::State::become_ready() {
  phase = Phase::ready;
  for (auto next = calls.begin(); next != calls.end();) {
    Call& call = (next++)->second;  // A call that is withheld is erased.
    if (call.request.session != session) send_or_withhold(call);
  }
  ready_again.notify_all();
}

RemoteDisk::State::Answer RemoteDisk::State::rollback_answer() const {
  Answer answer;
  answer.reply.error =
      fail_because(Errc::io, absl::StrCat(address, ": ", lock::rolled_back_text)).error();
  return answer;
}

RemoteDisk::State::Answer RemoteDisk::State::revocation_answer() const {
  Answer answer;
  answer.reply.error =
      fail_because(Errc::io, address + ": this machine's certificate has been revoked").error();
  return answer;
}

// Nothing is sent any more, and all calls fail.
void RemoteDisk::State::end_after_rollback() {
  phase = Phase::disconnected;
  under_way.clear();
  replays.clear();
  replays_to_send.clear();
  for (auto& [order, call] : std::exchange(calls, {})) call.promise->set(rollback_answer());
  call_ended.notify_all();
  ready_again.notify_all();
}

// ---- messages

void RemoteDisk::State::receive(ByteView message, Bytes payload) {
  silent_ticks = 0;
  const auto type = wire::type_of(message);
  if (type == wire::MessageType::rolled_back && message.size() == 1) seen.set_rolled_back();
  if (seen.is_rolled_back()) return end_after_rollback();
  if (type == wire::MessageType::reply) {
    ByteView rest;
    auto reply = wire::decode_reply(message, &rest);
    payload.insert(payload.begin(), rest.begin(), rest.end());
    if (reply) return answered(*std::move(reply), std::move(payload));
  } else if (type == wire::MessageType::opened) {
    const auto decoded = wire::decode_opened(message);
    if (decoded) return opened(*decoded);
  } else if (type == wire::MessageType::no_session) {
    const auto decoded = wire::decode_no_session(message);
    const bool is_ours = decoded && decoded->session == session;
    if (is_ours && (phase == Phase::ready || phase == Phase::replaying)) {
      rarely<"remote disk: the server does not know the session">();
      ask_for_session();
    }
    if (decoded) return;
  }
  transport.disconnect(server, "disk: cannot read the server's answer");
}

void RemoteDisk::State::answered(Reply reply, Bytes payload) {
  if (reply.session != session) return;  // It belongs to an earlier session.
  const auto found = under_way.find(reply.number);
  if (found == under_way.end()) return;  // A duplicate.
  seen.update(reply.position);
  ++answers;
  last_reply = world.clock.now();
  answered_up_to = std::max(answered_up_to, found->second->sent);
  const std::uint64_t order = found->second->order;
  const bool is_replay = !found->second->promise.has_value();
  under_way.erase(found);
  if (is_replay) {
    const auto replay = replays.extract(order);
    replay_answered(replay.mapped(), reply);
    if (phase == Phase::replaying) pump_replay();
    return;
  }
  auto node = calls.extract(order);
  Call& call = node.mapped();
  if (!reply.error && is_kept(call.request)) {
    retained.acknowledged(order, std::move(call.request), std::move(call.payload),
                          session.incarnation);
  } else if (!reply.error && (call.request.operation == Operation::flush ||
                              call.request.operation == Operation::write_and_flush ||
                              call.request.operation == Operation::write_batch ||
                              call.request.operation == Operation::write_in_order)) {
    retained.covered(call.covers, session.incarnation, call.request.flushed);
    retained_shrunk.notify_all();
  }
  Answer answer;
  answer.reply = std::move(reply);
  answer.payload = std::move(payload);
  answer.incarnation = session.incarnation;
  call.promise->set(std::move(answer));
  call_ended.notify_all();
}

// Sends a call for the first time in this session, or fails and erases an ordered batch that must
// not be sent. A restarted server may have refused a resent change, and the chunks of the batch
// could then make lost data part of a file.
void RemoteDisk::State::send_or_withhold(Call& call) {
  const bool is_withheld = call.request.operation == Operation::write_in_order && !losses.empty();
  if (!is_withheld) return send_first_time(call);
  rarely<"remote disk: an ordered batch is withheld">();
  const std::uint64_t order = call.order;
  Answer answer;
  answer.reply.error = Error{Errc::not_supported, "an ordered batch"};
  call.promise->set(std::move(answer));
  calls.erase(order);
  call_ended.notify_all();
}

// Numbers a call and sends it for the first time in this session.
void RemoteDisk::State::send_first_time(Call& call) {
  call.request.session = session;
  call.request.number = ++last_number;
  call.timeout = options.resend_min;
  if (call.sessions++ > 0) ++counters.resent;
  // The replay is over, so this session's server has every change acknowledged so far.
  call.covers = retained.last_acknowledgement();
  under_way.emplace(call.request.number, &call);
  transmit(call);
}

void RemoteDisk::State::transmit(Call& call) {
  call.sent = world.clock.now();
  call.request.answered_below = under_way.begin()->first;
  transport.send(server, Channel::disk, encode(call.request), call.payload);
}

void RemoteDisk::State::arm_timer() {
  if (timer_armed) return;
  timer_armed = true;
  const Duration pause = std::min(options.resend_min / 2, options.silence_max / ticks_per_silence);
  timer = world.executor.at(world.clock.now() + pause, [this] { tick(); });
}

void RemoteDisk::set_silence_max(Duration limit) { state_->options.silence_max = limit; }

// After a partition TCP may wait longer than a lease before it sends again, and behind a proxy or a
// firewall that has forgotten the connection it may never notice. Ticks are counted instead of
// time, so that the server is not blamed for a pause of this process.
void RemoteDisk::State::watch_silence() {
  constexpr int doublings_max = 10;
  if (phase == Phase::disconnected || ++silent_ticks == 1) return;
  if (options.is_transferring && options.is_transferring(world.clock.now())) silent_ticks = 1;
  if (silent_ticks <= ticks_per_silence << std::min(replacements, doublings_max)) {
    return send_probe();
  }
  rarely<"remote disk: a silent connection is replaced">();
  silent_ticks = 0;
  ++replacements;
  transport.disconnect(server, "disk: the server does not answer");
}

void RemoteDisk::State::tick() {
  timer_armed = false;
  // The clerk may have learned of the rollback first.
  if (seen.is_rolled_back()) return end_after_rollback();
  // If the clerk has reached a later incarnation, this connection leads to a server that is gone.
  // After that server's machine has lost power, TCP may take longer than a lease to notice.
  if (phase != Phase::disconnected && seen.get().incarnation > connection_incarnation) {
    connection_incarnation = seen.get().incarnation;
    transport.disconnect(server, "disk: the server has been restarted");
  }
  const TimePoint now = world.clock.now();
  fail_expired_calls();
  if (phase == Phase::opening && now - asked >= ask_timeout) {
    const Duration timeout = std::min(2 * ask_timeout, options.resend_max);
    ask_for_session();
    ask_timeout = timeout;
  }
  // A request that is still queued in the local transport has not been lost. But probes may be
  // in step with this timer, and must not put a retry off for ever.
  const bool connected = phase == Phase::ready || phase == Phase::replaying;
  if (connected && transport.queued(server) <= encode(wire::Open()).size()) {
    for (auto& [number, call] : under_way) {
      // While earlier requests are being answered, this reply may merely be queued behind theirs.
      const bool is_overtaken = answered_up_to - call->sent >= call->timeout;
      if (!is_overtaken && now - std::max(call->sent, last_reply) < call->timeout) continue;
      call->timeout = std::min(2 * call->timeout, options.resend_max);
      ++counters.resent;
      transmit(*call);
    }
  }
  if (calls.empty() && replays.empty() && phase != Phase::opening) {
    silent_ticks = replacements = 0;
    return;
  }
  watch_silence();
  arm_timer();
}

void RemoteDisk::State::fail_expired_calls() {
  const bool is_revoked = transport.is_revoked_at(server);
  if (options.timeout == Duration::zero() && !is_revoked) return;
  const TimePoint now = world.clock.now();
  for (auto it = calls.begin(); it != calls.end();) {
    if (!is_revoked && now - it->second.began < options.timeout) {
      ++it;
      continue;
    }
    const auto node = calls.extract(it++);
    const Call& call = node.mapped();
    if (call.request.session == session) under_way.erase(call.request.number);
    Answer answer;
    answer.reply.error = Error{Errc::unavailable, address + " does not answer"};
    call.promise->set(is_revoked ? revocation_answer() : std::move(answer));
    call_ended.notify_all();
  }
}

}  // namespace plumeria::disk
