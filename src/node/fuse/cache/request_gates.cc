#include "node/fuse/cache/request_gates.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/timeouts.h"

namespace plumeria::fuse {

std::optional<RequestGates::PackedGate> RequestGates::PackedGate::of(fs::InodeNumber inode,
                                                                     const PageGate& gate) {
  const std::optional<PageGate::Memory> memory = gate.memory();
  return memory ? std::optional(PackedGate{inode, *memory}) : std::nullopt;
}

bool RequestGates::is_quiet(fs::InodeNumber inode) const {
  return !contains(inode) ||
         gates_.look_at(inode, [](const PageGate& gate) { return gate.quiet(); });
}

// A file whose OPEN is still waiting for retained pages to be discarded counts as open already. It
// is included all the same, because no process has its handle yet.
std::vector<fs::InodeNumber> RequestGates::closed_files_with_pages() const {
  std::vector<fs::InodeNumber> all;
  gates_.for_each([&](fs::InodeNumber inode, const PageGate& gate) {
    if (gate.may_have_cached() &&
        (!kernel_.handles.is_open(inode) || kernel_.retained.may_be_stale(inode)))
      all.push_back(inode);
  });
  return all;
}

void RequestGates::disturb(fs::InodeNumber inode) {
  if (kernel_.inodes.contains(inode) || contains(inode)) gates_[inode].disturb();
}

bool RequestGates::may_cut_pages(fs::InodeNumber inode) {
  if (!kernel_.handles.may_be_mapped(inode)) return true;
  const PageGate* gate = find(inode);
  return gate != nullptr && gate->may_read();
}

void RequestGates::erase_if_idle(fs::InodeNumber inode) {
  const PageGate* gate = find(inode);
  if (gate != nullptr && gate->idle()) gates_.erase(inode);
}

std::vector<Range> RequestGates::around_parked_reads(fs::InodeNumber inode,
                                                     std::vector<Range> ranges) const {
  const auto reads = parked_.find(inode);
  if (reads == parked_.end()) return ranges;
  const Replies& replies = kernel_.connection.replies();
  for (const auto& [unique, read] : reads->second) {
    // If the READ has had an early reply, its pages are unlocked, and another READ may have filled
    // them. They must then be invalidated like any others.
    if (replies.is_killed(unique) || !replies.unanswered().contains(unique)) continue;
    for (const Range range : std::exchange(ranges, {})) {
      const Range before{range.begin, std::min(range.end, read.pages.begin)};
      const Range behind{std::max(range.begin, read.pages.end), range.end};
      if (!before.empty()) ranges.push_back(before);
      if (!behind.empty()) ranges.push_back(behind);
    }
  }
  return ranges;
}

bool RequestGates::has_parked_read_since(fs::InodeNumber inode, TimePoint then) const {
  const auto reads = parked_.find(inode);
  const auto is_new = [then](const auto& read) { return read.second.since > then; };
  return reads != parked_.end() && std::ranges::any_of(reads->second, is_new);
}

void RequestGates::killed(fs::InodeNumber inode, std::uint64_t unique) {
  PageGate* gate = find(inode);
  if (gate != nullptr && gate->killed(unique)) resume({unique}, fs::Access::normal);
}

void RequestGates::forget(fs::InodeNumber inode) {
  if (is_quiet(inode)) gates_.erase(inode);
}

void RequestGates::resume(const std::vector<std::uint64_t>& uniques, fs::Access access) {
  for (const std::uint64_t unique : uniques) {
    const auto kept = kept_.extract(unique);
    CHECK(!kept.empty() || kernel_.connection.has_ended());
    if (kept) kept.mapped().set(access);
  }
}

void RequestGates::release(fs::InodeNumber inode) {
  resume(gates_[inode].release(), fs::Access::normal);
  erase_if_idle(inode);
}

void RequestGates::answer(fs::InodeNumber inode, const std::vector<std::uint64_t>& uniques) {
  if (uniques.empty() || kernel_.connection.has_ended()) return;
  UnderRevoke& counts = under_revoke_[inode];
  counts.executing += uniques.size();
  counts.unreplied += uniques.size();
  resume(uniques, fs::Access::under_revoke);
}

bool RequestGates::is_executing(fs::InodeNumber inode) const {
  const auto found = under_revoke_.find(inode);
  return found != under_revoke_.end() && found->second.executing > 0;
}

// Kept requests may have to be answered here too: a WRITE invalidates its pages before its reply,
// and a kept READ may have one of them locked.
Task<void> RequestGates::wait_for_replies(fs::InodeNumber inode) {
  const auto is_done = [this, inode] { return !under_revoke_.contains(inode); };
  const TimePoint began = kernel_.now();
  for (bool is_reported = false; !is_done();) {
    const Duration grace = std::max(5 * poll_interval, (kernel_.now() - began) / 16);
    const bool has_ended =
        co_await kernel_.connection.poll(std::min(grace, reader_timeout), is_done, &replied_);
    if (has_ended) break;
    co_await kernel_.connection.drain_waiting();
    if (!is_executing(inode)) answer(inode, gates_[inode].blocked());
    if (kernel_.now() - began > cache_timeout_max && !std::exchange(is_reported, true)) {
      kernel_.report_slow(inode, absl::StrCat("replies (", gates_[inode].description(), ")"));
    }
  }
}

void RequestGates::stop() {
  under_revoke_.clear();
  replied_.notify_all();
  for (auto& [unique, promise] : std::exchange(kept_, {})) promise.set(fs::Access::normal);
}

std::optional<Future<fs::Access>> Turn::arrive() {
  unpark();
  const PageGate::Verdict verdict = gates_.kernel_.connection.has_ended()
                                        ? PageGate::Verdict::run
                                        : gates_[inode_].arrives(request_);
  if (verdict == PageGate::Verdict::keep) {
    const Promise<fs::Access> promise(gates_.kernel_.connection.executor());
    gates_.kept_.emplace(request_.unique, promise);
    return promise.future();
  }
  access_ = verdict == PageGate::Verdict::run ? fs::Access::normal : fs::Access::under_revoke;
  if (is_under_revoke()) ++gates_.under_revoke_[inode_].unreplied;
  count_executing(1);
  return {};
}

void Turn::count_executing(int step) {
  if (!is_under_revoke() || gates_.kernel_.connection.has_ended()) return;
  gates_.under_revoke_.at(inode_).executing += step;
}

// For a call that has failed because a revoke has begun. If the gate is not held yet, the request
// pauses, so that it does not spin until then. If the gate is held, the request must return to it
// at once. Otherwise it could be absent at each release, and miss every grant of the lock.
Task<void> Turn::withdraw() {
  const bool is_kept_next = !is_under_revoke() && gates_[inode_].keeps_back();
  leave(/*is_replying=*/false);
  if (!is_kept_next) co_await gates_.kernel_.connection.pause(gates_.kernel_.now());
}

void Turn::leave(bool is_replying) {
  const bool was_under_revoke = is_under_revoke();
  if (!std::exchange(access_, {}) || gates_.kernel_.connection.has_ended()) return;
  if (is_replying) {
    PageGate& gate = gates_[inode_];
    gate.replying(request_);
    if (gate.may_have_cached()) gates_.kernel_.handles.has_pages(inode_);
    gates_.erase_if_idle(inode_);
  } else {
    gates_[inode_].withdrawn(request_);
  }
  if (!was_under_revoke) return;
  const auto counts = gates_.under_revoke_.find(inode_);
  CHECK(counts != gates_.under_revoke_.end() && counts->second.unreplied > 0);
  if (--counts->second.unreplied == 0) gates_.under_revoke_.erase(counts);
  gates_.replied_.notify_all();
}

// A killed request no longer holds its inode, so the kernel may have forgotten that meanwhile.
void Turn::leave_killed() {
  leave(/*is_replying=*/false);
  if (!gates_.kernel_.inodes.contains(inode_)) gates_.forget(inode_);
}

void Turn::written() {
  PageGate& gate = gates_[inode_];
  const std::vector<std::uint64_t> reads = gate.written(request_);
  if (gate.holding()) {
    gates_.answer(inode_, reads);
  } else {
    gates_.resume(reads, fs::Access::normal);
  }
}

void Turn::step_back() {
  leave(/*is_replying=*/false);
  if (request_.kind != DataKind::read) return;
  gates_.parked_[inode_][request_.unique] = {pages_touched(request_.range), gates_.kernel_.now()};
}

void Turn::unpark() {
  const auto reads = gates_.parked_.find(inode_);
  if (reads == gates_.parked_.end()) return;
  reads->second.erase(request_.unique);
  if (reads->second.empty()) gates_.parked_.erase(reads);
}

void Turn::wait_for_next_lock() {
  CHECK(request_.kind == DataKind::attributes);
  leave(/*is_replying=*/false);
  request_.waits = true;
}

}  // namespace plumeria::fuse
