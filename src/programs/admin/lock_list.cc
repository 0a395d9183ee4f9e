#include "programs/admin/lock_list.h"

#include "programs/admin/stats_json.h"

namespace plumeria::admin {
namespace {

ListedParty listed(const lockd::ProgramParty& party, bool holds) {
  ListedParty one{party.lease, party.mode, party.range ? lock::to_string(*party.range) : ""};
  if (holds) {
    one.is_asked = party.is_asked;
    one.fence = party.fence;
    if (party.fence != 0) one.held_ms = whole_milliseconds(party.since);
  } else {
    one.waits_ms = whole_milliseconds(party.since);
  }
  return one;
}

}  // namespace

void ListedParty::json_fields(json::Coder coder) {
  coder.field("lease", lease);
  coder.field("mode", mode);
  coder.sparse("range", range);
  coder.sparse("label", label);
  coder.sparse("asked", is_asked);
  coder.sparse("fence", fence);
  coder.sparse("held_ms", held_ms);
  coder.sparse("waits_ms", waits_ms);
}

void ListedLock::json_fields(json::Coder coder) {
  coder.field("table", table);
  coder.field("name", name);
  coder.field("holders", holders);
  coder.field("waiters", waiters);
  coder.sparse("continued", is_continued);
}

void LockList::Place::json_fields(json::Coder coder) {
  coder.field("number", number);
  coder.field("parties", parties);
}

void LockList::json_fields(json::Coder coder) {
  coder.field("locks", locks);
  coder.sparse("next", next);
  coder.sparse("incomplete", is_incomplete);
}

LockList list_of(const lockd::ListPage& page) {
  LockList list;
  for (const lockd::ProgramLock& lock : page.locks) {
    ListedLock one{
        .table = lock.name.table, .name = lock.name.name, .is_continued = lock.is_continued};
    for (const auto& party : lock.holders) one.holders.push_back(listed(party, /*holds=*/true));
    for (const auto& party : lock.waiters) one.waiters.push_back(listed(party, /*holds=*/false));
    list.locks.push_back(std::move(one));
  }
  if (page.next) list.next = LockList::Place{*page.next};
  return list;
}

}  // namespace plumeria::admin
