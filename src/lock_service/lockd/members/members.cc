#include "lock_service/lockd/members/members.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

using net::PeerId;

namespace {

constexpr Duration layout_pause = 100ms;  // in which changes of the lock servers are gathered

}  // namespace

Members::Members(World world, const LockServerOptions& options, const net::Transport& transport,
                 Term& term, Groups& groups, const Revocations& revocations, Callback rearm)
    : world_(world),
      options_(options),
      transport_(transport),
      term_(term),
      groups_(groups),
      revocations_(revocations),
      rearm_(std::move(rearm)) {}

// ---- Messages ----

void Members::heard(PeerId from, const lock::Serve& serve) {
  lock::Serve said = serve;
  // Reports that were made in another epoch do not count.
  said.known = serve.known && serve.epoch == groups_.epoch();
  const auto answer = [&](const lock::Item& item) {
    groups_.send_to_peer(from, LeaseNumber::none, item);
  };
  Status heard = options_.in_process
                     ? fail(Errc::invalid, "this store is mounted directly, not served")
                     : table_.heard(world_.clock.now(), from, said);
  if (!heard) {
    answer(lock::Removed{serve.instance, heard.error().what});
    return;
  }
  const lock::Layout& layout = groups_.layout();
  if (serve.leaves && layout.find(serve.instance) == layout.servers.size()) {
    table_.forget(serve.instance);
    answer(lock::Removed{serve.instance, ""});
    return;
  }
  if (serve.epoch == groups_.epoch() && serve.version == membership_version_) {
    send_silent_leases(from);
  } else {
    send_membership_list(from);
  }
  change_layout_if_needed();
}

// A lock server is easier to do without than a mount.
void Members::unreachable(LeaseNumber by, std::uint64_t instance) {
  const std::string why = absl::StrCat(term_.describe(by), " cannot reach it");
  const lock::Layout& layout = groups_.layout();
  const std::size_t place = layout.find(instance);
  if (place == layout.servers.size() || !table_.remove_member(instance, why)) return;
  rarely<"lock server: one that a clerk cannot reach is removed">();
  log_warning(absl::StrCat("lock server at ", layout.servers[place].address,
                           " has no locks any more: ", why));
  change_layout_if_needed();
}

void Members::tick() {
  if (!table_.drop_silent(world_.clock.now())) return;
  log_warning("a lock server is silent: others take its locks over");
  change_layout_if_needed();
}

// ---- The membership list ----

void Members::send_membership_list(PeerId to) {
  lock::MembershipList membership_list;
  membership_list.version = membership_version_;
  membership_list.program_deadline = options_.program_deadline;
  membership_list.layout = groups_.layout();
  membership_list.revoked = revocations_.all();
  const std::vector<LeaseNumber> all = groups_.reports().leases();
  std::size_t next = 0;
  do {
    membership_list.leases.clear();
    for (; next < all.size() && membership_list.leases.size() < lock::membership_leases_max;
         ++next) {
      lock::MembershipList::Lease& lease = membership_list.leases.emplace_back();
      lease.lease = all[next];
      lease.dying = !groups_.reports().live(lease.lease);
      if (const lock::LeaseRecord* record = term_.view().find(lease.lease)) {
        lease.owner = record->owner;
        lease.is_read_only = record->is_read_only;
      }
    }
    membership_list.last = next == all.size();
    groups_.send_to_peer(to, LeaseNumber::none, membership_list);
    ++membership_list.page;
    membership_list.revoked.clear();
  } while (!membership_list.last);
}

void Members::send_membership_lists() {
  ++membership_version_;
  for (const auto& [instance, member] : table_.members()) send_membership_list(member.peer);
}

void Members::send_silent_leases(PeerId to) {
  const Groups::LeaseSet& silent = groups_.silent_leases();
  groups_.send_to_peer(to, LeaseNumber::none, lock::SilentLeases{{silent.begin(), silent.end()}});
}

void Members::send_silent_leases() {
  for (const auto& [instance, member] : table_.members()) send_silent_leases(member.peer);
}

// ---- The layout ----

bool Members::layout_is_as_wanted() const {
  const lock::Layout& layout = groups_.layout();
  const std::vector<lock::ServerPlace> sharing = table_.sharing(), newcomers = table_.newcomers();
  const auto has_groups = [&layout](const lock::ServerPlace& one) {
    return layout.of_server(layout.find(one.instance)).any();
  };
  const auto is_there = [&layout](const lock::ServerPlace& one) {
    return layout.find(one.instance) < layout.servers.size();
  };
  return layout.servers.size() == 1 + sharing.size() + newcomers.size() &&
         std::all_of(sharing.begin(), sharing.end(), has_groups) &&
         std::all_of(newcomers.begin(), newcomers.end(), is_there);
}

void Members::change_layout_if_needed() {
  if (changing_layout_ || layout_is_as_wanted()) return;
  changing_layout_ = true;
  term_.spawn(change_layout());
}

// The epoch is raised in the register first, so that no other layout can get the same epoch.
Task<void> Members::change_layout() {
  Task<void> gathering = term_.pause(layout_pause);
  co_await gathering;
  for (Duration pause = retry_first; !term_.is_over(); pause = std::min(pause * 2, retry_most)) {
    const std::uint64_t epoch_before = raw(term_.view().epoch);
    Term::Change raise = [epoch_before](lock::View& next) {
      next.epoch = lock::Epoch{epoch_before + 1};
    };
    Task<Status> raising = term_.change(std::move(raise));
    Status raised = co_await raising;
    if (raised) break;
    log_warning(absl::StrCat("the lock servers stay as they are: ", raised.error().message()));
    Task<void> waiting = term_.pause(pause);
    co_await waiting;
  }
  changing_layout_ = false;
  if (term_.is_over()) co_return;
  const lock::Epoch epoch = term_.view().epoch;
  lock::Layout layout = groups_.layout();
  layout.change(epoch, table_.sharing(), table_.newcomers());
  groups_.install(epoch, layout, 0);
  log_info(absl::StrCat("epoch ", raw(epoch), ": ", layout.servers.size(), " lock servers, ",
                        layout.of_server(0).count(), " of ", lock::group_count,
                        " groups are here"));
  send_membership_lists();  // first, because the clerks will turn to the members
  groups_.send_to_all(lock::Rejoin{layout});
  rearm_();
}

}  // namespace plumeria::lockd
