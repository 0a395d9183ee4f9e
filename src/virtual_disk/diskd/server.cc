#include "virtual_disk/diskd/server.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/log/log.h"
#include "runtime/base/memory_charge.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "virtual_disk/disk/scrub_register.h"
#include "virtual_disk/disk/wire.h"
#include "virtual_disk/disk/write_and_flush.h"
#include "virtual_disk/diskd/operation_rights.h"
#include "virtual_disk/diskd/session.h"

namespace plumeria::diskd {

using disk::wire::Operation;
using disk::wire::Reply;
using disk::wire::Request;
using disk::wire::SessionId;
using net::Channel;
using net::PeerId;

namespace {

struct Answer {
  Reply reply;
  SharedBytes payload;
};

// How each kind of result goes into a reply; see the table in disk::wire::Reply.
Answer answer_of(Error error) { return {{.error = std::move(error)}}; }
Answer answer_of(Bytes data) { return {.payload = share_and_recycle(std::move(data))}; }
Answer answer_of(std::uint64_t number) { return {{.first = number}}; }
Answer answer_of(disk::SnapshotId id) { return answer_of(raw(id)); }
Answer answer_of(std::optional<disk::Extent> extent) {
  return extent ? Answer{{.first = extent->offset, .second = extent->length}} : Answer();
}
Answer answer_of(disk::Usage usage) {
  return {{.first = usage.total, .second = usage.available},
          SharedBytes(disk::wire::encode_usage(usage))};
}
Answer answer_of(disk::Register found) {
  return {{.first = found.version}, SharedBytes(std::move(found.value))};
}
Answer answer_of(const std::vector<disk::Segment>& list) {
  return answer_of(disk::wire::encode_segments(list));
}
Answer answer_of(const std::vector<disk::SegmentRange>& list) {
  return answer_of(disk::wire::encode_ranges(list));
}
Answer answer_of(const std::vector<disk::Snapshot>& list) {
  return answer_of(disk::wire::encode_snapshots(list));
}
Answer answer_of(const Status& status) { return status ? Answer() : answer_of(status.error()); }
template <class T>
Answer answer_of(Result<T> result) {
  return result ? answer_of(*std::move(result)) : answer_of(std::move(result).error());
}

template <class T>
Task<Answer> answer_to(Task<Result<T>> call) {
  Result<T> result = co_await call;
  co_return answer_of(std::move(result));
}

Task<Answer> refusal(Errc code, std::string what) {
  return Task<Answer>::ready(answer_of(Error{code, std::move(what)}));
}

bool are_filled_by(const std::vector<disk::SegmentRange>& places, std::uint64_t bytes) {
  for (const disk::SegmentRange& place : places) {
    if (place.length() > bytes) return false;
    bytes -= place.length();
  }
  return bytes == 0;
}

// Checks the preconditions of VirtualDisk, which a client must not be able to violate.
bool makes_sense(const Request& request, std::size_t payload) {
  switch (request.operation) {
    case Operation::read:
    case Operation::read_snapshot:
    case Operation::read_stored:
      return request.length > 0 && request.length <= disk::transfer_max && payload == 0;
    case Operation::write:
    case Operation::write_and_flush:
      return payload > 0 && payload <= disk::transfer_max;
    case Operation::write_batch:
    case Operation::write_in_order:
      return payload <= disk::transfer_max && are_filled_by(request.places, payload);
    case Operation::list_changes:
      return request.length > 0 && request.length <= disk::changes_listed_max && payload == 0;
    case Operation::write_register:
      return payload <= disk::register_size_max;
    default:
      return payload == 0;
  }
}

std::uint64_t memory_needed(const Request& request, std::size_t payload) {
  return 1024 + payload + (reads_bytes(request.operation) ? request.length : 0);
}

// Whether a server that shares only snapshots allows this request. Besides reading snapshots, a
// client may ask for the disk's usage and for the result of the last scrub, as the dashboard does.
bool looks_at_snapshots(const Request& request) {
  const Operation operation = request.operation;
  if (operation == Operation::read_register) return request.name == disk::scrub_register;
  if (operation == Operation::read_stored) return request.snapshot != disk::SnapshotId::none;
  return operation == Operation::usage || operation == Operation::list_snapshots ||
         (operation >= Operation::read_snapshot && operation <= Operation::list_changes);
}
static_assert(Operation::read_snapshot_register > Operation::read_snapshot);

bool is_audited(Operation operation) {
  return operation == Operation::create_snapshot || operation == Operation::delete_snapshot;
}

}  // namespace

struct DiskServer::State {
  struct Client {
    Client(PeerId p, const Identity& opener, std::uint64_t n, TimePoint now,
           const DiskServerOptions& options, MemoryCharge::Totals& memory)
        : peer(p),
          owner(opener.principal),
          is_read_only(opener.role == PeerRole::read_only),
          nonce(n),
          last_used(now),
          session(options.requests_max, options.answers_max, options.bytes_max),
          charge(memory, opener.machine) {}
    bool is_open_to(const Identity& who) const { return who.may_act_for(owner, is_read_only); }
    PeerId peer;  // who sent the last message of this session
    Principal owner;
    bool is_read_only;
    bool connected = true;
    std::uint64_t nonce;
    TimePoint last_used;
    Session session;
    MemoryCharge charge;
  };

  State(World w, net::Transport& t, disk::VirtualDisk& d, std::uint64_t i, DiskServerOptions o)
      : world(w), transport(t), disk(d), incarnation(i), options(o) {}

  void receive(PeerId from, ByteView message, Bytes payload);
  void open(PeerId from, const disk::wire::Open& message);
  void request(PeerId from, Request message, Bytes payload);
  void refuse(PeerId from, const Request& request);
  void disconnected(PeerId peer);
  Task<void> execute(PeerId from, Request request, SharedBytes payload);
  Task<Answer> perform_and_audit(Identity sender, Request request);
  Task<std::string> name_of(disk::SnapshotId id);
  Task<Answer> perform(const Request& request, SharedBytes payload);
  Task<Status> write_and_flush(const Request& request, SharedBytes payload);
  Task<Result<std::uint64_t>> write_batch(const Request& request, SharedBytes payload);
  Task<Status> write_in_order(const Request& request, SharedBytes payload);
  Task<Status> write_places(const Request& request, const SharedBytes& payload, std::size_t first,
                            std::size_t end, disk::Durability durability);
  Task<Status> flush(const Request& request) {
    return request.flushed.empty() ? disk.flush() : disk.flush_segments(request.flushed);
  }
  void send_answer(PeerId to, Bytes head, SharedBytes payload);
  void drop_idle();
  bool evict_sessions(const Identity& opener);
  bool evict_oldest(std::optional<MachineKey> machine);
  bool make_room(const Client& client, std::uint64_t bytes);
  lock::StorePosition position() const {
    return options.history == nullptr ? lock::StorePosition() : options.history->position();
  }
  void garbage(PeerId from, std::string_view what) {
    transport.disconnect(from, std::string("disk: ").append(what));
  }

  const World world;
  net::Transport& transport;
  disk::VirtualDisk& disk;
  const std::uint64_t incarnation;
  const DiskServerOptions options;
  MemoryCharge::Totals memory;
  std::map<std::uint64_t, Client> clients;  // by session number
  bool stopping = false;
  std::uint64_t executing = 0;
  Event ended{world.executor};
  TimerId idle_timer{};
  DiskServerStatus counters;
  LimitedLog refusals;
  TaskScope scope;
};

DiskServer::DiskServer(World world, net::Transport& transport, disk::VirtualDisk& disk,
                       std::uint64_t incarnation, DiskServerOptions options)
    : state_(std::make_unique<State>(world, transport, disk, incarnation, options)) {
  State* state = state_.get();
  transport.on_split_message(Channel::disk, [state](PeerId from, ByteView head, Bytes payload) {
    state->receive(from, head, std::move(payload));
  });
  transport.on_connection(Channel::disk, [state](PeerId peer, bool connected) {
    if (!connected) state->disconnected(peer);
  });
  state->drop_idle();
}

DiskServer::~DiskServer() {
  state_->transport.on_message(Channel::disk, {});
  state_->transport.on_connection(Channel::disk, {});
  state_->world.executor.cancel(state_->idle_timer);
}

Task<void> DiskServer::stop() {
  state_->stopping = true;
  while (state_->executing > 0) co_await state_->ended.next();
}

DiskServerStatus DiskServer::status() const {
  DiskServerStatus status = state_->counters;
  status.sessions = state_->clients.size();
  status.executing = state_->executing;
  return status;
}

void DiskServer::State::receive(PeerId from, ByteView message, Bytes payload) {
  if (stopping) return;
  const auto type = disk::wire::type_of(message);
  if (type == disk::wire::MessageType::open) {
    const auto decoded = disk::wire::decode_open(message);
    if (!decoded || !payload.empty()) return garbage(from, "cannot read the request for a session");
    if (transport.identity(from).may(Right::read)) return open(from, *decoded);
    // A client that may not read gets a dummy session, so that it sends a request and learns why
    // it is refused.
    const disk::wire::Opened opened{.nonce = decoded->nonce, .session = {incarnation, 1}};
    return send_answer(from, encode(opened), {});
  }
  if (type != disk::wire::MessageType::request) return garbage(from, "not a request");
  ByteView rest;
  auto decoded = disk::wire::decode_request(message, &rest);
  payload.insert(payload.begin(), rest.begin(), rest.end());
  if (!decoded || !makes_sense(*decoded, payload.size())) {
    return garbage(from, "cannot read a request");
  }
  const Right needed = right_for(*decoded).right;
  if (!transport.identity(from).may(needed)) return refuse(from, *decoded);
  request(from, *std::move(decoded), std::move(payload));
}

// The request never reaches a session, so a retry is refused again.
void DiskServer::State::refuse(PeerId from, const Request& request) {
  const Identity& sender = transport.identity(from);
  const Reply reply{request.session, request.number, sender.refusal(right_for(request).what)};
  refusals.line(world.clock.now(), Severity::warning,
                absl::StrCat("refused to ", sender.description, ": ", reply.error->what));
  send_answer(from, encode(reply), {});
}

void DiskServer::State::open(PeerId from, const disk::wire::Open& message) {
  if (options.history != nullptr && !options.history->contains(message.seen)) {
    refusals.line(world.clock.now(), Severity::warning,
                  "a mount has used a later state of this store than this copy has; it is refused");
    return send_answer(from, encode(disk::wire::RolledBack{}), {});
  }
  const Identity& sender = transport.identity(from);
  auto found = clients.end();
  bool resumed = false;
  if (message.wanted.incarnation == incarnation) {
    found = clients.find(message.wanted.number);
    if (found != clients.end() && !found->second.is_open_to(sender)) found = clients.end();
    resumed = found != clients.end();
  }
  for (auto it = clients.begin(); !resumed && it != clients.end(); ++it) {
    const bool came_twice = it->second.nonce == message.nonce;
    if (came_twice && it->second.is_open_to(sender)) found = it;
  }
  if (found == clients.end()) {
    if (!evict_sessions(sender)) return garbage(from, "more sessions than allowed");
    // The number is random, so that no client can name it by accident.
    std::uint64_t number = 0;
    while (number == 0 || clients.contains(number)) number = world.random.next();
    const TimePoint now = world.clock.now();
    found = clients.try_emplace(number, from, sender, message.nonce, now, options, memory).first;
  }
  Client& client = found->second;
  client.peer = from;
  client.connected = true;
  client.last_used = world.clock.now();
  const disk::wire::Opened opened{message.nonce, {incarnation, found->first}, resumed, position()};
  send_answer(from, encode(opened), {});
}

void DiskServer::State::request(PeerId from, Request message, Bytes payload) {
  const auto found = clients.find(message.session.number);
  if (message.session.incarnation != incarnation || found == clients.end() ||
      !found->second.is_open_to(transport.identity(from))) {
    const disk::wire::NoSession no_session{message.session, incarnation};
    return send_answer(from, encode(no_session), {});
  }
  Client& client = found->second;
  client.peer = from;
  client.connected = true;
  client.last_used = world.clock.now();
  ++counters.requests;
  const Session::Arrival arrival = client.session.arrive(message.number, message.answered_below,
                                                         memory_needed(message, payload.size()));
  const bool is_new = arrival == Session::Arrival::execute;
  const bool has_room = !is_new || make_room(client, client.session.memory());
  if (!has_room) client.session.forget(message.number);
  client.charge.set(client.session.memory());
  if (!has_room) return garbage(from, "its machine has too many requests under way");
  switch (arrival) {
    case Session::Arrival::execute:
      ++executing;
      scope.spawn(execute(from, std::move(message), share_and_recycle(std::move(payload))));
      return;
    case Session::Arrival::repeat:
      ++counters.repeated;
      return send_answer(client.peer, client.session.answer(message.number), {});
    case Session::Arrival::ignore:
      ++counters.repeated;
      return;
    case Session::Arrival::too_many:
      return garbage(from, "more requests under way than allowed");
  }
}

Task<void> DiskServer::State::execute(PeerId from, Request request, SharedBytes payload) {
  const std::uint64_t session = request.session.number, number = request.number;
  const Operation operation = request.operation;
  Task<Answer> performing = is_audited(operation)
                                ? perform_and_audit(transport.identity(from), std::move(request))
                                : perform(request, std::move(payload));
  Answer answer = co_await performing;
  answer.reply.session = SessionId{incarnation, session};
  answer.reply.number = number;
  answer.reply.position = position();
  // A session is not dropped while it has requests in flight.
  Client& client = clients.at(session);
  Bytes head = encode(answer.reply);
  // Replies with data are not kept, because repeating a read is harmless.
  if (reads_bytes(operation) || !answer.payload.empty()) {
    client.session.forget(number);
  } else {
    client.session.answered(number, head);
  }
  client.charge.set(client.session.memory());
  send_answer(client.peer, std::move(head), std::move(answer.payload));
  if (--executing == 0) ended.notify_all();
}

void DiskServer::State::send_answer(PeerId to, Bytes head, SharedBytes payload) {
  constexpr std::size_t refusals_queued_max = 64u << 10;  // bytes
  const std::size_t queued = transport.queued(to);
  if (queued > options.queued_max ||
      (queued > refusals_queued_max && !transport.identity(to).may(Right::read))) {
    return garbage(to, "does not read its answers");
  }
  transport.send(to, Channel::disk, std::move(head), std::move(payload));
}

Task<Answer> DiskServer::State::perform_and_audit(Identity sender, Request request) {
  std::string act = "snapshot create " + request.name;
  if (request.operation == Operation::delete_snapshot) {
    const std::string name = co_await name_of(request.snapshot);
    act = "snapshot delete " + name;
  }
  Task<Answer> performing = perform(request, SharedBytes());
  Answer answer = co_await performing;
  Status outcome;
  if (answer.reply.error) outcome = fail(*answer.reply.error);
  audit(sender, act, outcome);
  co_return answer;
}

Task<std::string> DiskServer::State::name_of(disk::SnapshotId id) {
  const Result<std::vector<disk::Snapshot>> all = co_await disk.list_snapshots();
  if (all) {
    const auto found = std::ranges::find(*all, id, &disk::Snapshot::id);
    if (found != all->end()) co_return found->name;
  }
  co_return absl::StrCat("#", raw(id));
}

// Requires: `request` outlives the task.
Task<Answer> DiskServer::State::perform(const Request& request, SharedBytes payload) {
  if (options.snapshots_only && !looks_at_snapshots(request)) {
    return refusal(Errc::not_permitted, "only snapshots are shared here");
  }
  const disk::Address at = request.address;
  const std::uint64_t length = request.length;
  const std::uint64_t listed_max = std::min(length, disk::wire::segments_listed_max);
  const auto lease = request.lease;
  switch (request.operation) {
    case Operation::read:
      counters.bytes_read += length;
      return answer_to(disk.read(at, length));
    case Operation::read_stored:
      counters.bytes_read += length;
      return answer_to(disk.read_stored(request.snapshot, at, length));
    case Operation::write:
      counters.bytes_written += payload.size();
      return answer_to(disk.write(at, std::move(payload), lease, request.durability));
    case Operation::write_and_flush:
      counters.bytes_written += payload.size();
      return answer_to(write_and_flush(request, std::move(payload)));
    case Operation::write_batch:
      counters.bytes_written += payload.size();
      return answer_to(write_batch(request, std::move(payload)));
    case Operation::write_in_order:
      counters.bytes_written += payload.size();
      return answer_to(write_in_order(request, std::move(payload)));
    case Operation::flush:
      return answer_to(flush(request));
    case Operation::discard:
      return answer_to(disk.discard(at, length, lease));
    case Operation::preallocate:
      return answer_to(disk.preallocate(at, length, lease));
    case Operation::next_extent:
      return answer_to(disk.next_extent(at.segment, at.offset));
    case Operation::allocated:
      return answer_to(disk.allocated(at.segment));
    case Operation::list_segments:
      return answer_to(disk.list_segments(at.segment, listed_max));
    case Operation::usage:
      return answer_to(disk.usage());
    case Operation::read_register:
      return answer_to(disk.read_register(request.name));
    case Operation::write_register:
      return answer_to(disk.write_register(request.name, length, to_bytes(payload.view()), lease));
    case Operation::create_snapshot:
      return answer_to(disk.create_snapshot(request.name, static_cast<WallTime>(length), lease));
    case Operation::delete_snapshot:
      return answer_to(disk.delete_snapshot(request.snapshot, lease));
    case Operation::list_snapshots:
      return answer_to(disk.list_snapshots());
    case Operation::read_snapshot:
      counters.bytes_read += length;
      return answer_to(disk.read_snapshot(request.snapshot, at, length));
    case Operation::next_snapshot_extent:
      return answer_to(disk.next_snapshot_extent(request.snapshot, at.segment, at.offset));
    case Operation::list_snapshot_segments:
      return answer_to(disk.list_snapshot_segments(request.snapshot, at.segment, listed_max));
    case Operation::list_changes:
      return answer_to(disk.list_changes(request.snapshot, request.newer, at, length));
    case Operation::read_snapshot_register:
      return answer_to(disk.read_snapshot_register(request.snapshot, request.name));
    case Operation::admit:
    case Operation::fence:
      if (!options.allow_lease_control) return refusal(Errc::not_permitted, "this server's leases");
      return answer_to(request.operation == Operation::admit ? disk.admit(lease)
                                                             : disk.fence(lease));
  }
  return refusal(Errc::invalid, {});
}

Task<Status> DiskServer::State::write_and_flush(const Request& request, SharedBytes payload) {
  CO_TRY_STATUS(co_await disk.write(request.address, std::move(payload), request.lease,
                                    disk::Durability::retain));
  co_return co_await flush(request);
}

Task<Result<std::uint64_t>> DiskServer::State::write_batch(const Request& request,
                                                           SharedBytes payload) {
  CO_TRY_STATUS(
      co_await write_places(request, payload, 0, request.places.size(), disk::Durability::retain));
  CO_TRY_STATUS(co_await flush(request));
  if (request.length == 0) co_return 0;
  co_return co_await disk.allocated(request.address.segment);
}

// Each step is an ordinary call of the disk under the client's lease. So a fence or a power cut
// ends the batch only where it could end the same steps if the client sent them one by one.
Task<Status> DiskServer::State::write_in_order(const Request& request, SharedBytes payload) {
  const std::size_t end = request.places.size();
  const std::size_t chunks = request.data_count, blocks = end - request.block_count;
  const bool flushes_first = request.flushes_first && !planted(Fault::ordered_record_before_data);
  CO_TRY_STATUS(co_await write_places(request, payload, 0, chunks, disk::Durability::retain));
  if (flushes_first) CO_TRY_STATUS(co_await flush(request));
  CO_TRY_STATUS(co_await write_places(request, payload, chunks, blocks, disk::Durability::retain));
  if (planted(Fault::ordered_blocks_before_flush)) {
    CO_TRY_STATUS(co_await write_places(request, payload, blocks, end, disk::Durability::logged));
  }
  if (!flushes_first) CO_TRY_STATUS(co_await flush(request));
  if (request.flushes_first) {
    std::vector<disk::Segment> only_log(1, request.address.segment);
    CO_TRY_STATUS(co_await disk.flush_segments(std::move(only_log)));
  }
  co_return co_await write_places(request, payload, blocks, end, disk::Durability::logged);
}

// Writes the parts of the payload that belong to the places from index `first` up to `end`.
Task<Status> DiskServer::State::write_places(const Request& request, const SharedBytes& payload,
                                             std::size_t first, std::size_t end,
                                             disk::Durability durability) {
  std::vector<disk::Write> writes;
  std::size_t taken = 0;
  for (std::size_t i = 0; i < end; ++i) {
    const disk::SegmentRange& place = request.places[i];
    if (i >= first) writes.push_back({place.start(), payload.slice(taken, place.length())});
    taken += place.length();
  }
  return disk::write_all(world.executor, disk, std::move(writes), request.lease, durability);
}

void DiskServer::State::disconnected(PeerId peer) {
  for (auto& [number, client] : clients) {
    if (client.peer == peer) client.connected = false;
  }
}

void DiskServer::State::drop_idle() {
  const TimePoint now = world.clock.now();
  std::erase_if(clients, [&](const auto& entry) {
    const Client& client = entry.second;
    return !client.connected && client.session.under_way() == 0 &&
           now - client.last_used > options.session_idle_max;
  });
  idle_timer = world.executor.at(now + options.session_idle_max / 4, [this] { drop_idle(); });
}

// Makes way for a new session of `opener`. Returns false if it has used up its quota, and all its
// sessions are busy.
bool DiskServer::State::evict_sessions(const Identity& opener) {
  const auto owned = static_cast<std::size_t>(std::ranges::count_if(
      clients, [&](const auto& entry) { return entry.second.charge.machine() == opener.machine; }));
  // Only its own number counts against a machine, because any idle session gives way below.
  if (!opener.may_take_place(owned, owned, options.sessions_max) && !evict_oldest(opener.machine)) {
    return false;
  }
  while (clients.size() >= options.sessions_max && evict_oldest(std::nullopt)) {
  }
  return true;
}

// Returns whether the client's memory may grow to `bytes`. Replies that a larger idle session of
// its machine has never acknowledged do not keep it from that.
bool DiskServer::State::make_room(const Client& client, std::uint64_t bytes) {
  if (client.charge.allows(bytes)) return true;
  std::erase_if(clients, [&](const auto& entry) {
    const Client& other = entry.second;
    return other.charge.machine() == client.charge.machine() && other.session.under_way() == 0 &&
           other.charge.bytes() > client.charge.bytes() && !client.charge.allows(bytes);
  });
  return client.charge.allows(bytes);
}

bool DiskServer::State::evict_oldest(std::optional<MachineKey> machine) {
  auto oldest = clients.end();
  for (auto it = clients.begin(); it != clients.end(); ++it) {
    if (it->second.session.under_way() > 0) continue;
    if (machine && it->second.charge.machine() != *machine) continue;
    if (oldest == clients.end() || it->second.last_used < oldest->second.last_used) oldest = it;
  }
  if (oldest == clients.end()) return false;
  clients.erase(oldest);
  return true;
}

}  // namespace plumeria::diskd
