// What the tests of quotas share: a running cluster, and calls that run to their end.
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

// Writes `length` bytes at `offset`. It creates the file if there is none, and does not sync.
inline Task<Status> write_at(Kernel& kernel, std::string path, std::uint64_t offset,
                             std::uint64_t length) {
  CO_TRY(const Descriptor file, co_await kernel.open(path, losing::to_write(true), 0644));
  const auto written = co_await kernel.pwrite(file, offset, losing::filled(length, 'q'));
  CO_TRY_STATUS(co_await kernel.close(file));
  CO_TRY_STATUS(written);
  co_return Status();
}

// A running cluster whose store has an empty directory "tree", without a quota yet. The destructor
// checks that fsck would find nothing wrong after a power cut.
class QuotaCluster : public Cluster {
 public:
  explicit QuotaCluster(ClusterOptions chosen) : Cluster(chosen) {
    start();
    mkdir("tree");
  }
  ~QuotaCluster() {
    EXPECT_EQ(simulation().violation(), "");
    EXPECT_THAT(check_after_imagined_power_cut(1), IsEmpty());
  }

  template <class T>
  // Runs the call on mount `by`, and returns its value. An error fails the simulation.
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
  // Extends the file to `pages` pages by writing their last byte. Returns the error, if any.
  std::optional<Errc> grow(std::size_t by, const std::string& path, std::uint64_t pages) {
    return error_of(run(by, write_at(kernel(by), path, pages * page - 1, 1)));
  }
  std::optional<Errc> rename(std::size_t by, const std::string& from, const std::string& to,
                             std::uint32_t flags = 0) {
    return error_of(run(by, kernel(by).rename(from, to, flags)));
  }
  // Expects that the file "tree/rest" can grow to exactly `pages` pages, and not to one more.
  void expect_room(std::size_t by, std::uint64_t pages) {
    EXPECT_EQ(grow(by, "tree/rest", pages), success);
    EXPECT_EQ(grow(by, "tree/rest", pages + 1), Errc::quota);
  }
};

class QuotaTest : public testing::TestWithParam<StoreKind> {};

}  // namespace plumeria::sim::quotas_test
