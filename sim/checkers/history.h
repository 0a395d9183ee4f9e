// Checks that what applications saw is linearizable (Herlihy & Wing, TOPLAS 1990).
//
// A history is a list of operations on one key: a cell of a file, a file's size, a list of appended
// records, or a name in a directory. Each operation has its call time, return time, arguments and
// result. The history is linearizable if the operations have an order in which every result is
// right and which respects real time: an operation that returned before another was called comes
// first.
//
// Loss     A mount that dies or loses its lease may lose what it had not made durable and no other
//          mount had seen. So besides its value, a key's state has the chain of values that only
//          one mount knows, and the value below them; `crash` may fall back to any of these.
//          `sync`, or a read by another mount, makes the value firm: it can no longer be lost.
// Deltas   For the keys of a file, a read by another mount makes nothing firm, because the value
//          may have travelled with the lock (docs/design/file-data.md, "Dirty transfer"). It is
//          safe as long as one of its *keepers* lives: the mounts that have written or read it.
//          With the last one, the key may fall back to any value since the last firm one.
// Unknown  An operation that never returned may have taken effect at any time after its call, or
//          not at all.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "sim/checkers/order_search.h"

namespace plumeria::sim {

enum class Action : std::uint8_t {
  write,    // value := argument
  read,     // argument is what was seen
  extend,   // value := max(value, argument)
  append,   // value := appended(value, argument)
  create,   // 0 -> argument
  remove,   // something -> 0
  put,      // value := something, nobody knows what; argument names it (a number of its own)
  present,  // value was not 0
  absent,   // value was 0
  sync,     // what the mount wrote is durable
  crash,    // the mount's values that are not firm may be lost
  death,    // the same, and no operation of this mount can come later
};
const char* action_name(Action action);

// How a list of appended records is one value.
std::uint64_t appended(std::uint64_t list, std::uint64_t record);

struct Operation {
  std::uint32_t mount = 0;
  Action action{};
  std::uint64_t argument = 0;
  Duration called{};
  std::optional<Duration> returned;  // nothing: unknown
  std::optional<Duration> failed;    // its outcome is unknown, but it was over then
};
std::string to_string(const Operation& operation);

// The state of one key, as far as an order of operations determines it.
struct KeyState {
  // Values with this bit are names of something that nobody has seen yet; others lack it.
  static constexpr std::uint64_t unseen = 1ull << 63;
  std::uint64_t value = 0;
  std::uint64_t base = 0;            // what is firm, or has been handed over
  std::uint32_t owner = 0;           // whose values these are; meaningful if chain is not empty
  std::vector<std::uint64_t> chain;  // values since `base`, the present one last
  std::vector<std::uint32_t> dead;   // mounts, in ascending order
  // If `base` may be only in a delta: what its loss may bring back, and who has it. Both ascend.
  std::vector<std::uint64_t> older;
  std::vector<std::uint32_t> keepers;
  friend bool operator==(const KeyState&, const KeyState&) = default;
};

// "[called .. returned us]".
std::string time_span(Duration called, std::optional<Duration> returned);

// The states that `operation` can lead to; empty: it cannot come now with this answer. `mortal` are
// the mounts that lose their deltas at some time. What any other mount has seen is firm.
std::vector<KeyState> apply(const KeyState& state, const Operation& operation,
                            const std::set<std::uint32_t>& mortal);

constexpr std::uint64_t key_steps_max = 2'000'000;
// Requires: at most about a thousand operations, and few of them overlapping at any time.
CheckResult check_key(std::vector<Operation> operations, std::uint64_t steps_max = key_steps_max);
// Like check_key(), for a key whose changes may travel in deltas.
CheckResult check_file_key(std::vector<Operation> operations);

}  // namespace plumeria::sim
