#include "programs/daemon/quota_answers.h"

#include "programs/observe/quota_watch.h"
#include "programs/observe/upgrade_refusal.h"
#include "runtime/base/coro/async.h"
#include "schema/format/quota.h"

namespace plumeria::daemon {
namespace {

// The news of an upgrade reach the mount on another connection than the answer.
constexpr Duration upgrade_news_timeout = 30s, upgrade_news_look_again = 2ms;

std::unexpected<Error> needs_upgrade(Errc code, const std::string& advice) {
  return fail_because(code, "quotas need `plumeria upgrade`, which " + advice);
}

}  // namespace

QuotaAnswers::QuotaAnswers(World world, mount::Mount& mount, access::Link& link,
                           observe::LockServiceClient& lock_service, admin::Server& server)
    : world_(world), mount_(mount), link_(link), lock_service_(lock_service) {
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
  CO_TRY(const bool has_upgraded, co_await turn_quotas_on());
  CO_TRY(const fs::Quota quota, co_await mount_.set_quota(fs::InodeNumber{question.inode}, limits));
  co_return admin::AskSetQuota::Answer{observe::figures_of(quota), has_upgraded};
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

Task<Result<bool>> QuotaAnswers::turn_quotas_on() {
  if (mount_.status().has_quotas) co_return false;
  constexpr FeatureBits wanted = oldest_store_features;  // Version 1.2 may stay.
  Task<Result<lockd::UpgradeReport>> upgrading =
      lock_service_.is_remote() ? lock_service_.upgrade(wanted) : link_.upgrade(wanted);
  const Result<lockd::UpgradeReport> report = co_await upgrading;
  if (!report && report.error().code == Errc::not_permitted) {
    co_return needs_upgrade(Errc::not_permitted, "takes an administrator's certificate");
  }
  if (!report) co_return needs_upgrade(Errc::again, "has failed: " + report.error().message());
  if (report->is_refused()) {
    const std::string why = observe::why_not_upgraded(*report, link_.traits().is_on_pool);
    co_return needs_upgrade(Errc::in_use, "is not possible yet, because " + why);
  }
  const TimePoint until = world_.clock.now() + upgrade_news_timeout;
  while (!mount_.status().has_quotas) {
    if (world_.clock.now() >= until) co_return needs_upgrade(Errc::again, "is not confirmed yet");
    co_await sleep_for(world_, upgrade_news_look_again);
  }
  co_return report->has_changed;
}

}  // namespace plumeria::daemon
