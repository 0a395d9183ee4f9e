#include "virtual_disk/store/rados/ceph_link.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <utility>

#include "runtime/base/log/log.h"
#include "virtual_disk/store/rados/monitor_requests.h"

namespace plumeria::stores {
namespace {

constexpr Duration tick_interval = 1s;
constexpr Duration slow_call = 2s;  // A healthy cluster answers sooner.
constexpr Duration stuck_call = 5s;
// Both are generous, because each attempt that is given up still takes its turn in the OSD's queue.
constexpr Duration busy_osd = 60s, slow_upload = 280s;
// If the monitors are silent too, the network is probably down. The connection that replaces the
// idle one within this time keeps the short timeout, because it stays in use after the outage.
constexpr Duration outage_reconnection = 20s;
constexpr Duration question_interval = 5s;
// Between trials of a new instance. Within this time an intact instance gets over an outage.
constexpr Duration trial_interval = 10s;
constexpr Duration trial_interval_if_refused = 3s;

std::string why_former_key_stays(const CephClient& fresh) {
  if (!fresh.unreadable_key().empty()) {
    return fresh.unreadable_key() + "; the former key stays in use";
  }
  return absl::StrCat(fresh.url().text(), ": the monitors refuse the new key of ", fresh.user(),
                      ", so the former one stays in use (`ceph auth get ", fresh.user(),
                      "` prints the right keyring)");
}

}  // namespace

CephLink::CephLink(os::RealExecutor& executor, SharedClient client, const CephLink* parent,
                   std::function<void()> on_replacement)
    : bridge_(executor),
      client_(std::move(client)),
      family_(parent != nullptr ? parent->family_ : std::make_shared<std::set<const CephLink*>>()),
      on_replacement_(std::move(on_replacement)),
      alarm_(executor, [this] { tick(); }) {
  family_->insert(this);
  alarm_.set(now() + tick_interval);
}

CephLink::~CephLink() { family_->erase(this); }

Promise<int> CephLink::add_call(disk::ObjectName object, bool is_forced) {
  while (!calls_.empty() && calls_.front().promise.is_set()) calls_.pop_front();
  calls_.push_back({Promise<int>(bridge_.executor()), std::move(object), now(), is_forced});
  return calls_.back().promise;
}

Future<int> CephLink::submit(disk::ObjectName object, std::shared_ptr<void> owned,
                             absl::FunctionRef<int(librados::AioCompletion*)> start,
                             bool is_forced) {
  const Promise<int> promise = add_call(std::move(object), is_forced);
  bridge_.submit(promise, std::move(owned), start);
  return promise.future();
}

Future<int> CephLink::start(std::function<void(CephClient&)> work) {
  const Promise<int> promise = add_call("");
  bridge_.run(promise, [client = client_, work = std::move(work)] {
    work(*client);
    return 0;
  });
  return promise.future();
}

Duration CephLink::longest_wait() const {
  for (const Call& call : calls_) {
    if (!call.promise.is_set()) return now() - call.began;
  }
  return {};
}

void CephLink::tick() {
  alarm_.set(now() + tick_interval);
  std::erase_if(calls_, [](const Call& call) { return call.promise.is_set(); });
  abandon_calls(slow_call);
  if (longest_wait() < slow_call) {
    findings_.awaited.clear();
  } else if (!findings_.asked_at && now() >= findings_.next_question) {
    ask_monitors();
  }
  if (now() >= findings_.next_probe) look_for_lost_change();
  if (!is_examining_ && now() >= findings_.next_trial) examine();
  adapt_idle_timeout();
}

// To Ceph a connection is idle while nothing comes back, even if a request is still going out or is
// queued at a busy OSD. An OSD discards the requests of a closed connection, so such a request
// would start over for ever. The longer timeout holds for the next attempt.
void CephLink::adapt_idle_timeout() {
  const Duration wait = longest_wait();
  if (wait < stuck_call) {
    if (calls_.empty() || expected_silence_ < slow_upload) expected_silence_ = {};
  } else if (meter_.is_transferring(now()) || expected_silence_ >= slow_upload) {
    expected_silence_ = std::max(4 * wait, slow_upload);
  } else if (!findings_.asked_at || wait >= outage_reconnection) {
    expected_silence_ = std::max(4 * wait, busy_osd);
  }
  Duration longest{};  // The instances of a family may share their configuration.
  for (const CephLink* link : *family_) longest = std::max(longest, link->expected_silence_);
  const bool was_raised = std::exchange(has_raised_timeout_, longest > Duration());
  if (was_raised || has_raised_timeout_) client_->set_idle_timeout_above(longest);
}

void CephLink::abandon_calls(Duration age) {
  while (!former_calls_.empty() && now() - former_calls_.front().began >= age) {
    if (!former_calls_.front().promise.is_set()) former_calls_.front().promise.set(abandoned);
    former_calls_.pop_front();
  }
}

void CephLink::ask_monitors() {
  findings_.asked_at = now();
  run_detached([this, inbox = bridge_.inbox(), client = client_, object = calls_.front().object] {
    (void)client->cluster().wait_for_latest_osdmap();
    inbox->post([this, client, osd = object.name.empty() ? "" : ask_primary_osd(*client, object)] {
      if (client != client_) return;
      findings_.asked_at.reset();
      findings_.is_overtaken = false;
      findings_.awaited = osd;
      findings_.next_question = now() + question_interval;
    });
  });
}

std::string CephLink::awaited_daemons() const {
  std::set<std::string> names;
  for (const CephLink* link : *family_) {
    if (link->longest_wait() < slow_call) continue;
    const Findings& found = link->findings_;
    if (found.asked_at && now() - *found.asked_at >= tick_interval) names.insert("the monitors");
    if (!found.awaited.empty()) names.insert(found.awaited);
  }
  return absl::StrJoin(names, " and ");
}

// An OSD at its failsafe limit drops forced changes without an answer, and librados does not send
// them again when there is room (do_op() in Ceph's PrimaryLogPG.cc, Objecter::_scan_requests()).
void CephLink::look_for_lost_change() {
  const auto oldest = std::ranges::find_if(calls_, &Call::is_forced);
  if (oldest == calls_.end() || now() - oldest->began < stuck_call) return;
  findings_.next_probe = now() + question_interval;
  probes_.spawn(probe_behind(*oldest));
}

// The probe is a read that an OSD treats like a forced change: it drops it at the limit, and
// otherwise answers it after all earlier changes of the object.
Task<void> CephLink::probe_behind(Call change) {
  const SharedClient client = client_;
  const Promise<int> answered(bridge_.executor());
  bridge_.submit(answered, client, [&](librados::AioCompletion* completion) {
    librados::ObjectReadOperation operation;
    operation.assert_exists();
    constexpr int flags = librados::OPERATION_ORDER_READS_WRITES | librados::OPERATION_FULL_FORCE;
    return client->pool_for_forcing(change.object.pool)
        .aio_operate(change.object.name, completion, &operation, flags, nullptr);
  });
  Future<int> answer = answered.future();
  (void)co_await answer;
  if (client != client_ || change.promise.is_set()) co_return;
  findings_.has_lost_change = true;
  findings_.next_trial = now();
}

// librados does not tell why a request waits. The attempt to connect a new instance does.
void CephLink::examine() {
  is_examining_ = true;
  const bool is_stuck = longest_wait() >= stuck_call;
  run_detached([this, inbox = bridge_.inbox(), client = client_, is_stuck] {
    const std::string reason = client->why_outdated();
    std::optional<Result<SharedClient>> fresh;
    if (is_stuck || !reason.empty()) fresh = client->connect_successor();
    inbox->post([this, fresh, reason] {
      is_examining_ = false;
      if (fresh) consider(*fresh, reason);
    });
  });
}

void CephLink::consider(const Result<SharedClient>& fresh, std::string reason) {
  if (!fresh) {
    findings_.is_overtaken = false;
    findings_.next_trial = now() + trial_interval_if_refused;
    return complain(fresh.error().what);
  }
  if ((*fresh)->data_pool() != client_->data_pool()) return;  // That was opened meanwhile.
  if ((*fresh)->key().secret != client_->key().secret) {
    reason = CephClient::key_has_changed;
  } else if (findings_.has_lost_change) {
    reason = "an OSD has dropped a change while it was full";
  } else if (findings_.is_overtaken) {
    reason = "the monitors no longer answer the former connection";
  } else if (reason == CephClient::key_has_changed) {
    complain(why_former_key_stays(**fresh));
    reason.clear();
  }
  if (reason.empty()) {
    findings_.is_overtaken = findings_.asked_at.has_value();
    findings_.next_trial = now() + trial_interval;
    return;
  }
  log_info(absl::StrCat(client_->url().text(), ": connected to Ceph anew, because ", reason));
  client_ = *fresh;
  findings_ = {};
  for (Call& call : std::exchange(calls_, {})) former_calls_.push_back(std::move(call));
  // A former instance that still works gets the time to finish, which spares a blocklist entry.
  abandon_calls(slow_call);
  on_replacement_();
}

void CephLink::complain(const std::string& problem) {
  if (std::exchange(findings_.complaint, problem) != problem) log_warning(problem);
}

}  // namespace plumeria::stores
