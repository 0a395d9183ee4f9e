// Generates all short sequences of file-system operations with sync calls (fsync and the like)
// between them. This is the ACE of CrashMonkey (OSDI'18): such small workloads find most crash
// bugs.
//
// Operations take fixed arguments from the files foo and bar (in the root, in A and in B) and the
// directories A, B, A/C and C. What an operation needs is created first. If no earlier operation
// has touched it, it is created durably before the sequence; otherwise right before the operation,
// and not durably. The size of such a file depends on its name (nominal_size): foo fits in its
// inode, bar is in small blocks, and A/foo and B/foo have data segments.
//
// Everything here is a value or a pure function.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "sim/world/world.h"

namespace plumeria::sim::ace {

enum class Do {
  make_file,  // without a byte
  make_directory,
  write,
  store,  // through a shared mapping
  space,  // fallocate
  truncate,
  link,
  unlink,
  remove_directory,
  rename,
  symlink,
  set_xattr,
  remove_xattr,
  change_mode,
};

struct Operation {
  Do what{};
  std::string path, other;
  std::int64_t offset = 0;  // truncate: the new size
  bool from_end = false;    // the offset counts from the end of the file
  std::uint64_t length = 0;
  std::uint32_t flags = 0;  // of fallocate, rename
};

enum class Persist { nothing, file, directory, everything };

struct Persistence {
  Persist what{};
  std::string path;
};

struct Step {
  Operation operation;
  Persistence then;  // right after it
};

struct Sequence {
  std::vector<Operation> setup;  // durable before the first step
  std::vector<Step> steps;       // with dependencies among them
};

// All operations that sequences are made of.
const std::vector<Operation>& operations();

std::uint64_t nominal_size(const std::string& path);

// Sequences of a length have numbers below count(length): which operations, and which of the calls
// that make sense after each. The last operation always has one.
std::uint64_t count(std::size_t length);
// Nothing if an earlier operation leaves what makes a later one impossible.
std::optional<Sequence> sequence(std::size_t length, std::uint64_t number);

// combinations() counts the combinations of `length` operations, regardless of the sync calls
// between them. pick() returns a sequence for one combination, with random sync calls.
std::uint64_t combinations(std::size_t length);
std::uint64_t pick(std::size_t length, std::uint64_t combination, RandomStream& random);

std::string text_of(const Operation& operation);
std::string text_of(const Sequence& sequence);

}  // namespace plumeria::sim::ace
