// Answers STATFS, also while the store is away: df(1) and monitoring tools look at all mounts of a
// machine, and must not hang on one. Once the store has left a question unanswered for
// cache_timeout_max, callers get the last figures known, at once, until it answers again.
#pragma once

#include <memory>
#include <optional>

#include "fuse/handlers/handler.h"

namespace plumeria::fuse {

class StatfsRequests : public Handler {
 public:
  // Asks the store at once, so that there are figures before the first outage.
  explicit StatfsRequests(CacheParts& cache);

  Task<void> statfs(Request request);

 private:
  using Outcome = std::optional<Status>;  // Nothing while the store has not answered.
  Task<void> ask(std::shared_ptr<Outcome> outcome);

  std::optional<fs::FileSystemStatistics> last_;
  bool is_away_ = false;
  Event answered_{kernel_.connection.executor()};
  TaskScope questions_;
};

}  // namespace plumeria::fuse
