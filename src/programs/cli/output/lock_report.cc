#include "programs/cli/output/lock_report.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <set>

#include "runtime/base/number.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

using admin::ListedLock;
using admin::ListedParty;
using admin::LockList;

std::string name_of(const ListedLock& lock) {
  return visible(lock.table) + "/" + visible(lock.name);
}

std::string party_text(const ListedParty& party, std::optional<std::int64_t> milliseconds) {
  const std::string time =
      milliseconds ? absl::StrFormat("for %.1f s", static_cast<double>(*milliseconds) / 1000)
                   : "since before it came to this lock server";
  return absl::StrCat(lock::mode_name(party.mode), party.range.empty() ? "" : " bytes ",
                      visible(party.range), " ", time, ": ", visible(party.label.value_or("")),
                      " (lease ", raw(party.lease),
                      party.fence == 0 ? "" : absl::StrCat(", fence ", party.fence), ")",
                      party.is_asked == true ? ", asked to release it" : "", "\n");
}

void append_lock(std::string& text, const ListedLock& lock, const std::string& indent) {
  absl::StrAppend(&text, indent, name_of(lock), "\n");
  for (const ListedParty& holder : lock.holders) {
    absl::StrAppend(&text, indent, "  held ", party_text(holder, holder.held_ms));
  }
  for (const ListedParty& waiter : lock.waiters) {
    absl::StrAppend(&text, indent, "  waits ", party_text(waiter, waiter.waits_ms));
  }
}

// The locks that this lease waits for.
std::vector<const ListedLock*> waited_for(const LockList& report, lock::LeaseNumber lease) {
  std::vector<const ListedLock*> found;
  for (const ListedLock& lock : report.locks) {
    if (std::ranges::count(lock.waiters, lease, &ListedParty::lease) > 0) found.push_back(&lock);
  }
  return found;
}

void append_chain(std::string& text, const LockList& report, const ListedLock& lock,
                  const std::string& indent, std::set<const ListedLock*>& seen) {
  if (!seen.insert(&lock).second) {
    absl::StrAppend(&text, indent, name_of(lock), ": see above\n");
    return;
  }
  append_lock(text, lock, indent);
  std::set<lock::LeaseNumber> leases;  // A lease may hold several ranges.
  for (const ListedParty& holder : lock.holders) {
    const lock::LeaseNumber lease = holder.lease;
    if (!leases.insert(lease).second) continue;
    for (const ListedLock* next : waited_for(report, lease)) {
      absl::StrAppend(&text, indent, "  lease ", raw(lease), " waits itself for\n");
      append_chain(text, report, *next, indent + "    ", seen);
    }
  }
}

std::string note_if_incomplete(const LockList& report) {
  if (!report.is_incomplete) return "";
  return "There may be more: a lock server has just taken over, and has not heard from "
         "everybody.\n";
}

}  // namespace

std::string locks_to_text(const LockList& report) {
  std::string text;
  for (const ListedLock& lock : report.locks) append_lock(text, lock, "");
  return text + note_if_incomplete(report);
}

std::string chain_to_text(const LockList& report, const std::string& table,
                          const std::string& name) {
  std::string text;
  std::set<const ListedLock*> seen;
  for (const ListedLock& lock : report.locks) {
    if (lock.table != table || lock.name != name) continue;
    append_chain(text, report, lock, "", seen);
  }
  if (text.empty()) {
    text = absl::StrCat(visible(table), "/", visible(name),
                        report.is_incomplete ? ": nobody is known to hold it\n"
                                             : ": nobody holds it, nobody waits for it\n");
  }
  return text + note_if_incomplete(report);
}

LockList chain_in(const LockList& report, const std::string& table, const std::string& name) {
  std::vector<const ListedLock*> chain;
  for (const ListedLock& lock : report.locks) {
    if (lock.table == table && lock.name == name) chain.push_back(&lock);
  }
  LockList answer{.is_incomplete = report.is_incomplete};
  for (std::size_t i = 0; i < chain.size(); ++i) {
    answer.locks.push_back(*chain[i]);
    for (const ListedParty& holder : chain[i]->holders) {
      for (const ListedLock* next : waited_for(report, holder.lease)) {
        if (std::ranges::count(chain, next) == 0) chain.push_back(next);
      }
    }
  }
  return answer;
}

}  // namespace plumeria::cli
