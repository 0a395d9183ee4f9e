// How one process sees a simulated disk: each call of disk::VirtualDisk as a row of steps.
#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "schema/format/layout.h"
#include "sim/world/disk.h"

namespace plumeria::sim {

// Steps may run when the handle is gone: they know only the disk.
class SimDisk::Handle final : public disk::VirtualDisk {
 public:
  Handle(SimDisk& disk, Node& node) : disk_(disk), node_(node), life_(node.life()) {}

  Task<Result<Bytes>> read(Address from, std::uint64_t length) override {
    CHECK(length > 0 && length <= disk::transfer_max);
    if (static_cast<std::uint64_t>(from.segment) != format::version_segment) ++disk_.reads_;
    disk_.bytes_read_ += length;
    Operation<Result<Bytes>> operation(*this);
    operation.answer([from, length](SimDisk& disk) -> Result<Bytes> {
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::read));
      return disk.read_from(disk.current_, from, length);
    });
    return run(DiskOperation::read, std::move(operation), length);
  }

  Task<Result<Bytes>> read_stored(disk::SnapshotId id, Address from,
                                  std::uint64_t length) override {
    CHECK(length > 0 && length <= disk::transfer_max);
    const auto read_image = [medium = &disk_, from, length](const DiskImage& image) {
      const std::uint64_t left = std::max(image.length(from.segment), from.offset) - from.offset;
      return left == 0 ? Bytes() : medium->read_from(image, from, std::min(length, left));
    };
    if (id != disk::SnapshotId::none) {
      return look_at<Bytes>(
          id, [read_image](const StoredSnapshot& kept) { return read_image(kept.image); });
    }
    ++disk_.reads_;
    disk_.bytes_read_ += length;
    Operation<Result<Bytes>> operation(*this);
    operation.answer([read_image](SimDisk& disk) -> Result<Bytes> {
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::read));
      return read_image(disk.current_);
    });
    return run(DiskOperation::read, std::move(operation), length);
  }

  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                     disk::Durability durability) override {
    CHECK(!data.empty() && data.size() <= disk::transfer_max);
    Operation<Status> operation(*this);
    const std::uint64_t length = data.size();
    if (Status possible = disk_.check_partial_blocks(to, length); !possible) {
      operation.answer([possible](SimDisk&) { return possible; });
      return run(DiskOperation::write, std::move(operation), length);
    }
    operation.if_admitted(lease, to, length, durability);
    // What is longer than a block becomes visible in two steps.
    std::uint64_t half = length;
    if (length > block_size) half = disk_.random_.between(1, length / block_size) * block_size;
    operation.then([lease, first = Pending{to, half, data.slice(0, half)}](SimDisk& disk) {
      disk.apply_change(lease, first.at, [&] { disk.apply_pending(first); });
    });
    if (half < length) {
      const Pending rest{
          {to.segment, to.offset + half}, length - half, data.slice(half, length - half)};
      operation.then([lease, rest](SimDisk& disk) {
        disk.check_fence(lease);
        disk.apply_pending(rest);
      });
    }
    operation.answer([](SimDisk& disk) { return disk.by_plan_or_at_random(DiskOperation::write); });
    return run(DiskOperation::write, std::move(operation), length);
  }

  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) override {
    if (length == 0) return Task<Status>::ready();
    Operation<Status> operation(*this);
    operation.may_end([lease, from, length](SimDisk& disk, std::uint64_t number) -> Status {
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::discard));
      const bool has_end = length <= disk::segment_limit - from.offset;
      TRY_STATUS(disk.check_partial_blocks(from, has_end ? length : -from.offset % block_size));
      return disk.admission(number, lease, from, length, std::nullopt);
    });
    operation.then([lease, from, length](SimDisk& disk) {
      disk.apply_change(lease, from, [&] { disk.apply_pending(Pending{from, length, {}}); });
    });
    operation.answer([](SimDisk&) { return Status(); });
    return run(DiskOperation::discard, std::move(operation));
  }

  Task<Status> flush() override { return flush_of({}); }
  Task<Status> flush_segments(std::vector<Segment> segments) override {
    CHECK(!segments.empty() && segments.size() <= disk::flushed_singly_max);
    return flush_of(std::move(segments));
  }

  Task<Status> preallocate(Address from, std::uint64_t length, LeaseNumber lease) override {
    if (length == 0) return Task<Status>::ready();
    if (length > 1ull << 36) return Task<Status>::ready(fail(Errc::no_space, "too long"));
    Operation<Status> operation(*this);
    operation.if_admitted(lease, from, length, disk::Durability::retain);
    operation.answer([from, length](SimDisk& disk) {
      const std::uint64_t last_block = (end_of_range(from.offset, length) - 1) / block_size;
      for (std::uint64_t block = from.offset / block_size; block <= last_block; ++block) {
        if (!disk.has_block(from.segment, block)) ++disk.used_blocks_;
        disk.preallocated_[from.segment].insert(block);
      }
      return Status();
    });
    return run(DiskOperation::preallocate, std::move(operation));
  }

  Task<Result<std::uint64_t>> allocated(Segment segment) override {
    return ask<std::uint64_t>([segment](SimDisk& disk) {
      return (disk.current_.block_count(segment) + disk.only_preallocated(segment)) * block_size;
    });
  }

  Task<Result<std::optional<disk::Extent>>> next_extent(Segment segment,
                                                        std::uint64_t from) override {
    return ask<std::optional<disk::Extent>>(
        [segment, from](SimDisk& disk) { return disk.current_.next_extent(segment, from); });
  }

  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) override {
    return ask<std::vector<Segment>>(
        [first, limit](SimDisk& disk) { return disk.current_.list_segments(first, limit); });
  }

  Task<Result<disk::Usage>> usage() override {
    return ask<disk::Usage>([](SimDisk& disk) {
      const std::uint64_t used = (disk.used_blocks_ + disk.reserved_blocks_) * block_size;
      const std::uint64_t total = disk.options_.capacity;
      disk::Usage usage{total, total > used ? total - used : 0};
      if (const std::uint64_t inodes = disk.options_.host_inodes; inodes != 0) {
        usage.inodes = {inodes, inodes - std::min(inodes, disk.data_segments().size())};
      }
      return usage;
    });
  }

  Task<Result<disk::Register>> read_register(std::string_view name) override {
    return ask<disk::Register>([key = std::string(name)](SimDisk& disk) {
      return disk.peek_register(key).value_or(disk::Register{});
    });
  }

  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override {
    CHECK(value.size() <= disk::register_size_max);
    Operation<Result<std::uint64_t>> operation(*this);
    operation.if_admitted(lease);
    const disk::Register after{expected + 1, std::move(value)};
    operation.unless_it_fails([lease, key = std::string(name), after](SimDisk& disk) -> Status {
      const auto found = disk.registers_.find(key);
      const std::uint64_t version = found == disk.registers_.end() ? 0 : found->second.version;
      if (version + 1 != after.version) {
        return fail(Errc::mismatch, absl::StrCat("register ", key, " has version ", version,
                                                 ", not ", after.version - 1));
      }
      disk.apply_change(lease, std::nullopt, [&] { disk.registers_[key] = after; });
      return {};
    });
    operation.answer([expected](SimDisk&) { return expected + 1; });
    return run(DiskOperation::register_update, std::move(operation));
  }

  Task<Result<disk::SnapshotId>> create_snapshot(std::string name, WallTime created,
                                                 LeaseNumber lease) override {
    CO_TRY_STATUS(disk::check_snapshot_name(name));
    Operation<Result<disk::SnapshotId>> operation(*this);
    operation.if_admitted(lease);
    const auto id = std::make_shared<disk::SnapshotId>();
    operation.unless_it_fails([lease, name, created, id](SimDisk& disk) -> Status {
      for (const auto& [other, snapshot] : disk.snapshots_) {
        if (snapshot.about.name == name) return fail(Errc::exist, absl::StrCat("snapshot ", name));
      }
      *id = disk::SnapshotId{++disk.last_snapshot_};
      disk.apply_change(lease, std::nullopt, [&] {
        disk.make_durable(disk.last_pending_, {});
        disk.snapshots_[*id] =
            StoredSnapshot{{*id, name, created, 0}, disk.current_, disk.registers_};
      });
      return {};
    });
    operation.answer([id](SimDisk&) { return *id; });
    co_return co_await run(DiskOperation::register_update, std::move(operation));
  }

  Task<Status> delete_snapshot(disk::SnapshotId id, LeaseNumber lease) override {
    Operation<Status> operation(*this);
    operation.if_admitted(lease);
    operation.unless_it_fails([lease, id](SimDisk& disk) -> Status {
      if (!disk.snapshots_.contains(id)) return fail(no_snapshot(id));
      disk.apply_change(lease, std::nullopt, [&] { disk.snapshots_.erase(id); });
      return {};
    });
    operation.answer([](SimDisk&) { return Status(); });
    return run(DiskOperation::register_update, std::move(operation));
  }

  Task<Result<std::vector<disk::Snapshot>>> list_snapshots() override {
    return ask<std::vector<disk::Snapshot>>([](SimDisk& disk) {
      std::vector<disk::Snapshot> all;
      for (const auto& [id, snapshot] : disk.snapshots_) all.push_back(snapshot.about);
      return all;
    });
  }

  Task<Result<Bytes>> read_snapshot(disk::SnapshotId id, Address from,
                                    std::uint64_t length) override {
    CHECK(length > 0 && length <= disk::transfer_max);
    return look_at<Bytes>(id, [medium = &disk_, from, length](const StoredSnapshot& kept) {
      return medium->read_from(kept.image, from, length);
    });
  }
  Task<Result<std::optional<disk::Extent>>> next_snapshot_extent(disk::SnapshotId id,
                                                                 Segment segment,
                                                                 std::uint64_t from) override {
    return look_at<std::optional<disk::Extent>>(id, [segment, from](const StoredSnapshot& kept) {
      return kept.image.next_extent(segment, from);
    });
  }
  Task<Result<std::vector<Segment>>> list_snapshot_segments(disk::SnapshotId id, Segment first,
                                                            std::size_t limit) override {
    return look_at<std::vector<Segment>>(id, [first, limit](const StoredSnapshot& kept) {
      return kept.image.list_segments(first, limit);
    });
  }
  Task<Result<disk::Register>> read_snapshot_register(disk::SnapshotId id,
                                                      std::string name) override {
    return look_at<disk::Register>(id, [name](const StoredSnapshot& kept) {
      const auto found = kept.registers.find(name);
      return found == kept.registers.end() ? disk::Register{} : found->second;
    });
  }
  Task<Result<std::vector<disk::SegmentRange>>> list_changes(disk::SnapshotId older,
                                                             disk::SnapshotId newer, Address from,
                                                             std::size_t limit) override {
    using Ranges = std::vector<disk::SegmentRange>;
    CHECK(limit > 0 && limit <= disk::changes_listed_max);
    return ask<Ranges>([older, newer, from, limit](SimDisk& disk) -> Result<Ranges> {
      const bool is_live = newer == disk::SnapshotId::none;
      if (!disk.snapshots_.contains(older)) return fail(no_snapshot(older));
      if (!is_live && !disk.snapshots_.contains(newer)) return fail(no_snapshot(newer));
      const DiskImage& after = is_live ? disk.current_ : disk.snapshots_.at(newer).image;
      return disk.snapshots_.at(older).image.list_changes(after, from, limit);
    });
  }

  Task<Status> admit(LeaseNumber lease) override {
    Operation<Status> operation(*this);
    operation.answer([lease](SimDisk& disk) -> Status {
      if (disk.is_fenced(lease)) return fail(Errc::fenced, absl::StrCat("lease ", raw(lease)));
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::admit));
      disk.admitted_.insert(lease);
      return {};
    });
    return run(DiskOperation::register_update, std::move(operation));
  }

  Task<Status> fence(LeaseNumber lease) override {
    Operation<Status> operation(*this);
    operation.then([lease, reply = operation.reply](SimDisk& disk) {
      const auto over = [&disk, lease, reply] {
        disk.fence_has_returned_.insert(lease);
        reply(Status{});
      };
      if (planted(Fault::no_fence)) return over();
      disk.admitted_.erase(lease);
      disk.fenced_.insert(lease);
      // Returns once the writes that were admitted before have finished.
      if (!disk.admitted_in_flight_.contains(lease)) return over();
      disk.waiting_fences_[lease].push_back(over);
    });
    return run(DiskOperation::register_update, std::move(operation));
  }

 private:
  // Hands the result of an operation to the coroutine that waits for it on the node.
  template <class T>
  struct Reply {
    Node* node;
    std::uint64_t life;
    Promise<T> promise;

    void operator()(T result) const {
      node->deliver(life, [to = promise, result = std::move(result)]() mutable {
        to.set(std::move(result));
      });
    }
  };

  // An operation with a result of type T, before it begins. Each call adds one step.
  template <class T>
  struct Operation {
    explicit Operation(Handle& handle)
        : disk(&handle.disk_),
          reply{&handle.node_, handle.life_, Promise<T>(handle.node_.world().executor)} {}

    template <class Do>
    void then(Do step) {
      steps.push_back([on = disk, step](std::uint64_t) { step(*on); });
    }
    template <class Do>
    void answer(Do step) {
      steps.push_back([on = disk, to = reply, step](std::uint64_t) { to(step(*on)); });
    }
    // The operation ends with the step's error, if it has one.
    template <class Do>
    void unless_it_fails(Do step) {
      may_end([step](SimDisk& on, std::uint64_t) { return step(on); });
    }
    void if_admitted(LeaseNumber lease, Address at = {}, std::uint64_t length = 0,
                     std::optional<disk::Durability> durability = {}) {
      may_end([=](SimDisk& on, std::uint64_t number) {
        return on.admission(number, lease, at, length, durability);
      });
    }
    template <class Do>
    void may_end(Do step) {
      steps.push_back([on = disk, to = reply, step](std::uint64_t number) {
        const Status done = step(*on, number);
        if (done) return;
        to(fail(done.error()));
        on->forget(number);
      });
    }

    SimDisk* disk;
    Reply<T> reply;
    std::deque<Step> steps;
  };

  template <class T>
  Task<T> run(DiskOperation kind, Operation<T> operation, std::uint64_t bytes = 0) {
    if (disk_.planned_failure_ && disk_.planned_failure_->operations-- == 0) {
      const bool done = std::exchange(disk_.planned_failure_, {})->done;
      operation.steps.resize(done ? operation.steps.size() - 1 : 0);  // The last one answers.
      operation.answer([](SimDisk& disk) -> T {
        return fail(Errc::io, absl::StrCat(disk.name_, ": planned error"));
      });
    }
    disk_.begin(node_, kind, bytes, std::move(operation.steps));
    co_return co_await operation.reply.promise.future();
  }

  template <class T, class Look>
  Task<Result<T>> ask(Look look) {
    Operation<Result<T>> operation(*this);
    operation.answer(std::move(look));
    return run(DiskOperation::read, std::move(operation));
  }

  template <class T, class Look>
  Task<Result<T>> look_at(disk::SnapshotId id, Look look) {
    return ask<T>([id, look](SimDisk& disk) -> Result<T> {
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::read));
      const auto found = disk.snapshots_.find(id);
      if (found == disk.snapshots_.end()) return fail(no_snapshot(id));
      return look(found->second);
    });
  }

  Task<Status> flush_of(std::vector<Segment> segments) {  // none: all
    Operation<Status> operation(*this);
    const auto last = std::make_shared<std::uint64_t>(0);
    operation.then([last](SimDisk& disk) { *last = disk.last_pending_; });
    operation.answer([last, segments = std::move(segments)](SimDisk& disk) -> Status {
      TRY_STATUS(disk.by_plan_or_at_random(DiskOperation::flush));
      disk.make_durable(*last, segments);
      ++disk.flushes_;
      disk.history_.advance(disk.simulation_.now());
      return {};
    });
    return run(DiskOperation::flush, std::move(operation));
  }

  static Error no_snapshot(disk::SnapshotId id) {
    return Error{Errc::stale, absl::StrCat("snapshot ", raw(id))};
  }

  SimDisk& disk_;
  Node& node_;
  const std::uint64_t life_;
};

std::unique_ptr<disk::VirtualDisk> SimDisk::open(Node& node, Attachment attachment) {
  const auto add = [&node](std::vector<Node*>& nodes) {
    if (std::ranges::contains(nodes, &node)) return false;
    nodes.push_back(&node);
    return true;
  };
  if (attachment == Attachment::machine) add(machine_nodes_);
  if (add(known_nodes_)) node.on_crash([this, &node] { node_crashed(node); });
  return std::make_unique<Handle>(*this, node);
}

}  // namespace plumeria::sim
