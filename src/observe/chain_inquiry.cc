#include "observe/chain_inquiry.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "admin/stats_json.h"

namespace plumeria::cli {
namespace {

constexpr std::size_t chain_locks_max = 16;
constexpr Duration chain_time_max = 3s;       // after which no further lock is asked about
constexpr std::size_t asked_leases_max = 40;  // so many fit into a question

nlohmann::json question_about_parties(lock::LockName name) {
  return {{"ask", "parties"}, {"lock", codec::encode(name)}};
}

nlohmann::json question_about_mounts(const ChainInquiry& inquiry, lock::LockName name,
                                     const lock::Parties& parties) {
  std::vector<lock::LeaseNumber> leases = stats::leases_among(parties);
  leases.resize(std::min(leases.size(), asked_leases_max));
  leases.push_back(inquiry.own_lease);
  return {{"ask", "cluster"},
          {"leases", codec::encode(leases)},
          {"refresh", inquiry.refresh},
          {"inode", name.lock_class == lock::LockClass::inode ? name.number : std::uint64_t{0}}};
}

// The coordinator has the file locks, and knows which server has the lock itself.
Task<Result<lock::Parties>> ask_for_parties(const ChainInquiry& inquiry, lock::LockName name) {
  Task<Result<nlohmann::json>> asking = inquiry.ask("", question_about_parties(name));
  CO_TRY(const nlohmann::json of_coordinator, co_await asking);
  lock::Parties parties = codec::decode<lock::Parties>(of_coordinator);
  if (parties.server.empty()) co_return parties;
  asking = inquiry.ask(parties.server, question_about_parties(name));
  CO_TRY(const nlohmann::json of_member, co_await asking);
  lock::Parties there = codec::decode<lock::Parties>(of_member);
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
  Task<Result<nlohmann::json>> asking =
      inquiry.ask("", question_about_mounts(inquiry, name, parties));
  CO_TRY(const nlohmann::json answer, co_await asking);
  const auto view = codec::decode<stats::ClusterView>(answer);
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

}  // namespace plumeria::cli
