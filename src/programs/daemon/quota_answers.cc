#include "programs/daemon/quota_answers.h"

#include "programs/observe/quota_watch.h"
#include "schema/format/quota.h"

namespace plumeria::daemon {

QuotaAnswers::QuotaAnswers(mount::Mount& mount, admin::Server& server) : mount_(mount) {
  server.answer_later<admin::AskSetQuota>([this](auto asked) { return set(asked); });
  server.answer_later<admin::AskQuota>([this](auto asked) { return show(asked); });
  server.answer_later<admin::AskQuotas>([this](auto) { return list(); });
  server.answer_later<admin::AskRemoveQuota>([this](auto asked) { return remove(asked); });
  server.answer<admin::AskWalk>([this](auto asked) {
    return admin::AskWalk::Answer{mount_.visited_by_walk(fs::InodeNumber{asked.inode})};
  });
  server.answer<admin::AskStopWalk>([this](auto asked) {
    mount_.interrupt_walk(fs::InodeNumber{asked.inode});
    return admin::Nothing();
  });
}

Task<admin::AnswerTo<admin::AskSetQuota>> QuotaAnswers::set(admin::AskSetQuota question) {
  fs::QuotaLimits limits{question.limits.bytes, question.limits.inodes, question.limits.detaches};
  if (limits.bytes == 0u) limits.bytes = format::no_limit;
  if (limits.inodes == 0u) limits.inodes = format::no_limit;
  CO_TRY(const fs::Quota quota, co_await mount_.set_quota(fs::InodeNumber{question.inode}, limits));
  co_return observe::figures_of(quota);
}

Task<admin::AnswerTo<admin::AskQuota>> QuotaAnswers::show(admin::AskQuota question) {
  CO_TRY(const auto quota, co_await mount_.find_quota(fs::InodeNumber{question.inode}));
  if (!quota) co_return fail_because(Errc::no_data, admin::AskQuota::none);
  co_return observe::figures_of(*quota);
}

Task<admin::AnswerTo<admin::AskQuotas>> QuotaAnswers::list() {
  CO_TRY(const std::vector<fs::Quota> all, co_await mount_.list_quotas());
  admin::AskQuotas::Answer answer;
  for (const fs::Quota& one : all) answer.quotas.push_back(observe::figures_of(one));
  co_return answer;
}

Task<admin::AnswerTo<admin::AskRemoveQuota>> QuotaAnswers::remove(admin::AskRemoveQuota question) {
  CO_TRY_STATUS(co_await mount_.remove_quota(fs::InodeNumber{question.inode}));
  co_return admin::Nothing();
}

}  // namespace plumeria::daemon
