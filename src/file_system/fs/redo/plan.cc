#include "file_system/fs/redo/plan.h"

#include <algorithm>

#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

using enum Step::Verdict;

// What the journal and the store say of one file.
struct History {
  bool exists = false;
  bool is_own = false;   // Its ctime is one that this mount has given it or seen.
  bool has_gap = false;  // before the call that is being judged
  bool is_removed = false;
};
using Histories = absl::btree_map<FileId, History>;

// Fills `files` in, and returns how many of the entries precede a record that the store has. The
// log keeps its order, so those of them that are not of data are in the store too.
std::size_t compare(std::span<const JournalEntry> entries, const Versions& stored,
                    Histories& files) {
  std::size_t logged = 0;
  for (std::size_t i = 0; i < entries.size(); ++i) {
    for (const InodeState& state : entries[i].inodes) {
      History& file = files[id_of(state)];
      file.is_removed = state.mode != 0 ? state.links == 0 : file.is_removed;
      const auto found = stored.find(id_of(state));
      if (found == stored.end()) continue;
      const std::int64_t ctime = found->second;
      file.exists = true;
      file.is_own |= ctime == state.logged || ctime == state.before || ctime == state.ctime;
      if (state.is_new || (ctime == state.ctime && ctime != state.before)) logged = i + 1;
    }
  }
  return logged;
}

// Returns nothing if the call no longer matters.
std::optional<Step::Verdict> judge(const JournalEntry& entry, Histories& files) {
  History& file = files[id_of(entry.file())];
  file.has_gap |= entry.kind == CallKind::gap;
  if (!entry.is_of_names() && !file.exists && file.is_removed) return std::nullopt;
  // The store frees a file without a name when its lease ends. No other call depends on that one.
  const std::uint32_t links_if_nameless = entry.kind == CallKind::link ? 1 : 0;
  const bool is_nameless = entry.file().mode != 0 && entry.file().links == links_if_nameless;
  if (!file.exists && is_nameless && (!entry.is_of_names() || entry.kind == CallKind::link)) {
    return lost;
  }
  if (entry.kind == CallKind::barrier) return file.has_gap ? std::optional(stop) : std::nullopt;
  if (file.has_gap && !entry.is_of_names()) return lost;
  // A name would make the file look complete.
  if (file.has_gap && (entry.kind == CallKind::link || entry.kind == CallKind::rename)) return stop;
  for (const InodeState& state : entry.inodes) {
    History& one = files[id_of(state)];
    if (state.is_new) one.exists = one.is_own = true;
    if (one.is_own || planted(Fault::redo_ignores_changes)) continue;
    return entry.kind == CallKind::write && entry.has_travelled && one.exists ? changed : conflict;
  }
  return redo;
}

}  // namespace

std::vector<Step> plan_redo(std::span<const JournalEntry> entries, const Versions& stored,
                            std::uint64_t locks_taken) {
  Histories files;
  const std::size_t logged = compare(entries, stored, files);
  std::vector<Step> steps;
  bool is_behind_barrier = false;
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const JournalEntry& entry = entries[i];
    if (entry.is_durable || (i < logged && !entry.is_of_data())) continue;
    std::optional<Step::Verdict> verdict = judge(entry, files);
    if (entry.kind == CallKind::barrier) is_behind_barrier |= verdict == stop;
    if (!verdict || entry.kind == CallKind::barrier) continue;
    if (verdict == redo && is_behind_barrier) verdict = stop;
    if ((verdict == redo || verdict == stop) && has_lost_lock(entry, locks_taken))
      verdict = conflict;
    steps.push_back({&entry, *verdict});
  }
  return steps;
}

}  // namespace plumeria::fs
