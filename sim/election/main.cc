// election_test [--plant FAULT] [--log] [GoogleTest's flags]
#include <gtest/gtest.h>

#include <cstdio>
#include <string_view>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

int main(int argc, char** argv) {
  using namespace plumeria;
  testing::InitGoogleTest(&argc, argv);
  set_log_sink([](Severity, std::string_view) {});
  for (int i = 1; i < argc; ++i) {
    const std::string_view flag = argv[i];
    if (flag == "--log") {
      set_log_sink([](Severity, std::string_view text) {
        std::printf("%.*s\n", static_cast<int>(text.size()), text.data());
      });
    } else if (flag != "--plant" || ++i == argc || !plant_named(argv[i])) {
      std::fprintf(stderr, "usage: election_test [--plant FAULT] [--log]\n");
      return 2;
    }
  }
  return RUN_ALL_TESTS();
}
