#include "access/pool/pool_link.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "access/pool/open_pool.h"
#include "access/pool/pool_trust.h"
#include "cli/output/pool_report.h"
#include "fsck/repair/store_claim.h"
#include "os/process/this_process.h"
#include "serve/coordinator_finder.h"

namespace plumeria::cli {
namespace {

constexpr Duration cluster_worth_telling = 3s;  // A cluster that is merely busy answers sooner.

Task<Status> open_and_tell(Runtime& runtime, PoolStore& store, Reads reads, const Tell& tell) {
  const TimerId timer =
      runtime.executor.at(runtime.executor.now() + cluster_worth_telling, [&store, &tell] {
        tell(absl::StrCat(store.url(), " (no answer from the Ceph cluster yet); trying for ",
                          std::chrono::duration<double>(store.timeout()).count(), " s"));
      });
  Task<Status> opening = reads == Reads::present ? store.open() : store.open_disk();
  const Status opened = co_await opening;
  runtime.executor.cancel(timer);
  co_return opened;
}

class PoolSource final : public MountSource {
 public:
  PoolSource(Runtime& runtime, std::string url, StarterOptions options)
      : runtime_(runtime),
        url_(std::move(url)),
        listen_(options.listen),
        label_(options.label),
        starter_(runtime.executor, url_, std::move(options)) {}

  Task<Status> start(Duration timeout, const Tell& tell) override {
    store_.emplace(runtime_, url_, timeout);
    CO_TRY_STATUS(co_await open_and_tell(runtime_, *store_, Reads::present, tell));
    CO_TRY_STATUS(co_await store_->check_may_coordinate());
    os::AsioTransport::Options secure;
    secure.retry_max = reconnect_pause_max;
    trust_.emplace(runtime_.world(), *store_);
    CO_TRY_STATUS(co_await trust_->load(PeerRole::administrator));
    if (!trust_->warning().empty()) tell("warning: " + trust_->warning());
    CO_TRY(secure.tls, trust_->identity({}));
    trust_->follow_as_client();
    tls_ = secure.tls;
    CO_TRY_STATUS(check_listen_address(secure));
    transport_.emplace(runtime_.executor, runtime_.random, secure);
    serve::FinderOptions options;
    options.lease_duration = store_->lease_duration();
    options.machine = lock::MachineId{os::network_stack_id()};
    options.label = label_;
    options.on_vacancy = [this](const serve::Vacancy& vacancy) {
      starter_.start(vacancy, store_->disk().store());
    };
    options.on_store_gone = [this](const Error& error) {
      if (on_store_gone_) on_store_gone_(error);
    };
    finder_ = serve::CoordinatorFinder::start(runtime_.world(), store_->disk(), *transport_,
                                              std::move(options));
    co_return Status();
  }
  void ending() override {}
  void on_store_gone(std::function<void(const Error&)> handler) override {
    on_store_gone_ = std::move(handler);
  }
  Task<Status> stop() override {
    co_await finder_->leave();
    (void)co_await store_->within(pool_close_timeout, with_status(finder_->stop()));
    co_await store_->close();
    co_return Status();
  }

  disk::VirtualDisk& disk() override { return store_->disk(); }
  net::Transport& transport() override { return *finder_; }
  net::PeerId lock_server() override { return finder_->coordinator(); }
  std::optional<CoordinatorAccess> coordinator_access() const override {
    return CoordinatorAccess{finder_->address(), tls_};
  }
  std::vector<pid_t> helpers() const override { return starter_.running(); }
  bool is_connected() const override { return finder_->last_error(finder_->coordinator()).empty(); }
  bool is_on_pool() const override { return true; }
  std::string awaited_daemons() override { return stores::awaited_daemons(store_->disk().store()); }
  void report_to(nlohmann::json& to) override {
    to["coordinator"] = coordinator_report(finder_->view());
    const std::string why_not = finder_->last_error(finder_->coordinator());
    to["connection"] = why_not.empty() ? finder_->address() + ", connected"
                                       : "not connected to a coordinator: " + why_not;
  }

 private:
  // A wrong host would otherwise show only when the present coordinator dies. The port is not
  // tried, because a candidate of another mount on this machine may have it.
  Status check_listen_address(const os::AsioTransport::Options& secure) {
    if (listen_.empty()) return {};
    TRY(os::Place place, os::parse_address(listen_));
    os::AsioTransport trial(runtime_.executor, runtime_.random, secure);
    TRY_STATUS(trial.listen(os::join_address(place.host, "0")));
    return {};
  }

  Runtime& runtime_;
  const std::string url_, listen_, label_;
  CandidateStarter starter_;
  std::function<void(const Error&)> on_store_gone_;
  std::optional<PoolStore> store_;
  std::optional<PoolTrust> trust_;
  std::shared_ptr<const os::TlsIdentity> tls_;
  std::optional<os::AsioTransport> transport_;
  std::unique_ptr<serve::CoordinatorFinder> finder_;
};

class PoolReader final : public StoreReader {
 public:
  PoolReader(Runtime& runtime, std::string url, Reads reads)
      : runtime_(runtime), url_(std::move(url)), reads_(reads) {}

  Task<Status> open(Duration timeout, const Tell& tell) override {
    store_.emplace(runtime_, url_, timeout);
    return open_and_tell(runtime_, *store_, reads_, tell);
  }
  Task<Status> check_unused() override {
    if (unused_at_) {
      CO_TRY(const lock::View view, co_await store_->read_view());
      if (view.epoch == *unused_at_) co_return Status();
      co_return fail(Errc::in_use, url_ + " (somebody began to use it while it was read)");
    }
    CO_TRY(const fsck::StoreUse use, co_await store_->observe_unused());
    unused_at_ = use.view.epoch;
    co_return Status();
  }
  Task<void> close() override { return store_->close(); }
  disk::VirtualDisk& disk() override { return store_->disk(); }

 private:
  Runtime& runtime_;
  const std::string url_;
  const Reads reads_;
  std::optional<PoolStore> store_;
  std::optional<lock::Epoch> unused_at_;  // Every new coordinator raises the epoch.
};

}  // namespace

std::unique_ptr<MountSource> make_pool_source(Runtime& runtime, std::string url,
                                              StarterOptions options) {
  return std::make_unique<PoolSource>(runtime, std::move(url), std::move(options));
}

std::unique_ptr<StoreReader> make_pool_reader(Runtime& runtime, std::string url, Reads reads) {
  return std::make_unique<PoolReader>(runtime, std::move(url), reads);
}

}  // namespace plumeria::cli
