#include "schema/stats/wait_chain.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <utility>

#include "runtime/base/number.h"

namespace plumeria::stats {
namespace {

using lock::LeaseNumber;
using lock::LockName;
using lock::Parties;

constexpr std::size_t named_holders_max = 3;  // in one line of the log
// Another mount may report a command of any length, and what is said about it here becomes part of
// this mount's own report, which must fit into one message.
constexpr std::size_t command_shown_max = 64;  // bytes

template <class T>
void add_once(std::vector<T>& list, const T& value) {
  if (!std::ranges::contains(list, value)) list.push_back(value);
}

// What the view knows about one lease.
class Client {
 public:
  Client(const ClusterView& view, LeaseNumber lease) : lease_(lease), client_(view.find(lease)) {}

  Party party(Party::Kind kind, lock::Mode mode) const {
    Party party{.kind = kind, .mode = mode, .lease = lease_, .daemon = figures().daemon.pid};
    party.mount = client_ != nullptr ? client_->label : "";
    party.state = client_ != nullptr ? client_->state : "gone";
    return party;
  }
  Party party(const lock::FileLock& lock) const {
    Party owner = party(lock.is_flock ? Party::Kind::flock : Party::Kind::fcntl, lock.mode);
    owner.process = Process{.pid = lock.pid};
    if (!lock.is_flock) {
      owner.range =
          absl::StrCat(lock.start, "-", lock.end == ~0ull ? "end" : absl::StrCat(lock.end));
    }
    return owner;
  }
  Party waiter(Party party, const WaitingCall& call) const {
    party.process = call.process;
    party.operation = call.operation;
    party.duration = until_now(call.waited);
    return party;
  }
  const MountFigures& figures() const {
    static const MountFigures none;
    return client_ != nullptr && client_->figures ? *client_->figures : none;
  }
  Duration until_now(Duration reported) const { return reported + client_->figures_age; }
  // A mount that hangs is in the way itself, whatever it was waiting for when it last reported.
  bool answers() const { return client_ != nullptr && client_->state == "live"; }

 private:
  const LeaseNumber lease_;
  const ClientView* const client_;
};

Party lock_holder(LockName name, const Parties::Mount& holder, const Parties& parties,
                  const Client& client) {
  Party party = client.party(Party::Kind::lock, holder.mode);
  party.duration = holder.since;
  const std::optional<LastUse>& use = client.figures().last_use;
  if (use && LockName{lock::LockClass::inode, use->inode} == name) {
    party.process = use->process;
    party.operation = use->operation;
  }
  party.blocks = std::ranges::any_of(parties.waiters, [&holder](const Parties::Mount& waiter) {
    return !lock::compatible(holder.mode, waiter.mode);
  });
  if (!party.blocks || !client.answers()) return party;
  for (const LockWait& wait : client.figures().lock_waits) {
    if (wait.lock != name) add_once(party.waits_for, wait.lock);
  }
  return party;
}

bool is_in_conflict(const Parties::Owner& a, const Parties::Owner& b) {
  return a.lock.is_flock == b.lock.is_flock &&
         (a.lease != b.lease || a.lock.owner != b.lock.owner) && lock::overlap(a.lock, b.lock) &&
         !lock::compatible(a.lock.mode, b.lock.mode);
}

Party file_lock_holder(const Parties::Owner& holder, const Parties& parties, const Client& client) {
  const lock::FileLock& held = holder.lock;
  Party party = client.party(held);
  for (const FileLockOwner& owner : client.figures().file_lock_owners) {
    if (owner.inode == held.inode && owner.is_flock == held.is_flock && owner.owner == held.owner) {
      party.process = owner.process;
      party.duration = client.until_now(owner.held);
    }
  }
  party.blocks = std::ranges::any_of(parties.file_waiters, [&holder](const Parties::Owner& waiter) {
    return is_in_conflict(holder, waiter);
  });
  if (held.pid == 0 || !client.answers()) return party;
  // flock(1) and shells hold a lock while a child of theirs works, and so waits.
  for (const WaitingCall& call : client.figures().waiting) {
    const bool is_of_holder =
        call.process.pid == held.pid || std::ranges::count(call.process.ancestors, held.pid) > 0;
    if (is_of_holder && call.lock) add_once(party.waits_for, *call.lock);
  }
  return party;
}

// A delegate that does not answer is in the way itself. Its owners are those that it reported last.
void add_delegate(LockReport& report, const Parties& parties, const Client& client) {
  report.holders.push_back(client.party(Party::Kind::delegation, lock::Mode::none));
  report.holders.back().blocks = !parties.file_waiters.empty();
  for (const FileLockOwner& owner : client.figures().file_lock_owners) {
    if (owner.inode != report.name.number) continue;
    const Party::Kind kind = owner.is_flock ? Party::Kind::flock : Party::Kind::fcntl;
    Party& party = report.holders.emplace_back(client.party(kind, lock::Mode::none));
    party.process = owner.process;
    party.duration = client.until_now(owner.held);
  }
}

void add_lock_waiters(LockReport& report, const Parties::Mount& waiter, const Client& client) {
  Party mount = client.party(Party::Kind::lock, waiter.mode);
  const std::size_t before = report.waiters.size();
  for (const WaitingCall& call : client.figures().waiting) {
    if (call.lock == report.name && !call.wants_file_lock) {
      report.waiters.push_back(client.waiter(mount, call));
    }
  }
  mount.duration = waiter.since;
  if (report.waiters.size() == before) report.waiters.push_back(std::move(mount));
}

Party file_lock_waiter(LockName name, const Parties::Owner& waiter, const Client& client) {
  for (const WaitingCall& call : client.figures().waiting) {
    if (call.wants_file_lock && call.lock == name && call.process.pid == waiter.lock.pid) {
      return client.waiter(client.party(waiter.lock), call);
    }
  }
  return client.party(waiter.lock);
}

void add_other_calls(LockReport& report, const Client& client) {
  for (const WaitingCall& call : client.figures().waiting) {
    if (!call.lock && LockName{lock::LockClass::inode, call.inode} == report.name) {
      report.waiters.push_back(
          client.waiter(client.party(Party::Kind::call, lock::Mode::none), call));
    }
  }
}

bool has_blocker(const LockReport* report) {
  return report != nullptr && std::ranges::any_of(report->holders, &Party::blocks);
}

std::string names_of(const std::vector<const Party*>& parties) {
  std::vector<std::string> names;
  for (const Party* party : parties) add_once(names, to_string(*party));
  if (names.size() > named_holders_max) {
    const std::size_t more = names.size() - named_holders_max;
    names.resize(named_holders_max);
    names.push_back(absl::StrCat(more, " more"));
  }
  return absl::StrJoin(names, " and ");
}

}  // namespace

const LockReport* WaitChain::find(LockName name) const {
  const auto found = std::ranges::find(locks, name, &LockReport::name);
  return found == locks.end() ? nullptr : &*found;
}

std::vector<LeaseNumber> leases_among(const Parties& parties) {
  std::vector<LeaseNumber> leases;
  if (parties.delegate != LeaseNumber::none) leases.push_back(parties.delegate);
  for (const Parties::Owner& one : parties.file_holders) add_once(leases, one.lease);
  for (const Parties::Owner& one : parties.file_waiters) add_once(leases, one.lease);
  for (const Parties::Mount& one : parties.waiters) add_once(leases, one.lease);
  for (const Parties::Mount& one : parties.holders) add_once(leases, one.lease);
  return leases;
}

LockReport describe_lock(LockName name, std::string path, const Parties& parties,
                         const ClusterView& view) {
  LockReport report{name, std::move(path), {}, {}};
  for (const Parties::Mount& one : parties.holders) {
    report.holders.push_back(lock_holder(name, one, parties, Client(view, one.lease)));
  }
  if (parties.delegate != LeaseNumber::none) {
    add_delegate(report, parties, Client(view, parties.delegate));
  }
  for (const Parties::Owner& one : parties.file_holders) {
    report.holders.push_back(file_lock_holder(one, parties, Client(view, one.lease)));
  }
  for (const Parties::Mount& one : parties.waiters) {
    add_lock_waiters(report, one, Client(view, one.lease));
  }
  for (const Parties::Owner& one : parties.file_waiters) {
    report.waiters.push_back(file_lock_waiter(name, one, Client(view, one.lease)));
  }
  for (const ClientView& one : view.clients) {
    if (one.figures && one.state == "live") add_other_calls(report, Client(view, one.lease));
  }
  return report;
}

std::string path_of_lock(LockName name, const ClusterView& view) {
  for (const ClientView& client : view.clients) {
    if (!client.figures) continue;
    for (const WaitingCall& call : client.figures->waiting) {
      if (LockName{lock::LockClass::inode, call.inode} == name) return call.path;
    }
    for (const LockWait& wait : client.figures->lock_waits) {
      if (wait.lock == name) return wait.path;
    }
  }
  return {};
}

std::vector<const Party*> in_the_way(const WaitChain& chain) {
  std::vector<const Party*> ends;
  std::vector<const LockReport*> reached;
  if (!chain.locks.empty()) reached.push_back(&chain.locks.front());
  for (std::size_t i = 0; i < reached.size(); ++i) {
    for (const Party& holder : reached[i]->holders) {
      if (!holder.blocks) continue;
      bool goes_on = false;
      for (const LockName name : holder.waits_for) {
        if (!has_blocker(chain.find(name))) continue;
        goes_on = true;
        add_once(reached, chain.find(name));
      }
      if (!goes_on) ends.push_back(&holder);
    }
  }
  return ends;
}

std::string to_string(const Party& party, const std::string& user) {
  std::string mount = absl::StrCat(party.mount, " (lease ", raw(party.lease));
  const bool is_mount_itself =
      (party.kind == Party::Kind::lock || party.kind == Party::Kind::delegation) && !party.process;
  if (is_mount_itself && party.daemon != 0) absl::StrAppend(&mount, ", daemon ", party.daemon);
  absl::StrAppend(&mount, party.state == "live" ? "" : ", " + party.state, ")");
  if (!party.process) return mount;
  const Process& process = *party.process;
  std::string text = process.pid == 0 ? "a process" : absl::StrCat("process ", process.pid);
  if (!process.command.empty()) {
    absl::StrAppend(&text, " (", process.command.substr(0, command_shown_max), ")");
  }
  if (process.uid) {
    absl::StrAppend(&text, " of ", user.empty() ? absl::StrCat("user ", *process.uid) : user);
  }
  return absl::StrCat(text, " on ", mount);
}

std::string holders_text(const WaitChain& chain, bool wants_file_lock) {
  if (chain.locks.empty()) return "the lock service: " + chain.trouble;
  const LockReport& first = chain.locks.front();
  std::vector<const Party*> holders;
  for (const Party& holder : first.holders) {
    if (holder.blocks && holder.is_file_lock() == wants_file_lock) holders.push_back(&holder);
  }
  if (holders.empty() && chain.is_incomplete) {
    return "a lock server that has taken over, and has not heard from every mount yet";
  }
  const std::string what = wants_file_lock      ? "a file lock"
                           : first.path.empty() ? "the lock " + lock::to_string(first.name)
                                                : "the lock of " + first.path;
  if (holders.empty()) return what + ", which has just been released";
  std::string text = absl::StrCat(what, ", held by ", names_of(holders));
  const bool goes_on =
      std::ranges::any_of(holders, [](const Party* one) { return !one->waits_for.empty(); });
  if (!goes_on) return text;
  const std::vector<const Party*> ends = in_the_way(chain);
  return text + (ends.empty() ? "; this is a deadlock" : "; in the way is " + names_of(ends));
}

}  // namespace plumeria::stats
