// What tests need of the cluster that tests/ceph/with has started for their program.
#pragma once

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/object_disk.h"
#include "virtual_disk/store/rados/ceph_client.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {

using disk::Pool;

constexpr const char* erasure_coded_pool = "plumeria-data";  // of tests/ceph/start --erasure
// For what must happen soon, on a machine that may be very busy.
constexpr Duration generous_timeout = 120s;

inline std::filesystem::path cluster_directory() {
  const char* const configuration = std::getenv("CEPH_CONF");
  CHECK(configuration != nullptr && "run this program by tests/ceph/with");
  return std::filesystem::path(configuration).parent_path();
}

// A name that no other test of the cluster has used.
inline std::string fresh_name() {
  static int count = 0;
  return absl::StrCat("test-", ::getpid(), "-", ++count);
}

template <class T>
T must(Result<T> result) {
  if (!result) ADD_FAILURE() << result.error().message();
  CHECK(result.has_value());
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

template <class T>
std::optional<Errc> error_of(const Result<T>& result) {
  return result ? std::nullopt : std::optional(result.error().code);
}

inline std::shared_ptr<CephClient> admin_client(const std::string& pool = "plumeria") {
  const std::shared_ptr<CephClient> client = must(CephClient::configure({pool, ""}, {}));
  must(client->connect());
  must(client->open_pool());
  return client;
}

// Does what `ceph PREFIX` does, and returns its output. `arguments` are members of a JSON object.
inline std::string ceph_command(const std::string& prefix, const std::string& arguments = "") {
  static const std::shared_ptr<CephClient> admin = admin_client();
  const std::string request =
      absl::StrCat(R"({"prefix": ")", prefix, "\"", arguments.empty() ? "" : ", ", arguments, "}");
  std::string output;
  EXPECT_EQ(admin->ask_monitors(request, output), 0) << request;
  return output;
}

// A further pool, which exists as long as this object does.
class ExtraPool {
 public:
  explicit ExtraPool(const std::string& arguments = R"("pg_num": 1)") {
    command("osd pool create", arguments);
  }
  ~ExtraPool() { remove(); }
  const std::string& name() const { return name_; }
  void command(const std::string& prefix, const std::string& arguments) const {
    ceph_command(prefix, absl::StrCat(R"("pool": ")", name_, "\", ", arguments));
  }
  void remove() const {
    command("osd pool delete", R"("yes_i_really_really_mean_it": true, "pool2": ")" + name_ + "\"");
  }

 private:
  const std::string name_ = fresh_name();
};

// Stops a daemon, such as "mon" or "osd.0", for as long as this object exists.
class StoppedDaemon {
 public:
  explicit StoppedDaemon(const std::string& name) {
    std::ifstream(cluster_directory() / (name + ".pid")) >> pid_;
    CHECK(pid_ > 0 && ::kill(pid_, SIGSTOP) == 0);
    // The signal reaches the daemon's threads a moment later.
    const std::filesystem::path threads = absl::StrCat("/proc/", pid_, "/task");
    for (const auto& thread : std::filesystem::directory_iterator(threads)) {
      while (runs(thread.path())) ::usleep(1000);
    }
  }
  ~StoppedDaemon() { ::kill(pid_, SIGCONT); }

 private:
  static bool runs(const std::filesystem::path& thread) {
    std::string line;
    return std::getline(std::ifstream(thread / "stat"), line) && line.find(") T ") == line.npos;
  }

  pid_t pid_ = 0;
};

// An executor, and a namespace of its own in the cluster's pool.
class RealPool {
 public:
  World world() { return World{executor, random, executor}; }
  template <class T>
  T wait(Task<T> task) {
    return executor.run_until_done(std::move(task));
  }
  void pass(Duration time) { wait(sleep_for(world(), time)); }
  // Runs the executor until `condition` holds. Returns false if it does not in time.
  template <class Condition>
  bool eventually(Condition condition) {
    const TimePoint deadline = executor.now() + generous_timeout;
    while (!condition()) {
      if (executor.now() > deadline) return false;
      pass(20ms);
    }
    return true;
  }

  Result<std::unique_ptr<disk::ObjectStore>> try_to_connect(const CephOptions& options) {
    return wait(connect_to_pool(executor, url, options));
  }
  std::unique_ptr<disk::ObjectStore> connect() {
    return must(try_to_connect({.timeout = generous_timeout}));
  }
  std::unique_ptr<disk::ObjectDisk> create_disk(const std::string& data_pool = "") {
    std::unique_ptr<disk::ObjectStore> instance = connect();
    if (!data_pool.empty()) must(wait(choose_data_pool(*instance, data_pool)));
    return must(wait(disk::ObjectDisk::create(world(), std::move(instance), url.text())));
  }
  std::unique_ptr<disk::ObjectDisk> open_disk() {
    return must(wait(disk::ObjectDisk::open(world(), connect(), url.text())));
  }

  os::RealExecutor executor;
  os::RealRandom random;
  RadosUrl url{"plumeria", fresh_name()};
};

}  // namespace plumeria::stores
