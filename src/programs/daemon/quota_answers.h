// A mount's answers to `plumeria quota`.
//
// Ownership  Borrows its constructor's arguments. It is destroyed when the executor runs no more.
// Threads    The executor's.
#pragma once

#include "node/mount/mount.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"

namespace plumeria::daemon {

class QuotaAnswers {
 public:
  // Registers the handlers with `server`. Requires: the mount has started.
  QuotaAnswers(mount::Mount& mount, admin::Server& server);

 private:
  Task<admin::AnswerTo<admin::AskSetQuota>> set(admin::AskSetQuota question);
  Task<admin::AnswerTo<admin::AskQuota>> show(admin::AskQuota question);
  Task<admin::AnswerTo<admin::AskQuotas>> list();
  Task<admin::AnswerTo<admin::AskRemoveQuota>> remove(admin::AskRemoveQuota question);

  mount::Mount& mount_;
};

}  // namespace plumeria::daemon
