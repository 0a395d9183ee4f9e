#include "lock_service/lockd/table/listing.h"

#include <algorithm>

#include "lock_service/lockd/members/groups.h"

namespace plumeria::lockd {
namespace {

constexpr std::size_t looks_max = 4000;  // locks examined for one page
// Upper bounds on the size as text of an empty page, an empty lock, a party and an escaped byte.
constexpr std::size_t page_size = 100, lock_size = 70, party_size = 200, escaped_size = 9;

std::size_t size_of(const std::string& text) {
  std::size_t size = 0;
  for (const char c : text)
    size += c >= ' ' && c <= '~' && c != '"' && c != '\\' ? 1 : escaped_size;
  return size;
}

ProgramParty describe(const LockTable::Party& party, TimePoint now) {
  return {.lease = party.lease,
          .mode = party.mode,
          .is_asked = party.asked_to_keep < party.mode,
          .fence = party.fence,
          .since = party.since == TimePoint{} ? Duration{} : now - party.since,
          .range = party.range};
}

std::vector<lock::Parties::Mount> mounts_among(std::vector<LockTable::Party> parties,
                                               TimePoint now) {
  // If the list is cut off, the holders that others wait for must stay in it.
  std::ranges::stable_partition(
      parties, [](const LockTable::Party& party) { return party.asked_to_keep < party.mode; });
  parties.resize(std::min(parties.size(), lock::Parties::listed_max));
  std::vector<lock::Parties::Mount> mounts;
  for (const LockTable::Party& party : parties) {
    mounts.push_back({party.lease, party.mode, std::nullopt});
    if (party.since != TimePoint{}) mounts.back().since = now - party.since;
  }
  return mounts;
}

}  // namespace

ListPage list_locks(const Groups& groups, TimePoint now, const ListQuestion& question) {
  const LockTable& table = groups.locks();
  const auto& numbers = table.of_programs();
  ListPage page;
  std::size_t size = page_size, looks = 0;
  for (auto at = numbers.lower_bound(question.from.number); at != numbers.end(); ++at) {
    const LockName name{lock::LockClass::program, *at};
    if (++looks > looks_max) {
      page.next = {name.number, 0};
      return page;
    }
    if (question.chain_of && name.number != *question.chain_of && !table.is_waited_for(name)) {
      continue;
    }
    const auto [holders, waiters] = table.parties(name);
    const lock::ProgramName called = groups.called(name);
    size += lock_size + size_of(called.table) + size_of(called.name);
    const std::uint64_t first = name.number == question.from.number ? question.from.parties : 0;
    // Parties may move between two pages, so only a lock that no page can hold is split.
    if (!page.locks.empty() &&
        size + (holders.size() + waiters.size()) * party_size > question.size_max) {
      page.next = {name.number, 0};
      return page;
    }
    for (std::uint64_t i = first; i < holders.size() + waiters.size(); ++i) {
      size += party_size;
      if (size > question.size_max && !page.locks.empty()) {
        page.next = {name.number, i};
        return page;
      }
      if (i == first) page.locks.push_back({.name = called, .is_continued = first > 0});
      if (i < holders.size()) {
        page.locks.back().holders.push_back(describe(holders[i], now));
      } else {
        page.locks.back().waiters.push_back(describe(waiters[i - holders.size()], now));
      }
    }
  }
  return page;
}

lock::Parties list_parties(const Groups& groups, TimePoint now, LockName name) {
  lock::Parties parties;
  parties.is_rebuilding = !groups.granting();
  parties.server = groups.layout().servers[groups.layout().of(name).server].address;
  if (groups.locks().has(name)) {
    const LockTable::Parties found = groups.locks().parties(name);
    parties.holders = mounts_among(found.holders, now);
    parties.waiters = mounts_among(found.waiters, now);
  }
  if (name.lock_class == lock::LockClass::inode) {
    parties.delegate = groups.file_locks().delegate(name.number);
    parties.file_holders = groups.file_locks().holders(name.number, lock::Parties::listed_max);
    parties.file_waiters = groups.file_locks().waiters(name.number, lock::Parties::listed_max);
  }
  return parties;
}

}  // namespace plumeria::lockd
