// Tests that are kept as text files: commands, and below each of them all that follows from it.
//
//   # A comment.
//   acquire 1 7 shared
//   -> clerk 1: request inode:7 #1 shared
//      clerk 1 pins inode:7 shared
//
// A line of output begins with "->" or with three spaces. With the flag --rewrite a test program
// writes its files anew instead of comparing them; review the difference.
#pragma once

#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <fstream>
#include <functional>
#include <string>

namespace plumeria::transcript {

inline bool rewrites = false;  // The program's main() sets it for --rewrite.

// `play` carries out one command, and returns its lines of output.
inline void play_file(const std::string& path,
                      const std::function<std::string(const std::string& command)>& play) {
  std::ifstream in(path);
  ASSERT_TRUE(in.good()) << path;
  std::string expected, actual, line;
  while (std::getline(in, line)) {
    absl::StrAppend(&expected, line, "\n");
    if (line.starts_with("->") || line.starts_with("   ")) continue;
    absl::StrAppend(&actual, line, "\n");
    if (!line.empty() && line[0] != '#') absl::StrAppend(&actual, play(line));
  }
  if (rewrites) {
    std::ofstream(path) << actual;
  } else {
    EXPECT_EQ(expected, actual) << path;
  }
}

}  // namespace plumeria::transcript
