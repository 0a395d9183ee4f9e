// For programs of tests that simulate: every failure of theirs is followed by the seed and the
// commit, be it an expectation or a broken promise inside the code under test.
#include <gtest/gtest.h>

#include <csignal>
#include <cstdio>

#include "sim/world/which_run.h"

namespace plumeria::sim {
namespace {

void tell_run() {
  std::fprintf(stderr, "simulated: %s\n", which_run().c_str());
  std::fflush(stderr);
}

void on_abort(int signal) {
  std::signal(signal, SIG_DFL);
  tell_run();
  std::raise(signal);
}

class RunTeller final : public testing::EmptyTestEventListener {
  void OnTestPartResult(const testing::TestPartResult& result) override {
    if (result.failed()) tell_run();
  }
};

// Before main(), which is GoogleTest's own in most of these programs.
[[maybe_unused]] const bool is_told = [] {
  testing::UnitTest::GetInstance()->listeners().Append(new RunTeller);
  std::signal(SIGABRT, on_abort);
  return true;
}();

}  // namespace
}  // namespace plumeria::sim
