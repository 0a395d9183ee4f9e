#include "programs/observe/quota_watch.h"

#include <algorithm>
#include <utility>

#include "file_system/fs/quota/stored_accounts.h"
#include "runtime/base/number.h"
#include "schema/format/quota.h"

namespace plumeria::observe {

stats::Quota figures_of(const fs::Quota& quota) {
  const auto if_any = [](std::uint64_t limit) {
    return limit < format::no_limit ? std::optional(limit) : std::nullopt;
  };
  return {.id = raw(quota.id),
          .inode = raw(quota.root),
          .path = quota.path,
          .bytes = {quota.used.narrow_bytes(), if_any(quota.limit.narrow_bytes())},
          .inodes = {quota.used.inodes, if_any(quota.limit.inodes)},
          .is_unfinished = quota.is_unfinished,
          .is_removed = quota.is_removed};
}

const std::vector<stats::Quota>& QuotaWatch::follow() {
  if (!std::exchange(is_following_, true)) reading_.spawn(read());
  return quotas_;
}

// Where there are so many accounts that reading them takes long, it is done less often.
Task<void> QuotaWatch::read() {
  const TimePoint began = world_.clock.now();
  const auto accounts = co_await fs::read_stored_accounts(disk_, &is_stopped_);
  if (is_stopped_) co_return;
  const TimePoint now = world_.clock.now();
  alarm_.set(now + std::clamp<Duration>(100 * (now - began), 2s, 30s));
  if (!accounts) co_return;
  quotas_.clear();
  for (const auto& [id, account] : *accounts) {
    const bool is_removed = account.root == 0;
    if (is_removed && account.walked == 0) continue;
    quotas_.push_back(
        figures_of({.id = id,
                    .root = fs::InodeNumber{is_removed ? account.walked : account.root},
                    .limit = account.limit,
                    .used = account.granted,
                    .path = account.path,
                    .is_unfinished = account.walked != 0,
                    .is_removed = is_removed}));
  }
}

}  // namespace plumeria::observe
