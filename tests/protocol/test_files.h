// For tests: files of the source tree.
#pragma once

#include <fstream>
#include <iterator>
#include <string>

#include "runtime/base/check.h"

namespace plumeria::protocol_test {

inline std::string text_of_file(const std::string& path) {
  std::ifstream file(path);
  CHECK(file.is_open());
  return {std::istreambuf_iterator<char>(file), {}};
}

}  // namespace plumeria::protocol_test
