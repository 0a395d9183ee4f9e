#include "observe/mount/mount_observer.h"

#include <absl/strings/str_replace.h>

#include <algorithm>
#include <utility>

#include "admin/stats_json.h"
#include "base/coro/async.h"
#include "lock/messages.h"
#include "observe/chain_inquiry.h"
#include "observe/mount/entry_answer.h"

namespace plumeria::cli {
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
  std::string text = codec::to_line(codec::encode(figures));
  if (text.size() > lock::figures_size_max) {
    figures.waiting.resize(std::min<std::size_t>(figures.waiting.size(), 1));
    for (stats::WaitingCall& call : figures.waiting) call.holder.clear();
    figures.lock_waits.clear();
    figures.contended.clear();
    figures.lost_paths.clear();
    text = codec::to_line(codec::encode(figures));
  }
  return to_bytes(as_bytes(text));
}

}  // namespace

MountObserver::MountObserver(Runtime& runtime, fuse::Session& session, MountSource& source)
    : runtime_(runtime), session_(session), mount_source_(source), lock_service_(runtime, source) {}

void MountObserver::start(mount::Mount& mount, AdminServer& admin) {
  mount_ = &mount;
  source_.emplace(runtime_.executor, session_, mount);
  outage_watch_.emplace(runtime_.executor, mount, mount_source_, lock_service_);
  slow_calls_.emplace(runtime_.world(), *source_, [this](lock::LockName name, std::string path) {
    return chain_of(name, std::move(path), /*refresh=*/false);
  });
  admin.answer_with("cluster", Right::read, [this](nlohmann::json question) {
    return answer_cluster(std::move(question));
  });
  admin.answer_with("chain", Right::read,
                    [this](nlohmann::json question) { return answer_chain(std::move(question)); });
  admin.answer_with("entry", Right::read, [this](nlohmann::json question) {
    return answer_entry(runtime_.world(), *mount_, session_.root(), tasks_, std::move(question));
  });
  tick();
}

// ---- Reports ----

void MountObserver::revoked(lock::LockName name) {
  if (name.lock_class != lock::LockClass::inode || name.number == 0) return;
  session_.meters().contention.conflict(name.number);
}

void MountObserver::waited(lock::LockName name, Duration duration) {
  if (name.lock_class != lock::LockClass::inode || name.number == 0) return;
  session_.meters().contention.waited(name.number, duration);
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

void MountObserver::report_to(nlohmann::json& status) const {
  const std::optional<stats::Outage> present = outage();
  if (!present) return;
  status["outage"] = codec::encode(*present);
  if (status.value("connection", "").ends_with(", connected")) {
    status["connection"] = absl::StrReplaceAll(status.value("connection", ""),
                                               {{", connected", ", stalled by the outage"}});
  }
}

void MountObserver::tick() {
  const TimePoint now = runtime_.executor.now();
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
  reported_at_ = runtime_.executor.now();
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
                          .figures = figures()});
  return view;
}

Task<nlohmann::json> MountObserver::answer_cluster(nlohmann::json question) {
  if (!lock_service_.is_remote()) co_return codec::encode(own_view());
  Task<Result<nlohmann::json>> asking = lock_service_.ask("", std::move(question));
  Result<nlohmann::json> answer = co_await asking;
  if (answer) {
    (*answer)["coordinator"] = lock_service_.coordinator();
    (*answer)["own_lease"] = codec::encode(mount_->status().clerk.join_result.lease);
    (*answer)["outage"] = codec::encode(outage());
    co_return std::move(*answer);
  }
  stats::ClusterView view = own_view();
  view.trouble = answer.error().message();
  co_return codec::encode(view);
}

Task<stats::WaitChain> MountObserver::chain_of(lock::LockName name, std::string path,
                                               bool refresh) {
  const lock::LeaseNumber own = mount_->status().clerk.join_result.lease;
  if (lock_service_.is_remote()) {
    const auto ask_server = [this](std::string address, nlohmann::json question) {
      return lock_service_.ask(std::move(address), std::move(question));
    };
    return follow_chain(runtime_.executor, {ask_server, name, std::move(path), own, refresh});
  }
  lock::Parties parties;
  const lock::Mode held = mount_->may_use(name);
  if (held != lock::Mode::none) parties.holders.push_back({own, held, std::nullopt});
  stats::WaitChain chain;
  chain.locks.push_back(stats::describe_lock(name, std::move(path), parties, own_view()));
  return Task<stats::WaitChain>::ready(std::move(chain));
}

Task<nlohmann::json> MountObserver::answer_chain(nlohmann::json question) {
  const auto inode = codec::member<std::uint64_t>(question, "inode");
  const lock::LockName name{lock::LockClass::inode, inode == 0 ? raw(session_.root()) : inode};
  inode_of_interest_ = name.number;
  Task<stats::WaitChain> following = chain_of(name, source_->path_of(name), /*refresh=*/true);
  stats::WaitChain chain = co_await following;
  chain.outage = outage();
  nlohmann::json answer = codec::encode(chain);
  const mount::MountStatus status = mount_->status();
  const stats::Party own{
      .lease = status.clerk.join_result.lease, .mount = status.label, .state = "live"};
  answer["own"] = codec::encode(own);
  answer["waiting_count"] = source_->pending(waiting_from).size();
  co_return answer;
}

}  // namespace plumeria::cli
