#include "sim/cluster/runs/damage_run.h"

#include <absl/strings/match.h>
#include <absl/strings/str_join.h>

#include <map>
#include <set>

#include "file_system/fsck/repair/repair.h"
#include "file_system/fsck/scan/store_reader.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/inode.h"
#include "schema/format/log_chunk.h"
#include "sim/cluster/backends/pool_backend.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim {
namespace {

using format::BlockId;

// Changes files at random, one call at a time, and knows what each path must show.
class KnownFiles {
 public:
  explicit KnownFiles(RandomStream random) : random_(random) {}

  Task<void> change(Kernel* kernel, int calls) {
    for (int i = 0; i < calls; ++i) {
      const std::string path = path_of(random_.below(paths)), other = path_of(random_.below(paths));
      if (path == other || unknown_.contains(path) || unknown_.contains(other)) continue;
      const Status done = co_await change_one(kernel, path, other);
      if (done) continue;
      failed(path, done.error());
      unknown_.insert(other);
    }
  }

  // Returns how many paths could not be read.
  Task<int> compare(Kernel* kernel) {
    int unreadable = 0;
    for (std::uint64_t i = 0; i < paths; ++i) {
      const std::string path = path_of(i);
      if (unknown_.contains(path)) continue;
      const Result<File> seen = co_await read(kernel, path);
      if (!seen) {
        ++unreadable;
        failed(path, seen.error());
      } else if (*seen != files_[path] && wrong.empty()) {
        wrong = path + " is not what was written";
      }
    }
    co_return unreadable;
  }

  std::string wrong;  // the first thing that no damage excuses

 private:
  struct File {
    bool exists = false;
    Bytes data, attribute;
    friend bool operator==(const File&, const File&) = default;
  };
  static constexpr std::uint64_t paths = 60;

  // The long names give their directory an index.
  static std::string path_of(std::uint64_t number) {
    if (number % 4 == 0) return absl::StrCat("inline/", number);
    return absl::StrCat("indexed/", number, std::string(240, '_'));
  }

  void failed(const std::string& path, const Error& error) {
    unknown_.insert(path);
    if (error.code == Errc::stale) return;  // Linux would look the path up again, and get EIO.
    if (error.code == Errc::corrupt || error.code == Errc::io || !wrong.empty()) return;
    wrong = absl::StrCat(path, ": ", error.message());
  }

  Bytes some_bytes(std::uint64_t size_max) {
    return Bytes(random_.between(1, size_max), static_cast<std::byte>(random_.between(1, 255)));
  }

  Task<Status> change_one(Kernel* kernel, std::string path, std::string other) {
    File& file = files_[path];
    const std::uint64_t kind = file.exists ? random_.below(6) : 5;
    switch (kind) {
      case 0:
        file = {};
        return kernel->unlink(path);
      case 1:
        files_[other] = std::exchange(file, {});
        return kernel->rename(path, other, 0);
      case 2:
        file.data.resize(random_.below(2) * random_.below(20'000));
        return kernel->truncate(path, file.data.size());
      case 3:
        file.attribute = some_bytes(9000);
        return kernel->setxattr(path, "user.x", file.attribute, 0);
      default:
        constexpr std::uint64_t sizes[] = {200, 20'000, 20'000, 150'000};
        Bytes data = some_bytes(sizes[random_.below(4)]);
        file.exists = true;
        file.data.resize(std::max(file.data.size(), data.size()));
        std::ranges::copy(data, file.data.begin());
        return write(kernel, path, std::move(data));
    }
  }

  static Task<Status> write(Kernel* kernel, std::string path, Bytes data) {
    OpenFlags flags;
    flags.writable = flags.create = true;
    CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0644));
    const auto written = co_await kernel->pwrite(file, 0, std::move(data));
    const Status synced = co_await kernel->fsync(file);
    CO_TRY_STATUS(co_await kernel->close(file));
    CO_TRY_STATUS(written);
    co_return synced;
  }

  static Task<Result<File>> read(Kernel* kernel, std::string path) {
    File file;
    const OpenFlags flags;
    const Result<Descriptor> opened = co_await kernel->open(path, flags, 0);
    if (!opened && opened.error().code == Errc::no_entry) co_return file;
    CO_TRY_STATUS(opened);
    Result<Bytes> data = co_await kernel->pread(*opened, 0, 160'000);
    CO_TRY_STATUS(co_await kernel->close(*opened));
    CO_TRY(file.data, std::move(data));
    CO_TRY(const auto attribute, co_await kernel->getxattr(path, "user.x"));
    file.attribute = attribute.value_or(Bytes());
    file.exists = true;
    co_return file;
  }

  RandomStream random_;
  std::map<std::string, File> files_;
  std::set<std::string> unknown_;  // since a call has failed
};

class DamageRun {
 public:
  explicit DamageRun(Cluster& cluster) : cluster_(cluster) {
    for (const char* name : directories) CHECK(cluster.run(0, cluster.kernel(0).mkdir(name, 0755)));
    work();
  }

  std::string lose_write() {
    if (random_.with_probability(1, 2) || cluster_.options().embedded) restart();
    const Blocks older = metadata();
    work();
    const bool is_in_use = random_.with_probability(1, 3) && !cluster_.options().embedded;
    if (!is_in_use && random_.with_probability(1, 2)) crash_and_recover();
    if (is_in_use) simulation_.run_for(3s);  // A pool's version table lags behind.
    if (!is_in_use) stop();
    Blocks changed = metadata();
    const auto before = [&](BlockId id) {
      return older.contains(id) ? older.at(id) : Bytes(format::block_size);
    };
    std::erase_if(changed, [&](const auto& one) { return before(one.first) == one.second; });
    const BlockId id = choose(changed);
    const bool is_log = format::type_of(changed.at(id)) == format::BlockType::log_header;
    put(id, before(id));
    const BlockId second{id.segment, id.number ^ 1};
    if (is_log && !is_in_use) put(second, before(second));
    const bool leads_to_files =
        id.segment == format::inode_segment || id.segment == format::directory_segment;
    if (!is_in_use && (older.contains(id) || !leads_to_files)) {
      const std::string name = to_string(is_log ? BlockId{id.segment, 0} : id);
      if (!absl::StrContains(findings(), name))
        return "fsck does not name " + name + ": " + findings();
    }
    cluster_.start();
    work();
    restart();
    const int unreadable = compare();
    if (unreadable > 0) rarely<"world: a lost write makes a file unreadable">();
    if (unreadable > 0 && !leads_to_files) return "files cannot be read, though they are intact";
    if (!files_.wrong.empty()) return files_.wrong;
    if (std::string left = repair(); !left.empty()) return left;
    cluster_.start();
    if (compare() > 0) return "files cannot be read after the repair";
    return files_.wrong;
  }

  std::string forge_blocks() {
    stop();
    Blocks blocks = metadata();
    for (int i = 0; i < 6; ++i) {
      const BlockId id = choose(blocks);
      const MutableByteView block = blocks.at(id);
      garble(block.subspan(4, std::size_t{50} << random_.below(4)), random_);
      format::seal(block, id);
      put(id, blocks.at(id));
    }
    findings();
    cluster_.restart_what_is_down();
    simulation_.run_for(10s);  // A mount may refuse the store.
    work();
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (cluster_.is_up(i)) cluster_.run(i, remove_all(&cluster_.kernel(i)));
    }
    simulation_.run_for(6s);
    return repair();
  }

  std::string garble_messages() {
    NetworkOptions options = cluster_.network().options();
    options.garbled = 20'000;
    cluster_.network().set_options(options);
    for (int round = 0; round < 40; ++round) {
      const std::size_t mount = random_.below(cluster_.mounts());
      if (cluster_.is_up(mount))
        cluster_.spawn(mount, disturb(&cluster_.kernel(mount), random_.next()));
      simulation_.run_for(random_.between(Duration(1ms), Duration(1s)));
      if (cluster_.is_up(mount) && random_.with_probability(1, 4)) cluster_.crash_mount(mount);
      cluster_.restart_what_is_down();
    }
    return "";
  }

 private:
  using Blocks = std::map<BlockId, Bytes>;
  static constexpr const char* directories[] = {"inline", "indexed"};

  static Task<void> disturb(Kernel* kernel, std::uint64_t seed) {
    KnownFiles files{RandomStream(seed)};
    co_await files.change(kernel, 30);
  }

  static Task<void> remove_all(Kernel* kernel) {
    for (const std::string directory : directories) {
      const auto names = co_await kernel->list(directory);
      if (!names) continue;
      for (const ListedName& one : *names)
        (void)co_await kernel->unlink(directory + "/" + one.name);
      (void)co_await kernel->rmdir(directory);
    }
  }

  void work() {
    for (int turn = 0; turn < 12; ++turn) {
      const std::size_t mount = random_.below(cluster_.mounts());
      if (cluster_.is_up(mount)) cluster_.run(mount, files_.change(&cluster_.kernel(mount), 10));
      simulation_.run_for(random_.between(Duration(1ms), Duration(300ms)));
    }
  }
  int compare() { return cluster_.run(0, files_.compare(&cluster_.kernel(0))); }
  std::string findings() { return absl::StrJoin(cluster_.check(), "\n"); }

  void stop() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (cluster_.is_up(i)) (void)cluster_.stop_mount(i);
      if (cluster_.node(i).alive()) cluster_.crash_mount(i);
    }
  }
  void restart() {
    stop();
    cluster_.start();
  }
  // The last writes in place are then those of a replay.
  void crash_and_recover() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i)
      CHECK(cluster_.run(i, cluster_.kernel(i).sync()));
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) cluster_.crash_mount(i);
    cluster_.start();
    simulation_.run_for(10s);
  }

  // Returns what fsck finds afterwards.
  std::string repair() {
    stop();
    fsck::RepairOptions options;
    options.is_shared = cluster_.options().store == StoreKind::pool;
    options.tell = [this](std::string_view line) { simulation_.trace("fsck", std::string(line)); };
    if (options.is_shared) {
      simulation_.run_for(30s);  // The provisional coordinator ends.
    } else if (cluster_.server_node().alive()) {
      cluster_.crash_server();
    }
    const auto done = inspect(fsck::repair(world(), cluster_.inspection(), std::move(options)));
    if (!done && done.error().code == Errc::version) return "";  // It is of a later program.
    return done ? findings() : "the repair fails: " + done.error().message();
  }

  World world() { return cluster_.inspector().world(); }
  template <class T>
  T inspect(Task<T> task) {
    return simulation_.run(cluster_.inspector(), std::move(task));
  }

  // The blocks that are in their places now.
  Blocks metadata() {
    fsck::StoreReader reader(world(), cluster_.inspection(), cluster_.options().geometry, {});
    const auto segments = inspect(reader.segments(1, format::data_segment_bit)).value();
    Blocks blocks;
    for (const std::uint64_t segment : segments) {
      const auto add = [&blocks](BlockId id, ByteView block) {
        if (format::verify(block, id)) blocks[id] = to_bytes(block);
      };
      CHECK(inspect(reader.each_block(segment, add)));
    }
    return blocks;
  }

  // Each type of block is equally likely.
  BlockId choose(const Blocks& blocks) {
    std::map<format::BlockType, std::vector<BlockId>> by_type;
    for (const auto& [id, block] : blocks) by_type[format::type_of(block)].push_back(id);
    const auto type = static_cast<std::ptrdiff_t>(random_.below(by_type.size()));
    const std::vector<BlockId>& ids = std::next(by_type.begin(), type)->second;
    return ids[random_.below(ids.size())];
  }

  void put(BlockId id, const Bytes& block) {
    simulation_.trace("damage", to_string(id));
    const format::Geometry geometry = cluster_.options().geometry;
    const disk::Address to{disk::Segment{id.segment}, geometry.offset(id)};
    const Bytes stored = geometry.pack(id.segment, block);
    if (cluster_.options().store == StoreKind::disk) return cluster_.disk().poke(to, stored);
    const auto part = disk::object::split_at_objects(to, stored.size()).front();
    cluster_.pool_backend().pool().peek(part.object.name())->write(part.extent.offset, stored);
  }

  Cluster& cluster_;
  Simulation& simulation_ = cluster_.simulation();
  RandomStream random_ = simulation_.stream("damage");
  KnownFiles files_{simulation_.stream("known files")};
};

}  // namespace

std::string run_damage(Cluster& cluster, Trouble trouble) {
  DamageRun run(cluster);
  if (trouble == Trouble::lost_write) return run.lose_write();
  return trouble == Trouble::forged_block ? run.forge_blocks() : run.garble_messages();
}

}  // namespace plumeria::sim
