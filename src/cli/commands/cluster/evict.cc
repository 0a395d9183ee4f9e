// plumeria evict MOUNT
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>
#include <optional>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "admin/server.h"
#include "admin/stats_json.h"
#include "base/coro/async.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "cli/output/visible.h"
#include "fuse/connection/mount_table.h"
#include "lock/view.h"
#include "observe/cluster_watcher.h"
#include "os/file/host_path.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

// A mount that is to be evicted may well hang, so its own daemon gets little time.
constexpr Duration evictee_status_timeout = 1s;
constexpr Duration eviction_look_again = 100ms, eviction_worth_telling = 2s;

struct EvictArguments {
  std::string mount, store;
  bool now = false, json = false;
};

// Whom to evict, and where. The first of lease, daemon and label that is known decides.
struct Evictee {
  bool matches(const stats::ClientView& client) const {
    if (lease) return client.lease == *lease;
    if (is_named_by_path && !client.is_mount) return false;
    return daemon_id ? client.daemon_id == *daemon_id : client.label == lock::recorded_label(label);
  }
  // A label that is made from a path may as well be that of a mount which has been moved, or is in
  // another mount namespace.
  bool is_guessed() const { return is_named_by_path && !lease && !daemon_id; }

  Target store;
  std::optional<lock::LeaseNumber> lease;
  std::optional<std::uint32_t> daemon_id;
  std::string label;
  bool is_named_by_path = false;
};

// The daemon knows its lease and its way to the store. If it does not answer, the mount table has
// the store.
Result<Evictee> evictee_at(const fuse::MountEntry& mount, const std::string& named_store) {
  Evictee evictee{.label = absl::StrCat(os::host_name(), ":", mount.directory),
                  .is_named_by_path = true};
  const std::string daemon = admin_address_of_connection(mount.connection);
  // The note of another user's mount is elsewhere, and one that lies here is a former mount's.
  if (mount.owner == os::user_id()) evictee.daemon_id = published_daemon_id(daemon);
  const auto status = ask(daemon, "status", evictee_status_timeout);
  if (status && (status->contains("store") || status->contains("unchangeable"))) {
    return fail(Errc::invalid,
                mount.directory + " shares its lock service with nobody; unmount it");
  }
  if (status) {
    const auto number = "/mount/lease/number"_json_pointer;
    evictee.lease = lock::LeaseNumber{status->value(number, std::uint64_t{0})};
  }
  if (!status && named_store.empty()) TRY_STATUS(adopt_certificate_of_mount(daemon));
  const std::string& found_store = status ? mount.directory : mount.source;
  TRY(evictee.store, lock_store(named_store.empty() ? found_store : named_store));
  if (!named_store.empty()) evictee.lease.reset();  // That may be another store.
  return evictee;
}

Result<Evictee> find_evictee(const EvictArguments& arguments) {
  std::uint64_t number = 0;
  const bool is_number = absl::SimpleAtoi(arguments.mount, &number);
  const std::string own_host = os::host_name() + ":";
  const std::string path = arguments.mount.starts_with(own_host + "/") && arguments.store.empty()
                               ? arguments.mount.substr(own_host.size())
                               : arguments.mount;
  const auto mount = fuse::find_mount(os::normal_path(path));
  if (mount && !is_number) return evictee_at(*mount, arguments.store);
  Evictee evictee{.label = arguments.mount, .is_named_by_path = arguments.mount.starts_with('/')};
  if (is_number) evictee.lease = lock::LeaseNumber{number};
  // The mount point of a daemon that has died may have been cleared away.
  if (evictee.is_named_by_path) evictee.label = own_host + os::normal_path(path);
  TRY(evictee.store, lock_store(arguments.store));
  return evictee;
}

Result<stats::ClientView> choose_client(const stats::ClusterView& view, const Evictee& evictee) {
  std::vector<const stats::ClientView*> found;
  std::string leases;
  for (const stats::ClientView& client : view.clients) {
    if (!evictee.matches(client)) continue;
    found.push_back(&client);
    absl::StrAppend(&leases, leases.empty() ? "" : ", ", raw(client.lease), " (", client.state,
                    ")");
  }
  if (found.size() == 1 && evictee.is_guessed() && found.front()->state == "live") {
    return fail(Errc::invalid, absl::StrCat("lease ", leases, " has the label ", evictee.label,
                                            ", but may be another mount's, which still answers; "
                                            "name it by its number if you mean it"));
  }
  if (found.size() == 1) return *found.front();
  if (found.size() > 1) {
    return fail(Errc::invalid, absl::StrCat(evictee.label, " has the leases ", leases,
                                            "; name one of them by its number"));
  }
  const std::string whom =
      evictee.lease ? absl::StrCat("lease ", raw(*evictee.lease)) : "lease of " + evictee.label;
  return fail_because(Errc::no_entry, absl::StrCat("the store has no ", whom,
                                                   "; `plumeria status STORE` lists its mounts"));
}

class Eviction {
 public:
  Eviction(ClusterWatcher& watcher, stats::ClientView client, bool now)
      : watcher_(watcher), client_(std::move(client)), now_(now) {}

  // Returns when the lease is gone and its locks are free. An eviction is not durable before the
  // lease has ended, so a new coordinator is told again.
  Status run() {
    TRY_STATUS(order());
    const TimePoint began = executor_.now();
    for (TimePoint answered_at = began;;) {
      executor_.run_until_done(sleep_until(executor_, executor_.now() + eviction_look_again));
      const Result<bool> is_gone = look(executor_.now() - began >= eviction_worth_telling);
      if (is_gone && *is_gone) return {};
      if (is_gone) answered_at = executor_.now();
      if (is_gone || may_pass(is_gone.error(), executor_.now() - answered_at)) continue;
      return fail(is_gone.error());
    }
  }

 private:
  static bool may_pass(const Error& error, Duration since) {
    return (error.code == Errc::unavailable || error.code == Errc::again) &&
           since < ceph_options().timeout;
  }

  Status order() {
    const auto answer =
        watcher_.ask({{"ask", "evict"}, {"lease", raw(client_.lease)}, {"now", now_}});
    if (!answer && answer.error().code != Errc::no_entry) return fail(answer.error());
    return {};
  }

  Result<bool> look(bool takes_long) {
    const std::vector<std::uint64_t> leases = {raw(client_.lease)};
    TRY(const nlohmann::json answer, watcher_.ask({{"ask", "cluster"}, {"leases", leases}}));
    const auto view = codec::decode<stats::ClusterView>(answer);
    const stats::ClientView* client = view.find(client_.lease);
    if (client == nullptr) return true;
    if (client->state == "recovering" && !view.replay_error.empty()) {
      return fail_because(Errc::io,
                          "the lease has ended, but its locks stay held, because its log "
                          "cannot be replayed: " +
                              view.replay_error);
    }
    if (view.epoch != std::exchange(epoch_, view.epoch) && client->lease_left > Duration::zero() &&
        client->state != "evicted") {
      TRY_STATUS(order());
    }
    if (takes_long && client->state == "evicted" && !std::exchange(has_told_, true)) {
      complain(absl::StrCat(visible(client_.label), " has not given its lease up; it runs out in ",
                            whole_milliseconds(client->lease_left) / 1000 + 1,
                            " s (if its machine is surely down, see --now)"));
    }
    return false;
  }

  ClusterWatcher& watcher_;
  const stats::ClientView client_;
  const bool now_;
  std::uint64_t epoch_ = 0;
  bool has_told_ = false;
  os::RealExecutor executor_;
};

Result<stats::ClientView> evict_client(const EvictArguments& arguments) {
  TRY(const Evictee evictee, find_evictee(arguments));
  TRY(ClusterWatcher watcher, ClusterWatcher::open(evictee.store.text, PeerRole::administrator));
  TRY(const stats::ClusterView view, watcher.fetch(/*refresh=*/evictee.is_guessed()));
  TRY(const stats::ClientView client, choose_client(view, evictee));
  TRY_STATUS(Eviction(watcher, client, arguments.now).run());
  return client;
}

Exit run_evict(const EvictArguments& arguments) {
  const Result<stats::ClientView> client = evict_client(arguments);
  if (!client) return complain(client.error());
  const std::string text =
      arguments.json ? to_json_text({{"lease", raw(client->lease)}, {"label", client->label}})
                     : absl::StrCat("evicted ", visible(client->label), ": lease ",
                                    raw(client->lease), " has ended, and its locks are free\n");
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_evict(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<EvictArguments>();
  CLI::App* command = app.add_subcommand("evict", "End the lease of a mount, and free its locks");
  command->footer(
      "A mount that answers writes its changes back first, and then joins again with a new lease.\n"
      "One that does not answer keeps its locks until its lease has run out. Returns when the\n"
      "lease is fenced, its log is replayed and its locks are free.\n"
      "  plumeria evict /mnt\n" +
      exit_codes());
  command
      ->add_option("MOUNT", arguments->mount,
                   "a mount point of this machine; or, with --store, HOST:DIR or the number of a "
                   "lease, as `plumeria who` and `plumeria status` show them")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option("--store", arguments->store,
                   "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                   "serve` (default: that of the mount point, or PLUMERIA_STORE)")
      ->type_name("STORE|HOST:PORT");
  command->add_flag("--now", arguments->now,
                    "do not wait for the lease to run out; only for a machine that is surely down");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_evict(*arguments); });
}

}  // namespace plumeria::cli
