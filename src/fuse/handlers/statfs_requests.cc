#include "fuse/handlers/statfs_requests.h"

#include "fuse/timeouts.h"

namespace plumeria::fuse {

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
  replies_.with(request, encode_statfs(*last_));
}

}  // namespace plumeria::fuse
