// A mount's answers to `plumeria quota`.
//
// A store that version 1.2 has made lacks a store feature until its first quota
// (docs/design/versions.md). The daemon asks for that upgrade itself, so that the asker needs no
// key or certificate.
//
// Ownership  Borrows its constructor's arguments. It is destroyed when the executor runs no more.
// Threads    The executor's.
#pragma once

#include "node/mount/mount.h"
#include "programs/access/link.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "programs/observe/mount/lock_service_client.h"
#include "runtime/base/world.h"

namespace plumeria::daemon {

class QuotaAnswers {
 public:
  // Registers the handlers with `server`. Requires: the mount has started.
  QuotaAnswers(World world, mount::Mount& mount, access::Link& link,
               observe::LockServiceClient& lock_service, admin::Server& server);

 private:
  Task<admin::AnswerTo<admin::AskSetQuota>> set(admin::AskSetQuota question);
  Task<admin::AnswerTo<admin::AskQuota>> show(admin::AskQuota question);
  Task<admin::AnswerTo<admin::AskQuotas>> list();
  Task<admin::AnswerTo<admin::AskRemoveQuota>> remove(admin::AskRemoveQuota question);
  // Returns whether this call has upgraded the store.
  Task<Result<bool>> turn_quotas_on();

  const World world_;
  mount::Mount& mount_;
  access::Link& link_;
  observe::LockServiceClient& lock_service_;
};

}  // namespace plumeria::daemon
