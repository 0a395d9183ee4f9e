#include "virtual_disk/disk/remote_disk.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "virtual_disk/disk/remote_disk_state.h"

namespace plumeria::disk {

using net::Channel;
using net::PeerId;
using wire::Operation;
using wire::Request;

namespace {

// The least that a request is charged, in bytes, so that the window also bounds their number.
constexpr std::uint64_t cost_min = 8192;

template <class T>
Result<T> error_of(const auto& answer) {
  return fail(*answer.reply.error);
}

// Enters the places of the writes into the request, and returns its payload.
SharedBytes pack_writes(const std::vector<Write>& writes, Request& request) {
  Writer payload;
  for (const auto& [to, data] : writes) {
    request.places.push_back({to.segment, to.offset, to.offset + data.size()});
    payload.put_raw(data.view());
  }
  return SharedBytes(payload.take());
}

}  // namespace

RemoteDisk::RemoteDisk(World world, net::Transport& transport, std::string address, Options options)
    : state_(std::make_unique<State>(world, transport, std::move(address), options)) {
  State* state = state_.get();
  transport.on_split_message(Channel::disk, [state](PeerId from, ByteView head, Bytes payload) {
    if (from == state->server) state->receive(head, std::move(payload));
  });
  transport.on_connection(Channel::disk, [state](PeerId peer, bool connected) {
    if (peer == state->server) state->connection(connected);
  });
  state->server = transport.connect(state->address);
}

RemoteDisk::~RemoteDisk() {
  state_->transport.on_message(Channel::disk, {});
  state_->transport.on_connection(Channel::disk, {});
  if (state_->timer_armed) state_->world.executor.cancel(state_->timer);
}

RemoteDisk::Counters RemoteDisk::counters() const {
  Counters counters = state_->counters;
  counters.retained_bytes = state_->retained.bytes();
  counters.window_bytes =
      std::max(state_->options.window, std::size_t{2} * transfer_max) - state_->window.available();
  counters.unanswered = state_->calls.size();
  counters.incarnation = state_->session.incarnation;
  counters.connected = state_->phase == State::Phase::ready;
  return counters;
}

void RemoteDisk::forget(LeaseNumber lease) {
  state_->retained.erase_all_of(lease);
  state_->losses.erase(lease);
  state_->retained_shrunk.notify_all();
}

net::PeerId RemoteDisk::server() const { return state_->server; }

lock::SeenPosition& RemoteDisk::seen_position() { return state_->seen; }

Task<void> RemoteDisk::stop() {
  while (state_->flushing_in_background || !state_->calls.empty()) {
    co_await state_->call_ended.next();
  }
}

Task<Status> RemoteDisk::wait_until_connected(Duration timeout) {
  State& state = *state_;
  const TimePoint deadline = state.world.clock.now() + timeout;
  const TimerId timer =
      state.world.executor.at(deadline, [&state] { state.ready_again.notify_all(); });
  while (state.phase != State::Phase::ready && !state.seen.is_rolled_back() &&
         state.world.clock.now() < deadline) {
    co_await state.ready_again.next();
  }
  state.world.executor.cancel(timer);
  if (state.phase == State::Phase::ready) co_return Status();
  if (state.seen.is_rolled_back()) co_return fail(*state.rollback_answer().reply.error);
  std::string why = state.transport.last_error(state.server);
  if (why.empty()) why = "no answer";
  co_return fail(Errc::unavailable, absl::StrCat(state.address, ": ", why));
}

// ---- calls

Task<RemoteDisk::State::Answer> RemoteDisk::State::call(Request request, SharedBytes payload) {
  const std::uint64_t reads = wire::reads_bytes(request.operation) ? request.length : 0;
  const std::uint64_t cost = cost_min + payload.size() + reads;
  co_await window.acquire(cost);
  if (seen.is_rolled_back()) {
    window.release(cost);
    co_return rollback_answer();
  }
  if (transport.is_revoked_at(server)) {
    window.release(cost);
    co_return revocation_answer();
  }
  Promise<Answer> promise(world.executor);
  Future<Answer> future = promise.future();
  Call fresh;
  fresh.order = ++last_order;
  fresh.request = std::move(request);
  fresh.payload = std::move(payload);
  fresh.promise = promise;
  fresh.began = world.clock.now();
  Call& call = calls.emplace(fresh.order, std::move(fresh)).first->second;
  ++counters.requests;
  if (phase == Phase::ready) send_or_withhold(call);
  arm_timer();
  Answer answer = co_await future;
  window.release(cost);
  co_return answer;
}

Task<Status> RemoteDisk::State::change(Request request, SharedBytes payload) {
  for (bool has_waited = false; retained.bytes() >= options.retained_max && is_kept(request);
       has_waited = true) {
    if (has_waited && background_flush_error) {  // An error from before the wait may be days old.
      const Error error = *std::exchange(background_flush_error, std::nullopt);
      co_return fail(error);
    }
    if (!flushing_in_background) scope.spawn(flush_in_background());
    co_await retained_shrunk.next();
  }
  const Answer answer = co_await call(std::move(request), std::move(payload));
  if (retained.bytes() >= options.retained_soft && !flushing_in_background) {
    scope.spawn(flush_in_background());
  }
  if (answer.reply.error) co_return fail(*answer.reply.error);
  co_return Status();
}

Task<void> RemoteDisk::State::flush_in_background() {
  flushing_in_background = true;
  background_flush_error.reset();
  std::vector<Segment> all;
  const Status flushed = co_await flush(std::move(all));
  flushing_in_background = false;
  if (!flushed) background_flush_error = flushed.error();
  retained_shrunk.notify_all();
  call_ended.notify_all();
}

Task<Status> RemoteDisk::State::flush(std::vector<Segment> segments) {
  Request request;
  request.operation = Operation::flush;
  request.flushed = std::move(segments);
  CO_TRY_STATUS(co_await make_durable(std::move(request), SharedBytes()));
  co_return Status();
}

Task<Result<std::uint64_t>> RemoteDisk::State::make_durable(Request flushing, SharedBytes payload) {
  const Answer answer = co_await call(std::move(flushing), std::move(payload));
  if (answer.reply.error) co_return fail(*answer.reply.error);
  if (!losses.empty()) co_return fail(losses.begin()->second);
  co_return answer.reply.first;
}

// A restarted server does not know whether it has already applied the update. In that case the
// client reads the register to find out.
Task<Result<std::uint64_t>> RemoteDisk::State::update_register(Request request, SharedBytes value) {
  const std::uint64_t expected = request.length;
  const std::uint64_t sessions_before = counters.sessions;
  Request look;
  look.operation = Operation::read_register;
  look.name = request.name;
  const Answer answer = co_await call(std::move(request), value);
  if (!answer.reply.error) co_return answer.reply.first;
  if (answer.reply.error->code == Errc::mismatch && counters.sessions != sessions_before) {
    const Answer current = co_await call(std::move(look));
    if (!current.reply.error && current.reply.first == expected + 1 &&
        std::ranges::equal(current.payload, value.view())) {
      co_return current.reply.first;
    }
  }
  co_return fail(*answer.reply.error);
}

// ---- answers

Task<Result<Bytes>> RemoteDisk::State::read(Request request) {
  const std::uint64_t most = request.length;
  const std::uint64_t least = request.operation == Operation::read_stored ? 0 : most;
  Answer answer = co_await call(std::move(request));
  if (answer.reply.error) co_return error_of<Bytes>(answer);
  if (answer.payload.size() < least || answer.payload.size() > most) co_return fail(unreadable());
  co_return std::move(answer.payload);
}

Task<Result<std::optional<Extent>>> RemoteDisk::State::next_extent(Request request) {
  const std::uint64_t from = request.address.offset;
  const Answer answer = co_await call(std::move(request));
  if (answer.reply.error) co_return error_of<std::optional<Extent>>(answer);
  std::optional<Extent> extent;
  if (answer.reply.second > 0) extent = Extent{answer.reply.first, answer.reply.second};
  // Callers go on from the extent's end, which must lie ahead and within the segment.
  if (extent &&
      (extent->offset > segment_limit || extent->length > segment_limit + 1 - extent->offset ||
       extent->offset + extent->length <= from))
    co_return fail(unreadable());
  co_return extent;
}

Task<Result<std::vector<Segment>>> RemoteDisk::State::list_segments(Request request) {
  const Answer answer = co_await call(std::move(request));
  if (answer.reply.error) co_return error_of<std::vector<Segment>>(answer);
  auto segments = wire::decode_segments(answer.payload);
  if (!segments) co_return fail(unreadable());
  co_return *std::move(segments);
}

Task<Result<Register>> RemoteDisk::State::read_register(Request request) {
  Answer answer = co_await call(std::move(request));
  if (answer.reply.error) co_return error_of<Register>(answer);
  Register content{answer.reply.first, std::move(answer.payload)};
  co_return content;
}

Task<Result<std::vector<Snapshot>>> RemoteDisk::State::list_snapshots() {
  Request request;
  request.operation = Operation::list_snapshots;
  const Answer answer = co_await call(std::move(request));
  if (answer.reply.error) co_return error_of<std::vector<Snapshot>>(answer);
  auto snapshots = wire::decode_snapshots(answer.payload);
  if (!snapshots) co_return fail(unreadable());
  co_return *std::move(snapshots);
}

// A restarted server does not know whether it has already created the snapshot. In that case the
// client lists the snapshots to find out.
Task<Result<SnapshotId>> RemoteDisk::State::create_snapshot(Request request) {
  const std::string name = request.name;
  const WallTime created{static_cast<std::int64_t>(request.length)};
  const std::uint64_t sessions_before = counters.sessions;
  const Answer answer = co_await call(std::move(request));
  if (!answer.reply.error) co_return SnapshotId{answer.reply.first};
  if (answer.reply.error->code == Errc::exist && counters.sessions != sessions_before) {
    CO_TRY(const std::vector<Snapshot> all, co_await list_snapshots());
    for (const Snapshot& snapshot : all) {
      if (snapshot.name == name && snapshot.created == created) co_return snapshot.id;
    }
  }
  co_return error_of<SnapshotId>(answer);
}

Task<Status> RemoteDisk::State::delete_snapshot(Request request) {
  const std::uint64_t sessions_before = counters.sessions;
  const Answer answer = co_await call(std::move(request));
  if (!answer.reply.error) co_return Status();
  // If the session has changed, this very request may have deleted it before the server restarted.
  const bool is_gone = answer.reply.error->code == Errc::stale;
  if (is_gone && counters.sessions != sessions_before) co_return Status();
  co_return fail(*answer.reply.error);
}

// ---- VirtualDisk

Task<Result<Bytes>> RemoteDisk::read(Address from, std::uint64_t length) {
  CHECK(length > 0 && length <= transfer_max);
  Request request;
  request.operation = Operation::read;
  request.address = from;
  request.length = length;
  return state_->read(std::move(request));
}

Task<Result<Bytes>> RemoteDisk::read_stored(SnapshotId id, Address from, std::uint64_t length) {
  CHECK(length > 0 && length <= transfer_max);
  Request request;
  request.operation = Operation::read_stored;
  request.snapshot = id;
  request.address = from;
  request.length = length;
  return state_->read(std::move(request));
}

Task<Status> RemoteDisk::write(Address to, SharedBytes data, LeaseNumber lease,
                               Durability durability) {
  CHECK(!data.empty() && data.size() <= transfer_max);
  Request request;
  request.operation = Operation::write;
  request.address = to;
  request.lease = lease;
  // Only flush_retained() distinguishes `in_log` from `retain`, so the server need not know.
  request.durability = durability == Durability::in_log ? Durability::retain : durability;
  return state_->change(std::move(request), std::move(data));
}

Task<Status> RemoteDisk::discard(Address from, std::uint64_t length, LeaseNumber lease) {
  Request request;
  request.operation = Operation::discard;
  request.address = from;
  request.length = length;
  request.lease = lease;
  return state_->change(std::move(request), SharedBytes());
}

Task<Status> RemoteDisk::preallocate(Address from, std::uint64_t length, LeaseNumber lease) {
  Request request;
  request.operation = Operation::preallocate;
  request.address = from;
  request.length = length;
  request.lease = lease;
  return state_->change(std::move(request), SharedBytes());
}

Task<Status> RemoteDisk::flush() { return state_->flush({}); }
Task<Status> RemoteDisk::flush_segments(std::vector<Segment> segments) {
  CHECK(!segments.empty() && segments.size() <= flushed_singly_max);
  return state_->flush(std::move(segments));
}

Task<Result<std::uint64_t>> RemoteDisk::write_batch(Batch batch, LeaseNumber lease) {
  CHECK(fits_in_batch(batch.writes) && batch.flushed.size() <= flushed_singly_max);
  Request request;
  request.lease = lease;
  request.flushed = std::move(batch.flushed);
  if (batch.writes.size() == 1 && !batch.measured) {
    request.operation = Operation::write_and_flush;
    request.address = batch.writes.front().to;
    return state_->make_durable(std::move(request), std::move(batch.writes.front().data));
  }
  request.operation = Operation::write_batch;
  request.address.segment = batch.measured.value_or(Segment{});
  request.length = batch.measured ? 1 : 0;
  SharedBytes payload = pack_writes(batch.writes, request);
  return state_->make_durable(std::move(request), std::move(payload));
}

bool RemoteDisk::orders_writes() const { return state_->transport.is_connected(state_->server); }

Task<Status> RemoteDisk::write_in_order(OrderedBatch batch, LeaseNumber lease) {
  const std::vector<Write> writes = batch.writes();
  CHECK(fits_in_batch(writes) && batch.flushed.size() <= flushed_singly_max);
  Request request;
  request.operation = Operation::write_in_order;
  request.address.segment = batch.log;
  request.lease = lease;
  request.flushed = std::move(batch.flushed);
  request.data_count = static_cast<std::uint8_t>(batch.data.size());
  request.block_count = static_cast<std::uint8_t>(batch.blocks.size());
  request.flushes_first = batch.order == DataOrder::flushed_first;
  SharedBytes payload = pack_writes(writes, request);
  CO_TRY_STATUS(co_await state_->make_durable(std::move(request), std::move(payload)));
  co_return Status();
}

Task<Result<std::optional<Extent>>> RemoteDisk::next_extent(Segment segment, std::uint64_t from) {
  Request request;
  request.operation = Operation::next_extent;
  request.address = Address{segment, from};
  return state_->next_extent(std::move(request));
}

Task<Result<std::uint64_t>> RemoteDisk::allocated(Segment segment) {
  Request request;
  request.operation = Operation::allocated;
  request.address.segment = segment;
  const auto answer = co_await state_->call(std::move(request));
  if (answer.reply.error) co_return error_of<std::uint64_t>(answer);
  co_return answer.reply.first;
}

Task<Result<std::vector<Segment>>> RemoteDisk::list_segments(Segment first, std::size_t limit) {
  Request request;
  request.operation = Operation::list_segments;
  request.address.segment = first;
  request.length = limit;
  return state_->list_segments(std::move(request));
}

Task<Result<Usage>> RemoteDisk::usage() {
  Request request;
  request.operation = Operation::usage;
  request.length = 1;  // For programs of 1.3, which otherwise leave out the host's inodes.
  const auto answer = co_await state_->call(std::move(request));
  if (answer.reply.error) co_return error_of<Usage>(answer);
  const std::optional<Usage> usage = wire::decode_usage(answer.reply, answer.payload);
  if (!usage) co_return fail(state_->unreadable());
  co_return *usage;
}

Task<Result<Register>> RemoteDisk::read_register(std::string_view name) {
  CHECK(name.size() <= wire::register_name_max);
  Request request;
  request.operation = Operation::read_register;
  request.name = std::string(name);
  return state_->read_register(std::move(request));
}

Task<Result<std::uint64_t>> RemoteDisk::write_register(std::string_view name,
                                                       std::uint64_t expected, Bytes value,
                                                       LeaseNumber lease) {
  CHECK(name.size() <= wire::register_name_max && value.size() <= register_size_max);
  Request request;
  request.operation = Operation::write_register;
  request.length = expected;
  request.lease = lease;
  request.name = std::string(name);
  return state_->update_register(std::move(request), SharedBytes(std::move(value)));
}

Task<Result<SnapshotId>> RemoteDisk::create_snapshot(std::string name, WallTime created,
                                                     LeaseNumber lease) {
  Request request;
  request.operation = Operation::create_snapshot;
  request.name = std::move(name);
  request.length = static_cast<std::uint64_t>(created);
  request.lease = lease;
  CHECK(request.name.size() <= wire::register_name_max);
  return state_->create_snapshot(std::move(request));
}

Task<Status> RemoteDisk::delete_snapshot(SnapshotId id, LeaseNumber lease) {
  Request request;
  request.operation = Operation::delete_snapshot;
  request.snapshot = id;
  request.lease = lease;
  return state_->delete_snapshot(std::move(request));
}

Task<Result<std::vector<Snapshot>>> RemoteDisk::list_snapshots() {
  return state_->list_snapshots();
}

Task<Result<Bytes>> RemoteDisk::read_snapshot(SnapshotId id, Address from, std::uint64_t length) {
  CHECK(length > 0 && length <= transfer_max);
  Request request;
  request.operation = Operation::read_snapshot;
  request.snapshot = id;
  request.address = from;
  request.length = length;
  return state_->read(std::move(request));
}

Task<Result<std::optional<Extent>>> RemoteDisk::next_snapshot_extent(SnapshotId id, Segment segment,
                                                                     std::uint64_t from) {
  Request request;
  request.operation = Operation::next_snapshot_extent;
  request.snapshot = id;
  request.address = Address{segment, from};
  return state_->next_extent(std::move(request));
}

Task<Result<std::vector<Segment>>> RemoteDisk::list_snapshot_segments(SnapshotId id, Segment first,
                                                                      std::size_t limit) {
  Request request;
  request.operation = Operation::list_snapshot_segments;
  request.snapshot = id;
  request.address.segment = first;
  request.length = limit;
  return state_->list_segments(std::move(request));
}

Task<Result<Register>> RemoteDisk::read_snapshot_register(SnapshotId id, std::string name) {
  CHECK(name.size() <= wire::register_name_max);
  Request request;
  request.operation = Operation::read_snapshot_register;
  request.snapshot = id;
  request.name = std::move(name);
  return state_->read_register(std::move(request));
}

Task<Result<std::vector<SegmentRange>>> RemoteDisk::list_changes(SnapshotId older, SnapshotId newer,
                                                                 Address from, std::size_t limit) {
  CHECK(limit > 0 && limit <= changes_listed_max);
  Request request;
  request.operation = Operation::list_changes;
  request.snapshot = older;
  request.newer = newer;
  request.address = from;
  request.length = limit;
  const auto answer = co_await state_->call(std::move(request));
  if (answer.reply.error) co_return error_of<std::vector<SegmentRange>>(answer);
  auto ranges = wire::decode_ranges(answer.payload);
  if (!ranges) co_return fail(state_->unreadable());
  co_return *std::move(ranges);
}

Task<Status> RemoteDisk::admit(LeaseNumber lease) {
  Request request;
  request.operation = Operation::admit;
  request.lease = lease;
  return state_->change(std::move(request), SharedBytes());
}

Task<Status> RemoteDisk::fence(LeaseNumber lease) {
  Request request;
  request.operation = Operation::fence;
  request.lease = lease;
  return state_->change(std::move(request), SharedBytes());
}

}  // namespace plumeria::disk
