// Checks that one order explains everything that happened to a whole file, or to a whole set of
// names. This is stronger than sim/checkers/history.h, where each cell and each name has an order
// of its own. Here a write of several cells, a truncation and a rename are each one operation.
//
// Loss  A mount that dies or loses its lease loses what it had not made durable and no other mount
//       had read. For names it loses a suffix of its operations, and the rest must have an order
//       without them. File contents are written back sector by sector in any order, so each cell,
//       and the size, may fall back to any value since the last firm one. The checker remembers
//       that value until the next read. What another mount has read of a file may be in a delta,
//       and so can be lost with the last mount that has used the file since (history.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "sim/checkers/order_search.h"

namespace plumeria::sim {

// A file of cells (sim/workloads/file_workload.cc). Cells behind its end are 0.
struct FileOperation {
  enum class Kind : std::uint8_t {
    write,     // cells from `first` on := number; the size grows to `size` at least
    store,     // cell `first` := number, in a mapping
    truncate,  // cells from `first` on := 0; the size becomes `size`
    read,      // cells from `first` on have these values
    look,      // the size is `size`
    sync,      // what the mount did to this file is durable
    crash,     // what of it is not durable may be lost
    death,     // the same, and nothing of this mount can come later
  };
  std::uint32_t mount = 0;
  Kind kind{};
  std::uint64_t first = 0, count = 0, number = 0, size = 0;
  std::vector<std::uint64_t> values;
  Duration called{};
  std::optional<Duration> returned;
  std::optional<Duration> failed;  // its outcome is unknown, but it was over then
  bool is_ranged = false;          // Under a byte range it gets none of the file's other parts.
};
CheckResult check_file(std::uint64_t cells, std::vector<FileOperation> operations);

// Names, by number. A file's identity is not 0; 0 is no file. One with the bit KeyState::unseen is
// whatever is read first.
struct NameOperation {
  enum class Kind : std::uint8_t {
    create,  // nothing had this name; now `identity` has it
    remove,  // something had this name; now nothing has it
    move,    // what had this name has the name `to` now, and what that one had is gone
    read,    // `identity` has this name (0: nothing)
    found,   // something has this name
    sync,    // as of files
    crash,
    death,
  };
  std::uint32_t mount = 0;
  Kind kind{};
  std::uint64_t name = 0, to = 0, identity = 0;
  Duration called{};
  std::optional<Duration> returned;
  std::optional<Duration> failed;  // its outcome is unknown, but it was over then
};
CheckResult check_names(std::vector<NameOperation> operations);

}  // namespace plumeria::sim
