// A store of either kind in a simulation of its own, on which one process at a time runs a command:
// a receive, a rollback, a repair, or an embedded mount.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "file_system/backup/receive.h"
#include "file_system/backup/rollback.h"
#include "file_system/backup/send.h"
#include "file_system/fsck/repair/repair.h"
#include "file_system/fsck/scan/check.h"
#include "file_system/fsck/scan/superblocks.h"
#include "runtime/net/loopback.h"
#include "sim/backup/full_search.h"
#include "sim/backup/visible_bytes.h"
#include "sim/cluster/cluster.h"
#include "sim/workloads/tree_run.h"
#include "virtual_disk/disk/object/object_disk.h"

namespace plumeria::sim {

struct MemorySink final : backup::ByteSink {
  Task<Status> write(std::vector<SharedBytes> parts) override {
    for (const SharedBytes& part : parts) writer.put_raw(part.view());
    co_return Status();
  }
  Writer writer;
};

struct MemorySource final : backup::ByteSource {
  explicit MemorySource(ByteView bytes) : reader(bytes) {}
  Task<Result<Bytes>> read(std::size_t length) override {
    co_return to_bytes(reader.get_raw(std::min(length, reader.left())));
  }
  Reader reader;
};

inline Result<Bytes> stream_from(Node& node, disk::VirtualDisk& disk, std::string name,
                                 std::string since) {
  MemorySink sink;
  backup::SendOptions options{.name = std::move(name), .since = std::move(since)};
  TRY_STATUS(node.simulation().run(node, backup::send(node.world(), disk, sink, options)));
  return sink.writer.take();
}

// An embedded mount of any disk.
class EmbeddedMount {
 public:
  EmbeddedMount(Node& node, disk::VirtualDisk& disk, const format::Superblock& superblock)
      : loopback_(node.world().executor),
        server_(node.world(), disk, loopback_.server(),
                {.log_size = superblock.log_size,
                 .geometry = superblock.geometry,
                 .in_process = true,
                 .of_snapshot = true}),
        kernel_(node, KernelOptions{}, 1, applications_),
        mount_(node.world(), disk, loopback_.client(), loopback_.client().connect("server"),
               kernel_, {.label = "embedded"}) {
    kernel_.set_operations(&mount_.operations());
  }

  Task<Status> start() {
    CO_TRY_STATUS(co_await server_.start());
    co_return co_await mount_.start();
  }
  Task<Status> stop() {
    CO_TRY_STATUS(co_await mount_.stop());
    co_return co_await server_.stop();
  }
  Kernel& kernel() { return kernel_; }
  mount::Mount& mount() { return mount_; }

 private:
  net::Loopback loopback_;
  serve::Server server_;
  TaskScope applications_;
  Kernel kernel_;
  mount::Mount mount_;
};

// It begins as an empty disk. Each command runs in a new process.
class LoneStore {
 public:
  explicit LoneStore(StoreKind kind, std::uint64_t seed = 1) : simulation(seed) {
    if (kind == StoreKind::disk) {
      medium.emplace(simulation, DiskOptions{});
    } else {
      pool.emplace(simulation, PoolOptions{});
      disk_ = run(disk::ObjectDisk::create(node.world(), pool->open(node), "S")).value();
    }
    restart();
  }
  LoneStore(const LoneStore& other, std::uint64_t seed) : simulation(seed) {
    if (other.medium) medium.emplace(simulation, DiskOptions{}).become_copy_of(*other.medium);
    if (other.pool) pool.emplace(simulation, PoolOptions{}).become_copy_of(*other.pool);
    restart();
  }
  ~LoneStore() {
    if (node.alive()) node.crash();
  }

  // The next command loses its power, or on a pool its process, at that many changes from now.
  void cut_after(std::uint64_t changes) {
    if (medium) return medium->cut_power_after(changes);
    pool->on_change([this, changes](const AppliedChange&) mutable {
      if (changes-- > 0) return;
      simulation.after(Duration{0}, [this, life = node.life()] {
        if (node.alive() && node.life() == life) node.crash();
      });
    });
  }

  // Others take all space but for `bytes`.
  void leave_room(std::uint64_t bytes) {
    if (medium) medium->set_capacity(medium->used_bytes() + bytes);
    if (pool) pool->set_quota(pool->used_bytes() + bytes);
  }
  // The same with no bytes left, at that many changes into the next command.
  void fill_after(std::uint64_t changes) {
    const auto count = [this, changes](const auto&) mutable {
      if (changes-- == 0) leave_room(0);
    };
    if (medium) medium->on_change(count);
    if (pool) pool->on_change(count);
  }

  // These three fail with Errc::shut_down if they were cut.
  Status receive(const Bytes& stream) { return command(receiving(stream)); }
  Status roll_back(std::string name) { return command(rolling_back(std::move(name))); }
  Status repair() { return command(repairing()); }
  Bytes send(std::string name, std::string since = "") {
    return stream_from(node, *disk_, name, since).value();
  }

  // Compares what the disk lists as changed since this snapshot with a full search.
  Status check_changes_since(std::string name) {
    return run(check_changes(node.world().executor, *disk_, std::move(name), ""));
  }

  // Mounts the store, and runs `work`. Unless `unmounts`, the process is killed then.
  Status use(const std::function<Task<Status>(EmbeddedMount&)>& work, bool unmounts = true) {
    return mounted(*disk_, work, unmounts);
  }
  // Mounts the store, reads all its files, and leaves the mount to itself for `rest`.
  Status read_all(Duration rest, bool unmounts = true) {
    const auto read = [this, rest](EmbeddedMount& one) { return reading(&one.kernel(), rest); };
    return use(read, unmounts);
  }
  // Fails with the advice if the store is half restored.
  Result<std::uint64_t> check_whole() { return run(disk::check_not_half_restored(*disk_)); }
  // What a mount shows, or why there can be none. Changes nothing.
  std::string tree(const std::string& snapshot = "") {
    std::optional<disk::SnapshotId> id;
    if (!snapshot.empty()) id = run(backup::snapshot_named(*disk_, snapshot)).value().id;
    disk::SnapshotView view(*disk_, id);
    std::string described;
    const auto describe = [&described](EmbeddedMount& one) {
      return keep(describe_tree(&one.kernel(), ""), &described);
    };
    const Status looked = mounted(view, describe, /*unmounts=*/false);
    return looked ? described : looked.error().message();
  }
  // For a store that has only received. Errc::mismatch unless its disk has exactly as many bytes of
  // file data that are not zero as its files have. Changes nothing.
  Status check_no_stale_bytes() {
    disk::SnapshotView view(*disk_, std::nullopt);
    TRY(const std::uint64_t stored, run(counting_data()));
    VisibleBytes visible;
    const auto collect = [&](EmbeddedMount& one) {
      return collect_visible(&one.kernel(), "", &visible);
    };
    TRY_STATUS(mounted(view, collect, /*unmounts=*/false));
    const std::uint64_t shown = visible.contents.size() - std::ranges::count(visible.contents, 0);
    if (stored == shown) return {};
    return fail_because(Errc::mismatch,
                        absl::StrCat("the disk has ", stored, " bytes, and the files ", shown));
  }
  // What fsck finds, unused space included.
  std::vector<std::string> findings() {
    Result<fsck::Report> report = run(fsck::run(node.world(), *disk_, {}));
    if (!report) return {report.error().message()};
    report->problems.insert(report->problems.end(), report->leaks.begin(), report->leaks.end());
    return report->problems;
  }
  std::vector<std::string> snapshots() {
    const std::vector<disk::Snapshot> all = run(disk_->list_snapshots()).value();
    std::vector<std::string> names;
    for (const disk::Snapshot& one : all) names.push_back(one.name);
    return names;
  }
  format::Superblock superblock() { return run(fsck::read_superblock(*disk_)).value(); }
  // Of any kind, so far.
  std::uint64_t changes() const { return medium ? medium->changes() : pool->counts().changes; }

  static Task<Status> idle(EmbeddedMount&) { co_return Status(); }

  Simulation simulation;
  Node& node = simulation.add_node("command");
  std::optional<SimDisk> medium;
  std::optional<SimPool> pool;

 protected:
  template <class T>
  T run(Task<T> task) {
    return simulation.run(node, std::move(task));
  }
  static Task<Status> keep(Task<std::string> task, std::string* result) {
    *result = co_await task;
    co_return Status();
  }
  backup::RestoreOptions options() const { return {.is_shared = pool.has_value(), .label = "us"}; }

  Task<Result<std::uint64_t>> counting_data() {
    backup::Image image(*disk_, disk::SnapshotId::none);
    CO_TRY_STATUS(co_await image.recover(node.world()));
    std::uint64_t count = 0;
    const auto add = [&count](ByteView bytes) {
      count += bytes.size() - std::ranges::count(bytes, std::byte{0});
    };
    const backup::ChangeConsumer add_data = [&add](std::vector<backup::Change> changes) {
      for (const auto& [range, data] : changes) {
        const std::uint64_t segment = raw(range.segment);
        const bool is_table = segment == format::length_table_of(segment);
        if (format::holds_file_data(segment) && !is_table) add(data.view());
      }
      return Task<Status>::ready();
    };
    CO_TRY_STATUS(co_await backup::compare(node.world().executor, nullptr, image, add_data));
    const backup::InodeVisitor add_inline = [&add](format::BlockId, ByteView block) {
      const format::InodeView inode(block);
      if (inode.is_regular() && inode.inline_length() > 0) add(inode.inline_area());
    };
    CO_TRY_STATUS(co_await backup::visit_inodes(node.world(), image, image.superblock().geometry,
                                                std::vector(1, backup::all_inodes), add_inline));
    co_return count;
  }
  Task<Status> receiving(ByteView bytes) {
    MemorySource source(bytes);
    backup::StreamReader stream(source);
    CO_TRY_STATUS(co_await stream.read_header());
    co_return co_await backup::receive(node.world(), *disk_, stream, options());
  }
  Task<Status> rolling_back(std::string name) {
    CO_TRY_STATUS(co_await backup::roll_back(node.world(), *disk_, name, options()));
    co_return Status();
  }
  Task<Status> repairing() {
    fsck::RepairOptions options{.is_shared = pool.has_value()};
    CO_TRY_STATUS(co_await fsck::repair(node.world(), *disk_, std::move(options)));
    co_return Status();
  }
  Task<Status> reading(Kernel* kernel, Duration rest) {
    (void)co_await describe_tree(kernel, "");
    co_await sleep_for(node.world(), rest);
    co_return Status();
  }
  Status command(Task<Status> task) {
    const std::optional<Status> ended = simulation.try_run(node, std::move(task));
    if (medium) medium->never_cut_power();
    if (medium) medium->on_change({});
    if (pool) pool->on_change({});
    restart();
    return ended ? *ended : fail(Errc::shut_down);
  }

  Status mounted(disk::VirtualDisk& on, const std::function<Task<Status>(EmbeddedMount&)>& work,
                 bool unmounts) {
    TRY(const format::Superblock found, run(fsck::read_superblock(on)));
    std::optional<EmbeddedMount> embedded(std::in_place, node, on, found);
    Status status = run(embedded->start());
    if (status) status = run(work(*embedded));
    if (status && unmounts) status = run(embedded->stop());
    node.crash();
    embedded.reset();
    restart();
    return status;
  }

  void restart() {
    if (node.alive()) node.crash();
    disk_.reset();
    if (medium && !medium->power_is_on()) medium->power_on();
    node.start();
    if (medium) disk_ = medium->open(node);
    if (pool) disk_ = run(disk::ObjectDisk::open(node.world(), pool->open(node), "S")).value();
  }

  std::unique_ptr<disk::VirtualDisk> disk_;
};

// The snapshot that the message about a half-restored store says to roll back to; empty if `text`
// is something else.
inline std::string advised_snapshot(const std::string& text) {
  const std::string command = "`plumeria snapshot rollback STORE ";
  const std::size_t found = text.find(command);
  if (found == std::string::npos) return "";
  const std::size_t begin = found + command.size();
  return text.substr(begin, text.find('`', begin) - begin);
}

}  // namespace plumeria::sim
