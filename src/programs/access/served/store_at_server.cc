// A store that another process holds: `plumeria serve`, or an embedded mount of this machine.
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <functional>

#include "programs/access/asker.h"
#include "programs/access/kinds.h"
#include "programs/access/served/contact.h"
#include "runtime/os/net/transfer_meter.h"

namespace plumeria::access {
namespace {

constexpr Duration revoke_timeout = 60s;

// The daemon checks the store, and the rights of this process.
class OpenRemote final : public OpenStore {
 public:
  OpenRemote(Runtime& runtime, const Location& location, const Context& context, Purpose purpose)
      : OpenStore(runtime, location.name, purpose),
        context_(context),
        is_in_mount_(location.kind == Location::Kind::mounted),
        transport_(runtime.executor, runtime.random, client_options(context.identity.tls())),
        disk_(runtime.world(), transport_, location.address,
              {.is_transferring = std::bind_front(&os::TransferMeter::is_transferring, &meter_)}) {
    disk_.seen_position().update(context.known_position);
  }

  disk::RemoteDisk& disk() override { return disk_; }
  Status check_unused() override { return fail(Errc::in_use, name_); }
  lock::SeenPosition* seen_position() override { return &disk_.seen_position(); }
  bool is_replaced() override {
    return transport_.contact(disk_.server()) == os::AsioTransport::Contact::foreign;
  }
  void report_to(admin::StatusReport& to) override {
    to.disk = disk_.counters();
    to.certificate = context_.identity.report();
  }

  os::AsioTransport& transport() { return transport_; }
  Status attach() override {
    const TimePoint last = runtime_.executor.now() + context_.server_timeout;
    TRY_STATUS(runtime_.run(meet(runtime_.world(), transport_, disk_.server(), context_)));
    const Duration left = std::max<Duration>(last - runtime_.executor.now(), 1ms);
    return runtime_.run(disk_.wait_until_connected(left));
  }
  // An embedded mount shows only its snapshots.
  Status check_version() override { return is_in_mount_ ? Status() : OpenStore::check_version(); }
  using OpenStore::check_release;
  std::string name_for_upgrade() const override { return "DIRECTORY"; }

 private:
  const Context context_;
  const bool is_in_mount_;
  os::AsioTransport transport_;
  os::TransferMeter meter_;
  disk::RemoteDisk disk_;
};

class ServedLink final : public Link {
 public:
  // `store` is null for a program.
  ServedLink(Runtime& runtime, std::string address, const Tls& tls,
             std::unique_ptr<OpenRemote> store)
      : address_(std::move(address)),
        store_(std::move(store)),
        admin_transport_(runtime.executor, runtime.random, client_options(tls)),
        transport_(store_ ? store_->transport() : admin_transport_),
        lock_server_(transport_.connect(address_)) {}

  Traits traits() const override { return {.is_shared = true}; }
  disk::VirtualDisk& disk() override { return store_->disk(); }
  os::AsioTransport& transport() override { return transport_; }
  net::PeerId lock_server() override { return lock_server_; }
  lock::SeenPosition* seen_position() override { return store_->seen_position(); }
  // An idle connection to a silent server seems to stand. Only the clerk notices the silence, and
  // ends its own connection then.
  bool is_connected() const override {
    return store_->disk().counters().connected &&
           transport_.contact(lock_server_) == os::AsioTransport::Contact::standing;
  }
  std::string refusal() const override {
    using enum os::AsioTransport::Failure::Cause;
    for (const net::PeerId server : {lock_server_, store_->disk().server()}) {
      const os::AsioTransport::Failure failure = transport_.last_failure(server);
      if (failure.cause != other && failure.cause != unknown_host) return failure.reason;
    }
    return "";
  }
  std::string coordinator_address() const override { return address_; }
  net::Transport* admin_transport() override { return &admin_transport_; }
  void report_to(admin::StatusReport& to) override {
    store_->report_to(to);
    to.disk->connected = is_connected();
    const std::string why = transport_.last_error(lock_server_);
    if (seen_position()->is_rolled_back()) {
      to.connection = address_ + ", refused";
    } else if (is_connected()) {
      to.connection = address_ + (to.outage ? ", stalled by the outage" : ", connected");
    } else {
      to.connection = absl::StrCat(address_, ", not connected", why.empty() ? "" : ": ", why);
    }
  }

 private:
  const std::string address_;
  const std::unique_ptr<OpenRemote> store_;
  os::AsioTransport admin_transport_;
  os::AsioTransport& transport_;  // the disk's, if there is one
  const net::PeerId lock_server_;
};

class StoreAtServer : public Store {
 public:
  using Store::Store;

  Traits traits() const override {
    const auto own = context_.identity.shown_at(location_.address);
    return {.is_read_only = own && own->role == PeerRole::read_only};
  }

  Result<std::unique_ptr<Link>> join(Runtime& runtime, const JoinOptions& options) override {
    const bool has_disk = options.as != JoinOptions::As::program;
    std::unique_ptr<OpenRemote> store;
    if (has_disk) {
      store = std::make_unique<OpenRemote>(runtime, location_, context_, Purpose::join);
      TRY_STATUS(store->attach());
      if (options.as != JoinOptions::As::watchdog) {
        TRY_STATUS(store->check_version());
        TRY_STATUS(store->check_release());
      }
    }
    auto link = std::make_unique<ServedLink>(runtime, location_.address, context_.identity.tls(),
                                             std::move(store));
    if (has_disk) return link;
    TRY_STATUS(
        runtime.run(meet(runtime.world(), link->transport(), link->lock_server(), context_)));
    return link;
  }

  std::unique_ptr<admin::Inquiry> ask(PeerRole role) override {
    if (name() != location_.address) return Store::ask(role);  // It was named by its directory.
    const Approach approach{{location_.address}, context_.identity.tls()};
    return make_inquiry(name(), [approach] { return approach; }, {});
  }

  Status record_scrub(const admin::ScrubResult& result) override {
    if (result.unfinished) {
      TRY_STATUS(ask_holder(admin::AskRecordScrubPosition{result}, context_.server_timeout));
      return {};
    }
    TRY_STATUS(ask_holder(admin::AskRecordScrub{result}, context_.server_timeout));
    return {};
  }

  Result<admin::StatusReport> status() override {
    auto answer = ask_holder(admin::AskStatus(), status_timeout);
    if (!answer) return fail(with_hint(answer.error(), location_));
    return answer;
  }

  Result<Upgrade> upgrade() override {
    return ask_holder(admin::AskUpgrade{own_release}, upgrade_timeout());
  }

  Result<Revoked> revoke(const std::string& whom) override {
    const auto own = context_.identity.shown_at(location_.address);
    if (own && to_string(own->id) == whom) {
      return fail(Errc::invalid,
                  "this command itself uses that certificate; name another with --tls, or name the "
                  "store's directory on the server's machine");
    }
    TRY(const Revoked revoked, ask_holder(admin::AskRevoke{whom}, revoke_timeout));
    return revoked;
  }

 protected:
  template <class Question>
  admin::AnswerTo<Question> ask_holder(Question question, Duration timeout) {
    return Asker(context_.identity.tls()).ask(location_.address, std::move(question), timeout);
  }

  std::unique_ptr<OpenStore> prepare(Runtime& runtime, Purpose purpose,
                                     const OpenOptions&) override {
    return std::make_unique<OpenRemote>(runtime, location_, context_, purpose);
  }
};

// An embedded mount grants no leases. It lets others read its snapshots, and changes them itself.
class StoreInMount final : public StoreAtServer {
 public:
  StoreInMount(const Location& location, const Context& context)
      : StoreAtServer(location, context) {
    context_.identity = {};  // Its socket needs none.
  }

  Result<std::unique_ptr<Link>> join(Runtime&, const JoinOptions&) override { return in_use(); }
  Result<admin::NewSnapshot> create_snapshot(const std::string& snapshot) override {
    return ask_holder(admin::AskCreateSnapshot{{snapshot}}, context_.server_timeout);
  }
  Status delete_snapshot(const std::string& snapshot) override {
    // The answer comes when the snapshot's files are merged or removed.
    TRY_STATUS(ask_holder(admin::AskDeleteSnapshot{{snapshot}}, 365 * 24h));
    return {};
  }
  Result<Revoked> revoke(const std::string&) override { return in_use(); }

 private:
  std::unexpected<Error> in_use() const {
    return fail_because(Errc::in_use, name() + " is mounted directly; unmount it first");
  }
};

}  // namespace

std::unique_ptr<Store> store_at_server(const Location& location, const Context& context) {
  return std::make_unique<StoreAtServer>(location, context);
}

std::unique_ptr<Store> store_in_mount(const Location& location, const Context& context) {
  return std::make_unique<StoreInMount>(location, context);
}

}  // namespace plumeria::access
