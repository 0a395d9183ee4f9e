// What locks of programs are called, for those who ask who holds what: a clerk tells it to the lock
// server with each request.
//
// Names of locks that nobody uses are dropped now and then.
// Memory      At a million names 36 bytes and one allocation each, which has 4 bytes and the text.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "lock/program_name.h"

namespace plumeria::lock {

class ProgramNames {
 public:
  // Requires: is_valid(called). Where there are too many names those that are not in use go first.
  // As many as the caller has `locks` are never too many, which spares asking about each.
  void learn(LockName lock, const ProgramName& called, absl::FunctionRef<bool(LockName)> is_in_use,
             std::size_t locks = 0);
  std::optional<ProgramName> find(LockName lock) const;

 private:
  static constexpr std::size_t spare_max = 1000;  // names that are not in use

  // By the lock's number. Two lengths of 16 bits, table, name.
  absl::flat_hash_map<std::uint64_t, std::unique_ptr<std::byte[]>> names_;
  std::size_t limit_ = spare_max;  // from which on those not in use are dropped
};

}  // namespace plumeria::lock
