#include "daemon/candidate_daemon.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "access/pool/open_pool.h"
#include "access/pool/pool_trust.h"
#include "admin/server.h"
#include "base/log/log.h"
#include "cli/output/lock_report.h"
#include "cli/output/pool_report.h"
#include "cli/output/status_report.h"
#include "daemon/shell/http/metrics_endpoint.h"
#include "json/json.h"
#include "observe/lock_server_answers.h"
#include "observe/space_watch.h"
#include "os/process/this_process.h"
#include "serve/candidate.h"

namespace plumeria::cli {
namespace {

using Role = serve::Candidate::Role;

constexpr Duration role_look_again = 20ms;
constexpr Duration blocklist_look_again = 3s, address_look_again = 500ms;
// A coordinator that cannot record its resignation in this time leaves as if it had crashed.
constexpr Duration resign_timeout = 10s;

const char* role_name(Role role) {
  return role == Role::coordinator ? "coordinator" : role == Role::member ? "member" : "waiting";
}

class PoolLockd {
 public:
  PoolLockd(Runtime& runtime, Launch& launch, const PoolLockdOptions& options)
      : runtime_(runtime),
        launch_(launch),
        options_(options),
        store_(runtime, options.url, options.timeout) {
    runtime.on_signal([this](int signal) { signalled(signal); });
  }

  Task<Status> run() {
    CO_TRY_STATUS(metrics_.listen(options_.metrics));
    CO_TRY_STATUS(co_await store_.open());
    // The starter of a provisional candidate has checked this, and waits for it. But a challenger
    // may be needed because the capabilities have changed since.
    if (!options_.is_provisional || options_.vacancy.challenged_term) {
      CO_TRY_STATUS(co_await store_.check_may_coordinate());
    }
    // A provisional one lets the snapshots of a half-restored store be deleted. Mounts refuse it.
    if (!options_.is_provisional) CO_TRY_STATUS(co_await store_.check_not_half_restored());
    CO_TRY_STATUS(co_await listen());
    candidate_.emplace(runtime_.world(), store_.disk(), *transport_, candidate_options());
    admin_.emplace(
        runtime_.executor, *transport_, [this] { return status(); },
        [this](const nlohmann::json& asked) { return page_of_locks(asked); });
    // A provisional candidate leaves this to the mounts.
    if (!options_.is_provisional)
      space_watch_.emplace(runtime_.world(), store_.disk(), options_.url);
    answer_about_cluster(*admin_, runtime_.world(), [this] { return lock_server_role(); });
    admin_->answer_with("hand over", Right::administer, [this](nlohmann::json question) {
      return Task<nlohmann::json>::ready(hand_over(question));
    });
    metrics_.offer([this] { return metrics_sample(); });
    tasks_.spawn(announce());
    tasks_.spawn(guard_blocklist());
    if (published_own_host_) tasks_.spawn(follow_address());
    const Status ended = co_await candidate_->run();
    is_ending_ = true;
    if (space_watch_) space_watch_->stop();
    metrics_.stop();
    if (ended) log_info("ending");
    co_await store_.close();
    if (has_moved_ && !options_.is_provisional) {
      launch_.begin_again({Errc::unavailable, address_ + " (this machine has another address)"});
    }
    co_return ended;
  }

 private:
  // The certificate must name the published host, and the port is known only after listening.
  Task<Status> listen() {
    const std::string own_host = stores::local_ip_address(store_.disk().store());
    const std::string wanted =
        options_.listen.empty() ? os::join_address(own_host, "0") : options_.listen;
    CO_TRY(const os::Place named,
           os::parse_address(options_.address.empty() ? wanted : options_.address));
    const std::string host = os::is_any_host(named.host) ? own_host : named.host;
    if (os::is_any_host(named.host) || (options_.listen.empty() && options_.address.empty())) {
      published_own_host_ = own_host;
    }
    std::vector<std::string> hosts(1, host);
    os::AsioTransport::Options secure;
    secure.retry_max = reconnect_pause_max;
    CO_TRY_STATUS(co_await trust_.load(PeerRole::administrator));
    if (!trust_.warning().empty()) log_warning(trust_.warning());
    CO_TRY(secure.tls, trust_.identity(hosts));
    transport_.emplace(runtime_.executor, runtime_.random, secure);
    trust_.follow_as_server([this] { transport_->disconnect_clients("a Ceph key was revoked"); });
    CO_TRY(const std::string listening, transport_->listen(wanted));
    CO_TRY(const os::Place bound, os::parse_address(listening));
    address_ = os::join_address(host, options_.address.empty() ? bound.port : named.port);
    co_return Status();
  }

  serve::CandidateOptions candidate_options() const {
    serve::CandidateOptions options;
    options.address = address_;
    options.label = coordinator_label(os::host_name(), os::process_id());
    options.lease_duration = store_.lease_duration();
    options.program_deadline = options_.program_deadline;
    options.log_size = store_.superblock().log_size;
    options.geometry = store_.superblock().geometry;
    options.is_provisional = options_.is_provisional;
    options.stalled_version = options_.vacancy.stalled_version;
    options.challenged_term = options_.vacancy.challenged_term;
    options.machine = lock::MachineId{os::network_stack_id()};
    options.on_stuck = [this] {
      launch_.die(
          {Errc::unavailable, options_.url + " does not answer, and nobody needs this process"});
    };
    return options;
  }

  nlohmann::json hand_over(const nlohmann::json& question) {
    if (candidate_->role() != Role::coordinator) return {{"error", "it is not the coordinator"}};
    const Status begun = candidate_->hand_over(codec::member<std::string>(question, "to"));
    return begun ? nlohmann::json::object() : nlohmann::json{{"error", begun.error().what}};
  }

  // Lets the command return once the candidate has a role, so that what follows it finds one.
  Task<void> announce() {
    const TimePoint until = runtime_.executor.now() + options_.timeout;
    while (!options_.is_provisional && !is_ending_ && candidate_->role() == Role::waiting &&
           runtime_.executor.now() < until) {
      co_await sleep_for(runtime_.world(), role_look_again);
    }
    if (is_ending_) co_return;
    launch_.ready(description());
  }

  Task<void> guard_blocklist() {
    std::string last_problem;
    while (!is_ending_) {
      if (candidate_->role() != Role::coordinator) {
        co_await sleep_for(runtime_.world(), blocklist_look_again / 10);
        continue;
      }
      const auto restored = co_await store_.disk().restore_blocklist();
      if (restored && !restored->empty()) {
        log_warning(absl::StrCat("somebody has removed fenced mounts of ", options_.url,
                                 " from Ceph's blocklist; entries restored: ", restored->size(),
                                 ", such as ", restored->back(),
                                 ". If one of those mounts still ran, it may have damaged the "
                                 "store: read its log, and run `plumeria fsck`"));
      }
      const std::string problem = restored ? "" : restored.error().message();
      if (std::exchange(last_problem, problem) != problem && !restored) {
        log_warning("Ceph's blocklist cannot be checked: " + problem);
      }
      co_await sleep_for(runtime_.world(), blocklist_look_again);
    }
  }

  // Nobody reaches a candidate at an address that its machine has lost.
  Task<void> follow_address() {
    while (!is_ending_ && stores::local_ip_address(store_.disk().store()) == published_own_host_) {
      co_await sleep_for(runtime_.world(), address_look_again);
    }
    if (is_ending_) co_return;
    has_moved_ = true;
    candidate_->stop();
  }

  void signalled(int signal) {
    if (!launch_.take_signal(signal)) return;
    launch_.end_if_starting(signal);
    has_moved_ = false;
    if (std::exchange(is_ending_, true)) return;
    candidate_->stop();
    runtime_.executor.at(runtime_.executor.now() + resign_timeout, [this] {
      launch_.die(
          {Errc::unavailable, options_.url + " does not answer; ending without having resigned"});
    });
  }

  std::string description() const {
    const Role role = candidate_->role();
    return absl::StrCat(options_.is_provisional ? "provisional " : "",
                        role == Role::waiting ? "candidate" : role_name(role), " at ", address_,
                        " for ", options_.url);
  }

  nlohmann::json status() {
    const Role role = candidate_->role();
    nlohmann::json status{{"what", description()},
                          {"pid", os::process_id()},
                          {"address", address_},
                          {"role", role_name(role)}};
    if (role == Role::coordinator) status["server"] = report(candidate_->status());
    if (role == Role::coordinator) report_warnings(candidate_->locks(), status);
    if (role == Role::member) status["member"] = report(candidate_->member().status());
    report_space(space_watch_, status);
    return status;
  }

  DaemonSample metrics_sample() {
    DaemonSample sample;
    if (candidate_->role() == Role::coordinator) {
      sample.coordinator = CoordinatorSample{
          .status = candidate_->status(), .clients = cluster_view_of(candidate_->locks()).clients};
    }
    if (candidate_->role() == Role::member) sample.member = candidate_->member().status();
    if (space_watch_) sample.space = space_watch_->space();
    return sample;
  }

  LockServerRole lock_server_role() {
    const Role role = candidate_->role();
    if (role == Role::member) return {.member = &candidate_->member()};
    if (role != Role::coordinator) return {};
    return {.coordinator = &candidate_->locks(), .status = [this] { return candidate_->status(); }};
  }

  nlohmann::json page_of_locks(const nlohmann::json& asked) {
    const lockd::ListQuestion question = list_question(asked);
    switch (candidate_->role()) {
      case Role::coordinator:
        return page_to_json(candidate_->locks().program_locks(question));
      case Role::member:
        return page_to_json(candidate_->member().program_locks(question));
      case Role::waiting:
        break;
    }
    return page_to_json(lockd::ListPage());
  }

  Runtime& runtime_;
  Launch& launch_;
  const PoolLockdOptions& options_;
  PoolStore store_;
  PoolTrust trust_{runtime_.world(), store_};
  std::string address_;                            // as published
  std::optional<std::string> published_own_host_;  // unless the user has named a host
  bool has_moved_ = false;
  std::optional<os::AsioTransport> transport_;
  std::optional<serve::Candidate> candidate_;
  std::optional<AdminServer> admin_;
  std::optional<SpaceWatch> space_watch_;
  MetricsEndpoint metrics_{runtime_.executor};
  bool is_ending_ = false;
  TaskScope tasks_;
};

}  // namespace

Status check_coordinator_address(const std::string& address) {
  if (address.empty()) return {};
  TRY(const os::Place place, os::parse_address(address));
  if (place.unix_path.empty()) return {};
  return fail(Errc::invalid, address + " (a coordinator on a pool needs HOST:PORT)");
}

Exit run_pool_lockd(const PoolLockdOptions& options, LaunchOptions launch_options) {
  for (const std::string& address : {options.listen, options.address}) {
    const Status usable = check_coordinator_address(address);
    if (!usable) return complain(usable.error());
  }
  launch_options.name = absl::StrCat("lockd ", options.url);
  launch_options.is_detached = options.is_provisional;
  Launch launch(std::move(launch_options));
  Runtime runtime;
  PoolLockd lockd(runtime, launch, options);
  const Status ended = runtime.executor.run_until_done(lockd.run());
  return ended ? Exit::ok : launch.failed(ended.error());
}

}  // namespace plumeria::cli
