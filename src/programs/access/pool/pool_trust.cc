#include "programs/access/pool/pool_trust.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_replace.h>

#include <algorithm>
#include <set>

namespace plumeria::access {
namespace {

constexpr const char* writers_setting = "writers";
constexpr const char* readers_name = "a reader of the pool";
// How often the list of writers is read. A client also reads it after each failure of TLS.
constexpr Duration server_reads_writers = 500ms, client_reads_writers = 60s;

}  // namespace

Status PoolTrust::load(PeerRole role) {
  followed_key_ = stores::key_of(store_.disk().store()).secret;
  TRY(const OpenPool::Secrets secrets, store_.secrets());
  role_ = role;
  user_ = secrets.key.user;
  own_ = os::derive_authority(readers_name, secrets.of_store);
  readers_ = own_.certificate;
  if (role == PeerRole::read_only) {
    TRY(writers_, store_.run_in_time(read_writers()));
    return {};
  }
  if (!secrets.key.secret) {
    return fail_because(
        Errc::access,
        absl::StrCat(store_.name(), ": the key of ", user_,
                     " is not found in its keyring (write that anew with `ceph auth get ", user_,
                     "`)"));
  }
  store_secret_ = secrets.of_store;
  return runtime_.run(enter(*secrets.key.secret));
}

Task<Status> PoolTrust::enter(std::string key) {
  own_ = os::derive_authority(user_, store_secret_ + key);
  Change add = [this](std::vector<std::string>& all) {
    if (std::ranges::count(all, own_.certificate) == 0) all.push_back(own_.certificate);
  };
  CO_TRY_STATUS(co_await change_writers(std::move(add)));
  co_return Status();
}

os::Authority PoolTrust::authority() const {
  return {own_.certificate + absl::StrReplaceAll(writers_, {{own_.certificate, ""}}), own_.key};
}

Result<os::Credentials> PoolTrust::own_credentials() const {
  TRY(os::Credentials credentials, os::issue_credentials(own_, user_, hosts_, std::nullopt, role_));
  credentials.authority = writers_;
  return credentials;
}

Result<Tls> PoolTrust::identity(const std::vector<std::string>& hosts) {
  hosts_ = hosts;
  TRY(const os::Credentials credentials, own_credentials());
  TRY(identity_, os::TlsIdentity::of(credentials, readers_));
  return identity_;
}

Task<Result<std::string>> PoolTrust::read_writers() {
  CO_TRY(const Bytes value, co_await store_.disk().setting(writers_setting));
  co_return std::string(as_text(value));
}

// Returns whether the list has changed. It is written in either case, so that a key which may no
// longer write is refused.
Task<Result<bool>> PoolTrust::change_writers(Change change) {
  std::string before;
  for (bool is_written = false; !is_written;) {
    CO_TRY(before, co_await store_.within(store_.timeout(), read_writers()));
    std::vector<std::string> all = os::split_certificates(before);
    change(all);
    writers_ = absl::StrJoin(all, "");
    auto writing = store_.disk().replace_setting(writers_setting, to_bytes(as_bytes(before)),
                                                 to_bytes(as_bytes(writers_)));
    CO_TRY(is_written, co_await store_.within(store_.timeout(), std::move(writing)));
  }
  if (writers_ == before) co_return false;
  // Running lock servers get the time to notice, because a command does not try twice.
  if (!before.empty()) co_await sleep_for(world_, 2 * server_reads_writers);
  co_return true;
}

void PoolTrust::follow_as_client() {
  identity_->on_failure([this] { woken_.notify_all(); });
  tasks_.spawn(follow(client_reads_writers, [] {}));
}

void PoolTrust::follow_as_server(std::function<void()> on_revocation) {
  tasks_.spawn(follow(server_reads_writers, std::move(on_revocation)));
}

// Otherwise the revocation of a former key would shut out the processes that began with it.
Task<Status> PoolTrust::follow_key() {
  const std::optional<std::string> key = stores::key_of(store_.disk().store()).secret;
  if (store_secret_.empty() || !key || key == followed_key_) co_return Status();
  const std::string trusted = writers_;
  const Status entered = co_await enter(*key);
  writers_ = trusted;  // follow() must still notice what else has changed.
  CO_TRY_STATUS(entered);
  CO_TRY(const os::Credentials credentials, own_credentials());
  CO_TRY_STATUS(identity_->present(credentials));
  followed_key_ = key;
  co_return Status();
}

// The list stays as it is while the pool is away.
Task<void> PoolTrust::follow(Duration interval, std::function<void()> on_revocation) {
  for (;;) {
    alarm_.set(world_.clock.now() + interval);
    co_await woken_.next();
    if (!store_.is_open()) co_return;
    (void)co_await follow_key();  // It is tried again in the next round.
    const Result<std::string> found = co_await read_writers();
    if (!found || found->empty() || *found == writers_) continue;
    const bool has_only_grown = found->starts_with(writers_);
    writers_ = *found;
    identity_->trust(writers_);
    if (!has_only_grown) on_revocation();
  }
}

Task<Status> PoolTrust::revoke(std::string user) {
  std::set<std::string> others;
  Change remove = [&](std::vector<std::string>& all) {
    std::erase_if(all, [&](const std::string& one) {
      if (one == own_.certificate) return false;
      const std::string name = os::facts_in(one).value_or(os::CertificateFacts()).name;
      others.insert(name);
      return name == user || name == "client." + user;
    });
  };
  CO_TRY(const bool has_changed, co_await change_writers(std::move(remove)));
  if (has_changed) co_return Status();
  co_return fail_because(
      Errc::invalid,
      absl::StrCat(store_.name(), " has no Ceph user ", user,
                   " to revoke; besides this command's own key it trusts ",
                   others.empty() ? "none" : "keys of " + absl::StrJoin(others, ", ")));
}

}  // namespace plumeria::access
