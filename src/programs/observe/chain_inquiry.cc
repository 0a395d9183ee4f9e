#include "programs/observe/chain_inquiry.h"

#include <algorithm>

#include "programs/admin/questions.h"

namespace plumeria::observe {
namespace {

constexpr std::size_t chain_locks_max = 16;
constexpr Duration chain_time_max = 3s;       // after which no further lock is asked about
constexpr std::size_t asked_leases_max = 40;  // so many fit into a question

admin::AskCluster question_about_mounts(const ChainInquiry& inquiry, lock::LockName name,
                                        const lock::Parties& parties) {
  std::vector<lock::LeaseNumber> leases = stats::leases_among(parties);
  leases.resize(std::min(leases.size(), asked_leases_max));
  leases.push_back(inquiry.own_lease);
  return {leases, inquiry.refresh, name.lock_class == lock::LockClass::inode ? name.number : 0};
}

// The coordinator has the file locks, and knows which server has the lock itself.
Task<Result<lock::Parties>> ask_for_parties(const ChainInquiry& inquiry, lock::LockName name) {
  const admin::AskParties question{name};
  CO_TRY(lock::Parties parties, co_await inquiry.lock_service.ask("", question));
  if (parties.server.empty()) co_return parties;
  CO_TRY(lock::Parties there, co_await inquiry.lock_service.ask(parties.server, question));
  parties.holders = std::move(there.holders);
  parties.waiters = std::move(there.waiters);
  parties.is_rebuilding = parties.is_rebuilding || there.is_rebuilding;
  co_return parties;
}

bool may_lack_somebody(const lock::Parties& parties) {
  return parties.is_rebuilding ||
         std::max({parties.holders.size(), parties.waiters.size(), parties.file_holders.size(),
                   parties.file_waiters.size()}) >= lock::Parties::listed_max;
}

// Fills in chain.locks[index], which has its name and path, and appends the locks that its holders
// wait for.
Task<Status> extend_chain(const ChainInquiry& inquiry, stats::WaitChain& chain, std::size_t index) {
  const lock::LockName name = chain.locks[index].name;
  CO_TRY(const lock::Parties parties, co_await ask_for_parties(inquiry, name));
  const admin::AskCluster question = question_about_mounts(inquiry, name, parties);
  CO_TRY(stats::ClusterView answer, co_await inquiry.lock_service.ask("", question));
  const stats::ClusterView view = admin::with_figures(std::move(answer));
  const stats::LockReport report =
      stats::describe_lock(name, chain.locks[index].path, parties, view);
  chain.locks[index] = report;
  chain.warnings = stats::outage_warnings(view);
  chain.is_incomplete = chain.is_incomplete || may_lack_somebody(parties);
  for (const stats::Party& holder : report.holders) {
    for (const lock::LockName next : holder.waits_for) {
      if (chain.find(next) != nullptr) continue;
      chain.locks.push_back({next, stats::path_of_lock(next, view), {}, {}});
    }
  }
  co_return Status();
}

}  // namespace

Task<stats::WaitChain> follow_chain(const Clock& clock, ChainInquiry inquiry) {
  const TimePoint until = clock.now() + chain_time_max;
  stats::WaitChain chain;
  chain.locks.push_back({inquiry.first, inquiry.path, {}, {}});
  std::size_t known = 0;
  for (; known < std::min(chain.locks.size(), chain_locks_max) && clock.now() < until; ++known) {
    const Status extended = co_await extend_chain(inquiry, chain, known);
    if (extended) continue;
    chain.trouble = extended.error().message();
    break;
  }
  chain.is_incomplete = chain.is_incomplete || known < chain.locks.size();
  chain.locks.resize(known);
  co_return chain;
}

}  // namespace plumeria::observe
