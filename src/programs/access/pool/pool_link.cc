#include "programs/access/pool/pool_link.h"

#include <functional>

#include "programs/access/pool/candidate_starter.h"
#include "programs/access/pool/pool_trust.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/address.h"
#include "runtime/os/process/this_process.h"
#include "schema/lock/ballot.h"

namespace plumeria::access {
namespace {

class PoolLink final : public Link {
 public:
  PoolLink(Runtime& runtime, const std::string& url, const Context& context,
           const JoinOptions& options)
      : runtime_(runtime),
        starter_(runtime.executor, url, options, context.ceph),
        store_(runtime, url, Purpose::join, context) {}

  Status start(const JoinOptions& joining) {
    TRY_STATUS(store_.open());
    TRY_STATUS(trust_.load(PeerRole::administrator));
    TRY(const Tls tls, trust_.identity({}));
    trust_.follow_as_client();
    TRY_STATUS(check_listen_address(joining.listen, tls));
    transport_.emplace(runtime_.executor, runtime_.random, client_options(tls));
    admin_transport_.emplace(runtime_.executor, runtime_.random, client_options(tls));
    serve::FinderOptions options;
    options.lease_duration = store_.lease_duration();
    options.machine = lock::MachineId{os::network_stack_id()};
    options.label = joining.label;
    options.on_vacancy = [this](const serve::Vacancy& vacancy) {
      starter_.start(vacancy, store_.disk().store());
    };
    options.on_store_gone = [this](const Error& error) {
      if (on_store_gone_) on_store_gone_(error);
    };
    finder_ = serve::CoordinatorFinder::start(runtime_.world(), store_.disk(), *transport_,
                                              std::move(options));
    return {};
  }
  Task<Status> stop() override {
    co_await finder_->leave();
    (void)co_await store_.within(pool_close_timeout, stop_finder());
    co_return co_await store_.close(/*has_failed=*/false);
  }

  Traits traits() const override { return {.is_shared = true, .is_on_pool = true}; }
  disk::VirtualDisk& disk() override { return store_.disk(); }
  net::Transport& transport() override { return *finder_; }
  net::PeerId lock_server() override { return finder_->coordinator(); }
  std::string coordinator_address() const override { return finder_->address(); }
  net::Transport* admin_transport() override { return &*admin_transport_; }
  void on_store_gone(std::function<void(const Error&)> handler) override {
    on_store_gone_ = std::move(handler);
  }
  std::vector<pid_t> helpers() const override { return starter_.running(); }
  bool is_connected() const override { return finder_->last_error(finder_->coordinator()).empty(); }
  std::string awaited_daemons() override { return stores::awaited_daemons(store_.disk().store()); }
  void report_to(admin::StatusReport& to) override {
    to.coordinator.emplace(admin::coordinator_in(finder_->view()));
    const std::string why_not = finder_->last_error(finder_->coordinator());
    const char* const state = to.outage ? ", stalled by the outage" : ", connected";
    to.connection =
        why_not.empty() ? finder_->address() + state : "not connected to a coordinator: " + why_not;
  }

 private:
  // A wrong host would otherwise show only when the present coordinator dies. The port is not
  // tried, because a candidate of another mount on this machine may have it.
  Status check_listen_address(const std::string& listen, const Tls& tls) {
    if (listen.empty()) return {};
    TRY(os::Place place, os::parse_address(listen));
    os::AsioTransport trial(runtime_.executor, runtime_.random, client_options(tls));
    TRY_STATUS(trial.listen(os::join_address(place.host, "0")));
    return {};
  }

  Task<Status> stop_finder() {
    co_await finder_->stop();
    co_return Status();
  }

  Runtime& runtime_;
  CandidateStarter starter_;
  std::function<void(const Error&)> on_store_gone_;
  OpenPool store_;
  PoolTrust trust_{runtime_, store_};
  std::optional<os::AsioTransport> transport_, admin_transport_;
  std::unique_ptr<serve::CoordinatorFinder> finder_;
};

class PoolSeat final : public Seat {
 public:
  // A provisional candidate lets the snapshots of a half-restored store be deleted.
  PoolSeat(Runtime& runtime, const std::string& url, const Context& context, bool is_provisional)
      : runtime_(runtime),
        store_(runtime, url, is_provisional ? Purpose::inspect : Purpose::coordinate, context) {}

  Status take(const SeatOptions& options) {
    TRY_STATUS(store_.open());
    // The starter of a provisional candidate has checked the rights, and waits for it. But a
    // challenger may be needed because they have changed since.
    if (options.vacancy.challenged_term) TRY_STATUS(store_.check_rights());
    return listen(options);
  }

  disk::VirtualDisk& disk() override { return store_.disk(); }
  const format::Superblock& superblock() const override { return store_.superblock(); }
  net::Transport& transport() override { return *transport_; }
  std::string address() const override { return address_; }
  bool has_moved() override {
    return published_own_host_ &&
           stores::local_ip_address(store_.disk().store()) != published_own_host_;
  }
  Task<Status> check_rights() override { return stores::check_may_fence(store_.disk().store()); }
  Task<Result<std::vector<std::string>>> restore_blocklist() override {
    return store_.disk().restore_blocklist();
  }
  Task<Status> close() override { return store_.close(/*has_failed=*/false); }

 private:
  // The certificate must name the published host, and the port is known only after listening.
  Status listen(const SeatOptions& options) {
    const std::string own_host = stores::local_ip_address(store_.disk().store());
    const std::string wanted =
        options.listen.empty() ? os::join_address(own_host, "0") : options.listen;
    TRY(const os::Place named,
        os::parse_address(options.address.empty() ? wanted : options.address));
    const std::string host = os::is_any_host(named.host) ? own_host : named.host;
    if (os::is_any_host(named.host) || (options.listen.empty() && options.address.empty())) {
      published_own_host_ = own_host;
    }
    TRY_STATUS(trust_.load(PeerRole::administrator));
    TRY(const Tls tls, trust_.identity({host}));
    transport_.emplace(runtime_.executor, runtime_.random, client_options(tls));
    trust_.follow_as_server([this] { transport_->disconnect_clients("a Ceph key was revoked"); });
    TRY(const std::string listening, transport_->listen(wanted));
    TRY(const os::Place bound, os::parse_address(listening));
    address_ = os::join_address(host, options.address.empty() ? bound.port : named.port);
    return {};
  }

  Runtime& runtime_;
  OpenPool store_;
  PoolTrust trust_{runtime_, store_};
  std::string address_;                            // as published
  std::optional<std::string> published_own_host_;  // unless the user has named a host
  std::optional<os::AsioTransport> transport_;
};

}  // namespace

Result<std::unique_ptr<Link>> start_pool_link(Runtime& runtime, const std::string& url,
                                              const Context& context, const JoinOptions& options) {
  auto link = std::make_unique<PoolLink>(runtime, url, context, options);
  TRY_STATUS(link->start(options));
  return link;
}

Result<std::unique_ptr<Seat>> take_pool_seat(Runtime& runtime, const std::string& url,
                                             const Context& context, const SeatOptions& options) {
  auto seat = std::make_unique<PoolSeat>(runtime, url, context, options.is_provisional);
  TRY_STATUS(seat->take(options));
  return seat;
}

}  // namespace plumeria::access
