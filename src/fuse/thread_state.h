// What /proc tells about threads: ours that may sleep in the kernel, and those of applications.
//
// Errors: a thread that cannot be seen has ended, or is taken to have.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace plumeria::fuse {

// A file of /proc/THREAD that is read again and again.
class ProcFile {
 public:
  ProcFile(std::uint32_t thread, const char* name);
  ~ProcFile();
  ProcFile(const ProcFile&) = delete;
  ProcFile& operator=(const ProcFile&) = delete;

  std::string_view read();  // Valid until the next read; empty if there is none.

 private:
  int fd_;
  std::array<char, 2048> buffer_;
};

// Of the text of /proc/THREAD/stat: 'R' running or ready to run, 'D' and 'S' asleep, …; 0: unknown.
char state_in(std::string_view stat);

// Errc::not_supported unless /proc numbers threads as this process does.
Status check_proc();
// Those that this process has not, and needs to look at callers and to open files by their numbers;
// empty if it has them.
std::string lacking_capabilities();

// The supplementary groups of a thread; none if it cannot be seen.
std::vector<std::uint32_t> groups_of(std::uint32_t thread);
// Whether it has CAP_CHOWN, or else CAP_FOWNER (for a group CAP_FSETID), in a user namespace that
// knows this id (user_namespaces(7)). Requires: thread is not 0.
bool overrides_owner(std::uint32_t thread, std::uint32_t uid);
bool overrides_group(std::uint32_t thread, std::uint32_t gid);

// Whether a thread that has sent a request is in chown(2) or one of its kind; no, if that cannot be
// seen. Nothing: it is not asleep yet.
std::optional<bool> is_in_chown(std::uint32_t thread);
// The same of a write with O_DIRECT, or an asynchronous one past the kernel's cache.
std::optional<bool> is_in_direct_write(std::uint32_t thread);
// The same: what its LOOKUP is for.
struct LookupPurpose {
  bool renames = false, makes_or_removes = false;  // that very name, not one below it
  bool checks = false;                             // whether a name that the kernel has still holds
};
std::optional<LookupPurpose> purpose_of_lookup(std::uint32_t thread);
// The same: whether its request is on the way along a path, where it has no directory locked.
enum class Walk { goes_on, over, unseen };
std::optional<Walk> walk_of(std::uint32_t thread);

// Whether a thread that has sent FUSE_SYNCFS is in sync(2) or a remount, which do not return its
// error; no, if that cannot be seen. Nothing: it is not asleep yet.
std::optional<bool> discards_sync_errors(std::uint32_t thread);

// Where a thread is that was sent a part of a directory's listing.
enum class Lister {
  inside,            // It may be putting it into the kernel's caches.
  waits_for_lookup,  // in the middle of that, for somebody else's LOOKUP of one of the names
  runs,              // Nothing is to be seen.
  left,
};
Lister look_at_lister(std::uint32_t thread);
// How long it has had a processor; zero if that cannot be seen.
Duration time_run(std::uint32_t thread);

// Whether a thread that has sent a request is in a call like write(2) that keeps everybody out
// who would change the file. Nothing: it cannot be seen, or is not asleep yet.
std::optional<bool> keeps_writers_out(std::uint32_t thread);

// Whether a thread that has sent a request has locked a directory in order to change its names; no,
// if that cannot be seen or it is not asleep yet.
bool changes_names(std::uint32_t thread);
// Whether a thread of ours waits for somebody else's LOOKUP.
bool waits_for_lookup(std::uint32_t thread);

// Whether a thread that was waiting for a reply has taken it, which it does as soon as it runs
// again and before it does anything else.
enum class Taken {
  no,    // it has not run since
  soon,  // it runs right now: in less than the time of two looks it has
  cuts,  // it has, and waits for pages that are to be cut off
  yes,
};
Taken has_taken_reply(std::uint32_t thread);
// Cheaper, for who can afford to be wrong: no, of any thread that does not sleep.
Taken has_taken_reply_and_sleeps(std::uint32_t thread);
// Of a LOOKUP that checks a name, whose time is set last: after pages were cut off.
Taken has_taken_name(std::uint32_t thread);
// The same, and never yes for one that sleeps anywhere in it.
Taken has_left_lookup(std::uint32_t thread);
// Of a listing, in the middle of which it may sleep.
Taken has_taken_listing(std::uint32_t thread);

// What the looks at one thread say together.
class ReplyLooks {
 public:
  bool is_taken(Taken look) {
    const bool ran = std::exchange(ran_, look == Taken::soon);
    return look == Taken::soon ? ran : look != Taken::no;
  }

 private:
  bool ran_ = false;  // at the last look
};

}  // namespace plumeria::fuse
