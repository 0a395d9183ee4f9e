// An observe::Poller behind a real HTTP server.
#include <absl/strings/str_cat.h>

#include <atomic>
#include <cstdlib>
#include <functional>

#include "programs/daemon/shell/http/site.h"
#include "programs/daemon/shell/launch.h"
#include "programs/observe/cluster_watcher.h"
#include "programs/observe/dashboard/poller.h"
#include "runtime/base/log/log.h"
#include "runtime/os/http/executor_call.h"

namespace plumeria::daemon {
namespace {

constexpr Duration dashboard_state_timeout = 2s;

class DashboardShell {
 public:
  DashboardShell(access::Runtime& runtime, access::Store& store)
      : runtime_(runtime), store_(store) {}

  // `on_other_store` is called when the store has been restored from a copy, replaced or removed.
  Status start(const std::string& address, const std::string& secret,
               std::function<void(const Error&)> on_other_store) {
    TRY(reader_, store_.open(runtime_, access::Purpose::read_snapshots, {.checks_version = false}));
    poller_.emplace(runtime_.world(), reader_->disk(),
                    [this] { return runtime_.pool.run([this] { return watcher_.fetch(); }); });
    poller_->on_store_gone(on_other_store);
    if (lock::SeenPosition* seen = reader_->seen_position()) {
      seen->on_rolled_back([on_other_store] {
        on_other_store(fail_because(Errc::mismatch, lock::rolled_back_text).error());
      });
    }
    TRY_STATUS(runtime_.run(poller_->start(store_.traits().elects_coordinator)));
    tasks_.spawn(follow_server(std::move(on_other_store)));
    const auto respond = [this, secret](std::string_view path) {
      return dashboard_response(path, secret,
                                [this](bool with_names) -> std::optional<std::string> {
                                  with_names_ = with_names;
                                  if (!writing_state_.run(dashboard_state_timeout))
                                    return std::nullopt;
                                  return state_;
                                });
    };
    TRY(server_, os::HttpServer::start(dashboard_http_options(address), respond));
    return {};
  }

  const os::HttpServer& server() const { return *server_; }

 private:
  Task<void> follow_server(std::function<void(const Error&)> on_other_store) {
    while (!reader_->is_replaced()) co_await sleep_for(runtime_.world(), 1s);
    on_other_store(fail_because(Errc::mismatch, store_.name() + " is another store now").error());
  }

  access::Runtime& runtime_;
  access::Store& store_;
  const std::unique_ptr<admin::Inquiry> inquiry_ = store_.ask(PeerRole::read_only);
  observe::ClusterWatcher watcher_{*inquiry_, /*with_quotas=*/true};  // on a thread of the pool
  std::unique_ptr<access::OpenStore> reader_;
  std::optional<observe::Poller> poller_;
  std::atomic<bool> with_names_ = false;  // from the server's thread to the executor
  std::string state_;                     // from the executor to the server's thread
  os::ExecutorCall writing_state_{runtime_.executor,
                                  [this] { state_ = poller_->state(with_names_); }};
  std::unique_ptr<os::HttpServer> server_;
  TaskScope tasks_;
};

}  // namespace

Result<int> become_dashboard(access::Store& store, const std::string& listen,
                             const std::function<std::string(const std::string&)>& announce,
                             const LaunchOptions& options) {
  if (store.location().kind == access::Location::Kind::directory && !Launch::is_next_life()) {
    return fail(Errc::unavailable,
                store.name() + " is no store that is served or mounted on this machine");
  }
  std::optional<Launch> launch(std::in_place, options, "dashboard " + store.name(),
                               store.context());
  store.context().tell = log_warning;
  RealProcess process(*launch);
  // There is nothing to finish, and the pool's thread may be waiting for a store that is away.
  process.on_stop([&launch](int) {
    launch.reset();  // removes the pid file
    std::_Exit(EXIT_SUCCESS);
  });
  if (store.location().kind == access::Location::Kind::directory) {
    launch->begin_again(Error(Errc::unavailable, store.name() + " is not served yet"));
  }
  DashboardShell dashboard(process.runtime(), store);
  // The dashboard shows whichever store is found under the given name. So it restarts when that
  // becomes another store.
  const auto begin_again = [&launch](const Error& why) { launch->begin_again(why); };
  if (const Status started = dashboard.start(listen, launch->secret(), begin_again); !started) {
    if (launch->is_again()) begin_again(started.error());
    launch->die(started.error());
  }
  const std::string address = dashboard.server().address();
  if (!dashboard.server().is_on_loopback() && os::insecure_servers() != os::all_servers) {
    launch->die(
        fail_because(
            Errc::not_permitted,
            absl::StrCat(
                "the page at ", address,
                " would not be encrypted, so the network could read its secret and names of files; "
                "listen on loopback behind SSH or a proxy with TLS, or give --insecure"))
            .error());
  }
  launch->ready(announce(absl::StrCat("http://", address, "/", launch->secret(), "/")));
  for (;;) process.runtime().executor.run();
}

}  // namespace plumeria::daemon
