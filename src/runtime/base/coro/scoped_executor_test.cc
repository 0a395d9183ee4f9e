#include "runtime/base/coro/scoped_executor.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "runtime/base/testing/test_executor.h"

namespace plumeria {
namespace {

TEST(ScopedExecutor, KeepsTheOrderOfTheOuterOne) {
  ManualExecutor outer;
  ScopedExecutor scoped(outer);
  std::string ran;
  scoped.at(outer.now() + 1s, [&ran] { ran += "d"; });
  scoped.cancel(scoped.at(outer.now() + 1s, [&ran] { ran += "-"; }));
  scoped.post([&ran] { ran += "a"; });
  outer.post([&ran] { ran += "b"; });
  scoped.post([&ran] { ran += "c"; });
  outer.advance(2s);
  EXPECT_EQ(ran, "abcd");
}

TEST(ScopedExecutor, RunsNothingOnceItIsStopped) {
  ManualExecutor outer;
  std::optional<ScopedExecutor> scoped(std::in_place, outer);
  const auto ran = std::make_shared<int>(0);
  const auto add_work = [&] {
    scoped->post([ran] { ++*ran; });
    scoped->at(outer.now() + 1s, [ran] { ++*ran; });
  };
  add_work();
  scoped->stop();
  add_work();
  EXPECT_EQ(ran.use_count(), 1) << "a callback may not outlive what it refers to";
  scoped.reset();
  outer.advance(2s);
  EXPECT_EQ(*ran, 0);
}

}  // namespace
}  // namespace plumeria
