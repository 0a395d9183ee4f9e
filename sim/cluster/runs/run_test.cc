// Seeds of whole simulated runs, some twice.
#include "sim/cluster/runs/run.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/testing/fault.h"

namespace plumeria::sim::run_test {
namespace {

using testing::IsEmpty;

struct Case {
  const char* workload;
  Trouble trouble;
  std::size_t lock_servers = 0;
  StoreKind store = StoreKind::disk;
};

class RunTest : public testing::TestWithParam<Case> {};

TEST_P(RunTest, TheSameSeedTakesTheSameCourseTwice) {
  RunOptions options;
  options.seed = 7;
  options.workload = GetParam().workload;
  options.trouble = GetParam().trouble;
  options.lock_servers = GetParam().lock_servers;
  options.store = GetParam().store;
  options.faults_for = 4s;
  const RunReport first = run(options);
  const RunReport second = run(options);
  EXPECT_THAT(first.failure, IsEmpty());
  EXPECT_EQ(first.trace_hash, second.trace_hash);
  EXPECT_EQ(first.events, second.events);
}

INSTANTIATE_TEST_SUITE_P(Workloads, RunTest,
                         testing::Values(Case{"files", Trouble::none}, Case{"files", Trouble::all},
                                         Case{"files", Trouble::all, 2},
                                         Case{"names", Trouble::none}, Case{"names", Trouble::all},
                                         Case{"operations", Trouble::none},
                                         Case{"operations", Trouble::all},
                                         Case{"tree", Trouble::calm}, Case{"parts", Trouble::all},
                                         Case{"files", Trouble::all, 0, StoreKind::pool},
                                         Case{"names", Trouble::all, 2, StoreKind::pool}),
                         [](const auto& param_info) {
                           return std::string(param_info.param.workload) + "_" +
                                  trouble_name(param_info.param.trouble) +
                                  (param_info.param.lock_servers > 0 ? "_lock_servers" : "") +
                                  (param_info.param.store == StoreKind::pool ? "_pool" : "");
                         });

// Catching this fault also shows that these runs do produce late writes over newer data.
TEST(ClearedBlocklistRuns, CatchAFenceThatKeepsTheSequence) {
  plant(Fault::fence_keeps_sequence);
  RunOptions options{.store = StoreKind::pool, .trouble = Trouble::cleared_blocklist};
  std::string failure;
  for (; options.seed <= 40 && failure.empty(); ++options.seed) failure = run(options).failure;
  plant(Fault::none);
  EXPECT_THAT(failure, testing::HasSubstr("though its instance is not recorded as a writer"));
}

}  // namespace
}  // namespace plumeria::sim::run_test
