#include "programs/observe/lock_listing.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <map>

#include "lock_service/lockd/server.h"
#include "programs/admin/questions.h"

namespace plumeria::observe {
namespace {

constexpr Duration list_timeout = 5s;
// How long to wait for a change of lock servers to finish. A dead one is detected within 3 s.
constexpr Duration change_timeout = 4s, change_look_again = 100ms;

// One attempt to list the locks.
class Listing {
 public:
  Listing(admin::Inquiry& inquiry, const LockChoice& choice) : inquiry_(inquiry), choice_(choice) {}

  Result<admin::LockList> run() {
    TRY(const admin::Whereabouts found, inquiry_.find_coordinator());
    if (!found.coordinator.empty()) return ask_servers(found.coordinator);
    error_may_pass_ = true;
    if (found.outage) return fail(Errc::unavailable, inquiry_.store() + ": " + found.outage->text);
    // Clerks that are alive are about to report their locks to a new coordinator.
    const auto is_live_clerk = [](const lock::LeaseRecord& lease) {
      return !lease.is_server && lease.state == lock::LeaseState::live;
    };
    return admin::LockList{.is_incomplete = std::ranges::any_of(found.view.leases, is_live_clerk)};
  }
  // Whether the error of run() may come from a change of lock servers.
  bool error_may_pass() const { return error_may_pass_; }

 private:
  Result<admin::LockList> ask_servers(const std::string& coordinator) {
    TRY(const lockd::LockServerStatus before, status_of_coordinator(coordinator));
    TRY_STATUS(gather_pages(coordinator));
    admin::LockList list{.is_incomplete = before.rebuilding};
    for (const lockd::ServerStatus& server : before.servers) {
      if (server.address.empty() || server.groups == 0) continue;
      error_may_pass_ = true;
      const auto status = inquiry_.ask(server.address, admin::AskStatus(), list_timeout);
      if (!status) return fail(status.error().code, "the lock server at " + server.address);
      TRY_STATUS(gather_pages(server.address));
      list.is_incomplete |= status->member && status->member->rebuilding;
    }
    // Leases have come and gone meanwhile.
    TRY(const lockd::LockServerStatus after, status_of_coordinator(coordinator));
    list.is_incomplete |= before.epoch != after.epoch;
    for (auto& [name, lock] : locks_) {
      for (admin::ListedParty& party : lock.holders) party.label = labels_[party.lease];
      for (admin::ListedParty& party : lock.waiters) party.label = labels_[party.lease];
      list.locks.push_back(std::move(lock));
    }
    return list;
  }

  // The coordinator knows the other lock servers, and the labels of all leases.
  Result<lockd::LockServerStatus> status_of_coordinator(const std::string& address) {
    TRY(const admin::StatusReport status, inquiry_.ask(address, admin::AskStatus(), list_timeout));
    if (status.member) {
      return fail(Errc::invalid, absl::StrCat("this is the ", status.what,
                                              "; ask the latter, which is `plumeria serve`"));
    }
    if (!status.server) return {};
    for (const auto& lease : status.server->locks.leases) labels_[lease.lease] = lease.label;
    return status.server->locks;
  }

  Status gather_pages(const std::string& address) {
    for (admin::LockList::Place place;;) {
      TRY(const admin::LockList page,
          inquiry_.ask(address, admin::AskLocks{place, choice_.chain_of}, list_timeout));
      for (const admin::ListedLock& lock : page.locks) {
        if (choice_.table.empty() || lock.table == choice_.table) add(lock);
      }
      if (!page.next) return {};
      if (std::pair(page.next->number, page.next->parties) <=
          std::pair(place.number, place.parties)) {
        return fail(Errc::corrupt, "the list of locks does not go on");
      }
      place = *page.next;
    }
  }

  void add(const admin::ListedLock& part) {
    const std::pair key(part.table, part.name);
    if (!part.is_continued || !locks_.contains(key)) {
      locks_.emplace(key, admin::ListedLock{part.table, part.name});
    }
    admin::ListedLock& whole = std::prev(locks_.upper_bound(key))->second;
    whole.holders.insert(whole.holders.end(), part.holders.begin(), part.holders.end());
    whole.waiters.insert(whole.waiters.end(), part.waiters.begin(), part.waiters.end());
  }

  admin::Inquiry& inquiry_;
  const LockChoice& choice_;
  // By table and name. It is a multimap because names that are not UTF-8 may look the same.
  std::multimap<std::pair<std::string, std::string>, admin::ListedLock> locks_;
  std::map<lock::LeaseNumber, std::string> labels_;
  bool error_may_pass_ = false;
};

}  // namespace

Result<admin::LockList> gather_locks(admin::Inquiry& inquiry, const LockChoice& choice) {
  for (const TimePoint last = inquiry.now() + change_timeout;; inquiry.pause(change_look_again)) {
    Listing listing(inquiry, choice);
    Result<admin::LockList> list = listing.run();
    const bool may_get_better = list ? list->is_incomplete : listing.error_may_pass();
    if (!may_get_better || inquiry.now() >= last) return list;
  }
}

}  // namespace plumeria::observe
