// A store on a Ceph pool, which every process reaches directly.
#include <absl/strings/str_cat.h>

#include "node/serve/candidate.h"
#include "programs/access/kinds.h"
#include "programs/access/pool/pool_link.h"
#include "programs/access/pool/pool_look.h"
#include "programs/access/pool/pool_trust.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

// The claim makes sure that nobody has begun to use the store since it was observed, and fences the
// leases of mounts that have died or are paused. Whoever takes the store over fences the claim.
Status claim_and_begin_removal(Runtime& runtime, OpenPool& store, fsck::StoreUse use) {
  fsck::StoreClaim claim(runtime.world(), store.disk());
  const Status taken = runtime.run(claim.take(std::move(use), os::process_label("destroy")));
  runtime.run(claim.stop_beating());
  TRY_STATUS(taken);
  Status begun = runtime.run(store.disk().begin_removal(claim.lease()));
  if (begun || begun.error().code != Errc::fenced) return begun;
  return fail(Errc::in_use, store.name() + " (somebody has just begun to use it)");
}

// Checks the user's rights, asks for confirmation, and marks the store as being removed, which
// makes it unusable. A store that cannot be opened is unusable already, and is not marked.
Status begin_removal(Runtime& runtime, OpenPool& store, const Store::Confirm& ask_user) {
  const auto confirm = [&](const std::string& what) -> Status {
    TRY_STATUS(store.check_may_remove());
    return ask_user(what);
  };
  const std::string damaged = "the damaged store " + store.name();
  if (Status opened = store.open(); !opened) {
    if (opened.error().code == Errc::corrupt) return confirm(damaged);
    if (opened.error().code != Errc::not_a_store) return opened;
    TRY(const bool is_begun, store.is_partly_removed());
    return is_begun ? confirm("what an interrupted removal has left of " + store.name()) : opened;
  }
  Result<fsck::StoreUse> use = store.observe_unused();
  if (!use) {
    // No lease is renewed while the view is damaged.
    if (use.error().code != Errc::corrupt) return fail(use.error());
    TRY_STATUS(confirm(damaged));
    return runtime.run(store.disk().begin_removal(lock::LeaseNumber::none));
  }
  TRY_STATUS(confirm(store.name() + " with all its files and snapshots"));
  return claim_and_begin_removal(runtime, store, *std::move(use));
}

class StoreOnPool final : public Store {
 public:
  using Store::Store;

  // Ceph does not tell what a snapshot keeps.
  Traits traits() const override {
    return {.elects_coordinator = true, .measures_snapshots = false, .scrubs_its_data = true};
  }

  Result<std::unique_ptr<Link>> join(Runtime& runtime, const JoinOptions& options) override {
    return start_pool_link(runtime, name(), context_, options);
  }

  Result<std::unique_ptr<Seat>> stand(Runtime& runtime, const SeatOptions& options) override {
    return take_pool_seat(runtime, name(), context_, options);
  }

  // The user is told of a wait only until the first answer, after which a screen may be shown.
  std::unique_ptr<admin::Inquiry> ask(PeerRole role) override {
    auto find = [url = name(), context = context_, role,
                 tells = true]() mutable -> Result<Approach> {
      TRY(const PoolLook look, look_at_pool(url, context, role, std::exchange(tells, false)));
      return look.approach;
    };
    return make_inquiry(name(), find, [](const Error& error) {
      return fail_because(Errc::again, error.message()).error();
    });
  }

  Result<admin::StatusReport> status() override {
    TRY(const PoolLook look, look_at_pool(name(), context_, PeerRole::read_only));
    return look.status;
  }

  Status create(const mount::FormatOptions& options) override {
    Runtime runtime;
    OpenPool store(runtime, name(), Purpose::create, context_);
    TRY_STATUS(store.open());
    Status made = store.run_in_time(write_file_system(runtime.world(), store.disk(), options));
    if (made) return runtime.run(store.close(/*has_failed=*/false));
    // A write may still be in flight, and would land after a removal by this process.
    context_.tell(absl::StrCat("`plumeria destroy ", name(), "` removes what has been written"));
    return made;
  }

  Status destroy(const Confirm& confirm) override {
    Runtime runtime;
    OpenPool store(runtime, name(), Purpose::amend, context_);
    TRY_STATUS(begin_removal(runtime, store, confirm));
    return store.finish_removal();
  }

  // The lease makes sure that the store has a coordinator meanwhile.
  Result<Upgrade> upgrade() override {
    Runtime runtime;
    TRY(const std::unique_ptr<Link> link, join(runtime, {}));
    mount::Visit visit(runtime.world(), link->disk(), link->transport(), link->lock_server(),
                       os::process_label("upgrade"));
    TRY_STATUS(runtime.run(visit.begin(context_.server_timeout)));
    const std::string coordinator = link->coordinator_address();
    admin::Client client(runtime.world(), *link->admin_transport(), {});
    const admin::Request request = admin::Request::of(admin::AskUpgrade{own_release});
    const auto answer = runtime.run(client.exchange(coordinator, request, upgrade_timeout()));
    (void)runtime.run(visit.end());  // The lease runs out otherwise.
    (void)runtime.run(link->stop());
    return admin::decode_answer<admin::AskUpgrade>(answer);
  }

  Result<admin::CoordinatorReport> move_coordinator(const std::string& to) override {
    const std::unique_ptr<admin::Inquiry> inquiry = ask(PeerRole::administrator);
    TRY(const admin::Whereabouts found, inquiry->find_coordinator());
    if (found.coordinator.empty()) {
      return fail(Errc::unavailable,
                  name() + " has no coordinator that answers this machine; see `plumeria status`");
    }
    auto begun = inquiry->ask(found.coordinator, admin::AskHandOver{to}, context_.ceph.timeout);
    if (begun) return await_successor(found.view.coordinator);
    if (begun.error().code == Errc::io) begun.error().code = Errc::invalid;  // It has refused.
    return fail(begun.error());
  }

  Result<os::Authority> authority() override {
    Runtime runtime;
    OpenPool store(runtime, name(), Purpose::amend, context_);
    PoolTrust trust(runtime, store);
    TRY_STATUS(store.open());
    TRY_STATUS(trust.load(PeerRole::administrator));
    return trust.authority();
  }

  Result<Revoked> revoke(const std::string& whom) override {
    Runtime runtime;
    OpenPool store(runtime, name(), Purpose::amend, context_);
    PoolTrust trust(runtime, store);
    TRY_STATUS(store.open());
    TRY_STATUS(trust.load(PeerRole::administrator));
    TRY_STATUS(runtime.run(trust.revoke(whom)));
    return Revoked();
  }

 private:
  std::unique_ptr<OpenStore> prepare(Runtime& runtime, Purpose purpose,
                                     const OpenOptions&) override {
    return std::make_unique<OpenPool>(runtime, name(), purpose, context_);
  }

  Result<admin::CoordinatorReport> await_successor(const lock::Coordinator& former) {
    Runtime runtime;
    const TimePoint until = runtime.executor.now() + serve::ordered_hand_over_timeout + 1s;
    OpenPool store(runtime, name(), Purpose::inspect, context_);
    TRY_STATUS(store.open());
    while (runtime.executor.now() < until) {
      TRY(const lock::View view, store.read_view());
      const std::optional<admin::CoordinatorReport> present = admin::coordinator_in(view);
      if (present && view.coordinator.lease > former.lease) return *present;
      runtime.run(sleep_for(runtime.world(), 100ms));
    }
    return fail(
        Errc::unavailable,
        absl::StrCat("the coordinator stays at ", former.address,
                     ": no successor reaches all of Ceph and is reached by as many machines; check "
                     "the firewall and the log of the successor's machine"));
  }
};

}  // namespace

std::unique_ptr<Store> store_on_pool(const Location& location, const Context& context) {
  return std::make_unique<StoreOnPool>(location, context);
}

}  // namespace plumeria::access
