#include "cli/observe/who_path.h"

#include <algorithm>
#include <cstdio>

#include "admin/server.h"
#include "admin/stats_json.h"
#include "cli/output/chain_report.h"
#include "cli/output/status_report.h"
#include "fuse/connection/kernel_locks.h"
#include "fuse/connection/thread_state.h"
#include "os/process/users.h"

namespace plumeria::cli {
namespace {

constexpr Duration chain_answer_timeout = 10s;

// `own` describes the mount.
void add_kernel_locks(stats::LockReport& report, const WalkedPath& walked,
                      const stats::Party& own) {
  const auto locks = fuse::kernel_locks_of(walked.mount.connection, report.name.number);
  for (std::size_t i = 0; i < locks.size(); ++i) {
    const fuse::KernelLock& one = locks[i];
    stats::Party party = own;
    party.kind = one.is_flock ? stats::Party::Kind::flock : stats::Party::Kind::fcntl;
    party.mode = one.is_exclusive ? lock::Mode::exclusive : lock::Mode::shared;
    if (!one.is_flock) party.range = one.range;
    party.process = stats::Process{.pid = one.pid};
    if (const auto state = fuse::process_of(one.pid)) {
      party.process = stats::Process{state->pid, state->uid, state->command, {}};
    }
    // The kernel lists waiters below the lock that they wait for.
    party.blocks = !one.is_waiting && i + 1 < locks.size() && locks[i + 1].is_waiting;
    (one.is_waiting ? report.waiters : report.holders).push_back(std::move(party));
  }
}

}  // namespace

Exit who_has_path(const std::string& text, const WalkedPath& walked, bool as_json) {
  const nlohmann::json question{{"ask", "chain"}, {"inode", walked.inode}};
  const Result<nlohmann::json> answer =
      ask(admin_address_of_connection(walked.mount.connection), question, chain_answer_timeout);
  if (!answer) return complain(silence_of_mount(walked.mount.directory));
  ChainReport report{text, walked.is_blocked ? walked.path : "",
                     codec::decode<stats::WaitChain>(*answer), os::user_name,
                     codec::member<std::uint64_t>(*answer, "waiting_count")};
  if (!report.chain.locks.empty()) {
    add_kernel_locks(report.chain.locks.front(), walked,
                     codec::member<stats::Party>(*answer, "own"));
  }
  const std::string printed =
      as_json ? to_json_text(chain_report_json(report)) : chain_report_text(report);
  std::fputs(printed.c_str(), stdout);
  return report.chain.trouble.empty() ? Exit::ok : Exit::unreachable;
}

}  // namespace plumeria::cli
