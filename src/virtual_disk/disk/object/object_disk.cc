#include "virtual_disk/disk/object/object_disk.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "schema/lock/view.h"
#include "virtual_disk/disk/keeps_index.h"
#include "virtual_disk/disk/object/control/control_object.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/control/registers.h"
#include "virtual_disk/disk/object/fence/fencer.h"
#include "virtual_disk/disk/object/read/read_joiner.h"
#include "virtual_disk/disk/object/read/segment_reader.h"
#include "virtual_disk/disk/object/snapshots/change_finder.h"
#include "virtual_disk/disk/object/snapshots/pool_snapshots.h"
#include "virtual_disk/disk/object/store_lifetime.h"
#include "virtual_disk/disk/object/usage_cache.h"
#include "virtual_disk/disk/object/write/bindings.h"

namespace plumeria::disk {
namespace object {
namespace {

std::vector<Segment> segments_of(const std::vector<ObjectId>& ascending) {
  std::vector<Segment> segments;
  for (const ObjectId& object : ascending) {
    if (segments.empty() || segments.back() != object.segment) segments.push_back(object.segment);
  }
  return segments;
}

// Puts the parts together, and passes each call to the one that it concerns.
class OpenDisk final : public ObjectDisk, public KeepsIndex {
 public:
  OpenDisk(World world, std::unique_ptr<ObjectStore> store, ControlObject control)
      : world_(world), store_(std::move(store)), control_(std::move(control)) {}

  Traits traits() const override {
    return {.reserves_space = false,
            .has_exact_holes = false,
            .is_write_through = true,
            .has_checksums = true};
  }

  Task<Result<Bytes>> read(Address from, std::uint64_t length) override {
    CHECK(length > 0 && length <= transfer_max);
    return read_joiner_.read(from, length);
  }
  Task<Result<Bytes>> read_stored(SnapshotId id, Address from, std::uint64_t length) override {
    CHECK(length > 0 && length <= transfer_max);
    if (id == SnapshotId::none) co_return co_await reader_.read_stored(from, length);
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    co_return co_await unless_deleted(id, reader.read_stored(from, length));
  }
  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                     Durability durability) override {
    CHECK(!data.empty() && data.size() <= transfer_max);
    if (to.offset > segment_limit - data.size()) {
      return Task<Status>::ready(fail(Errc::file_too_big, to_string(to)));
    }
    return bindings_.write(to, std::move(data), lease, durability);
  }
  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) override {
    return bindings_.discard(from, length, lease);
  }
  Task<Status> preallocate(Address, std::uint64_t, LeaseNumber lease) override {
    return leases_.check(lease);
  }

  // What the pool has acknowledged is durable.
  Task<Status> flush() override { return Task<Status>::ready(); }
  Task<Status> flush_segments(std::vector<Segment>) override { return flush(); }
  // Batches come from logs, and from programs that overwrite their files in place.
  Task<Result<std::uint64_t>> write_batch(Batch batch, LeaseNumber lease) override {
    for (const Write& one : batch.writes) bindings_.expect_object(one.to, lease);
    CO_TRY_STATUS(co_await write_all(world_.executor, *this, std::move(batch.writes), lease,
                                     Durability::retain));
    if (!batch.measured) co_return 0;
    co_return co_await allocated(*batch.measured);
  }

  Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) override {
    return reader_.next_extent(segment, from);
  }
  Task<Result<std::uint64_t>> allocated(Segment segment) override {
    return reader_.allocated(segment);
  }
  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) override {
    return reader_.list_segments(first, limit);
  }
  Task<Result<Usage>> usage() override { return usage_.get(); }

  Task<Result<Register>> read_register(std::string_view name) override {
    return registers_.read(std::string(name), PoolSnapshot::head);
  }
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override {
    return registers_.write(std::string(name), expected, std::move(value), lease);
  }
  Task<Result<bool>> replace_setting(std::string setting, Bytes expected, Bytes value) override {
    return registers_.replace_setting(setting, std::move(expected), std::move(value));
  }
  Task<Result<Bytes>> setting(std::string setting) override {
    return registers_.setting(std::move(setting));
  }

  Task<Status> admit(LeaseNumber lease) override { return leases_.admit(lease); }
  Task<Status> fence(LeaseNumber lease) override {
    CO_TRY_STATUS(co_await fencer_.end_admission(lease));
    CO_TRY_STATUS(co_await bindings_.unbind(lease));  // A writer of our own needs no blocklist.
    CO_TRY_STATUS(co_await fencer_.shut_out_writers(lease));
    note_fence();
    co_return Status();
  }
  void note_fence() override { bindings_.refresh_contexts(); }
  Task<Result<std::vector<std::string>>> restore_blocklist() override {
    return leases_.restore_blocklist(world_.executor);
  }
  Task<Status> unbind(LeaseNumber lease) override { return bindings_.unbind(lease); }
  void forget(LeaseNumber lease) override { bindings_.unbind_in_background(lease); }
  Task<Status> probe() override {
    CO_TRY_STATUS(co_await store_->probe());
    co_await bindings_.probe();
    co_return Status();
  }
  Task<Status> probe_fence() override {
    (void)co_await store_->usage();  // Even an error is an answer of the monitors.
    co_return co_await probe();
  }
  std::uint64_t discard_progress() const override { return bindings_.discard_progress(); }

  Task<Status> prepare_snapshot() override { return snapshots_.prepare(); }
  Task<Result<SnapshotId>> create_snapshot(std::string name, WallTime created,
                                           LeaseNumber lease) override {
    return snapshots_.create(std::move(name), created, lease);
  }
  Task<Status> delete_snapshot(SnapshotId id, LeaseNumber lease) override {
    return snapshots_.remove(id, lease);
  }
  Task<Result<std::vector<Snapshot>>> list_snapshots() override { return snapshots_.list(); }
  Task<Result<Bytes>> read_snapshot(SnapshotId id, Address from, std::uint64_t length) override {
    CHECK(length > 0 && length <= transfer_max);
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    co_return co_await unless_deleted(id, reader.read(from, length));
  }
  Task<Result<std::optional<Extent>>> next_snapshot_extent(SnapshotId id, Segment segment,
                                                           std::uint64_t from) override {
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    co_return co_await unless_deleted(id, reader.next_extent(segment, from));
  }
  Task<Result<std::vector<Segment>>> list_snapshot_segments(SnapshotId id, Segment first,
                                                            std::size_t limit) override {
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    co_return co_await unless_deleted(id, reader.list_segments(first, limit));
  }
  Task<Result<Register>> read_snapshot_register(SnapshotId id, std::string name) override {
    return unless_deleted(id, registers_.read(std::move(name), in_pool(id)));
  }
  Task<Result<std::vector<SegmentRange>>> list_changes(SnapshotId older, SnapshotId newer,
                                                       Address from, std::size_t limit) override {
    CHECK(limit > 0 && limit <= changes_listed_max);
    CO_TRY(const SnapshotIds before, co_await snapshots_.ids_of(older));
    CO_TRY(const SnapshotIds after, co_await snapshots_.ids_of(newer));
    // Programs before 1.3 set no stamps, and cannot write once the store has that release.
    const std::string name(lock::view_register);
    CO_TRY(const Register stored, co_await read_snapshot_register(older, name));
    const Result<lock::View> view = lock::decode_view(stored.value);
    const bool has_stamps = view && view->release >= ReleaseNumber::v1_3;
    const ChangeFinder finder(world_.executor, *store_, before, after, has_stamps);
    auto ranges = co_await unless_deleted(older, finder.list_changes(from, limit));
    if (newer != SnapshotId::none) CO_TRY_STATUS(co_await snapshots_.check_exists(newer));
    co_return ranges;
  }

  Task<Result<std::vector<Segment>>> find_unindexed(SnapshotId id) override {
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    CO_TRY(const std::vector<ObjectId> objects, co_await reader.find_unindexed());
    if (id != SnapshotId::none) CO_TRY_STATUS(co_await snapshots_.check_exists(id));
    co_return segments_of(objects);
  }
  Task<Result<std::vector<Segment>>> find_unindexed_in(SnapshotId id,
                                                       std::vector<SegmentRange> ranges) override {
    CO_TRY(const SegmentReader reader, co_await reader_of(id));
    CO_TRY(const std::vector<ObjectId> objects, co_await reader.find_unindexed(std::move(ranges)));
    if (id != SnapshotId::none) CO_TRY_STATUS(co_await snapshots_.check_exists(id));
    co_return segments_of(objects);
  }
  Task<Result<std::vector<Segment>>> repair_index(LeaseNumber lease) override {
    CO_TRY(const std::vector<ObjectId> objects, co_await reader_.find_unindexed());
    if (!objects.empty()) CO_TRY_STATUS(co_await bindings_.index(objects, lease));
    co_return segments_of(objects);
  }

  Task<Status> begin_removal(LeaseNumber claim) override {
    return mark_store_removed(control_, claim);
  }
  Task<Status> close() override {
    const Status unbound = co_await bindings_.close();
    co_await usage_.close();
    co_return unbound;
  }
  ObjectStore& store() override { return *store_; }

 private:
  Task<Result<SegmentReader>> reader_of(SnapshotId id) {
    CO_TRY(const SnapshotIds ids, co_await snapshots_.ids_of(id));
    co_return SegmentReader(world_.executor, *store_, ids);
  }

  template <class T>
  Task<Result<T>> unless_deleted(SnapshotId id, Task<Result<T>> reading) {
    Result<T> result = co_await reading;
    CO_TRY_STATUS(co_await snapshots_.check_exists(id));
    co_return result;
  }

  World world_;
  const std::unique_ptr<ObjectStore> store_;
  const ControlObject control_;
  const LeaseRecords leases_{control_};
  const Registers registers_{control_};
  const SegmentReader reader_{world_.executor, *store_};
  ReadJoiner read_joiner_{world_.executor, *store_};
  Fencer fencer_{world_, control_};
  Bindings bindings_{world_, control_};
  PoolSnapshots snapshots_{world_, control_};
  UsageCache usage_{world_, *store_};
};

}  // namespace
}  // namespace object

Task<Result<std::unique_ptr<ObjectDisk>>> ObjectDisk::create(World world,
                                                             std::unique_ptr<ObjectStore> store,
                                                             std::string name) {
  CO_TRY(auto control, co_await object::create_store(world, *store, std::move(name)));
  co_return std::make_unique<object::OpenDisk>(world, std::move(store), std::move(control));
}

Task<Result<std::unique_ptr<ObjectDisk>>> ObjectDisk::open(World world,
                                                           std::unique_ptr<ObjectStore> store,
                                                           std::string name) {
  CO_TRY(auto control, co_await object::ControlObject::open(*store, std::move(name)));
  co_return std::make_unique<object::OpenDisk>(world, std::move(store), std::move(control));
}

Task<bool> ObjectDisk::is_partly_removed(ObjectStore& store, std::string name) {
  const auto control = co_await object::ControlObject::open_for_removal(store, std::move(name));
  co_return control.has_value();
}

Task<Status> ObjectDisk::finish_removal(World world, ObjectStore& store, std::string name) {
  return object::remove_store(world, store, std::move(name));
}

}  // namespace plumeria::disk
