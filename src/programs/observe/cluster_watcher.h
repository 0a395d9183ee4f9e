// Fetches the view of all mounts of a store, again and again, for `plumeria top` and the dashboard.
//
// Only the coordinator is asked, which answers from what the mounts have reported. So a mount that
// hangs delays nothing. The watcher looks for the coordinator again whenever it gets no answer.
//
// Ownership  Borrows the inquiry.
// Threads    Every call blocks, for some seconds at most, and comes from one thread at a time.
// Errors     Errc::unavailable while nobody answers, and Errc::again while a pool answers and its
//            coordinator does not. A later call may succeed.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "programs/admin/inquiry.h"
#include "programs/admin/message.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/death.h"

namespace plumeria::observe {

class ClusterWatcher {
 public:
  explicit ClusterWatcher(admin::Inquiry& inquiry, bool with_quotas = false)
      : inquiry_(inquiry), with_quotas_(with_quotas) {}

  // The figures are up to a second old. With `refresh` every mount is asked to report first, and is
  // given a second for it. The view also has the deaths that earlier calls have seen. A pool that
  // nobody uses has no coordinator, and a view without clients.
  Result<stats::ClusterView> fetch(bool refresh = false);

  // Like fetch(), but it waits up to ten seconds for a coordinator to be elected.
  Result<stats::ClusterView> fetch_after_election(bool refresh);

  // Puts any question to the coordinator. A pool that nobody uses gives an empty answer.
  template <class Question>
  admin::AnswerTo<Question> ask(Question question) {
    return admin::decode_answer<Question>(exchange(admin::Request::of(std::move(question))));
  }

 private:
  Status find_coordinator();
  Result<std::string> exchange(const admin::Request& request);

  admin::Inquiry& inquiry_;
  const bool with_quotas_;
  admin::Whereabouts found_;
  std::vector<stats::Death> deaths_;
};

}  // namespace plumeria::observe
