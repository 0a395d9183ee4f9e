#include "cli/store_reader.h"

#include <utility>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/pool/pool_link.h"
#include "cli/output/status_report.h"
#include "cli/store.h"
#include "disk/remote_disk.h"

namespace plumeria::cli {
namespace {

// The lock on the directory keeps every writer out for as long as the reader lives.
class DirectoryReader final : public StoreReader {
 public:
  explicit DirectoryReader(std::unique_ptr<stores::DirectoryStore> store)
      : store_(std::move(store)) {}

  Task<Status> open(Duration, const Tell&) override { co_return Status(); }
  disk::VirtualDisk& disk() override { return *store_; }
  Task<Status> check_unused() override { co_return Status(); }
  std::string half_damaged() const override { return store_->half_damaged(); }

 private:
  const std::unique_ptr<stores::DirectoryStore> store_;
};

// Reads through the daemon that holds the store: a server or an embedded mount.
class RemoteReader final : public StoreReader {
 public:
  RemoteReader(Runtime& runtime, const SnapshotPlace& place)
      : world_(runtime.world()),
        name_(place.text),
        transport_(runtime.executor, runtime.random, secured({.retry_max = reconnect_pause_max})),
        disk_(world_, transport_, place.address, {}) {}

  Task<Status> open(Duration timeout, const Tell& tell) override {
    return meet(world_, transport_, disk_, timeout, tell);
  }
  disk::VirtualDisk& disk() override { return disk_; }
  Task<Status> check_unused() override { co_return fail(Errc::in_use, name_); }
  lock::SeenPosition* seen_position() override { return &disk_.seen_position(); }
  void report_to(nlohmann::json& to) override { to["disk"] = report(disk_.counters()); }

 private:
  const World world_;
  const std::string name_;
  os::AsioTransport transport_;
  disk::RemoteDisk disk_;
};

}  // namespace

Result<std::unique_ptr<StoreReader>> make_reader(Runtime& runtime, const SnapshotPlace& place,
                                                 Reads reads) {
  if (place.kind == SnapshotPlace::Kind::pool) return make_pool_reader(runtime, place.text, reads);
  if (place.kind != SnapshotPlace::Kind::unused_store) {
    return std::make_unique<RemoteReader>(runtime, place);
  }
  if (reads == Reads::snapshots) {
    const stores::DirectoryStore::Options options{.read_only = true, .snapshots_only = true};
    TRY(auto disk, open_when_free(runtime, place.text, options));
    return std::make_unique<DirectoryReader>(std::move(disk));
  }
  TRY(OpenStore store, open_store(runtime, place.text, /*read_only=*/true));
  return std::make_unique<DirectoryReader>(std::move(store.disk));
}

Result<std::unique_ptr<StoreReader>> read_unused(Runtime& runtime, const Target& store) {
  using Kind = SnapshotPlace::Kind;
  const Kind kind = store.kind == Target::Kind::pool ? Kind::pool : Kind::unused_store;
  TRY(std::unique_ptr<StoreReader> reader,
      make_reader(runtime, {kind, store.text, ""}, Reads::present));
  TRY_STATUS(runtime.executor.run_until_done(reader->open(ceph_options().timeout, tell_terminal)));
  TRY_STATUS(runtime.executor.run_until_done(reader->check_unused()));
  return reader;
}

}  // namespace plumeria::cli
