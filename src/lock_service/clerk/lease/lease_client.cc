#include "lock_service/clerk/lease/lease_client.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::clerk {

namespace {

constexpr Duration join_again_after = 250ms;
constexpr Duration leave_again_after = 100ms;
constexpr Duration wanted_for = 3s;  // longer than the pause between repetitions of a revoke
constexpr std::size_t revokes_noted_max = 100'000;

// A snapshot waits for every writer, even one that has released its locks or is still starting.
bool may_hold_snapshot_up(const ClerkCore& core, std::optional<LockName> presence) {
  const auto is_of_snapshot = [](const stats::PendingLock& one) {
    return one.name.lock_class == lock::LockClass::snapshot;
  };
  return (presence && core.held(*presence) == Mode::none) ||
         std::ranges::any_of(core.pending_locks(), is_of_snapshot);
}

WallTime origin_of(WallTime wall, TimePoint now) {
  return WallTime{raw(wall) - now.time_since_epoch().count()};
}

}  // namespace

LeaseClient::LeaseClient(World world, const ClerkOptions& options, LockServers& servers,
                         Locks& locks, Ranges& ranges, FileLockCalls& file_locks, Callback rearm)
    : world_(world),
      options_(options),
      servers_(servers),
      locks_(locks),
      ranges_(ranges),
      file_locks_(file_locks),
      rearm_(std::move(rearm)),
      changed_(world.executor) {}

// ---- Joining ----

Task<Result<JoinResult>> LeaseClient::join(Duration timeout) {
  CHECK(!joining_ && !is_joined_);
  if (instance_ == 0) instance_ = world_.random.next() | 1;
  if (const std::uint64_t daemon = options_.daemon_id; daemon != 0) {
    instance_ = daemon << lock::daemon_id_shift | static_cast<std::uint32_t>(instance_);
  }
  joining_ = true;
  is_denied_ = false;
  send_join();
  rearm_();
  std::weak_ptr<bool> guard = alive_;
  const TimerId until = world_.executor.at(now() + timeout, [this, guard] {
    if (guard.expired()) return;
    joining_ = false;
    changed_.notify_all();
  });
  while (joining_) co_await changed_.next();
  world_.executor.cancel(until);
  if (is_joined_) co_return join_result_;
  if (is_denied_)
    co_return fail_because(Errc::not_permitted, "the lock service refuses: " + join_error_);
  std::string why = join_error_;
  if (why.empty()) why = servers_.coordinator_error();
  if (why.empty()) why = "it does not answer";
  co_return fail(Errc::unavailable, absl::StrCat("lock service: ", why));
}

void LeaseClient::send_join() {
  lock::Join join;
  join.instance = instance_;
  join.sent = now();
  join.label = options_.label;
  join.has_log = options_.has_log && !options_.is_read_only;
  servers_.send(join);
  again_at_ = now() + join_again_after;
}

void LeaseClient::joined(const lock::Header& header, const lock::Joined& answer) {
  if (!is_joined_ && joining_) {
    is_joined_ = true;
    joining_ = false;
    join_result_.lease = answer.lease;
    join_result_.slot = answer.slot;
    join_result_.time_origin = origin_of(world_.clock.wall(), now());
    join_result_.is_read_only = answer.is_read_only || options_.is_read_only;
    servers_.follow(answer.lease, header.epoch, answer.layout);
    // The members wait for this report, and so does a coordinator that restarted during the join.
    servers_.report({}, {});
    changed_.notify_all();
  }
  if (header.lease != join_result_.lease || header.epoch != servers_.epoch()) return;
  renewed(answer.sent, answer.terms, answer.wall);
}

// ---- The lease ----

bool LeaseClient::receive(const lock::Header& header, const lock::Item& item) {
  if (const auto* answer = std::get_if<lock::Joined>(&item)) {
    if (answer->instance == instance_) joined(header, *answer);
    return true;
  }
  if (const auto* refused = std::get_if<lock::JoinRefused>(&item)) {
    if (refused->instance == instance_ && !is_joined_) join_error_ = refused->why;
    return true;
  }
  if (const auto* denial = std::get_if<lock::Denied>(&item)) {
    if (header.lease == join_result_.lease) denied(denial->why);
    return true;
  }
  if (const auto* store = std::get_if<lock::StoreRelease>(&item)) {
    store_release_ = std::max(store_release_, store->release);
    return true;
  }
  const bool ours = has(header.lease) && header.epoch >= servers_.epoch();
  if (const auto* change = std::get_if<lock::Rejoin>(&item)) {
    if (ours && header.epoch > servers_.epoch()) rejoin(header.epoch, change->layout);
    return true;
  }
  if (std::get_if<lock::Withheld>(&item) != nullptr) {
    if (ours) keeper_.withheld(now());
    return true;
  }
  if (std::get_if<lock::Left>(&item) != nullptr) {
    if (ours && leaving_) left_ = true;
    changed_.notify_all();
    return true;
  }
  if (const auto* over = std::get_if<lock::Lost>(&item)) {
    // If an earlier leave succeeded and only its answer was lost, this is a clean end.
    if (ours && leaving_) left_ = true;
    if (ours && !leaving_) lose(over->why);
    changed_.notify_all();
    return true;
  }
  return false;
}

void LeaseClient::renewed(TimePoint sent, const lock::LeaseTerms& terms, WallTime wall) {
  const bool first = join_result_.lease_duration == Duration::zero();
  join_result_.lease_duration = terms.duration;
  if (sent <= now()) learn_time(sent, wall);
  owes_time_ = false;
  const bool was_usable = keeper_.usable(now());
  const bool resumed = keeper_.renewed(now(), sent, terms);
  ranges_.renewed();
  changed_.notify_all();
  // This can happen without a suspension: the first answer may have been too old to use, with this
  // one just behind it.
  const bool becomes_usable = !was_usable && keeper_.usable(now());
  if (!first && !resumed && !becomes_usable) return;
  if (resumed) log_info(absl::StrCat("clerk: lease ", raw(join_result_.lease), " goes on"));
  locks_.set_usable(keeper_.usable(now()));
}

// The server read its clock between our sending and the answer, which bounds the origin on both
// sides. One within these bounds stays as it is; it starts as that of our own wall clock, which is
// right on the server's machine. So the length of a round trip never puts stamps in the future.
void LeaseClient::learn_time(TimePoint sent, WallTime wall) {
  const WallTime least = origin_of(wall, now());
  const WallTime most = std::max(least, origin_of(wall, sent));
  join_result_.time_origin = std::clamp(join_result_.time_origin, least, most);
}

void LeaseClient::rejoin(lock::Epoch epoch, const lock::Layout& layout) {
  // Queued items go to the servers of the old layout. Whatever those ignore is retried.
  servers_.flush();
  servers_.follow(join_result_.lease, epoch, layout);
  log_info(absl::StrCat("clerk: lease ", raw(join_result_.lease), " joins epoch ", raw(epoch),
                        " of ", servers_.count(), " lock servers"));
  owes_time_ = join_result_.slot != lock::no_slot;
  send_renewal();
  // A new coordinator knows no delegations, and learns their locks from the report.
  if (!planted(Fault::delegation_outlives_epoch)) file_locks_.return_delegations();
  if (leaving_) return;
  std::vector<lock::Hold> holds = locks_.rejoin();
  ranges_.programs().list(holds);
  ranges_.files().list(holds);
  servers_.report(holds, file_locks_.held(), locks_.deltas().report());
}

void LeaseClient::connected() {
  if (joining_) send_join();
  if (is_joined_) send_renewal();
}

void LeaseClient::look_at_lease() {
  if (!is_joined_ || is_over()) return;
  const LeaseKeeper::Due due = keeper_.tick(now());
  if (due.reconnect) servers_.reconnect_coordinator("renewals of the lease are not answered");
  if (due.renew) send_renewal();
  if (!due.suspend) return;
  log_warning(absl::StrCat("clerk: lease ", raw(join_result_.lease),
                           " could not be renewed: suspended until the ",
                           stall_ ? "store" : "lock service", " answers"));
  locks_.suspend(keeper_.deadline());
}

void LeaseClient::send_renewal() {
  if (owes_time_) {
    servers_.send(lock::StoreTime{join_result_.store_time(now())});
  }
  const Duration silence = options_.store_silence ? options_.store_silence() : Duration();
  if (silence > join_result_.lease_duration / 10) {
    if (!stall_) stall_ = Stall();
    servers_.send(
        lock::Stalled{silence, now() < stall_->repeated_at + wanted_for ||
                                   may_hold_snapshot_up(locks_.core(), options_.presence)});
  } else {
    stall_.reset();
  }
  servers_.send(lock::Renew{now()});
  if (join_result_.slot != lock::no_slot && locks_.is_late_only_by_waiting()) {
    servers_.send(lock::Waiting{});
  }
  if (!options_.progress) return;
  const std::uint64_t progress = options_.progress();
  if (std::exchange(progress_, progress) != progress) servers_.send(lock::Working{});
}

void LeaseClient::note_wanted(LockName name, lock::Sequence sequence) {
  if (!stall_) return;
  if (stall_->revoked.size() >= revokes_noted_max) stall_->revoked.clear();
  if (!stall_->revoked.emplace(name, sequence).second) stall_->repeated_at = now();
}

void LeaseClient::repeat() {
  if (now() < again_at_) return;
  again_at_ = TimePoint::max();
  if (joining_) {
    send_join();
  } else if (leaving_) {
    send_leave();
  }
}

// ---- The end of the lease ----

Error LeaseClient::why_over() const {
  if (left_) return Error{Errc::shut_down, "the clerk has left the lock service"};
  return Error{Errc::lost, lost_reason_};
}

void LeaseClient::lose(std::string_view reason) {
  if (locks_.core().is_lost()) return;
  lost_reason_ = absl::StrCat("lease ", raw(join_result_.lease), ": ", std::string(reason));
  log_error(absl::StrCat("clerk: ", lost_reason_, "; its locks are gone"));
  again_at_ = TimePoint::max();
  servers_.stop();
  file_locks_.lose(why_over());
  ranges_.end(why_over());
  locks_.lose(why_over(), reason);
  changed_.notify_all();
}

void LeaseClient::rolled_back() {
  if (is_over()) return;
  if (is_joined_) return lose(lock::rolled_back_text);
  join_error_ = lock::rolled_back_text;
  joining_ = false;
  changed_.notify_all();
}

void LeaseClient::denied(const std::string& why) {
  if (is_over()) return;
  if (is_joined_) return lose(why);
  join_error_ = why;
  is_denied_ = true;
  joining_ = false;
  changed_.notify_all();
}

Task<Status> LeaseClient::wait_until_it_lasts() {
  while (!is_over() && !keeper_.lasts(now())) co_await changed_.next();
  co_return is_over() ? fail(why_over()) : Status();
}

// A member learns from it only that it need not reserve the allocation groups.
void LeaseClient::send_leave() {
  servers_.send_to_all(lock::Leave{});
  again_at_ = now() + leave_again_after;
}

Task<Status> LeaseClient::leave() {
  if (locks_.core().is_lost()) co_return fail(why_over());
  if (!is_joined_ || left_) co_return Status{};
  leaving_ = true;
  servers_.drop_reports();
  send_leave();
  rearm_();
  // A server that cannot be reached finds out when the lease expires.
  std::weak_ptr<bool> guard = alive_;
  bool expired = false;
  bool* over = &expired;
  const TimerId until =
      world_.executor.at(now() + join_result_.lease_duration, [this, guard, over] {
        if (guard.expired()) return;
        *over = true;
        changed_.notify_all();
      });
  while (!is_over() && !expired) co_await changed_.next();
  world_.executor.cancel(until);
  const bool told = left_;
  left_ = true;
  servers_.stop();
  ranges_.end(why_over());
  locks_.end(why_over());
  if (told) co_return Status{};
  co_return fail(Errc::unavailable, "lock service: it does not answer; the lease will run out");
}

}  // namespace plumeria::clerk
