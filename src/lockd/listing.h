// Who holds and who waits for the locks of programs, as one lock server tells it, page by page.
//
// Each page shows one moment, the pages together do not. A lock that does not change meanwhile is
// listed wholly and once.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "lock/lease.h"
#include "lock/program_name.h"
#include "lock/range.h"

namespace plumeria::lockd {

class Groups;

struct ProgramParty {
  lock::LeaseNumber lease{};
  lock::Mode mode = lock::Mode::none;
  bool is_asked = false;             // a holder that others wait for
  std::uint64_t fence = 0;           // of a holder; 0: granted by a server before this one
  Duration since{};                  // ago
  std::optional<lock::Range> range;  // none: the lock as a whole
};
struct ProgramLock {
  lock::ProgramName name;
  std::vector<ProgramParty> holders, waiters;  // who waits, in the order of arrival
  bool is_continued = false;                   // its first parties were on the page before
};

// Where a page begins: at the lock of this number or the next, after so many of its parties.
struct ListPlace {
  std::uint64_t number = 0, parties = 0;
};
struct ListQuestion {
  ListPlace from;
  // Only the lock of this number and those that somebody waits for: all that a chain can have.
  std::optional<std::uint64_t> chain_of;
  std::size_t size_max = 64u << 10;  // bytes of a page as text; it has one party at least
};
struct ListPage {
  std::vector<ProgramLock> locks;  // by number
  std::optional<ListPlace> next;
};

// Looks at a few thousand locks at most. A page may be empty and not last.
ListPage list_locks(const Groups& groups, TimePoint now, const ListQuestion& question);

}  // namespace plumeria::lockd
