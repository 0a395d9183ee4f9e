#include "programs/cli/output/chain_report.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <chrono>
#include <set>

#include "programs/admin/stats_json.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

using stats::Party;

std::string user_of(const ChainReport& report, const Party& party) {
  return party.process && party.process->uid ? report.user_name(*party.process->uid) : "";
}

// The lock that keeps caches coherent is held by a mount, and not by a process.
Party as_holder(Party party) {
  if (party.kind == Party::Kind::lock) party.process.reset();
  return party;
}

class ChainText {
 public:
  explicit ChainText(const ChainReport& report) : report_(report) {}

  std::string write() {
    const stats::WaitChain& chain = report_.chain;
    if (!report_.blocked_at.empty()) {
      line("", absl::StrCat(report_.path, " cannot be looked up: the lookup waits at ",
                            report_.blocked_at));
    }
    if (!chain.locks.empty()) {
      lock("", chain.locks.front(), report_.blocked_at.empty() ? report_.path : report_.blocked_at);
      conclusion();
    }
    if (!chain.trouble.empty()) {
      line("", absl::StrCat("In the way: ", chain.trouble, ". Every call that needs it waits."));
    } else if (chain.is_incomplete) {
      line("", "There may be more: a lock server has just taken over, or a list is too long.");
    }
    if (chain.outage) {
      line("", "OUTAGE: " + chain.outage->text);
    } else {
      for (const std::string& warning : chain.warnings) line("", "WARNING: " + warning);
    }
    return text_;
  }

 private:
  void line(const std::string& indent, const std::string& text) {
    absl::StrAppend(&text_, indent, visible(text), "\n");
  }
  std::string name(const Party& party) const { return to_string(party, user_of(report_, party)); }

  void party_line(const std::string& indent, const Party& party, const char* does) {
    std::string text = absl::StrFormat("%-5s %s", admin::kind_name(party.kind), does);
    if (party.mode != lock::Mode::none) absl::StrAppend(&text, " ", lock::mode_name(party.mode));
    if (!party.range.empty()) absl::StrAppend(&text, " bytes ", party.range);
    if (party.duration) {
      absl::StrAppendFormat(&text, " for %.1f s",
                            std::chrono::duration<double>(*party.duration).count());
    }
    absl::StrAppend(&text, ": ", name(party));
    if (party.process && party.operation) {
      absl::StrAppend(&text, ", in ", stats::operation_name(*party.operation));
    }
    line(indent, text);
  }

  void holder(const std::string& indent, const Party& party) {
    party_line(indent, as_holder(party), "held");
    const std::string below = indent + "      ";
    if (party.kind == Party::Kind::lock && party.process && party.operation) {
      line(below, absl::StrCat("last used by ", name(party), ", in ",
                               stats::operation_name(*party.operation)));
    }
    for (const lock::LockName next : party.waits_for) {
      const stats::LockReport* report = report_.chain.find(next);
      if (report == nullptr) continue;
      line(below, "which waits itself for");
      lock(below + "  ", *report, report->path);
    }
  }

  void lock(const std::string& indent, const stats::LockReport& report, const std::string& path) {
    const std::string title = path.empty()
                                  ? lock::to_string(report.name)
                                  : absl::StrCat(path, " (", lock::to_string(report.name), ")");
    if (!shown_.insert(report.name).second) return line(indent, title + ": see above");
    line(indent, title);
    for (const Party& party : report.holders) holder(indent + "  ", party);
    for (const Party& party : report.waiters) party_line(indent + "  ", party, "waits");
    if (report.holders.empty())
      line(indent + "  ", "no mount has its lock, and no process a file lock");
  }

  void conclusion() {
    const stats::LockReport& first = report_.chain.locks.front();
    std::vector<std::string> names;
    for (const Party* party : stats::in_the_way(report_.chain)) {
      const std::string one = name(as_holder(*party));
      if (std::ranges::count(names, one) == 0) names.push_back(one);
    }
    for (const std::string& one : names) line("", "In the way: " + one);
    if (!names.empty()) return;
    if (std::ranges::any_of(first.holders, &Party::blocks)) {
      line("", "Deadlock: the holders wait for each other.");
    } else if (std::ranges::count(first.waiters, Party::Kind::call, &Party::kind) > 0) {
      line("", "No holder is in the way: the calls wait for the disk, or for their mount's lease.");
    } else if (first.waiters.empty() && report_.waiting_count > 0) {
      line("", "No call waits for it, unless it queues in the kernel behind one that waits for");
      line("", "another file of this mount. `plumeria top` lists those.");
    } else if (first.waiters.empty()) {
      line("", "No call waits for it.");
    }
  }

  const ChainReport& report_;
  std::string text_;
  std::set<lock::LockName> shown_;
};

}  // namespace

std::string chain_report_text(const ChainReport& report) { return ChainText(report).write(); }

void ChainReport::json_fields(json::Coder to) const {
  const auto put_party = [this](json::Coder one, const Party& party) {
    one.put(party);
    if (party.process) one.member("process").put("user", user_of(*this, party));
  };
  to.put(chain);
  to.put("path", path);
  to.put("blocked_at", blocked_at);
  to.member("locks").put_each(chain.locks, [&](json::Coder one, const stats::LockReport& lock) {
    one.put(lock);
    one.member("holders").put_each(lock.holders, put_party);
    one.member("waiters").put_each(lock.waiters, put_party);
  });
  to.member("in_the_way")
      .put_each(stats::in_the_way(chain),
                [&](json::Coder one, const Party* party) { put_party(one, *party); });
}

}  // namespace plumeria::cli
