// Maps the locks of programs back to their text names. A clerk needs them to send with each
// request, and a lock server to list who holds what. Names of unused locks are dropped now and
// then.
//
// Threads     Not thread-safe.
// Memory      At a million names, each takes 36 bytes and one allocation of 4 bytes plus the text.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "schema/lock/program_name.h"

namespace plumeria::lock {

class ProgramNames {
 public:
  // Records that `called` is the name of `lock`. If there are too many names, it drops those for
  // which `is_in_use` is false. `locks` is how many locks the caller has. Up to that many names do
  // not count as too many, which saves calling `is_in_use` for each. Requires: is_valid(called).
  void learn(LockName lock, const ProgramName& called, absl::FunctionRef<bool(LockName)> is_in_use,
             std::size_t locks = 0);
  std::optional<ProgramName> find(LockName lock) const;

 private:
  static constexpr std::size_t spare_max = 1000;  // names that are not in use

  // By the lock's number. Each value is two 16-bit lengths, the table and the name.
  absl::flat_hash_map<std::uint64_t, std::unique_ptr<std::byte[]>> names_;
  std::size_t limit_ = spare_max;  // the count at which unused names are dropped
};

}  // namespace plumeria::lock
