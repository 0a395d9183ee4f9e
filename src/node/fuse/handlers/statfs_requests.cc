#include "node/fuse/handlers/statfs_requests.h"

#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// For an inode of which nothing is known. It outlasts the recovery of a mount that has a lock.
constexpr Duration first_quota_timeout = 30s;
constexpr std::size_t known_quotas_max = 4096;

}  // namespace

StatfsRequests::StatfsRequests(CacheParts& cache) : Handler(cache) {
  questions_.spawn(ask(std::make_shared<Outcome>()));
}

Task<void> StatfsRequests::ask(std::shared_ptr<Outcome> outcome) {
  const auto found = co_await operations_.statfs();
  if (found) last_ = *found;
  outcome->emplace(found ? Status() : fail(found.error()));
  is_away_ = false;
  answered_.notify_all();
}

// After an error, such as a damaged account, the store's own figures are shown.
Task<void> StatfsRequests::ask_quota(fs::InodeNumber inode, std::shared_ptr<bool> is_done) {
  const auto found = co_await operations_.quota_of(inode);
  quotas_[inode] = {.last = found.value_or(std::nullopt), .is_answered = true};
  *is_done = true;
  answered_.notify_all();
}

Task<std::optional<fs::Quota>> StatfsRequests::quota_of(fs::InodeNumber inode) {
  if (quotas_.size() > known_quotas_max) quotas_.erase(std::prev(quotas_.end()));
  if (!is_away_ && !quotas_[inode].is_late) {
    const Duration timeout = quotas_[inode].is_answered ? cache_timeout_max : first_quota_timeout;
    const auto is_done = std::make_shared<bool>(false);
    questions_.spawn(ask_quota(inode, is_done));
    const auto is_answered = [&is_done] { return *is_done; };
    const bool is_in_time = co_await kernel_.connection.poll(timeout, is_answered, &answered_);
    if (!is_in_time) quotas_[inode].is_late = true;
  }
  co_return quotas_[inode].last;
}

Task<void> StatfsRequests::statfs(Request request) {
  if (!is_away_) {
    const auto outcome = std::make_shared<Outcome>();
    questions_.spawn(ask(outcome));
    const auto is_answered = [&outcome] { return outcome->has_value(); };
    const Duration timeout = last_ ? cache_timeout_max : for_ever;
    const bool is_in_time = co_await kernel_.connection.poll(timeout, is_answered, &answered_);
    if (!is_in_time) is_away_ = true;
    if (const Status asked = outcome->value_or(Status()); !asked || !last_) {
      co_return replies_.failed(request, asked ? Error{Errc::shut_down, ""} : asked.error());
    }
  }
  const std::optional<fs::Quota> quota = co_await quota_of(request.inode);
  replies_.with(request, encode_statfs(quota ? fs::within(*quota, *last_) : *last_));
}

}  // namespace plumeria::fuse
