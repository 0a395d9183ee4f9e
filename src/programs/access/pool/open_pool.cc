#include "programs/access/pool/open_pool.h"

#include <absl/strings/str_cat.h>

#include <chrono>

#include "file_system/fsck/scan/superblocks.h"
#include "runtime/base/log/log.h"
#include "schema/lock/lease.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::access {
namespace {

constexpr const char* secret_setting = "secret";
// What a store from before release 1.0 has instead. Every reader of the pool knows its key.
constexpr const char* authority_setting = "authority";

// Does nothing if the store has one. Requires: the disk's connection is encrypted.
Task<Result<bool>> add_secret(disk::ObjectDisk& disk) {
  return disk.replace_setting(secret_setting, {}, to_bytes(as_bytes(os::new_secret())));
}

// Owns the connection meanwhile, because it goes on after a timeout.
Task<Result<std::unique_ptr<disk::ObjectStore>>> checked_for_new_store(
    std::unique_ptr<disk::ObjectStore> connection, std::string data_pool) {
  if (!data_pool.empty()) CO_TRY_STATUS(co_await stores::choose_data_pool(*connection, data_pool));
  CO_TRY_STATUS(co_await stores::check_may_fence(*connection));
  CO_TRY_STATUS(co_await connection->probe());
  co_return connection;
}

// Checks that the Ceph key allows each step of removing a store: fencing, listing and removing
// objects in each pool, and removing snapshots. Ceph has no way to ask about the last, so this
// creates an unused snapshot id and removes it again.
Task<Status> try_steps_of_removal(std::unique_ptr<disk::ObjectStore> connection,
                                  std::optional<disk::PoolId> data_pool) {
  if (data_pool) CO_TRY_STATUS(co_await connection->use_data_pool(*data_pool));
  CO_TRY_STATUS(co_await stores::check_may_fence(*connection));
  CO_TRY_STATUS(co_await connection->probe());
  for (const disk::Pool pool : connection->pools()) {
    CO_TRY(const disk::PoolSnapshot id, co_await connection->create_snapshot_id(pool));
    CO_TRY_STATUS(co_await connection->remove_snapshot_id(pool, id));
  }
  co_return Status();
}

Task<Result<bool>> look_for_removal(std::unique_ptr<disk::ObjectStore> connection,
                                    std::string name) {
  co_return co_await disk::ObjectDisk::is_partly_removed(*connection, name);
}

}  // namespace

Error OpenPool::no_answer(Duration timeout) const {
  const std::string awaited = is_open_ ? stores::awaited_daemons(disk_->store()) : "";
  return {Errc::unavailable,
          absl::StrCat(name_, " (the pool has not answered for ",
                       std::chrono::duration<double>(timeout).count(), " s",
                       awaited.empty() ? "" : ", waiting for ", awaited,
                       "; `ceph health detail` tells whether OSDs or monitors are down)")};
}

void OpenPool::tell_of_wait() const {
  context_.tell(absl::StrCat(name_, " (no answer from the Ceph cluster yet); trying for ",
                             std::chrono::duration<double>(timeout()).count(), " s"));
}

Result<OpenPool::Connection> OpenPool::connect(bool encrypts) {
  stores::CephOptions options = context_.ceph;
  options.encrypts = encrypts;
  const stores::RadosUrl url = *stores::parse_rados_url(name_);
  auto connection = runtime_.run(stores::connect_to_pool(runtime_.executor, url, options));
  // A daemon that refuses to encrypt looks like one that does not answer.
  if (!connection && encrypts && connection.error().code == Errc::unavailable) {
    connection.error().what +=
        "; the cluster must also allow encrypted connections (msgr2, mode secure)";
  }
  return connection;
}

Status OpenPool::attach() {
  if (purpose_ == Purpose::create || purpose_ == Purpose::receive) {
    Status made = create();
    if (made || made.error().code != Errc::exist || purpose_ != Purpose::receive) return made;
  }
  if (purpose_ == Purpose::read_snapshots || purpose_ == Purpose::read ||
      purpose_ == Purpose::join) {
    worth_telling_.set(runtime_.executor.now() + 3s);  // A busy cluster answers sooner.
  }
  TRY_STATUS(open_disk());
  if (!context_.data_pool.empty() && stores::data_pool_name(disk_->store()) != context_.data_pool) {
    return fail(Errc::invalid, absl::StrCat(name_, " was not made with the data pool ",
                                            context_.data_pool, " (only a new store can get one)"));
  }
  if (purpose_ == Purpose::read_snapshots)
    worth_telling_.cancel();  // The others await the superblock.
  // An interrupted creation may have left it without a secret, or without a file system.
  if (purpose_ == Purpose::receive) TRY_STATUS(secrets());
  if (purpose_ == Purpose::repair) TRY_STATUS(read_superblock());
  return {};
}

Status OpenPool::open_disk() {
  TRY(Connection connection, connect(/*encrypts=*/false));
  TRY(disk_, run_in_time(disk::ObjectDisk::open(runtime_.world(), std::move(connection), name_)));
  is_open_ = true;
  return {};
}

// Writes nothing if the name is taken, or if the user could not mount the store. The timeout ends
// once the whole pool has answered, because the search for objects of that name may take long.
Status OpenPool::create() {
  TRY(Connection connection, connect(/*encrypts=*/true));
  TRY(connection, run_in_time(checked_for_new_store(std::move(connection), context_.data_pool)));
  auto made =
      runtime_.run(disk::ObjectDisk::create(runtime_.world(), std::move(connection), name_));
  if (!made && made.error().code == Errc::exist) {
    return fail(Errc::exist,
                name_ + " (choose another name; `plumeria destroy` removes a store for good)");
  }
  TRY(disk_, std::move(made));
  is_open_ = true;
  TRY_STATUS(runtime_.run(add_secret(*disk_)));
  return {};
}

Result<format::Superblock> OpenPool::read_superblock() {
  Result<format::Superblock> found = run_in_time(fsck::read_superblock(*disk_));
  worth_telling_.cancel();
  if (found) {
    const Result<lock::View> view = read_view();  // It has the store's release.
    if (view || view.error().code == Errc::corrupt) return found;
    return fail(named(view.error()));
  }
  if (found.error().code != Errc::not_a_store) return fail(named(found.error()));
  return fail(Errc::not_a_store,
              name_ + " (its mkfs has not finished; `plumeria destroy` removes it)");
}

Status OpenPool::check_rights() { return runtime_.run(stores::check_may_fence(disk_->store())); }

Status OpenPool::check_not_half_restored() {
  const auto version = run_in_time(disk::check_not_half_restored(*disk_));
  return version ? Status() : fail(named(version.error()));
}

Status OpenPool::check_unused() {
  if (!unused_at_ && purpose_ != Purpose::repair) {
    TRY(const fsck::StoreUse use, observe_unused());
    unused_at_ = use.view.epoch;
    return {};
  }
  TRY(const lock::View view, read_view());
  // A repair has ended all leases, so whoever uses the store after it has a coordinator.
  if (!unused_at_ && view.coordinator.lease == lock::LeaseNumber::none) unused_at_ = view.epoch;
  if (view.epoch == unused_at_) return {};
  return fail(Errc::in_use, name_ + " (somebody began to use it while it was read)");
}

Task<Status> OpenPool::close(bool /*has_failed*/) {
  if (!std::exchange(is_open_, false)) co_return Status();
  const Status closed = co_await within(pool_close_timeout, disk_->close());
  if (!closed) log_info("not closed: " + closed.error().message());
  co_return Status();
}

Status OpenPool::check_may_remove() {
  TRY(Connection connection, connect(/*encrypts=*/false));
  const auto data_pool = is_open_ ? disk_->store().data_pool() : std::nullopt;
  return run_in_time(try_steps_of_removal(std::move(connection), data_pool));
}

Result<bool> OpenPool::is_partly_removed() {
  TRY(Connection connection, connect(/*encrypts=*/false));
  return run_in_time(look_for_removal(std::move(connection), name_));
}

Status OpenPool::finish_removal() {
  TRY_STATUS(runtime_.run(close(/*has_failed=*/false)));
  TRY(const Connection connection, connect(/*encrypts=*/false));
  return runtime_.run(disk::ObjectDisk::finish_removal(runtime_.world(), *connection, name_));
}

Result<lock::View> OpenPool::read_view() {
  TRY(const disk::Register stored, run_in_time(disk_->read_register(lock::view_register)));
  if (stored.version == 0) return lock::View();
  return lock::decode_view(stored.value);
}

Result<fsck::StoreUse> OpenPool::observe_unused() {
  TRY(const lock::View view, read_view());
  const Duration limit = timeout() + 2 * view.lease_duration;
  TRY(fsck::StoreUse use, runtime_.run(within(limit, fsck::observe_use(runtime_.world(), *disk_))));
  const Status unused = fsck::refuse_if_in_use(use);
  if (!unused) return fail(named(unused.error()));
  return use;
}

Task<Result<OpenPool::Secrets>> OpenPool::read_secrets(Connection connection) {
  Secrets found;
  found.key = stores::key_of(*connection);
  CO_TRY(const std::unique_ptr<disk::ObjectDisk> encrypted,
         co_await disk::ObjectDisk::open(runtime_.world(), std::move(connection), name_));
  const Result<Bytes> secret = co_await encrypted->setting(secret_setting);
  const bool lacks_secret = secret && secret->empty();
  Result<Bytes> authority;
  if (lacks_secret) authority = co_await encrypted->setting(authority_setting);
  (void)co_await encrypted->close();  // It has written nothing.
  CO_TRY_STATUS(secret);
  CO_TRY_STATUS(authority);
  if (!authority->empty()) co_return needs_upgrade();
  if (lacks_secret) {
    co_return fail_because(Errc::corrupt, name_ +
                                              " lacks the secret of its certificates. "
                                              "If its creation was interrupted, "
                                              "`plumeria destroy` removes it");
  }
  found.of_store = as_text(*secret);
  co_return found;
}

// Secrets must not cross the network in the clear. They get a connection of their own, so that the
// cluster's configuration still decides whether file data pay for encryption.
Result<OpenPool::Secrets> OpenPool::secrets() {
  TRY(Connection connection, connect(/*encrypts=*/true));
  return run_in_time(read_secrets(std::move(connection)));
}

Task<Status> OpenPool::write_secret(Connection connection) {
  CO_TRY(const std::unique_ptr<disk::ObjectDisk> encrypted,
         co_await disk::ObjectDisk::open(runtime_.world(), std::move(connection), name_));
  const Result<bool> added = co_await add_secret(*encrypted);
  (void)co_await encrypted->close();  // It has no lease.
  CO_TRY_STATUS(added);
  co_return Status();
}

// The authority goes last, so that an interrupted call can be repeated.
Result<bool> OpenPool::replace_shared_authority() {
  TRY(Bytes authority, run_in_time(disk_->setting(authority_setting)));
  if (authority.empty()) return false;
  TRY(Connection connection, connect(/*encrypts=*/true));
  TRY_STATUS(run_in_time(write_secret(std::move(connection))));
  return run_in_time(disk_->replace_setting(authority_setting, std::move(authority), Bytes()));
}

}  // namespace plumeria::access
