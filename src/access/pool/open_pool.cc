#include "access/pool/open_pool.h"

#include <absl/strings/str_cat.h>

#include "access/pool/ceph_access.h"
#include "base/log/log.h"
#include "disk/restore_mark.h"
#include "fsck/scan/superblocks.h"

namespace plumeria::cli {
namespace {

constexpr const char* secret_setting = "secret";
// The setting of a store that awaits its upgrade: a certificate and then its key, in PEM format.
constexpr const char* authority_setting = "authority";
constexpr std::string_view key_begins = "-----BEGIN PRIVATE KEY-----";

// Does nothing if the store has one. Requires: the disk's connection is encrypted.
Task<Result<bool>> add_secret(disk::ObjectDisk& disk) {
  return disk.replace_setting(secret_setting, {}, to_bytes(as_bytes(os::new_secret())));
}

// Owns the connection meanwhile, because it goes on after a timeout.
Task<Result<std::unique_ptr<disk::ObjectStore>>> checked_for_new_store(
    std::unique_ptr<disk::ObjectStore> connection) {
  CO_TRY_STATUS(co_await stores::check_may_fence(*connection));
  CO_TRY_STATUS(co_await connection->probe());
  co_return connection;
}

}  // namespace

PoolStore::PoolStore(Runtime& runtime, std::string url, Duration timeout)
    : runtime_(runtime), url_(std::move(url)), timeout_(timeout) {}

Error PoolStore::named(Error error) const {
  if (error.what.starts_with(url_)) return error;
  error.what = url_ + (error.what.empty() ? "" : ": " + error.what);
  return error;
}

Error PoolStore::no_answer(Duration timeout) const {
  const std::string awaited = is_open_ ? stores::awaited_daemons(disk_->store()) : "";
  return {Errc::unavailable,
          absl::StrCat(url_, " (the pool has not answered for ",
                       std::chrono::duration<double>(timeout).count(), " s",
                       awaited.empty() ? "" : ", waiting for ", awaited,
                       "; `ceph health detail` tells whether OSDs or monitors are down)")};
}

Task<Result<PoolStore::Connection>> PoolStore::connect(bool encrypts) {
  stores::CephOptions options = ceph_options();
  options.timeout = timeout_;
  options.encrypts = encrypts;
  const stores::RadosUrl url = *stores::parse_rados_url(url_);
  Result<Connection> connection = co_await stores::connect_to_pool(runtime_.executor, url, options);
  // A daemon that refuses to encrypt looks like one that does not answer.
  if (!connection && encrypts && connection.error().code == Errc::unavailable) {
    connection.error().what +=
        "; the cluster must also allow encrypted connections (msgr2, mode secure)";
  }
  co_return connection;
}

Task<Status> PoolStore::open_disk() {
  CO_TRY(Connection connection, co_await connect(/*encrypts=*/false));
  auto opening = disk::ObjectDisk::open(runtime_.world(), std::move(connection), url_);
  CO_TRY(disk_, co_await within(timeout_, std::move(opening)));
  is_open_ = true;
  co_return Status();
}

Task<Status> PoolStore::open() {
  CO_TRY_STATUS(co_await open_disk());
  Result<format::Superblock> found = co_await within(timeout_, fsck::read_superblock(*disk_));
  if (found) {
    superblock_ = *std::move(found);
    co_return Status();
  }
  if (found.error().code != Errc::not_a_store) co_return fail(named(found.error()));
  co_return fail(Errc::not_a_store,
                 url_ + " (its mkfs has not finished; `plumeria destroy` removes it)");
}

Task<Status> PoolStore::make_disk(Connection connection) {
  CO_TRY(disk_, co_await disk::ObjectDisk::create(runtime_.world(), std::move(connection), url_));
  is_open_ = true;
  CO_TRY_STATUS(co_await add_secret(*disk_));
  co_return Status();
}

Task<Status> PoolStore::create() {
  CO_TRY(Connection connection, co_await connect(/*encrypts=*/true));
  CO_TRY(connection, co_await within(timeout_, checked_for_new_store(std::move(connection))));
  const Status made = co_await make_disk(std::move(connection));
  if (made || made.error().code != Errc::exist) co_return made;
  co_return fail(Errc::exist,
                 url_ + " (choose another name; `plumeria destroy` removes a store for good)");
}

Task<void> PoolStore::close() {
  if (!std::exchange(is_open_, false)) co_return;
  const Status closed = co_await within(pool_close_timeout, disk_->close());
  if (!closed) log_info("not closed: " + closed.error().message());
}

Task<Status> PoolStore::finish_removal() {
  co_await close();
  CO_TRY(const Connection connection, co_await connect(/*encrypts=*/false));
  co_return co_await disk::ObjectDisk::finish_removal(runtime_.world(), *connection, url_);
}

Duration PoolStore::lease_duration() const {
  return std::chrono::milliseconds(superblock_.lease_milliseconds);
}

Task<Status> PoolStore::check_may_coordinate() { return stores::check_may_fence(disk_->store()); }

Task<Status> PoolStore::check_not_half_restored() {
  const auto version = co_await within(timeout_, disk::check_not_half_restored(*disk_));
  if (!version) co_return fail(named(version.error()));
  co_return Status();
}

Task<Result<lock::View>> PoolStore::read_view() {
  CO_TRY(const disk::Register stored,
         co_await within(timeout_, disk_->read_register(lock::view_register)));
  if (stored.version == 0) co_return lock::View();
  co_return lock::decode_view(stored.value);
}

Task<Result<fsck::StoreUse>> PoolStore::observe_unused() {
  CO_TRY(const lock::View view, co_await read_view());
  const Duration timeout = timeout_ + 2 * view.lease_duration;
  CO_TRY(fsck::StoreUse use, co_await within(timeout, fsck::observe_use(runtime_.world(), *disk_)));
  const Status unused = fsck::refuse_if_in_use(use);
  if (!unused) co_return fail(named(unused.error()));
  co_return use;
}

Task<Result<PoolStore::Secrets>> PoolStore::read_secrets(Connection connection) {
  Secrets found;
  found.key = stores::key_of(*connection);
  CO_TRY(const std::unique_ptr<disk::ObjectDisk> encrypted,
         co_await disk::ObjectDisk::open(runtime_.world(), std::move(connection), url_));
  const Result<Bytes> authority = co_await encrypted->setting(authority_setting);
  const Result<Bytes> secret = co_await encrypted->setting(secret_setting);
  (void)co_await encrypted->close();  // It has written nothing.
  CO_TRY_STATUS(authority);
  CO_TRY_STATUS(secret);
  const std::string text(as_text(*authority));
  if (const std::size_t key = text.find(key_begins); key != std::string::npos) {
    found.shared_authority = os::Authority{text.substr(0, key), text.substr(key)};
  } else if (secret->empty()) {
    co_return fail(Errc::corrupt, url_ + ": certificate authority");
  } else {
    found.of_store = as_text(*secret);
  }
  co_return found;
}

// Secrets must not cross the network in the clear. They get a connection of their own, so that the
// cluster's configuration still decides whether file data pay for encryption.
Task<Result<PoolStore::Secrets>> PoolStore::secrets() {
  CO_TRY(Connection connection, co_await connect(/*encrypts=*/true));
  co_return co_await within(timeout_, read_secrets(std::move(connection)));
}

// The removal of the authority is the step that counts, for programs of either version.
Task<Status> PoolStore::replace_authority(Connection connection) {
  CO_TRY(const std::unique_ptr<disk::ObjectDisk> encrypted,
         co_await disk::ObjectDisk::open(runtime_.world(), std::move(connection), url_));
  const Result<bool> added = co_await add_secret(*encrypted);
  (void)co_await encrypted->close();  // It has no lease.
  CO_TRY_STATUS(added);
  CO_TRY(Bytes authority, co_await disk_->setting(authority_setting));
  CO_TRY_STATUS(co_await disk_->replace_setting(authority_setting, std::move(authority), Bytes()));
  co_return Status();
}

Task<Status> PoolStore::upgrade() {
  CO_TRY(Connection connection, co_await connect(/*encrypts=*/true));
  co_return co_await within(timeout_, replace_authority(std::move(connection)));
}

}  // namespace plumeria::cli
