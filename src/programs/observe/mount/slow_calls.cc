#include "programs/observe/mount/slow_calls.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <chrono>

#include "runtime/base/log/log.h"

namespace plumeria::observe {

SlowCalls::SlowCalls(World world, const MountFiguresSource& source, FindChain find_chain)
    : world_(world), source_(source), find_chain_(std::move(find_chain)) {}

// One process can have thousands of waiting calls. Each look sorts all of them, and describing a
// call reads /proc. So the looks have a minimum interval, and each describes only a few new calls.
void SlowCalls::look() {
  constexpr std::size_t logged_max = 32;
  constexpr Duration look_interval_min = 100ms;
  std::size_t new_ones = 0;
  std::map<std::uint64_t, std::string> still_waiting;
  // The calls that wait for the same lock share one inquiry.
  std::map<std::optional<lock::LockName>, std::vector<Slow>> by_lock;
  for (const MountFiguresSource::Pending& pending : source_.pending(Duration::zero())) {
    const TimePoint slow_from = pending.call.call.since + threshold;
    if (world_.clock.now() < slow_from) {
      next_slow_.set(std::max(slow_from, world_.clock.now() + look_interval_min));
      break;
    }
    const std::uint64_t id = pending.call.id;
    still_waiting[id] = holder_for(id);
    if (seen_.contains(id)) continue;
    if (++new_ones > logged_max) {
      ++count_;
    } else {
      by_lock[pending.lock].push_back({id, source_.describe(pending)});
    }
  }
  if (new_ones > logged_max) {
    log_warning(absl::StrCat("slow calls: ", new_ones - logged_max, " more are not described"));
  }
  seen_ = std::move(still_waiting);
  for (auto& entry : by_lock) tasks_.spawn(explain(std::move(entry.second)));
}

std::string SlowCalls::holder_for(std::uint64_t call) const {
  const auto found = seen_.find(call);
  return found == seen_.end() ? "" : found->second;
}

Task<void> SlowCalls::explain(std::vector<Slow> calls) {
  const std::optional<lock::LockName> name = calls.front().call.lock;
  if (!name) {
    for (const Slow& slow : calls)
      log(slow, "the disk or the lease, and for no other mount's lock");
    co_return;
  }
  const stats::WaitingCall& first = calls.front().call;
  const bool is_its_own = *name == lock::LockName{lock::LockClass::inode, first.inode};
  Task<stats::WaitChain> finding =
      find_chain_(*name, is_its_own ? first.path : source_.path_of(*name));
  const stats::WaitChain chain = co_await finding;
  for (const Slow& slow : calls) log(slow, stats::holders_text(chain, slow.call.wants_file_lock));
}

void SlowCalls::log(const Slow& slow, const std::string& waits_for) {
  const stats::WaitingCall& call = slow.call;
  ++count_;
  if (const auto seen = seen_.find(slow.id); seen != seen_.end()) seen->second = waits_for;
  log_warning(absl::StrFormat("slow call: %s of %s by process %d (%s) has waited %.0f s for %s",
                              stats::operation_name(call.operation), source_.labelled(call.path),
                              call.process.pid, call.process.command,
                              std::chrono::duration<double>(call.waited).count(), waits_for));
}

}  // namespace plumeria::observe
