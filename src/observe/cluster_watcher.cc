#include "observe/cluster_watcher.h"

#include <algorithm>
#include <utility>

#include "access/local/path_walk.h"
#include "access/pool/pool_status.h"
#include "access/runtime.h"
#include "admin/stats_json.h"
#include "fuse/connection/mount_table.h"
#include "store/rados/rados_store.h"

namespace plumeria::cli {
namespace {

// Longer than a mount takes to give up on the coordinator, whose answer it passes on.
constexpr Duration view_timeout = 4s;
constexpr Duration watched_path_timeout = 1s;

}  // namespace

ClusterWatcher::ClusterWatcher(Kind kind, std::string store, std::string address)
    : kind_(kind), store_(std::move(store)), address_(std::move(address)) {}

Result<ClusterWatcher> ClusterWatcher::open(const std::string& named, PeerRole role) {
  if (!stores::is_rados_url(named)) {
    const auto mount = fuse::mount_leading_to(named, watched_path_timeout);
    if (mount && *mount) {
      ClusterWatcher watcher(Kind::mount, (*mount)->source, "");
      watcher.mount_point_ = (*mount)->directory;
      return watcher;
    }
  }
  TRY(const Target target, resolve(named));
  if (target.kind == Target::Kind::pool) {
    ClusterWatcher watcher(Kind::pool, target.text, "");
    watcher.role_ = role;
    return watcher;
  }
  if (target.kind == Target::Kind::server) {
    return ClusterWatcher(Kind::server, target.text, target.text);
  }
  return ClusterWatcher(Kind::store_directory, target.text, admin_address(target.text));
}

// Returns false for a pool that nobody uses.
Result<bool> ClusterWatcher::connect() {
  std::shared_ptr<const os::TlsIdentity> tls;
  if (kind_ == Kind::mount) address_ = admin_address_of_mount(mount_point_);
  if (kind_ == Kind::pool) {
    TRY(const PoolStatus found, look_at_pool(store_, role_, std::exchange(tell_, {})));
    const bool has_clients = !std::ranges::all_of(found.view.leases, &lock::LeaseRecord::is_server);
    if (!found.server && !has_clients) return false;
    if (found.outage) return fail_because(Errc::again, store_ + ": " + found.outage->text);
    if (!found.server) {
      return fail_because(Errc::again, store_ + " has leases, but no coordinator that answers");
    }
    address_ = found.view.coordinator.address;
    tls = found.tls;
  }
  client_ = std::make_unique<AdminClient>(address_, std::move(tls));
  return true;
}

Error ClusterWatcher::explained(Error error) const {
  if (error.code != Errc::unavailable) return error;
  if (kind_ == Kind::pool) error.code = Errc::again;
  if (kind_ == Kind::mount) return silence_of_mount(mount_point_);
  if (kind_ != Kind::store_directory) return error;
  return {Errc::unavailable, store_ + ": no daemon of this user serves or mounts it, or answers"};
}

Result<nlohmann::json> ClusterWatcher::ask(const nlohmann::json& question) {
  const bool is_new_connection = client_ == nullptr;
  if (is_new_connection) {
    TRY(const bool is_in_use, connect());
    if (!is_in_use) return nlohmann::json::object();
  }
  Result<nlohmann::json> answer = client_->ask(question, view_timeout);
  if (answer && answer->contains("error")) {
    const bool is_missing = codec::member<unsigned>(*answer, "code") == unsigned(Errc::no_entry);
    answer = fail_because(is_missing ? Errc::no_entry : Errc::unavailable,
                          codec::member<std::string>(*answer, "error"));
  }
  if (answer) return answer;
  client_.reset();
  // The old connection may have led to a process that has been replaced.
  if (!is_new_connection && answer.error().code == Errc::unavailable) return ask(question);
  return fail(explained(answer.error()));
}

Result<stats::ClusterView> ClusterWatcher::fetch(bool refresh) {
  TRY(const nlohmann::json answer, ask({{"ask", "cluster"}, {"refresh", refresh}}));
  stats::ClusterView view = codec::decode<stats::ClusterView>(answer);
  view.store = store_;
  if (client_ != nullptr && (kind_ == Kind::pool || kind_ == Kind::server)) {
    view.coordinator = address_;
  }
  stats::inherit_deaths(view, deaths_);
  deaths_ = view.deaths;
  return view;
}

}  // namespace plumeria::cli
