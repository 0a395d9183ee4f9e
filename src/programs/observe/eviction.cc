#include "programs/observe/eviction.h"

#include <absl/strings/str_cat.h>

#include "programs/admin/questions.h"
#include "programs/observe/cluster_watcher.h"
#include "schema/lock/view.h"

namespace plumeria::observe {
namespace {

constexpr Duration eviction_look_again = 100ms, eviction_worth_telling = 2s;

bool matches(const admin::NamedClient& named, const stats::ClientView& client) {
  if (named.lease) return client.lease == *named.lease;
  if (named.is_named_by_path && !client.is_mount) return false;
  if (named.daemon_id) return client.daemon_id == *named.daemon_id;
  return client.label == lock::recorded_label(named.label);
}

// A label that is made from a path may as well be that of a mount which has been moved, or is in
// another mount namespace.
bool is_guessed(const admin::NamedClient& named) {
  return named.is_named_by_path && !named.lease && !named.daemon_id;
}

Result<stats::ClientView> choose_client(const stats::ClusterView& view,
                                        const admin::NamedClient& evictee) {
  std::vector<const stats::ClientView*> found;
  std::string leases;
  for (const stats::ClientView& client : view.clients) {
    if (!matches(evictee, client)) continue;
    found.push_back(&client);
    absl::StrAppend(&leases, leases.empty() ? "" : ", ", raw(client.lease), " (", client.state,
                    ")");
  }
  if (found.size() == 1 && is_guessed(evictee) && found.front()->state == "live") {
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
  Eviction(admin::Inquiry& inquiry, const EvictionOptions& options)
      : inquiry_(inquiry), options_(options), watcher_(inquiry) {}

  // An eviction is not durable before the lease has ended, so a new coordinator is told again.
  Result<stats::ClientView> run(const admin::NamedClient& evictee) {
    TRY(const stats::ClusterView view, watcher_.fetch(/*refresh=*/is_guessed(evictee)));
    TRY(client_, choose_client(view, evictee));
    TRY_STATUS(order());
    const TimePoint began = inquiry_.now();
    for (TimePoint answered_at = began;;) {
      inquiry_.pause(eviction_look_again);
      const Result<bool> is_gone = look(inquiry_.now() - began >= eviction_worth_telling);
      if (is_gone && *is_gone) return client_;
      if (is_gone) answered_at = inquiry_.now();
      if (is_gone || may_pass(is_gone.error(), inquiry_.now() - answered_at)) continue;
      return fail(is_gone.error());
    }
  }

 private:
  bool may_pass(const Error& error, Duration since) const {
    return (error.code == Errc::unavailable || error.code == Errc::again) &&
           since < options_.timeout;
  }

  Status order() {
    const auto answer = watcher_.ask(admin::AskEvict{client_.lease, options_.now});
    if (!answer && answer.error().code != Errc::no_entry) return fail(answer.error());
    return {};
  }

  Result<bool> look(bool takes_long) {
    TRY(const stats::ClusterView view, watcher_.ask(admin::AskCluster{{client_.lease}}));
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
      options_.tell(absl::StrCat(client_.label, " has not given its lease up; it runs out in ",
                                 whole_milliseconds(client->lease_left) / 1000 + 1,
                                 " s (if its machine is surely down, see --now)"));
    }
    return false;
  }

  admin::Inquiry& inquiry_;
  const EvictionOptions& options_;
  ClusterWatcher watcher_;
  stats::ClientView client_;
  std::uint64_t epoch_ = 0;
  bool has_told_ = false;
};

}  // namespace

Result<stats::ClientView> evict(admin::Inquiry& inquiry, const admin::NamedClient& evictee,
                                const EvictionOptions& options) {
  return Eviction(inquiry, options).run(evictee);
}

}  // namespace plumeria::observe
