// Runs a short script of calls into a crash, once for every moment at which the crash can come, and
// tells what each crash has left of the tree (docs/reference/crashes.md).
//
// A moment is a change of the store, the return of a call, or the end of the time that write-back
// is given. One seed takes the same course in every run up to the crash, so no moment is left out.
// What a power cut keeps of the unflushed writes is random, and differs from seed to seed.
//
// A tree is told as text, with the contents of each file as runs of one letter, and `_` for zeros:
//
//   d/ d/empty= private:600=a100,_50,b4096
#pragma once

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/testing/fault.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim::scripts {

// --- Scripts -------------------------------------------------------------------------------------

struct Step {
  std::size_t mount = 0;
  std::function<Task<Status>(Kernel*)> call;  // empty: nothing is called for `pause`
  Duration pause{};
  bool ends_at_record = false;  // Instead, the pause lasts until the mount appends a record.
};

inline Step idle(Duration pause) { return {0, nullptr, pause}; }
inline Step idle_until_a_record() { return {.ends_at_record = true}; }

template <class T>
Task<Status> status_of(Task<Result<T>> call) {
  const Result<T> result = co_await call;
  if (!result) co_return fail(result.error());
  co_return Status();
}

// What a step does last with its file. Unless it is closed, the file stays open for good.
enum class Ending { none, close, unlock };

inline Task<Status> end(Kernel* kernel, Descriptor file, Ending ending) {
  if (ending == Ending::unlock) return kernel->flock(file, lock::Mode::none, /*wait=*/false);
  return ending == Ending::close ? kernel->close(file) : Task<Status>::ready();
}

inline Task<Status> put(Kernel* kernel, std::string path, Bytes data, std::uint64_t offset,
                        bool empties, Ending ending = Ending::close) {
  OpenFlags flags = losing::to_write(/*create=*/true);
  flags.truncate = empties;
  CO_TRY(const Descriptor opened, co_await kernel->open(path, flags, 0644));
  if (ending == Ending::unlock) {
    CO_TRY_STATUS(co_await kernel->flock(opened, lock::Mode::exclusive, /*wait=*/true));
  }
  if (!data.empty()) {
    Task<Status> writing = status_of(kernel->pwrite(opened, offset, std::move(data)));
    CO_TRY_STATUS(co_await writing);
  }
  co_return co_await end(kernel, opened, ending);
}

// Under an exclusive flock: appends `length` bytes to `log` unless that is 0, and then stores the
// letter into the first byte of a mapping of `path`. The log stays open.
inline Task<Status> store(Kernel* kernel, std::string path, char letter, std::string log,
                          std::size_t length, Ending ending) {
  CO_TRY(const Descriptor mapped, co_await kernel->open(path, losing::to_write(), 0));
  CO_TRY_STATUS(co_await kernel->flock(mapped, lock::Mode::exclusive, /*wait=*/true));
  if (length > 0) {
    CO_TRY(const Attributes before, co_await kernel->stat(log));
    const Bytes data = losing::filled(length, letter);
    CO_TRY_STATUS(co_await put(kernel, log, data, before.size, /*empties=*/false, Ending::none));
  }
  CO_TRY_STATUS(co_await kernel->store(mapped, 0, losing::filled(1, letter)));
  co_return co_await end(kernel, mapped, ending);
}

// Makes the steps of one mount. None of them syncs, unless its name says so.
class Actor {
 public:
  explicit constexpr Actor(std::size_t mount) : mount_(mount) {}

  // Makes the file if there is none.
  Step write(std::string path, char letter, std::size_t length, std::uint64_t offset = 0,
             Ending ending = Ending::close) const {
    return step([=](Kernel* kernel) {
      return put(kernel, path, losing::filled(length, letter), offset, /*empties=*/false, ending);
    });
  }
  // See scripts::store().
  Step store(std::string path, char letter, Ending ending, std::string log = "",
             std::size_t length = 0) const {
    return step(
        [=](Kernel* kernel) { return scripts::store(kernel, path, letter, log, length, ending); });
  }
  Step write_and_fsync(std::string path, char letter, std::size_t length,
                       std::uint64_t offset = 0) const {
    return step([=](Kernel* kernel) {
      return losing::write_file(kernel, path, offset, losing::filled(length, letter));
    });
  }
  // With O_TRUNC.
  Step rewrite(std::string path, char letter, std::size_t length) const {
    return step([=](Kernel* kernel) {
      return put(kernel, path, losing::filled(length, letter), 0, /*empties=*/true);
    });
  }
  Step touch(std::string path) const { return write(std::move(path), ' ', 0); }
  Step truncate(std::string path, std::uint64_t size) const {
    return step([=](Kernel* kernel) { return kernel->truncate(path, size); });
  }
  Step chmod(std::string path, std::uint32_t mode) const {
    return step([=](Kernel* kernel) { return kernel->chmod(path, mode); });
  }
  Step mkdir(std::string path) const {
    return step([=](Kernel* kernel) { return kernel->mkdir(path, 0755); });
  }
  Step link(std::string from, std::string to) const {
    return step([=](Kernel* kernel) { return kernel->link(from, to); });
  }
  Step unlink(std::string path) const {
    return step([=](Kernel* kernel) { return kernel->unlink(path); });
  }
  Step rename(std::string from, std::string to, std::uint32_t flags = 0) const {
    return step([=](Kernel* kernel) { return kernel->rename(from, to, flags); });
  }
  Step stat(std::string path) const {
    return step([=](Kernel* kernel) { return status_of(kernel->stat(path)); });
  }
  // Reads up to 1 MiB.
  Step read(std::string path) const {
    return step(
        [=](Kernel* kernel) { return status_of(losing::read_file(kernel, path, 1u << 20)); });
  }
  Step fsync_directory(std::string path) const {
    return step([=](Kernel* kernel) { return kernel->fsync_directory(path); });
  }
  Step sync() const {
    return step([](Kernel* kernel) { return kernel->sync(); });
  }

 private:
  Step step(std::function<Task<Status>(Kernel*)> call) const { return {mount_, std::move(call)}; }

  std::size_t mount_;
};

struct Script {
  std::vector<Step> setup;  // durable before the first step
  std::vector<Step> steps;
  // The last crash comes this long after the last step. The promise is twice the write-back
  // interval, which is half a second in the simulator.
  Duration write_back_time = 1s;
  bool syncs_names = false;  // -o dirsync
  bool syncs_close = false;  // -o syncclose
  std::size_t mounts_without_transfer = 0;
  bool refuses_data = false;  // The disk refuses file data during the steps. Not on a pool.
};

// --- Crashes -------------------------------------------------------------------------------------

struct Crash {
  const char* name;
  StoreKind store;
  bool embedded;
  bool of_all;  // all machines lose their power; otherwise only mount 0 dies
};
constexpr Crash embedded_power_cut{"embedded, power cut", StoreKind::disk, true, true};
constexpr Crash served_power_cut{"served, power cut", StoreKind::disk, false, true};
constexpr Crash pool_power_cut{"pool, power cut", StoreKind::pool, false, true};
constexpr Crash served_mount_dies{"served, mount 0 dies", StoreKind::disk, false, false};
constexpr Crash pool_mount_dies{"pool, mount 0 dies", StoreKind::pool, false, false};

struct Aftermath {
  std::string tree;
  std::size_t steps_done = 0;  // that had returned before the crash
  bool is_last = false;        // the crash came after Script::write_back_time
};

inline std::string runs_of(const Bytes& bytes) {
  std::vector<std::string> runs;
  for (auto from = bytes.begin(); from != bytes.end();) {
    const std::byte value = *from;
    const auto to = std::find_if(from, bytes.end(), [value](std::byte x) { return x != value; });
    const std::string letter(1, value == std::byte{0} ? '_' : static_cast<char>(value));
    runs.push_back(absl::StrCat(letter, to - from));
    from = to;
  }
  return absl::StrJoin(runs, ",");
}

inline Task<Status> list_tree(Kernel* kernel, std::string top, std::vector<std::string>* entries) {
  CO_TRY(const std::vector<ListedName> listed, co_await kernel->list(top));
  for (const ListedName& entry : listed) {
    const std::string path = top.empty() ? entry.name : absl::StrCat(top, "/", entry.name);
    if (entry.type == type_directory) {
      entries->push_back(absl::StrCat(path, "/"));
      CO_TRY_STATUS(co_await list_tree(kernel, path, entries));
      continue;
    }
    CO_TRY(const Attributes attributes, co_await kernel->stat(path));
    const auto size = static_cast<std::uint32_t>(attributes.size);
    CO_TRY(const Bytes data, co_await losing::read_file(kernel, path, size + 1));
    const char* const mode = (attributes.mode & 0777) == 0600 ? ":600" : "";
    entries->push_back(absl::StrCat(path, mode, "=", runs_of(data)));
  }
  co_return Status();
}

// One run of a script, which ends in a crash at one moment. The first moment is 1.
class CrashRun {
 public:
  CrashRun(const Script& script, Crash crash, std::uint64_t seed, std::uint64_t moment)
      : script_(script),
        crash_(crash),
        moment_(moment),
        cluster_(ClusterOptions{.seed = seed,
                                .store = crash.store,
                                .mounts = crash.embedded ? 1u : 2u,
                                .mounts_without_transfer = script.mounts_without_transfer,
                                .embedded = crash.embedded,
                                .syncs_names = script.syncs_names,
                                .syncs_close = script.syncs_close}) {}

  // `fault` is planted for the steps only, not for the setup or the recovery.
  Aftermath run(Fault fault) {
    cluster_.start();
    for (const Step& step : script_.setup) {
      require(cluster_.run(step.mount, step.call(&cluster_.kernel(step.mount))));
    }
    require(cluster_.run(0, cluster_.kernel(0).sync()));
    cluster_.backend().on_change([this](Place) { ++moments_; });
    plant(fault);
    if (script_.refuses_data) cluster_.disk().refuse_file_data(Errc::no_space);
    play();
    if (script_.refuses_data) cluster_.disk().refuse_file_data(std::nullopt);
    plant(Fault::none);
    cluster_.backend().on_change({});
    strike();
    aftermath_.tree = tree();
    return aftermath_;
  }

 private:
  static Task<void> keep_result(Task<Status> call, std::optional<Status>* result) {
    result->emplace(co_await call);
  }
  void require(const Status& status) {
    if (!status) cluster_.simulation().fail("a call of the script: " + status.error().message());
  }
  bool is_time() const { return moments_ >= moment_; }
  void run_until(const std::function<bool()>& done) {
    if (cluster_.simulation().run_until(done, losing::limit)) return;
    cluster_.simulation().fail("a call of the script does not return");
  }
  // Returns whether the moment has come.
  bool let_time_pass(Duration duration) {
    return cluster_.simulation().run_until([this] { return is_time(); }, duration);
  }

  void play() {
    for (const Step& step : script_.steps) {
      if (step.call) {
        result_.reset();
        caller_ = step.mount;
        cluster_.spawn(caller_, keep_result(step.call(&cluster_.kernel(caller_)), &result_));
        run_until([this] { return result_.has_value() || is_time(); });
        if (!result_) return;
        require(*result_);
        ++moments_;
      } else if (step.ends_at_record) {
        const auto records = [&] { return cluster_.mount(step.mount).status().log.records; };
        run_until([&, before = records()] { return records() > before || is_time(); });
      } else if (let_time_pass(step.pause)) {
        return;
      }
      ++aftermath_.steps_done;
      if (is_time()) return;
    }
    aftermath_.is_last = !let_time_pass(script_.write_back_time);
  }

  // Returns when the last mount can be asked for the tree, and nothing changes it any more.
  void strike() {
    if (!crash_.of_all) {
      cluster_.crash_mount(0);
      if (caller_ != 0) run_until([this] { return result_.has_value(); });
      return;
    }
    std::vector<Node*> nodes;
    if (crash_.store == StoreKind::pool) {
      nodes = cluster_.pool_backend().candidate_nodes();
    } else {
      cluster_.power_cut();
    }
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) nodes.push_back(&cluster_.node(i));
    for (Node* node : nodes) {
      if (node->alive()) node->crash();
    }
    cluster_.wait_until_all_up(losing::limit);
  }

  std::string tree() {
    const std::size_t mount = cluster_.mounts() - 1;
    std::vector<std::string> entries;
    const Status listed = cluster_.run(mount, list_tree(&cluster_.kernel(mount), "", &entries));
    if (!listed) entries.push_back("error: " + listed.error().message());
    const std::string& violation = cluster_.simulation().violation();
    if (!violation.empty()) entries.push_back("violation: " + violation);
    return absl::StrJoin(entries, " ");
  }

  const Script& script_;
  const Crash crash_;
  const std::uint64_t moment_;
  std::uint64_t moments_ = 0;     // that have passed
  std::size_t caller_ = 0;        // the mount of the last call
  std::optional<Status> result_;  // of that call
  Aftermath aftermath_;
  Cluster cluster_;  // Last, because its tasks use the other members.
};

// Tries every moment with the seeds 1 to `seeds`. Describes the first aftermath that `is_wanted`,
// and how to get it again. Empty if there is none.
inline std::string find_aftermath(const Script& script, Crash crash, std::uint64_t seeds,
                                  Fault fault,
                                  const std::function<bool(const Aftermath&)>& is_wanted) {
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    for (std::uint64_t moment = 1;; ++moment) {
      const Aftermath found = CrashRun(script, crash, seed, moment).run(fault);
      if (is_wanted(found)) {
        return absl::StrCat(crash.name, ", seed ", seed, ", moment ", moment, ", after ",
                            found.steps_done, " steps: ", found.tree);
      }
      if (found.is_last) break;
    }
  }
  return "";
}

}  // namespace plumeria::sim::scripts
