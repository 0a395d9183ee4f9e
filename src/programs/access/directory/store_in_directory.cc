// A store in a directory that this process opens itself.
#include <absl/strings/str_cat.h>

#include <functional>

#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/server.h"
#include "node/serve/store_options.h"
#include "programs/access/asker.h"
#include "programs/access/directory/embedded_link.h"
#include "programs/access/kinds.h"
#include "programs/access/local/sockets.h"
#include "runtime/net/loopback.h"

namespace plumeria::access {
namespace {

struct NoRecoverer final : lockd::Recoverer {
  Task<Status> recover(lock::LeaseNumber, std::uint32_t) override { co_return fail(Errc::again); }
};

class StoreInDirectory final : public Store {
 public:
  using Store::Store;

  Result<std::unique_ptr<Link>> join(Runtime& runtime, const JoinOptions& options) override {
    auto store = std::make_unique<OpenDirectory>(runtime, name(), Purpose::join);
    const Status opened = store->open();
    if (opened) return start_embedded_link(runtime, std::move(store));
    store.reset();
    const Errc code = opened.error().code;
    const bool is_for_mount =
        options.as == JoinOptions::As::mount || options.as == JoinOptions::As::read_only_mount;
    if (code == Errc::in_use && is_for_mount) {
      return fail_because(code, opened.error().message() +
                                    " (`mount --bind` shows a mount at a second place, and -o "
                                    "separate needs the address of a server)");
    }
    if (code != Errc::read_only && code != Errc::version) return fail(opened.error());
    if (options.as == JoinOptions::As::read_only_mount) return join_snapshot(runtime, "");
    if (options.as != JoinOptions::As::mount || code == Errc::version) return fail(opened.error());
    return fail(Errc::read_only, opened.error().what + " (-o ro mounts it as it is)");
  }

  Result<admin::StatusReport> status() override {
    const std::string holder = admin_address(name());
    if (!may_ask(holder)) return status_of_unused();
    auto answer = ask_daemon(holder, admin::AskStatus(), status_timeout);
    if (answer || answer.error().code != Errc::unavailable) return answer;
    if (!may_ask(holder)) return status_of_unused();  // It was just ending.
    return fail(Errc::unavailable, name() + ": the daemon that holds this store does not answer");
  }

  Status create(const mount::FormatOptions& options) override {
    Runtime runtime;
    runtime.wind_up_at_signal([] {});  // Finishing takes a moment, and half a store is of no use.
    TRY(const auto store, open(runtime, Purpose::create));
    Status made = runtime.run(write_file_system(runtime.world(), store->disk(), options));
    if (made) made = runtime.run(store->close(/*has_failed=*/false));
    if (!made) {
      (void)runtime.run(store->close(/*has_failed=*/true));
      return made;
    }
    const auto space = runtime.run(store->disk().usage());
    if (space && space->available < options.log_size) {
      context_.tell(absl::StrCat("warning: each mount needs ", options.log_size >> 20,
                                 " MiB for its log, and the disk has ", space->available >> 20,
                                 " free; make room before you mount it, or choose a "
                                 "smaller --log-size"));
    }
    return {};
  }

  Result<Upgrade> upgrade() override {
    TRY_STATUS(status_of_unused());  // amend() does without a superblock.
    lockd::UpgradeReport report;
    const Change change = [&report](Runtime& runtime, lockd::LockServer& locks, auto&) -> Status {
      TRY(report, runtime.run(locks.upgrade(own_release)));
      return {};
    };
    TRY_STATUS(amend(change));
    return report;
  }

  Status record_scrub(const admin::ScrubResult& result) override {
    return amend([&](Runtime& runtime, lockd::LockServer& locks, disk::VirtualDisk& disk) {
      return runtime.run(admin::write_scrub_result(disk, result, locks.own_lease()));
    });
  }

  Status delete_snapshot(const std::string& snapshot) override {
    return amend([&](Runtime& runtime, lockd::LockServer& locks, disk::VirtualDisk& disk) {
      return runtime.run(mount::remove_snapshot(disk, snapshot, locks.own_lease()));
    });
  }

  Result<Revoked> revoke(const std::string& whom) override {
    const CertificateId certificate = admin::parse_certificate_id(whom).value();
    admin::AskRevoke::Answer revoked{to_string(certificate)};
    const Change change = [&](Runtime& runtime, lockd::LockServer& locks, auto&) -> Status {
      TRY(revoked.ended_leases, runtime.run(locks.revoke_certificate(certificate)));
      return {};
    };
    TRY_STATUS(amend(change));
    return revoked;
  }

 private:
  // The lock server is prepared, so its own_lease() may write. It serves nobody.
  using Change = std::function<Status(Runtime&, lockd::LockServer&, disk::VirtualDisk&)>;

  std::unique_ptr<OpenStore> prepare(Runtime& runtime, Purpose purpose,
                                     const OpenOptions& options) override {
    return std::make_unique<OpenDirectory>(runtime, name(), purpose, options);
  }

  Result<admin::StatusReport> status_of_unused() {
    Runtime runtime;
    OpenDirectory store(runtime, name(), Purpose::inspect);
    TRY_STATUS(store.open());
    TRY(const disk::Usage usage, runtime.run(store.disk().usage()));
    TRY(const auto scrub, runtime.run(admin::read_scrub_result(store.disk())));
    admin::StatusReport report{.what = absl::StrCat("store ", name(), ", not in use"),
                               .space = disk::space_of(usage),
                               .store = store.report(),
                               .scrub = scrub};
    const auto seen = runtime.run(lockd::read_view(store.disk()));
    if (seen) report.store->revoked = seen->view.revoked;
    return report;
  }

  // Replays no log. There may be no space for that until a snapshot is gone, and the store's next
  // user recovers it anyway.
  Status amend(const Change& change) {
    Runtime runtime;
    TRY(const auto store, open(runtime, Purpose::amend));
    // The rollback that brings a lost superblock back may need the room of a snapshot.
    const auto superblock = runtime.run(fsck::read_superblock(store->disk()));
    lockd::LockServerOptions options;
    if (superblock) options.lease_duration = serve::options_for(*superblock).lease_duration;
    net::Loopback loopback(runtime.executor);
    NoRecoverer nobody;
    lockd::LockServer locks(runtime.world(), loopback.server(), store->disk(), nobody, options);
    TRY_STATUS(runtime.run(locks.prepare()));
    const Status changed = change(runtime, locks, store->disk());
    Status ended = runtime.run(locks.stop());
    if (ended) ended = runtime.run(store->close(!changed));
    return changed ? ended : changed;
  }
};

}  // namespace

std::unique_ptr<Store> store_in_directory(const Location& location, const Context& context) {
  return std::make_unique<StoreInDirectory>(location, context);
}

}  // namespace plumeria::access
