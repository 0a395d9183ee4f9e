#include "programs/observe/mount/mount_observer.h"

#include <algorithm>

#include "lock_service/clerk/clerk.h"
#include "programs/observe/chain_inquiry.h"
#include "programs/observe/mount/entry_answer.h"
#include "runtime/base/version.h"
#include "schema/lock/messages.h"

namespace plumeria::observe {
namespace {

// A report may be lost, so an idle mount repeats its last one now and then.
constexpr Duration idle_report_interval = 60s;
constexpr std::size_t waiting_listed = 32;

// A new lease and a new coordinator both show in the state.
bool has_news(const stats::MountFigures& now, const stats::MountFigures& reported) {
  return now.state != reported.state || now.total != reported.total ||
         now.recent != reported.recent || now.contended != reported.contended ||
         now.waiting_count + reported.waiting_count > 0 || !now.lock_waits.empty() ||
         !reported.lock_waits.empty();
}

// Only names that are full of control characters make a report too long. What remains after the cut
// has no text that another machine has chosen.
Bytes encode_within_limit(stats::MountFigures figures) {
  std::string text = json::encode(figures);
  if (text.size() > lock::figures_size_max) {
    figures.waiting.resize(std::min<std::size_t>(figures.waiting.size(), 1));
    for (stats::WaitingCall& call : figures.waiting) call.holder.clear();
    figures.lock_waits.clear();
    figures.contended.clear();
    figures.lost_paths.clear();
    text = json::encode(figures);
  }
  return to_bytes(as_bytes(text));
}

}  // namespace

MountObserver::MountObserver(World world, CallSource& calls, access::Link& link, QuotaWatch& quotas)
    : world_(world), calls_(calls), link_(link), quotas_(quotas), lock_service_(world, link) {}

void MountObserver::start(mount::Mount& mount, admin::Server& server) {
  mount_ = &mount;
  source_.emplace(world_.clock, calls_, mount);
  outage_watch_.emplace(world_.clock, mount, link_, lock_service_);
  slow_calls_.emplace(world_, *source_, [this](lock::LockName name, std::string path) {
    return chain_of(name, std::move(path), /*refresh=*/false);
  });
  server.answer_later<admin::AskCluster>(
      [this](const auto& asked) { return answer_cluster(asked); });
  server.answer_later<admin::AskChain>([this](const auto& asked) { return answer_chain(asked); });
  server.answer_later<admin::AskEntry>([this](const auto& asked) {
    return answer_entry(world_, *mount_, calls_.root(), tasks_, asked);
  });
  tick();
}

// ---- Reports ----

void MountObserver::revoked(lock::LockName name) {
  if (name.lock_class != lock::LockClass::inode || name.number == 0) return;
  calls_.meters().contention.conflict(name.number);
}

void MountObserver::waited(lock::LockName name, Duration duration) {
  if (name.lock_class != lock::LockClass::inode || name.number == 0) return;
  calls_.meters().contention.waited(name.number, duration);
}

void MountObserver::figures_wanted(std::uint64_t inode) {
  if (mount_ == nullptr) return;
  if (inode != 0) inode_of_interest_ = inode;
  report(figures());
}

stats::MountFigures MountObserver::figures() const {
  stats::MountFigures figures = source_->figures(inode_of_interest_);
  figures.state.slow_calls = slow_calls_->count();
  std::vector<MountFiguresSource::Pending> pending = source_->pending(waiting_from);
  figures.waiting_count = pending.size();
  std::ranges::stable_partition(pending, [this](const MountFiguresSource::Pending& one) {
    return one.lock == lock::LockName{lock::LockClass::inode, inode_of_interest_};
  });
  pending.resize(std::min(pending.size(), waiting_listed));
  for (const MountFiguresSource::Pending& one : pending) {
    figures.waiting.push_back(source_->describe(one));
    figures.waiting.back().holder = slow_calls_->holder_for(one.call.id);
  }
  return figures;
}

std::optional<stats::Outage> MountObserver::outage() const {
  return outage_watch_ ? outage_watch_->outage() : std::nullopt;
}

void MountObserver::tick() {
  const TimePoint now = world_.clock.now();
  next_tick_.set(now + stats::report_interval);
  source_->tick();
  outage_watch_->tick();
  slow_calls_->look();
  if (!lock_service_.is_remote()) return;
  stats::MountFigures present = figures();
  if (has_news(present, reported_) || now - reported_at_ >= idle_report_interval) {
    report(std::move(present));
  }
}

void MountObserver::report(stats::MountFigures figures) {
  mount_->send_figures(encode_within_limit(figures));
  reported_ = std::move(figures);
  reported_at_ = world_.clock.now();
}

// ---- Questions ----

stats::ClusterView MountObserver::own_view() const {
  const mount::MountStatus status = mount_->status();
  const clerk::ClerkStatus& clerk = status.clerk;
  stats::ClusterView view{
      .epoch = clerk.epoch, .own_lease = clerk.join_result.lease, .outage = outage()};
  view.clients.push_back({.lease = clerk.join_result.lease,
                          .label = status.label,
                          .state = clerk.lost        ? "expired"
                                   : clerk.suspended ? "silent"
                                                     : "live",
                          .lease_left = clerk.lease_left,
                          .figures = figures(),
                          .version = to_string(program_version())});
  return view;
}

Task<Result<stats::ClusterView>> MountObserver::answer_cluster(admin::AskCluster question) {
  if (!lock_service_.is_remote()) {
    stats::ClusterView whole = own_view();
    if (question.with_quotas) whole.quotas = quotas_.follow();
    co_return whole;
  }
  Result<stats::ClusterView> answer = co_await lock_service_.ask("", question);
  if (answer) {
    answer->coordinator = link_.coordinator_address();
    answer->own_lease = mount_->status().clerk.join_result.lease;
    answer->outage = outage();
    co_return answer;
  }
  stats::ClusterView view = own_view();
  view.trouble = answer.error().message();
  co_return view;
}

Task<stats::WaitChain> MountObserver::chain_of(lock::LockName name, std::string path,
                                               bool refresh) {
  const lock::LeaseNumber own = mount_->status().clerk.join_result.lease;
  if (lock_service_.is_remote()) {
    return follow_chain(world_.clock, {lock_service_, name, std::move(path), own, refresh});
  }
  lock::Parties parties;
  const lock::Mode held = mount_->may_use(name);
  if (held != lock::Mode::none) parties.holders.push_back({own, held, std::nullopt});
  for (const auto& [key, owner] : calls_.meters().file_locks.all()) {
    for (const lock::FileLock& one : owner.held) {
      const bool has_room = parties.file_holders.size() < lock::Parties::listed_max;
      if (one.inode == name.number && has_room) parties.file_holders.push_back({own, one});
    }
  }
  // No lock server tells what the calls for file locks want. So they are listed as other calls are,
  // and all holders count as being in their way.
  stats::ClusterView view = own_view();
  bool is_awaited = false;
  for (stats::WaitingCall& call : view.clients.front().figures->waiting) {
    if (!call.wants_file_lock || call.lock != name) continue;
    call.lock.reset();
    is_awaited = true;
  }
  stats::WaitChain chain;
  chain.locks.push_back(stats::describe_lock(name, std::move(path), parties, view));
  for (stats::Party& holder : chain.locks.back().holders) {
    if (holder.kind != stats::Party::Kind::lock) holder.blocks = is_awaited;
  }
  return Task<stats::WaitChain>::ready(std::move(chain));
}

Task<admin::AnswerTo<admin::AskChain>> MountObserver::answer_chain(admin::AskChain question) {
  inode_of_interest_ = question.inode == 0 ? raw(calls_.root()) : question.inode;
  const lock::LockName name{lock::LockClass::inode, inode_of_interest_};
  admin::AskChain::Answer answer;
  answer.chain = co_await chain_of(name, source_->path_of(name), /*refresh=*/true);
  answer.chain.outage = outage();
  const mount::MountStatus status = mount_->status();
  answer.own = {.lease = status.clerk.join_result.lease, .mount = status.label, .state = "live"};
  answer.waiting_count = source_->pending(waiting_from).size();
  co_return answer;
}

}  // namespace plumeria::observe
