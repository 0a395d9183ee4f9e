#include "node/fuse/cache/kernel_sizes.h"

#include <sys/stat.h>

#include <cerrno>

#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

// SizeBelief takes the thread 0 to mean that no reply is in flight. So a caller that the daemon
// cannot see gets an id from which no request ever comes.
std::uint32_t setter_of(const Request& request) {
  return request.thread != 0 ? request.thread : UINT32_MAX;
}

}  // namespace

KernelSizes::KernelSizes(KernelState& kernel, RequestGates& gates)
    : kernel_(kernel),
      gates_(gates),
      reloader_(kernel, std::bind_front(&KernelSizes::size_replied, this),
                std::bind_front(&KernelSizes::passed_barrier, this)) {}

void KernelSizes::entry_replied(const fs::Attributes& attributes, bool is_new) {
  if (!S_ISREG(attributes.mode)) {
    if (is_new) forget(attributes.inode);  // The number may have been a regular file's.
  } else if (is_new || !sizes_.contains(attributes.inode)) {
    sizes_.put(attributes.inode, SizeBelief(attributes.size));
  } else {
    size_replied(attributes.inode, attributes.size);
  }
}

void KernelSizes::size_replied(fs::InodeNumber inode, std::uint64_t size) {
  SizeBelief* belief = sizes_.find(inode);
  if (belief == nullptr) return;
  if (const auto former = former_ends_.find(inode); former != former_ends_.end()) {
    former->second = {std::min(former->second.least, size),
                      std::max(former->second.most, belief->most())};
  }
  belief->told(size);
}

void KernelSizes::unsettle(fs::InodeNumber inode, std::uint32_t thread) {
  unsettled_[inode] = thread;
  if (thread != 0) unsettled_by_[thread] = inode;
  if (reloader_.is_reloading(inode)) overtaken_.insert(inode);
}

// Even a reply with the size that the kernel has sets it again, over a correction in between.
void KernelSizes::will_be(const Request& request, const fs::Attributes& file) {
  SizeBelief* belief = sizes_.find(file.inode);
  if (belief == nullptr) return;
  unsettle(file.inode, request.thread);
  // The caller has the inode locked.
  if (former_ends_.contains(file.inode)) former_ends_[file.inode] = {file.size};
  if (belief->settled() != file.size) {
    kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::sets_size, file.inode);
  }
  belief->will_be(setter_of(request), file.size);
}

void KernelSizes::write_failed(fs::InodeNumber inode, std::uint32_t thread, std::uint64_t end) {
  unsettle(inode, thread);
  if (may_be_less(inode, end)) size_replied(inode, end);
}

void KernelSizes::will_be_at_least(const Request& request, std::uint64_t end) {
  overshooting_.erase(request.inode);
  unsettle(request.inode, request.thread);
  SizeBelief* belief = sizes_.find(request.inode);
  if (belief == nullptr || !belief->may_be_less_than(end)) return;
  belief->will_be_at_least(setter_of(request), end);
  kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::sets_size, request.inode);
}

// The reload by SETATTR needs the kernel's lock of the inode, which the appender holds until it has
// taken its reply. So the thread sets the true size after the appender has raised it.
Task<void> KernelSizes::will_overshoot(fs::InodeNumber inode, std::uint64_t end) {
  overshooting_.insert(inode);
  overshot_[inode] = end;
  co_await wait_for_reload(inode);
  size_replied(inode, end);
  if (!reloader_.is_kept_out(inode)) (void)co_await reload(inode, ReloadBy::setattr);
}

bool KernelSizes::awaits_appender(fs::InodeNumber inode) const {
  return overshot_.contains(inode) && reloader_.is_kept_out(inode);
}

// Finds out whether the appender has taken its reply, by looking at the kernel's size. The thread
// of will_overshoot() cannot be relied on to show that: the next writer may have got the inode's
// lock ahead of it, and be waiting for a READ.
Task<void> KernelSizes::look_for_overshoot(fs::InodeNumber inode) {
  if (!awaits_appender(inode) || overshooting_.contains(inode)) co_return;
  const Reloader::Outcome seen = co_await reloader_.reload(inode, ReloadBy::peek);
  if (awaits_appender(inode) && !overshooting_.contains(inode) &&
      seen.size >= overshot_.at(inode)) {
    is_settled(inode);
  }
}

bool KernelSizes::may_be_raised(fs::InodeNumber inode) const {
  return overshooting_.contains(inode) || unsettled_.contains(inode);
}

bool KernelSizes::awaits_starved_caller(fs::InodeNumber inode) const {
  const auto file = unsettled_.find(inode);
  if (file == unsettled_.end() || file->second == 0 || !reloader_.is_kept_out(inode)) return false;
  return state_of(file->second).value_or(ThreadState()).activity == ThreadState::Activity::runnable;
}

// A thread can send a READ in the middle of a write(2), for a fault on its buffer. The callers of
// FSYNC and LSEEK have the inode locked.
void KernelSizes::heard_from(const Request& request) {
  if (SizeBelief* belief = sizes_.find(request.inode)) belief->heard_from(request.thread);
  const auto last = unsettled_by_.find(request.thread);
  if (last != unsettled_by_.end() && request.opcode != FUSE_READ) is_settled(last->second);
  if (request.opcode == FUSE_FSYNC || request.opcode == FUSE_LSEEK) is_settled(request.inode);
}

void KernelSizes::is_settled(fs::InodeNumber inode) {
  overshot_.erase(inode);
  if (const auto file = unsettled_.extract(inode)) {
    const auto last = unsettled_by_.find(file.mapped());
    if (last != unsettled_by_.end() && last->second == inode) unsettled_by_.erase(last);
  }
  settle(inode);
}

void KernelSizes::passed_barrier(fs::InodeNumber inode) {
  is_settled(inode);
  no_call_writes(inode);
}

void KernelSizes::settle(fs::InodeNumber inode) {
  if (SizeBelief* belief = sizes_.find(inode)) belief->heard_from(belief->waits_for());
}

// A caller does not sleep between the reply to a SETATTR or LINK and setting the size. A writer may
// block in between, because some kernels first invalidate its pages. It may also be waiting for
// the reply to the next part of its call, so even its other sleep only raises the lower bound.
void KernelSizes::look_at_caller(fs::InodeNumber inode) {
  const SizeBelief* belief = sizes_.find(inode);
  if (belief == nullptr || belief->waits_for() == 0 || belief->waits_for() == UINT32_MAX) return;
  const std::optional<ThreadState> state = state_of(belief->waits_for());
  if (!state || state->activity == ThreadState::Activity::runnable) return;
  if (belief->waits_for_setter()) return is_settled(inode);
  if (state->activity == ThreadState::Activity::idle) settle(inode);
}

const SizeBelief* KernelSizes::belief_about(fs::InodeNumber inode) const {
  const bool is_off = kernel_.connection.has_ended() || planted(Fault::fuse_size_told_once);
  return is_off ? nullptr : sizes_.find(inode);
}

std::uint64_t KernelSizes::least(fs::InodeNumber inode) const {
  const SizeBelief* belief = sizes_.find(inode);
  return belief == nullptr ? 0 : belief->least();
}

bool KernelSizes::may_be_more(fs::InodeNumber inode, std::uint64_t size) const {
  const SizeBelief* belief = belief_about(inode);
  return belief != nullptr && belief->may_be_more_than(size);
}

bool KernelSizes::may_be_less(fs::InodeNumber inode, std::uint64_t size) const {
  const SizeBelief* belief = belief_about(inode);
  return belief != nullptr && belief->may_be_less_than(size);
}

bool KernelSizes::awaits_setter(fs::InodeNumber inode) const {
  const SizeBelief* belief = sizes_.find(inode);
  return belief != nullptr && belief->waits_for_setter();
}

// Tries to find proof for a reply in flight that sets the size. One that can only raise the size is
// not waited for, because extend() achieves the same sooner.
Task<void> KernelSizes::wait_for_setter(fs::InodeNumber inode) {
  look_at_caller(inode);
  if (awaits_setter(inode)) co_await reloader_.pass_barrier(inode);
  // It may have set the size, and be waiting for a READ's page with the inode locked.
  if (awaits_setter(inode)) (void)co_await reload(inode, ReloadBy::peek);
}

// Cutting pages off is dangerous beside a write(2) through a cached handle. If the page into which
// it has copied its bytes is cut, its WRITE carries zeros. A reload by SETATTR is safe, because the
// kernel keeps writers out during it. But a writer that has the inode locked already may be waiting
// for the very request that needs this correction. That is why the last attempt `insists`.
Task<void> KernelSizes::try_to_make_exact(fs::Attributes attributes, bool insists, bool extends) {
  const fs::InodeNumber inode = attributes.inode;
  const auto raise = raising_.emplace(inode, extends ? attributes.size : 0);
  co_await wait_for_raises_beyond(inode, attributes.size);
  co_await wait_for_setter(inode);
  co_await wait_for_reload(inode);
  co_await look_for_overshoot(inode);
  if (may_be_more(inode, attributes.size)) {
    const PageGate* gate = gates_.find(inode);
    if (!may_be_raised(inode) && !awaits_appender(inode) &&
        (!kernel_.handles.has_cached_writer(inode) || insists)) {
      if (gate == nullptr || !gate->writing()) {
        (void)co_await reload(inode, reloader_.best_way_to(inode));
      }
    } else if (!reloader_.is_kept_out(inode)) {
      (void)co_await reload(inode, ReloadBy::setattr);
    }
  }
  if (extends && may_be_less(inode, attributes.size)) co_await extend(inode, attributes.size);
  raising_.erase(raise);
}

Task<void> KernelSizes::make_at_least(fs::InodeNumber inode, std::uint64_t size) {
  const auto raise = raising_.emplace(inode, size);
  co_await wait_for_setter(inode);
  if (may_be_less(inode, size)) co_await extend(inode, size);
  raising_.erase(raise);
}

Task<void> KernelSizes::wait_for_raises_beyond(fs::InodeNumber inode, std::uint64_t size) {
  const auto have_ended = [this, inode, size] {
    const auto larger = raising_.upper_bound({inode, size});
    return larger == raising_.end() || larger->first != inode;
  };
  (void)co_await kernel_.connection.poll(for_ever, have_ended);
}

// Raises the kernel's size by a notification. The kernel raises the size first, and then locks the
// last page, which an unanswered request may hold. So a thread that is asleep has done its job.
Task<void> KernelSizes::extend(fs::InodeNumber inode, std::uint64_t size) {
  Connection& connection = kernel_.connection;
  ++kernel_.invalidations_of(inode);
  const SizeBelief::Growth growth = sizes_.find(inode)->begins_to_grow(size);
  const auto call = connection.threads().start(
      [&device = connection.device(), inode, size] { return device.extend(raw(inode), size); });
  for (const TimePoint began = kernel_.now(); !call->is_done();) {
    co_await connection.pause(began, &call->ended());
    if (!call->is_done() && call->asleep_for(kernel_.now()) > Duration()) break;
  }
  if (call->is_done() && call->error() != 0 && call->error() != ENOENT) {
    kernel_.report_failure(inode, "correct the size", call->error());
  } else if (SizeBelief* belief = sizes_.find(inode)) {
    belief->has_grown(growth);
  }
}

Task<Reloader::Outcome> KernelSizes::reload(fs::InodeNumber inode, ReloadBy by,
                                            Reloader::Substitute substitute) {
  gates_.disturb(inode);
  const Reloader::Outcome outcome = co_await reloader_.reload(inode, by, std::move(substitute));
  const std::optional<std::uint64_t> size = outcome.size;
  gates_.disturb(inode);
  const bool is_overtaken = overtaken_.contains(inode);
  if (!reloader_.is_reloading(inode)) overtaken_.erase(inode);
  if (!size || is_overtaken) co_return outcome;
  // The SETATTR had the inode locked, so everybody who was changing the size before has finished.
  if (by == ReloadBy::setattr) is_settled(inode);
  SizeBelief* belief = sizes_.find(inode);
  // The bounds go on including the size that a setter is about to set.
  if (belief != nullptr && (!may_be_raised(inode) || awaits_setter(inode))) belief->is(*size);
  co_return outcome;
}

Task<void> KernelSizes::wait_for_reload(fs::InodeNumber inode) {
  const auto is_over = [this, inode] { return !reloader_.is_reloading(inode); };
  (void)co_await kernel_.connection.poll(reply_timeout, is_over);
}

// Whether a revoke had better pass a barrier first. Under the next lock a READ might have to wait
// for one, and the barrier for a writer that sleeps on the READ's page. That READ would then fail.
bool KernelSizes::awaits_writer(fs::InodeNumber inode) {
  const PageGate* gate = gates_.find(inode);
  return gate != nullptr && gate->dropping_for_revoke() && gate->may_read() &&
         gate->may_have_pages() && unsettled_.contains(inode);
}

bool KernelSizes::is_still(fs::InodeNumber inode) {
  return !reloader_.is_cutting(inode) && !kernel_.is_in_flight(Effect::sets_size, inode);
}

Task<void> KernelSizes::wait_until_still(fs::InodeNumber inode) {
  (void)co_await kernel_.wait_until_taken(Effect::sets_size, inode);
  look_at_caller(inode);
  if (awaits_writer(inode)) co_await reloader_.pass_barrier(inode);
  Connection& connection = kernel_.connection;
  for (const TimePoint began = kernel_.now(); !connection.has_ended();) {
    co_await connection.drain_waiting();
    const bool is_behind_writer = awaits_writer(inode) && reloader_.awaits_barrier(inode);
    if (!reloader_.is_cutting(inode) && !is_behind_writer) break;
    if (!gates_.is_executing(inode)) gates_.answer(inode, gates_[inode].blocked_reads());
    if (kernel_.now() - began >= reply_timeout) {
      co_return kernel_.report_expired_wait(inode, "a cut of pages, or a writer, to finish");
    }
    co_await connection.pause(began);
  }
}

// A reader that is blocked in the kernel does not count as in flight. So these waits are only for
// threads that can run, and cannot deadlock.
Task<void> KernelSizes::let_readers_run(fs::InodeNumber inode, Range pages) {
  const TimePoint began = kernel_.now();
  const auto have_read = [this, inode, pages, began] {
    return !kernel_.in_flight.any(kernel_.now(), Effect::pads_page, inode, pages,
                                  unseen_caller_timeout, began);
  };
  const Duration timeout = has_late_readers(inode) ? Duration() : stuck_timeout;
  const bool have_run = co_await kernel_.connection.poll(timeout, have_read);
  if (!have_run) late_readers_[inode] = std::max(late_readers_[inode], began);
}

bool KernelSizes::has_late_readers(fs::InodeNumber inode) {
  const auto late = late_readers_.find(inode);
  if (late == late_readers_.end()) return false;
  if (kernel_.in_flight.any(kernel_.now(), Effect::pads_page, inode, Range(), unseen_caller_timeout,
                            late->second)) {
    return true;
  }
  late_readers_.erase(late);
  return false;
}

Task<void> KernelSizes::wait_for_late_readers(fs::InodeNumber inode) {
  const auto have_run = [this, inode] { return !has_late_readers(inode); };
  (void)co_await kernel_.connection.poll(for_ever, have_run);
}

// The parts of a write raise the kernel's size only if all of them succeed. So a file is outdated
// while a write, or the truncation that undoes one, may be under way.
void KernelSizes::is_up_to_date(const Request& request, fs::InodeNumber inode) {
  grown_.erase(inode);
  if (!outdated_.contains(inode)) return;
  const auto changes_size = [&](const auto& entry) {
    const auto& [unique, other] = entry;
    return other.inode == inode && unique != request.unique &&
           (other.opcode == FUSE_WRITE || other.opcode == FUSE_SETATTR);
  };
  const auto writer = unsettled_.find(inode);
  if (writer != unsettled_.end() && writer->second != 0) return;
  if (std::ranges::none_of(kernel_.connection.replies().unanswered(), changes_size)) {
    outdated_.erase(inode);
  }
}

bool KernelSizes::may_take_effect(std::uint64_t request) const {
  const auto undo = possible_undos_.find(request);
  return undo == possible_undos_.end() || !may_be_outdated(undo->second);
}

Task<void> KernelSizes::catch_up(fs::InodeNumber inode, std::uint64_t size) {
  if (may_have_grown(inode) && may_be_less(inode, size)) co_await make_at_least(inode, size);
  grown_.erase(inode);
}

// A reply in flight that sets the size, or a cut, could undo the raise.
bool KernelSizes::may_raise_unlocked(fs::InodeNumber inode) {
  look_at_caller(inode);
  return may_have_grown(inode) && !awaits_setter(inode) && !reloader_.is_cutting(inode);
}

// The kernel has no pages of the file, and takes no other attribute that it could act on.
Task<bool> KernelSizes::cut_unlocked(fs::InodeNumber inode, std::uint64_t size,
                                     std::function<bool()> is_valid) {
  co_await wait_for_raises_beyond(inode, size);
  if (may_be_raised(inode)) co_await reloader_.pass_barrier(inode);
  Reloader::Substitute substitute = [=, this]() -> std::optional<fs::Attributes> {
    std::optional<fs::Attributes> file = kernel_.inodes.certain_attributes(inode);
    if (!file || !is_valid() || !may_have_grown(inode) || may_be_raised(inode) ||
        !gates_.is_quiet(inode) || kernel_.handles.has_cached_writer(inode) ||
        kernel_.is_in_flight(Effect::drops_link, inode)) {
      return std::nullopt;
    }
    file->size = size;
    file->atime = file->mtime = file->ctime = kernel_.connection.executor().wall();
    return file;
  };
  if (!substitute() || reloader_.is_cutting(inode)) co_return false;
  const ReloadBy by = reloader_.best_way_to(inode);
  const Reloader::Outcome outcome = co_await reload(inode, by, std::move(substitute));
  co_return outcome.size == size;
}

std::optional<KernelSizes::FormerEnds> KernelSizes::former_ends(fs::InodeNumber inode) const {
  const auto found = former_ends_.find(inode);
  return found == former_ends_.end() ? std::nullopt : std::optional(found->second);
}

void KernelSizes::doubt_end(fs::InodeNumber inode, bool are_unknown) {
  if (!kernel_.handles.has_writer(inode)) return;
  FormerEnds& former = former_ends_.try_emplace(inode, FormerEnds{least(inode)}).first->second;
  if (are_unknown) former = {0, UINT64_MAX};
}

// A size that the kernel is about to lose is still within the bounds of its SizeBelief.
void KernelSizes::no_call_writes(fs::InodeNumber inode, std::uint64_t coming) {
  const auto found = former_ends_.find(inode);
  const SizeBelief* belief = sizes_.find(inode);
  if (found == former_ends_.end() || belief == nullptr) return;
  found->second = {std::max(belief->least(), coming), belief->most()};
}

// The kernel lets one call write at a time, so the next one begins after this reply.
void KernelSizes::written(fs::InodeNumber inode, std::uint64_t end, std::uint64_t size,
                          bool may_go_on) {
  const auto found = former_ends_.find(inode);
  if (found == former_ends_.end()) return;
  if (size > 0 && !may_be_more(inode, size) && (end == size || !may_be_less(inode, size))) {
    former_ends_.erase(found);
  } else {
    no_call_writes(inode, end);
    if (may_go_on) found->second = {std::min(least(inode), end), std::max(found->second.most, end)};
  }
}

void KernelSizes::revoked(fs::InodeNumber inode) {
  misplaced_append(inode);
  if (sizes_.contains(inode)) grown_.insert(inode);
}

void KernelSizes::misplaced_append(fs::InodeNumber inode) {
  ++revokes_;
  if (sizes_.contains(inode)) outdated_.insert(inode);
  doubt_end(inode);
}

void KernelSizes::forget(fs::InodeNumber inode) {
  sizes_.erase(inode);
  outdated_.erase(inode);
  grown_.erase(inode);
  former_ends_.erase(inode);
  is_settled(inode);
  late_readers_.erase(inode);
}

std::vector<SavedSize> KernelSizes::save() const {
  std::vector<SavedSize> all;
  sizes_.for_each([&all](fs::InodeNumber inode, const SizeBelief& belief) {
    all.push_back({inode, belief.least(), belief.most()});
  });
  return all;
}

void KernelSizes::restore(const SavedSize& saved) {
  SizeBelief belief(saved.least);
  belief.told(saved.most);
  sizes_.put(saved.inode, belief);
  revoked(saved.inode);
  unsettle(saved.inode, /*thread=*/0);
}

}  // namespace plumeria::fuse
