// What the tests of quotas share: an upgraded cluster, and calls that run to their end.
#pragma once

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/checkers/quota_usage.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::quotas_test {

using format::Amount;
using testing::IsEmpty;

constexpr std::uint64_t page = Kernel::page_size;
constexpr std::optional<Errc> success;

template <class T>
std::optional<Errc> error_of(const Result<T>& result) {
  return result ? success : result.error().code;
}

// Makes the file if there is none, and does not sync.
inline Task<Status> write_at(Kernel& kernel, std::string path, std::uint64_t offset,
                             std::uint64_t length) {
  CO_TRY(const Descriptor file, co_await kernel.open(path, losing::to_write(true), 0644));
  const auto written = co_await kernel.pwrite(file, offset, losing::filled(length, 'q'));
  CO_TRY_STATUS(co_await kernel.close(file));
  CO_TRY_STATUS(written);
  co_return Status();
}

// It has an empty directory "tree". At its end, fsck must find nothing.
class QuotaCluster : public Cluster {
 public:
  explicit QuotaCluster(ClusterOptions chosen) : Cluster(upgraded(chosen)) {
    start();
    mkdir("tree");
  }
  ~QuotaCluster() {
    EXPECT_EQ(simulation().violation(), "");
    EXPECT_THAT(check_after_imagined_power_cut(1), IsEmpty());
  }

  template <class T>
  T must(std::size_t by, Task<Result<T>> call) {
    Result<T> result = run(by, std::move(call));
    if (!result) simulation().fail(result.error().message());
    if constexpr (!std::is_void_v<T>) return *std::move(result);
  }
  void mkdir(const std::string& path) { must(0, kernel(0).mkdir(path, 0755)); }
  void set(fs::QuotaLimits limits, const std::string& root = "tree") {
    must(0, set_quota(*this, 0, root, limits));
  }
  Amount used(std::size_t by, const std::string& root = "tree") {
    return must(by, find_quota(*this, by, root)).used;
  }
  Descriptor open(std::size_t by, const std::string& path,
                  OpenFlags flags = losing::to_write(true)) {
    return must(by, kernel(by).open(path, flags, 0644));
  }
  // Writes the last byte of that many pages.
  std::optional<Errc> grow(std::size_t by, const std::string& path, std::uint64_t pages) {
    return error_of(run(by, write_at(kernel(by), path, pages * page - 1, 1)));
  }
  std::optional<Errc> rename(std::size_t by, const std::string& from, const std::string& to,
                             std::uint32_t flags = 0) {
    return error_of(run(by, kernel(by).rename(from, to, flags)));
  }
  // A new file must get exactly so many pages.
  void expect_room(std::size_t by, std::uint64_t pages) {
    EXPECT_EQ(grow(by, "tree/rest", pages), success);
    EXPECT_EQ(grow(by, "tree/rest", pages + 1), Errc::quota);
  }

 private:
  static ClusterOptions upgraded(ClusterOptions chosen) {
    chosen.is_upgraded = true;
    return chosen;
  }
};

class QuotaTest : public testing::TestWithParam<StoreKind> {};

}  // namespace plumeria::sim::quotas_test
