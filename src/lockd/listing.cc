#include "lockd/listing.h"

#include "lockd/groups.h"

namespace plumeria::lockd {
namespace {

constexpr std::size_t locks_a_page = 4000;
// As text, at most: a party; a byte of a name, which may have to be escaped.
constexpr std::size_t party_size = 200, name_byte_size = 6;

ProgramParty describe(const LockTable::Party& party, TimePoint now) {
  return {.lease = party.lease,
          .mode = party.mode,
          .is_asked = party.asked_to_keep < party.mode,
          .fence = party.fence,
          .since = party.since == TimePoint{} ? Duration{} : now - party.since,
          .range = party.range};
}

}  // namespace

ListPage list_locks(const Groups& groups, TimePoint now, const ListQuestion& question) {
  std::vector<LockTable::Parties> all =
      groups.locks().parties({lock::LockClass::program, question.from.number}, locks_a_page + 1);
  ListPage page;
  if (all.size() > locks_a_page) {
    page.next = {all.back().name.number, 0};
    all.pop_back();
  }
  std::size_t size = 0;
  for (const auto& [name, holders, waiters] : all) {
    if (question.chain_of && name.number != *question.chain_of && waiters.empty()) continue;
    const std::uint64_t first = name.number == question.from.number ? question.from.parties : 0;
    for (std::uint64_t i = first; i < holders.size() + waiters.size(); ++i) {
      if (size > question.size_max) {
        page.next = {name.number, i};
        return page;
      }
      if (i == first) {
        const lock::ProgramName called = groups.called(name);
        size += name_byte_size * (called.table.size() + called.name.size());
        page.locks.push_back({.name = called, .is_continued = first > 0});
      }
      size += party_size;
      if (i < holders.size()) {
        page.locks.back().holders.push_back(describe(holders[i], now));
      } else {
        page.locks.back().waiters.push_back(describe(waiters[i - holders.size()], now));
      }
    }
  }
  return page;
}

}  // namespace plumeria::lockd
