// Lists the holders and waiters on one lock server: those of the programs' locks page by page, and
// those of one lock of the file system.
//
// Invariant   Each page shows one moment, but the pages together do not. A lock that does not
//             change during the listing appears completely and exactly once.
// Threads     Every call comes from the executor.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/parties.h"
#include "schema/lock/program_name.h"
#include "schema/lock/range.h"

namespace plumeria::lockd {

class Groups;

struct ProgramParty {
  lock::LeaseNumber lease{};
  lock::Mode mode = lock::Mode::none;
  bool is_asked = false;             // a holder that others wait for
  std::uint64_t fence = 0;           // of a holder; 0 if an earlier server granted it
  Duration since{};                  // how long it has held or waited
  std::optional<lock::Range> range;  // none: the lock as a whole
};
struct ProgramLock {
  lock::ProgramName name;
  std::vector<ProgramParty> holders, waiters;  // waiters in order of arrival
  bool is_continued = false;                   // its first parties were on the page before
};

// Where a page begins: at the lock with this lock::LockName::number, or the next one, after
// skipping its first `parties` holders and waiters.
struct ListPlace {
  std::uint64_t number = 0, parties = 0;
};
struct ListQuestion {
  ListPlace from;
  // If set, lists only the lock with this number and the locks that have waiters. A chain of waits
  // can contain no others.
  std::optional<std::uint64_t> chain_of;
  std::size_t size_max = 64u << 10;  // bytes of a page as text; a page has at least one party
};
struct ListPage {
  std::vector<ProgramLock> locks;  // by number
  std::optional<ListPlace> next;   // none: this is the last page
};

// Examines at most a few thousand locks, so a page may be empty without being the last.
ListPage list_locks(const Groups& groups, TimePoint now, const ListQuestion& question);

// For the lock of an inode, the coordinator also lists the file locks.
lock::Parties list_parties(const Groups& groups, TimePoint now, lock::LockName name);

}  // namespace plumeria::lockd
