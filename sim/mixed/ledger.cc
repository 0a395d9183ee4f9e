#include "sim/mixed/ledger.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "sim/checkers/history.h"

namespace plumeria::sim::mixed {

std::string Ledger::check() const {
  for (const auto& [cell, history] : cells_) {
    for (const Event& event : history.events) {
      const std::string why = event.is_write ? "" : check(cell.file, history, event);
      if (why.empty()) continue;
      return absl::StrCat(event.call.who, " reads ", event.number, " in cell ", cell.index, " of ",
                          cell.file, " ", time_span(event.call.begun, event.call.ended), ", but ",
                          why);
    }
  }
  return "";
}

std::string Ledger::check(const std::string& file, const History& history,
                          const Event& read) const {
  const auto tried = history.tried.find(read.number);
  const bool was_written = tried != history.tried.end() && tried->second <= read.call.ended;
  if (!was_written && read.number != history.first) return "nobody has written that there";
  for (const Event& known : history.events) {
    if (known.number <= read.number || known.call.ended >= read.call.begun) continue;
    const bool is_durable = is_synced(file, known, read.call.begun);
    if (!is_durable && may_be_lost(known.call, read.call.ended)) continue;
    return absl::StrCat(
        known.call.who, known.is_write ? " wrote " : " read ", known.number, " ",
        time_span(known.call.begun, known.call.ended),
        is_durable ? ", and an fsync has succeeded since" : " and has lost nothing");
  }
  return "";
}

bool Ledger::is_synced(const std::string& file, const Event& known, Duration before) const {
  Duration next_failure = Duration::max();
  for (auto [at, end] = failures_.equal_range(file); at != end; ++at) {
    if (at->second >= known.call.begun) next_failure = std::min(next_failure, at->second);
  }
  for (auto [at, end] = syncs_.equal_range(file); at != end; ++at) {
    const Call& sync = at->second;
    if (sync.begun < known.call.ended || sync.ended > before) continue;
    if (known.is_write && sync.descriptor != 0 && sync.descriptor == known.call.descriptor) {
      return true;
    }
    if (sync.ended < next_failure && lives_until(known.call.lease, sync.ended)) return true;
  }
  return false;
}

bool Ledger::may_be_lost(const Call& known, Duration by) const {
  return !lives_until(known.lease, by) || std::ranges::any_of(refusals_, [&](const auto& refusal) {
    return refusal.first <= by && refusal.second >= known.begun;
  });
}

bool Ledger::lives_until(lock::LeaseNumber lease, Duration when) const {
  const auto found = alive_until_.find(lease);
  return found != alive_until_.end() && found->second >= when;
}

}  // namespace plumeria::sim::mixed
