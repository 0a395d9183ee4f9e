#include "sim/workloads/death_run.h"

#include <absl/strings/str_cat.h>
#include <linux/falloc.h>

#include <algorithm>
#include <deque>

#include "runtime/base/testing/rare.h"
#include "sim/checkers/call_prefix.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {
namespace deaths {
namespace {

using lock::Mode;

constexpr int rounds = 6, steps_of_a_round = 40;
constexpr std::uint32_t file_bytes_max = 4u << 20;
// The other mounts write only this byte, which the judge leaves out.
constexpr char foreign = '\xff';
// The first mount writes the first half of the file `ranged`, and the others the second.
constexpr std::size_t ranged_half = 256u << 10;
// Each directory always has these files. `mapped` holds the size of `wal`, which is never finished,
// as SQLite's index does. `stream` is never finished either, and is not judged.
const std::vector<std::string> lasting = {"journal", "locked", "mapped", "ranged", "stream", "wal"};

void put(Bytes& data, std::uint64_t offset, const Bytes& bytes) {
  data.resize(std::max<std::size_t>(data.size(), offset + bytes.size()));
  std::ranges::copy(bytes, data.begin() + static_cast<std::ptrdiff_t>(offset));
}

// The number is spelled in a way that keeps `foreign` out of it.
Bytes spell(std::uint64_t number) {
  return to_bytes(as_bytes(absl::StrCat(1'000'000'000 + number)));
}

Task<void> pause(World world, RandomStream& random) {
  const Duration most = random.with_probability(1, 30) ? 700ms : 1ms * (1 << random.below(4));
  if (random.with_probability(1, 2)) co_await sleep_for(world, random.between(Duration(), most));
}

// In a task context of its own, because a write may leave its pin to the write-behind.
Task<Status> pwrite(World world, Kernel* kernel, Descriptor file, std::uint64_t offset,
                    Bytes bytes) {
  std::vector<Task<Result<std::uint64_t>>> alone;
  alone.push_back(kernel->pwrite(file, offset, std::move(bytes)));
  const auto written = co_await gather(world.executor, std::move(alone));
  CO_TRY_STATUS(written.front());
  co_return Status();
}

Task<Status> read_directory(Kernel* kernel, std::string path, CallPrefix::Directory* found) {
  CO_TRY(const std::vector<ListedName> listed, co_await kernel->list(path));
  for (const ListedName& entry : listed) {
    const std::string full = absl::StrCat(path, "/", entry.name);
    CO_TRY(const Attributes attributes, co_await kernel->stat(full));
    Result<Bytes> data = Bytes();
    if (entry.type == type_regular) data = co_await losing::read_file(kernel, full, file_bytes_max);
    CallPrefix::Found& one = (*found)[entry.name];
    one = {raw(attributes.inode), attributes.mode & 0777, std::nullopt};
    if (!data) continue;
    std::erase(*data, static_cast<std::byte>(foreign));
    if (entry.name == "stream") data->clear();
    one.data = *std::move(data);
  }
  co_return Status();
}

// One process of the first mount. Like a shell with `set -e`, it ends at its first error.
class Program {
 public:
  Program(Cluster& cluster, std::string directory, const CallPrefix::Directory& durable,
          bool uses_wal, RandomStream random, std::uint64_t* calls)
      : kernel_(cluster.kernel(0)),
        world_(cluster.node(0).world()),
        syncs_close_(cluster.options().syncs_close),
        uses_wal_(uses_wal),
        directory_(std::move(directory)),
        random_(random),
        mostly_stores_(random_.with_probability(1, 6)),
        calls_(durable),
        steps_(calls) {}

  Task<void> run() {
    result_ = co_await take_steps();
    for (const auto& [name, descriptor] : open_) (void)co_await kernel_.close(descriptor);
    has_ended_ = true;
  }
  // The judge asks for nothing that becomes durable after this call.
  void end_promises() { has_promises_ended_ = true; }
  bool has_ended() const { return has_ended_; }
  // Whether it stores into `mapped` in most steps, as a database does.
  bool mostly_stores() const { return mostly_stores_; }
  const Status& result() const { return result_; }
  // Another mount has read this from `mapped`, under a lock.
  void seen(const Bytes& number) {
    if (!has_promises_ended_) seen_ = std::max(seen_, number);
  }
  // Another mount has got the lock of `mapped`. Unless this program's mount has died, it has
  // released that lock, and so has made its stores durable.
  void lock_taken() {
    if (uses_wal_ && !has_died_) seen(stored_);
  }
  // The highest number that another mount has read from `mapped`, or could have read.
  const Bytes& seen() const { return seen_; }
  void died() { has_died_ = true; }

  std::string judge(const CallPrefix::Directory& found) const {
    const std::optional<Bytes>&number = found.at("mapped").data, &wal = found.at("wal").data;
    if (number && *number < seen_) return "the number in the mapping has gone back";
    if (uses_wal_ && number > spell(wal.value().size()))
      return "the mapping is ahead of the writes";
    return calls_.judge(found);
  }

 private:
  std::string path_of(const std::string& name) const { return absl::StrCat(directory_, "/", name); }
  std::string any_name() { return absl::StrCat("f", random_.below(6)); }
  std::uint64_t any_length() {
    constexpr std::uint64_t bounds[] = {200, 200, 200, 9000, 9000, 9000, 70'000, 140'000, 300'000};
    if (random_.with_probability(1, 30)) return random_.between(300'000, 1'300'000);
    return random_.between(1, bounds[random_.below(std::size(bounds))]);
  }
  Bytes fresh_bytes(std::uint64_t length) {
    return Bytes(length, static_cast<std::byte>(random_.between(1, 254)));
  }
  void synced(bool is_synced) {
    if (is_synced && !has_promises_ended_) calls_.synced();
  }
  void finished(const std::string& name) {
    calls_.finished(name);
    synced(syncs_close_);
  }

  Task<Status> take_steps() {
    for (const std::string& name : lasting) {
      if (name == "journal") continue;
      OpenFlags flags = losing::to_write();
      flags.append = name == "stream" || name == "wal";
      CO_TRY(open_[name], co_await kernel_.open(path_of(name), flags, 0));
    }
    for (int i = 0; i < steps_of_a_round; ++i, ++*steps_) {
      co_await pause(world_, random_);
      CO_TRY_STATUS(co_await step());
    }
    co_return Status();
  }

  Task<Status> step() {
    if (mostly_stores_ && random_.with_probability(3, 4)) return store_under_lock();
    const std::uint64_t kind = random_.below(20);
    if (kind < 7) return write_file(any_name());
    if (kind < 12) return change_name(any_name());
    if (kind < 14) return append_to_journal();
    if (kind < 16) return write_under_lock(kind == 14 ? "locked" : "ranged");
    if (kind < 19) return store_under_lock();
    return pwrite(world_, &kernel_, open_["stream"], 0, fresh_bytes(any_length() / 4 + 1));
  }

  Task<Status> write(std::string name, Descriptor file, std::uint64_t offset,
                     std::uint64_t length) {
    const Bytes bytes = fresh_bytes(length);
    calls_.change(name, [&](Bytes& data) { put(data, offset, bytes); });
    return pwrite(world_, &kernel_, file, offset, bytes);
  }

  Task<Status> edit(std::string name, Descriptor file) {
    const std::uint64_t size = calls_.data_of(name).size(), kind = random_.below(10);
    const std::uint64_t offset = kind < 4 ? size : random_.between(0, size + size / 4);
    const std::uint64_t length = any_length();
    if (offset + length > file_bytes_max / 2 || kind == 8) {
      const std::uint64_t end = std::min<std::uint64_t>(offset, file_bytes_max / 4);
      calls_.change(name, [end](Bytes& data) { data.resize(end); });
      return kernel_.ftruncate(file, end);
    }
    if (kind < 8 || offset >= size) return write(name, file, offset, length);
    const Bytes zeros(std::min(length, size - offset));
    calls_.change(name, [&](Bytes& data) { put(data, offset, zeros); });
    return kernel_.fallocate(file, offset, length, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE);
  }

  Task<Status> write_file(std::string name) {
    OpenFlags flags = losing::to_write(/*create=*/true);
    flags.write_only = random_.with_probability(1, 2);
    flags.truncate = calls_.has(name) && random_.with_probability(1, 3);
    if (!calls_.has(name)) calls_.create(name, 0644);
    if (flags.truncate) calls_.change(name, [](Bytes& data) { data.clear(); });
    CO_TRY(const Descriptor file, co_await kernel_.open(path_of(name), flags, 0644));
    open_[""] = file;
    for (std::uint64_t edits = 1 + random_.below(2) * random_.below(4); edits > 0; --edits) {
      CO_TRY_STATUS(co_await edit(name, file));
      if (random_.with_probability(1, 4)) co_await pause(world_, random_);
    }
    const std::uint64_t ending = random_.below(12);
    if (ending == 0) CO_TRY_STATUS(co_await kernel_.fsync(file));
    if (ending == 1) {
      const std::string old = std::exchange(name, any_name());
      calls_.rename(old, name);
      CO_TRY_STATUS(co_await kernel_.rename(path_of(old), path_of(name), 0));
    }
    open_.erase("");
    CO_TRY_STATUS(co_await kernel_.close(file));
    finished(name);
    co_return Status();
  }

  Task<Status> change_name(std::string name) {
    const std::string other = any_name(), path = path_of(name);
    const std::uint64_t kind = calls_.has(name) ? random_.below(7) : 0;
    if (kind == 0 && calls_.has("done")) {
      calls_.remove("done");
      CO_TRY_STATUS(co_await kernel_.rmdir(path_of("done")));
    } else if (kind == 0) {
      calls_.create("done", 0755);
      CO_TRY_STATUS(co_await kernel_.mkdir(path_of("done"), 0755));
    } else if (kind == 1) {
      calls_.remove(name);
      CO_TRY_STATUS(co_await kernel_.unlink(path));
    } else if (kind == 2) {
      const auto mode = static_cast<std::uint32_t>(0600 + random_.below(0100));
      calls_.chmod(name, mode);
      CO_TRY_STATUS(co_await kernel_.chmod(path, mode));
    } else if (kind == 3) {
      const std::uint64_t size = any_length();
      calls_.change(name, [size](Bytes& data) { data.resize(size); });
      CO_TRY_STATUS(co_await kernel_.truncate(path, size));
      calls_.finished(name);
      co_return Status();
    } else if (kind == 4 && !calls_.has(other)) {
      calls_.link(name, other);
      CO_TRY_STATUS(co_await kernel_.link(path, path_of(other)));
    } else {
      calls_.rename(name, other);
      co_return co_await kernel_.rename(path, path_of(other), 0);
    }
    const bool syncs = random_.with_probability(1, 8);
    if (syncs) CO_TRY_STATUS(co_await kernel_.fsync_directory(directory_));
    synced(syncs || syncs_close_);
    co_return Status();
  }

  Task<Status> append_to_journal() {
    OpenFlags flags = losing::to_write();
    flags.append = flags.write_only = true;
    CO_TRY(open_[""], co_await kernel_.open(path_of("journal"), flags, 0));
    const std::uint64_t end = calls_.data_of("journal").size();
    CO_TRY_STATUS(co_await write("journal", open_[""], end, random_.between(1, 3000)));
    CO_TRY_STATUS(co_await kernel_.close(open_.extract("").mapped()));
    finished("journal");
    co_return Status();
  }

  Task<Status> write_under_lock(std::string name) {
    const Descriptor file = open_[name];
    const bool is_ranged = name == "ranged";
    CO_TRY_STATUS(co_await kernel_.flock(file, is_ranged ? Mode::shared : Mode::exclusive, true));
    for (std::uint64_t edits = random_.between(1, is_ranged ? 8 : 2); edits > 0; --edits) {
      Task<Status> editing =
          is_ranged ? write(name, file, random_.below(ranged_half / 2), random_.between(1, 20'000))
                    : edit(name, file);
      CO_TRY_STATUS(co_await editing);
    }
    CO_TRY_STATUS(co_await kernel_.flock(file, Mode::none, false));
    finished(name);
    co_return Status();
  }

  Task<Status> store_under_lock() {
    const Descriptor file = open_["mapped"];
    CO_TRY_STATUS(co_await kernel_.flock(file, Mode::exclusive, true));
    const std::uint64_t end = calls_.data_of("wal").size(), length = random_.between(1, 9000);
    if (uses_wal_) CO_TRY_STATUS(co_await write("wal", open_["wal"], end, length));
    const Bytes number = spell(uses_wal_ ? end + length : end + *steps_);
    calls_.change("mapped", [&number](Bytes& data) { data = number; });
    CO_TRY_STATUS(co_await kernel_.store(file, 0, number));
    stored_ = number;
    if (random_.with_probability(1, 4)) co_await pause(world_, random_);
    if (random_.with_probability(1, 4)) {
      CO_TRY_STATUS(co_await kernel_.close(open_.extract("mapped").mapped()));
    } else {
      CO_TRY_STATUS(co_await kernel_.flock(file, Mode::none, false));
    }
    calls_.finished("wal");
    finished("mapped");
    if (open_.contains("mapped")) co_return Status();
    CO_TRY(open_["mapped"], co_await kernel_.open(path_of("mapped"), losing::to_write(), 0));
    co_return Status();
  }

  Kernel& kernel_;
  World world_;
  const bool syncs_close_, uses_wal_;
  const std::string directory_;
  RandomStream random_;
  const bool mostly_stores_;
  CallPrefix calls_;
  std::uint64_t* const steps_;
  std::map<std::string, Descriptor> open_;  // by name; under "" the file of the present step
  Bytes stored_, seen_;
  bool has_promises_ended_ = false, has_ended_ = false, has_died_ = false;
  Status result_;
};

// What a process of another mount does with a program's files. It ignores errors.
class Visitor {
 public:
  Visitor(Cluster& cluster, std::size_t index, std::string directory, Program& program,
          RandomStream random)
      : mount(index),
        kernel_(cluster.kernel(index)),
        world_(cluster.node(index).world()),
        directory_(std::move(directory)),
        program_(program),
        random_(random) {}

  Task<void> run() {
    // With few kinds of visit in one round, the others' files keep their locks and delegations.
    const std::uint64_t kinds[] = {program_.mostly_stores() ? visit_of_mapped : random_.below(6),
                                   random_.below(6)};
    const Duration pause_max = 2ms * (1 << random_.below(7));
    while (!is_stopping) {
      co_await sleep_for(world_, random_.between(Duration(), pause_max));
      (void)co_await visit(kinds[random_.below(2)]);
    }
    has_ended = true;
  }

  const std::size_t mount;
  bool is_stopping = false, has_ended = false;

 private:
  static constexpr std::uint64_t visit_of_mapped = 2;

  Task<Status> visit(std::uint64_t kind) {
    const std::string names[] = {"journal", "locked", "mapped",
                                 "ranged",  "wal",    absl::StrCat("f", random_.below(6))};
    const std::string& name = names[kind];
    OpenFlags flags;
    flags.writable = kind < 4 || random_.with_probability(1, 2);
    flags.append = name == "journal";
    CO_TRY(const Descriptor file, co_await kernel_.open(directory_ + "/" + name, flags, 0));
    (void)co_await use(name, file);
    co_return co_await kernel_.close(file);
  }

  // Takes nothing but the file lock from the program's mount, since the file is open already.
  Task<Status> lock_repeatedly(Descriptor file) {
    for (int i = 0; i < 10 && !is_stopping; ++i) {
      co_await sleep_for(world_, random_.between(Duration(), Duration(300ms)));
      CO_TRY_STATUS(co_await kernel_.flock(file, Mode::shared, true));
      program_.lock_taken();
      CO_TRY_STATUS(co_await kernel_.flock(file, Mode::none, false));
    }
    co_return Status();
  }

  Task<Status> use(std::string name, Descriptor file) {
    if (name == "mapped" && random_.with_probability(1, 2)) {
      co_return co_await lock_repeatedly(file);
    }
    if (name == "locked" || name == "mapped") {
      CO_TRY_STATUS(co_await kernel_.flock(file, Mode::exclusive, true));
    }
    if (name == "mapped") {
      CO_TRY(const Bytes number, co_await kernel_.load(file, 0, 10));
      program_.seen(number);
    } else if (name == "journal" || name == "ranged") {
      for (int writes = name == "ranged" ? 20 : 1; writes > 0; --writes) {
        const std::uint64_t at = ranged_half + random_.below(ranged_half - 100);
        CO_TRY_STATUS(co_await pwrite(world_, &kernel_, file, at, losing::filled(100, foreign)));
      }
    } else {
      CO_TRY_STATUS(co_await kernel_.pread(file, 0, 8192));
    }
    co_return Status();
  }

  Kernel& kernel_;
  World world_;
  const std::string directory_;
  Program& program_;
  RandomStream random_;
};

class Run {
 public:
  Run(Cluster& cluster, RandomStream random, std::uint64_t* calls)
      : cluster_(cluster), simulation_(cluster.simulation()), random_(random), calls_(calls) {}
  // The programs must not outlive this object, even if the run has failed.
  ~Run() {
    for (std::size_t i = 0; !programs_.empty() && i < cluster_.mounts(); ++i)
      crash(cluster_.node(i));
  }

  std::string run() {
    for (std::uint64_t i = 1 + random_.below(2) * random_.below(3); i > 0; --i) {
      directories_.push_back(absl::StrCat("program", i));
    }
    for (int round = 0; round < rounds; ++round) {
      const std::string wrong = run_round(round == 0);
      if (!simulation_.violation().empty()) return simulation_.violation();
      if (!wrong.empty())
        return absl::StrCat("round ", round, ", ", ending_, fills_up_ ? " on a full disk: " : ": ",
                            wrong);
      visitors_.clear();
      programs_.clear();
    }
    return "";
  }

 private:
  static void crash(Node& node) {
    if (node.alive()) node.crash();
  }
  bool is_pool() const { return cluster_.options().store == StoreKind::pool; }

  static Task<Status> begin_anew(Kernel* kernel, std::string directory) {
    (void)co_await kernel->mkdir(directory, 0755);
    CO_TRY(const std::vector<ListedName> listed, co_await kernel->list(directory));
    for (const auto& [name, type] : listed) {
      if (type == type_regular) CO_TRY_STATUS(co_await kernel->unlink(directory + "/" + name));
    }
    for (const std::string& name : lasting) {
      Bytes data =
          name == "mapped" ? spell(0) : losing::filled(name == "ranged" ? ranged_half : 1, 1);
      if (name == "ranged") put(data, ranged_half, losing::filled(ranged_half, foreign));
      CO_TRY_STATUS(co_await losing::write_file(kernel, directory + "/" + name, 0, data));
    }
    co_return Status();
  }

  static Task<Status> prepare(Kernel* kernel, std::string directory, bool is_anew,
                              CallPrefix::Directory* start) {
    if (is_anew) CO_TRY_STATUS(co_await begin_anew(kernel, directory));
    CO_TRY_STATUS(co_await read_directory(kernel, directory, start));
    co_return co_await kernel->sync();
  }

  // A disk that fills up without warning may cost the writes to a file that is never finished.
  std::string run_round(bool is_first) {
    const bool is_anew = is_first || fills_up_;
    fills_up_ = !is_pool() && random_.with_probability(1, 4);
    for (const std::string& directory : directories_) {
      CallPrefix::Directory start;
      const Status ready =
          cluster_.run(0, prepare(&cluster_.kernel(0), directory, is_anew, &start));
      if (!ready) return "the files cannot be prepared: " + ready.error().message();
      programs_.emplace_back(cluster_, directory, start, /*uses_wal=*/!fills_up_,
                             RandomStream(random_.next()), calls_);
    }
    for (std::size_t i = 0; i < programs_.size(); ++i) {
      cluster_.spawn(0, programs_[i].run());
      for (std::size_t mount = 1; mount < cluster_.mounts(); ++mount) {
        if (random_.with_probability(1, 3)) continue;
        const RandomStream own(random_.next());
        cluster_.spawn(
            mount,
            visitors_.emplace_back(cluster_, mount, directories_[i], programs_[i], own).run());
      }
    }
    let_work();
    if (fills_up_) {
      rarely<"world: the disk fills up before a death">();
      cluster_.disk().refuse_file_data(Errc::no_space);
      let_work();
    }
    for (const Program& program : programs_) {
      if (program.result() || fills_up_) continue;
      return "a call has failed: " + program.result().error().message();
    }
    const bool takes_snapshot = !fills_up_ && random_.with_probability(1, 8);
    return takes_snapshot ? judge_snapshot() : judge_death();
  }

  // Until some steps are done, and mostly until the store is being changed. A program that mostly
  // stores goes on until another mount has seen a new number instead.
  void let_work() {
    const std::uint64_t steps = *calls_ + random_.below(steps_of_a_round * programs_.size());
    simulation_.run_until([&] { return *calls_ >= steps; }, 5s);
    if (const Program& program = programs_.front(); program.mostly_stores()) {
      const Bytes seen = program.seen();
      if (simulation_.run_until([&] { return program.seen() != seen; }, 1s)) return;
    }
    std::uint64_t changes = 0;
    const std::uint64_t wanted = random_.below(8);
    cluster_.backend().on_change([&changes](Place) { ++changes; });
    simulation_.run_until([&] { return changes >= wanted; }, 1s);
    cluster_.backend().on_change({});
  }

  void strike() {
    const std::uint64_t kind = cluster_.options().embedded ? 0 : random_.below(5);
    if (kind == 0) {
      ending_ = "all machines lose their power";
      if (!is_pool()) cluster_.power_cut();
      for (std::size_t i = 0; i < cluster_.mounts(); ++i) crash(cluster_.node(i));
      if (is_pool()) {
        for (Node* node : cluster_.pool_backend().candidate_nodes()) crash(*node);
      }
      return;
    }
    ending_ = kind == 1 ? "two mounts die" : "the mount dies";
    if (kind == 1) crash(cluster_.node(1));
    if (kind == 2 && !is_pool()) {
      ending_ = "the mount dies after its server's power cut";
      cluster_.power_cut();
      cluster_.start_server();
      simulation_.run_for(random_.between(Duration(), Duration(300ms)));
    }
    crash(cluster_.node(0));
  }

  // Returns whether all processes that are still alive have ended.
  bool end_processes() {
    for (Visitor& visitor : visitors_) {
      visitor.is_stopping = true;
      visitor.has_ended |= !cluster_.is_up(visitor.mount);
    }
    const bool have_died = !cluster_.is_up(0);
    cluster_.wait_until_all_up(losing::limit);
    return simulation_.run_until(
        [&] {
          return std::ranges::all_of(visitors_, &Visitor::has_ended) &&
                 (have_died || std::ranges::all_of(programs_, &Program::has_ended));
        },
        losing::limit);
  }

  Task<std::string> judge(Kernel* kernel) {
    for (std::size_t i = 0; i < programs_.size(); ++i) {
      CallPrefix::Directory found;
      const Status read = co_await read_directory(kernel, directories_[i], &found);
      const std::string wrong = read ? programs_[i].judge(found) : read.error().message();
      if (!wrong.empty()) co_return absl::StrCat(directories_[i], ": ", wrong);
    }
    co_return "";
  }

  std::string judge_death() {
    strike();
    for (Program& program : programs_) program.died();
    if (!is_pool()) cluster_.disk().refuse_file_data(std::nullopt);
    if (!end_processes()) return "a call of another mount does not return";
    const std::size_t last = cluster_.mounts() - 1;
    return cluster_.run(last, judge(&cluster_.kernel(last)));
  }

  std::string judge_snapshot() {
    ending_ = "a snapshot is made";
    for (Program& program : programs_) program.end_promises();
    const std::size_t maker = random_.below(cluster_.mounts());
    const auto made = cluster_.run(maker, cluster_.mount(maker).create_snapshot("judged"));
    if (!made) return "it fails: " + made.error().message();
    if (!end_processes()) return "a call does not return";
    std::string wrong = "the snapshot cannot be mounted";
    look_at_snapshot(cluster_.backend(), made->id,
                     [&](Kernel& kernel) -> Task<void> { wrong = co_await judge(&kernel); });
    CHECK(cluster_.run(maker, cluster_.mount(maker).delete_snapshot("judged")).has_value());
    return wrong;
  }

  Cluster& cluster_;
  Simulation& simulation_;
  RandomStream random_;
  std::uint64_t* const calls_;
  std::vector<std::string> directories_;
  std::deque<Program> programs_;  // one for each directory
  std::deque<Visitor> visitors_;
  std::string ending_;
  bool fills_up_ = false;
};

}  // namespace
}  // namespace deaths

std::string run_deaths(Cluster& cluster, RandomStream random, std::uint64_t* calls_done) {
  return deaths::Run(cluster, random, calls_done).run();
}

}  // namespace plumeria::sim
