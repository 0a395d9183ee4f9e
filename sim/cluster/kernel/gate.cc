#include "sim/cluster/kernel/gate.h"

#include "node/fuse/timeouts.h"

namespace plumeria::sim {

Task<void> Gate::pass(Turn* turn) {
  using Verdict = fuse::PageGate::Verdict;
  for (;;) {
    const Verdict verdict = policy_.arrives(turn->request);
    if (verdict == Verdict::run_under_revoke) begin_under_revoke(1);
    if (verdict != Verdict::keep) {
      turn->access = verdict == Verdict::run ? fs::Access::normal : fs::Access::under_revoke;
      co_return;
    }
    ++count_.kept;
    Future<fs::Access> resumed =
        kept_.emplace(turn->request.unique, world_.executor).first->second.future();
    changed_.notify_all();
    turn->access = co_await resumed;
    if (turn->access == fs::Access::under_revoke) co_return;
  }
}

void Gate::begin_under_revoke(std::size_t requests) {
  count_.answered_under_revoke += requests;
  executing_ += requests;
  unreplied_ += requests;
}

void Gate::executed(const Turn& turn) {
  if (turn.access == fs::Access::under_revoke) --executing_;
  changed_.notify_all();
}

// A request that will be kept comes back at once, or it could miss each lock that it has asked for.
Task<void> Gate::withdraw(Turn* turn) {
  ++count_.repeated;
  const bool is_kept_next = turn->access == fs::Access::normal && policy_.keeps_back();
  policy_.withdrawn(turn->request);
  left(*turn);
  if (!is_kept_next) co_await sleep_for(world_, fuse::poll_interval);
}

void Gate::written(const Turn& turn) {
  const std::vector<std::uint64_t> reads = policy_.written(turn.request);
  if (policy_.holding()) {
    answer(reads);
  } else {
    resume(reads, fs::Access::normal);
  }
}

void Gate::replied(const Turn& turn) {
  policy_.replying(turn.request);
  left(turn);
}

void Gate::left(const Turn& turn) {
  if (turn.access == fs::Access::under_revoke) --unreplied_;
  changed_.notify_all();
}

void Gate::answer(const std::vector<std::uint64_t>& uniques) {
  begin_under_revoke(uniques.size());
  resume(uniques, fs::Access::under_revoke);
}

void Gate::unblock() {
  if (executing_ == 0) answer(policy_.blocked());
}

void Gate::release() {
  resume(policy_.release(), fs::Access::normal);
  changed_.notify_all();
}

void Gate::resume(const std::vector<std::uint64_t>& uniques, fs::Access access) {
  for (const std::uint64_t unique : uniques) {
    const auto kept = kept_.extract(unique);
    CHECK(!kept.empty());
    kept.mapped().set(access);
  }
}

}  // namespace plumeria::sim
