// Answers STATFS, also while the store is away: df(1) and monitoring tools look at all mounts of a
// machine, and must not hang on one. Once the store has left a question unanswered for
// cache_timeout_max, callers get the last figures known, at once, until it answers again.
//
// For an inode in a tree with a quota, the answer shows that quota. While the store is away, it is
// the quota that was last known for that inode.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "node/fuse/handlers/handler.h"

namespace plumeria::fuse {

class StatfsRequests : public Handler {
 public:
  // Asks the store at once, so that there are figures before the first outage.
  explicit StatfsRequests(CacheParts& cache);

  Task<void> statfs(Request request);

 private:
  using Outcome = std::optional<Status>;  // Nothing while the store has not answered.
  Task<void> ask(std::shared_ptr<Outcome> outcome);

  struct KnownQuota {
    std::optional<fs::Quota> last;
    bool is_answered = false, is_late = false;
  };
  Task<std::optional<fs::Quota>> quota_of(fs::InodeNumber inode);
  Task<void> ask_quota(fs::InodeNumber inode, std::shared_ptr<bool> is_done);

  std::map<fs::InodeNumber, KnownQuota> quotas_;
  std::optional<fs::FileSystemStatistics> last_;
  bool is_away_ = false;
  Event answered_{kernel_.connection.executor()};
  TaskScope questions_;
};

}  // namespace plumeria::fuse
