// A ServerDaemon on a real directory and real sockets.
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdlib>

#include "node/serve/store_options.h"
#include "programs/access/directory/open_directory.h"
#include "programs/access/location.h"
#include "programs/access/served/discovery.h"
#include "programs/daemon/server_daemon.h"
#include "programs/daemon/shell/launch.h"
#include "runtime/os/loop/nested_executor.h"
#include "virtual_disk/store/nested_disk.h"

namespace plumeria::daemon {
namespace {

// Passes the listening address on when the server restarts itself after a disk error.
constexpr const char* address_variable = "PLUMERIA_SERVED_AT";

// The store has an executor of its own, so that leases are renewed while one of its system calls
// waits for the host's disk.
class ServerShell final : public ServerHost {
 public:
  ServerShell(Launch& launch, const std::string& path, const access::MachineIdentity& identity,
              const ServeSettings& settings)
      : launch_(launch),
        identity_(identity),
        settings_(settings),
        store_(store_runtime_, path, access::Purpose::join, {.had_broken = launch.is_again()}) {
    const char* const served_at = launch.is_again() ? std::getenv(address_variable) : nullptr;
    if (served_at != nullptr) settings_.listen = served_at;
  }

  Status run() {
    access::Runtime& runtime = process_.runtime();
    TRY_STATUS(process_.listen_for_metrics());
    TRY_STATUS(store_.open());
    report_ = store_.report();
    store_executor_.emplace(runtime.executor, store_runtime_.executor);
    disk_.emplace(*store_executor_, store_.disk());
    transport_.emplace(runtime.executor, runtime.random, transport_options());
    daemon_.emplace(process_, *this, server_options());
    store_.disk().prepare_to_serve();
    store_.disk().on_broken([this](const Error& error) { disk_has_broken(error); });
    process_.on_stop([this](int) { daemon_->stop(); });
    return runtime.run(daemon_->run());
  }
  bool is_stop_asked() const { return daemon_ && daemon_->is_stop_asked(); }

 private:
  os::AsioTransport::Options transport_options() {
    return {.identity = store_.disk().identity(),
            .tls = identity_.tls(),
            .listens_in_the_clear = settings_.is_insecure};
  }

  serve::ServerOptions server_options() {
    serve::ServerOptions options = serve::options_for(store_.superblock());
    options.lease_duration = settings_.lease.value_or(options.lease_duration);
    options.silence_limit = settings_.silence_limit.value_or(options.silence_limit);
    options.program_deadline = settings_.revoke_deadline;
    options.history = &store_.disk();
    options.incarnation = store_.disk().incarnation();
    return options;
  }

  // When the disk breaks, the server restarts instead of returning errors, which would make mounts
  // lose data. They wait for the new server and resend what no flush has covered. All logs are
  // replayed, as after a power cut.
  void disk_has_broken(const Error& error) {
    store_executor_->pause_outer();
    const bool is_starting = address_.empty() && !launch_.is_again();
    if (is_stop_asked() || is_starting) launch_.die(error);
    if (!address_.empty()) os::pass_on_variable(address_variable, address_);
    launch_.begin_again(error);
  }

  // ---- ServerHost ----

  disk::VirtualDisk& disk() override { return *disk_; }
  admin::StoreReport store_report() override {
    if (store_executor_->is_inner_paused()) report_ = store_.report();
    return report_;
  }
  Task<Status> announce_end() override {
    return store_executor_->run([this] {
      store_.disk().ending();
      return Task<Status>::ready();
    });
  }
  Task<Status> close_store() override {
    return store_executor_->run([this] { return store_.close(/*has_failed=*/false); });
  }
  net::Transport& transport() override { return *transport_; }
  Result<std::string> listen() override {
    TRY_STATUS(identity_.check_may_serve(settings_.listen, /*is_reached_there=*/false));
    TRY(address_, listen_for_clients(*transport_, settings_.listen));
    access::listen_for(*transport_, store_.name(), access::admin_address(store_.name()));
    return address_;
  }
  void set_discoverable(bool is_discoverable) override {
    announcement_.reset();
    if (!is_discoverable || settings_.is_hidden) return;
    announcement_ = access::announce_store(store_.superblock().label, settings_.listen, address_,
                                           identity_.tls() != nullptr);
  }

  Launch& launch_;
  const access::MachineIdentity& identity_;
  ServeSettings settings_;
  RealProcess process_{launch_};
  access::Runtime store_runtime_;
  access::OpenDirectory store_;
  admin::StoreReport report_;  // the latest, for a status that is asked while the store blocks
  std::optional<os::NestedExecutor> store_executor_;
  std::optional<stores::NestedDisk> disk_;
  std::optional<os::AsioTransport> transport_;
  std::optional<ServerDaemon> daemon_;
  std::string address_;  // once it listens
  std::unique_ptr<os::Announcement> announcement_;
};

}  // namespace

Result<int> become_server(const std::string& directory, access::Context context,
                          const ServeSettings& settings, const LaunchOptions& options) {
  if (!access::may_be_path(directory)) {
    return fail(Errc::invalid,
                absl::StrCat(directory, " needs no server: mount it on each machine with ",
                             "`plumeria mount ", directory, " DIR` (see also plumeria-lockd(1))"));
  }
  Result<std::string> path = access::store_directory_path(directory);
  if (!Launch::is_next_life()) TRY_STATUS(path);
  Launch launch(options, "serve " + path.value_or(directory), context);
  if (launch.is_again()) path = access::directory_path(directory);  // It may be there by now.
  if (!path) launch.begin_again(path.error());
  ServerShell shell(launch, *path, context.identity, settings);
  const Status ended = shell.run();
  if (!ended && launch.is_again() && !shell.is_stop_asked()) launch.begin_again(ended.error());
  return launch.finish(ended);
}

}  // namespace plumeria::daemon
