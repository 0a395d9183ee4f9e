#include <gtest/gtest.h>

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

#include "runtime/base/testing/rare.h"
#include "sim/locks/flags.h"
#include "sim/transcripts/transcript.h"

namespace plumeria::lock_test {
std::uint64_t first_seed = 1;
std::uint64_t seeds = 60;
}  // namespace plumeria::lock_test

namespace {

// Prints how often each rare path was taken, starting with those that never were.
void print_marks() {
  for (const bool never : {true, false}) {
    for (const auto* mark = plumeria::rare_marks(); mark != nullptr; mark = mark->next()) {
      if ((mark->times() == 0) != never) continue;
      std::printf("  %10llu  %s%s\n", static_cast<unsigned long long>(mark->times()),
                  std::string(mark->text()).c_str(), never ? "  <- never reached" : "");
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  ::testing::InitGoogleTest(&argc, argv);
  bool marks = false;
  for (int i = 1; i < argc; ++i) {
    const std::string_view flag = argv[i];
    if (flag == "--rewrite") plumeria::transcript::rewrites = true;
    if (flag == "--marks") marks = true;
    if (i + 1 == argc) break;
    if (flag == "--seed") plumeria::lock_test::first_seed = std::strtoull(argv[i + 1], nullptr, 10);
    if (flag == "--seeds") plumeria::lock_test::seeds = std::strtoull(argv[i + 1], nullptr, 10);
  }
  const int result = RUN_ALL_TESTS();
  if (marks) print_marks();
  return result;
}
