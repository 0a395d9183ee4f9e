// What a guest (net::Transport::is_guest) may say to a lock server: all that a program needs for
// its locks. Whose lease he names is for the caller to check; only the lead knows those of mounts.
#pragma once

#include <algorithm>
#include <string_view>
#include <variant>

#include "lock/messages.h"

namespace plumeria::lockd {

constexpr std::string_view guest_refusal = "this user may only take locks of programs";

inline bool guest_may_send(const lock::Item& item) {
  const auto of_program = [](const auto& about) {
    return about.name.lock_class == lock::LockClass::program;
  };
  if (const auto* join = std::get_if<lock::Join>(&item)) return !join->has_log;
  if (const auto* request = std::get_if<lock::Request>(&item)) return of_program(*request);
  if (const auto* release = std::get_if<lock::Release>(&item)) return of_program(*release);
  if (const auto* keep = std::get_if<lock::Keep>(&item)) return of_program(*keep);
  if (const auto* report = std::get_if<lock::Report>(&item)) {
    return report->file_locks.empty() && std::ranges::all_of(report->holds, of_program);
  }
  return !std::holds_alternative<lock::FileLockCall>(item) &&
         !std::holds_alternative<lock::Serve>(item) && !std::holds_alternative<lock::Condemn>(item);
}

}  // namespace plumeria::lockd
