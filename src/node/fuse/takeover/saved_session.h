// The state that a daemon sends to its successor in a take-over: everything that the successor
// needs to go on serving the same FUSE connection (docs/design/take-over.md).
//
// These are plain values, which base/sections.h encodes. The successor may be of another version,
// so the fields of a record must never change. New state goes into a new section.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/saved_records.h"
#include "node/fuse/connection/spill_file.h"
#include "node/mount/inheritance.h"
#include "node/mount/losses/lock_holders.h"
#include "node/mount/risks.h"
#include "runtime/base/sections.h"
#include "schema/lock/file_locks.h"

namespace plumeria::fuse {

// An owner that has had fcntl locks on a file, and the handle through which it locked last.
struct SavedLockOwner {
  fs::InodeNumber inode{};
  std::uint64_t owner = 0, handle = 0;
  void fields(auto& wire) { wire(inode, owner, handle); }
};

// A file lock, the user who holds it, and for how long it has been held. It serves only reports.
struct SavedLockUser {
  lock::FileLock lock;
  std::uint32_t uid = 0;
  Duration age{};
  void fields(auto& wire) { wire(lock, uid, age); }
};

// A placeholder that the kernel still has (fuse/handlers/placeholders.h). `node` is its own node
// id, and `link` is the name and the real inode that it stands for.
struct SavedPlaceholder {
  fs::InodeNumber node{}, former_parent{};
  SavedLink link;
  std::uint64_t generation = 0;
  std::uint32_t mode = 0;
  void fields(auto& wire) { wire(node, former_parent, link, generation, mode); }
};

// A direct write that has failed. The kernel may yet try to undo it by a truncation from the same
// thread, which the daemon has to recognize.
struct SavedFailedWrite {
  std::uint32_t thread = 0;
  std::uint64_t handle = 0;
  std::uint64_t unused = 0;  // The layout of a section never changes.
  void fields(auto& wire) { wire(thread, handle, unused); }
};

// The process that has opened an O_RDWR handle. It may have mapped the file, so it is told if the
// changes of a mapping are lost (fuse/losses/loss_reporter.h).
struct SavedMapper {
  fs::InodeNumber inode{};
  fs::HandleId handle{};
  fs::Author author;
  void fields(auto& wire) { wire(inode, handle, author); }
};

// A process or group that release 1.3 had yet to tell of a loss. Later releases only read these.
struct SavedNotice {
  fs::Author author;  // For a group, `process` is its negated id, as for kill(2).
  bool unused = false;
  void fields(auto& wire) {
    bool also_unused = false;
    wire(author, unused, also_unused);
  }
};

struct SavedSession {
  mount::Inheritance mount;
  // The requests that the old daemon has read but not answered, byte for byte as the kernel sent
  // them. The oldest comes first.
  std::vector<Bytes> requests;
  // The WRITEs among them that lack their data, which are in the attached SpillFile.
  std::vector<SpilledWrite> spilled;

  fs::Attributes root;  // those of the mount's root as the kernel has them, without size and times
  std::string private_directory;  // the name of the directory that Reloader uses
  std::vector<SavedInode> inodes;
  std::vector<SavedPermissions> permissions;
  std::vector<SavedSize> sizes;
  std::vector<SavedAppend> appends;
  // The closed files of which the kernel may still have pages. Those of open files were dropped.
  std::vector<fs::InodeNumber> closed_with_pages;
  std::vector<SavedName> names;
  std::vector<SavedDentry> dentries;
  std::vector<SavedLink> old_names;  // the names that the kernel may have cached with long_timeout

  std::vector<SavedHandle> handles;
  std::uint64_t next_snapshot_handle = 0;
  std::vector<SavedLockOwner> lock_owners;
  std::vector<SavedLockUser> lock_users;
  std::vector<mount::LockHolder> lock_holders;

  std::vector<SavedPlaceholder> placeholders;
  std::uint64_t placeholders_given = 0;
  // The names whose creation was recently refused with ESTALE. The kernel will try each once more.
  std::vector<SavedLink> refused_creates;
  std::vector<SavedFailedWrite> failed_writes;
  // mount::UnacknowledgedLosses::save(). A watchdog leaves that to the journal.
  std::optional<Bytes> unacknowledged;
  // What release 1.3 has instead. It reports `sync_loss` to every user who is not in `users_told`.
  std::optional<Errc> sync_loss;
  std::vector<std::uint32_t> users_told;
  std::vector<SavedNotice> loss_notices;
  std::vector<SavedMapper> mappers;

  // Only a watchdog that stands in for a dead daemon sets these two (docs/design/survival.md).
  // `mount.predecessor` is then the lease from which the locks of `lock_holders` are reclaimed.
  // `missing_inodes` are those of `inodes` that the kernel did not have at the purge.
  std::optional<mount::Risks> lost;
  std::vector<fs::InodeNumber> missing_inodes;

  // With -o events: the store's time before which all events are raised, and the threads that may
  // still send the request of an echo. Only a dead daemon has such threads.
  std::optional<WallTime> events_complete_until;
  std::vector<std::uint32_t> echo_threads;

  // `mount`, with what only the kernel's flags say of its handles.
  mount::Inheritance inheritance() const {
    std::set<fs::HandleId> running;
    for (const SavedHandle& one : handles) {
      if ((one.flags & fs::open_for_execution) != 0) running.insert(one.handle);
    }
    mount::Inheritance whole = mount;
    for (fs::Handle& one : whole.handles) one.runs = running.contains(one.id);
    return whole;
  }

  void sections(auto&& section) {
    section(2, mount);
    section(4, requests);
    section(6, root.inode, root.mode, root.links, root.uid, root.gid, private_directory);
    section(8, inodes, sizes, closed_with_pages);
    section(10, names, dentries, old_names);
    section(12, handles, next_snapshot_handle, lock_owners);
    section(13, lock_users);
    section(14, placeholders, placeholders_given, refused_creates, failed_writes);
    section(16, sync_loss, users_told);
    section(17, permissions);
    section(51, loss_notices, mappers);
    if (lost || codec::is_decoding(section)) section(52, lost, missing_inodes);
    if (events_complete_until || codec::is_decoding(section)) section(55, events_complete_until);
    if (!echo_threads.empty() || codec::is_decoding(section)) section(56, echo_threads);
    if (!spilled.empty() || codec::is_decoding(section)) section(60, spilled);
    if (!appends.empty() || codec::is_decoding(section)) section(61, appends);
    if (unacknowledged || codec::is_decoding(section)) section(63, unacknowledged);
    // A daemon that does not know the holders must not take over locks that are lost or may be.
    const bool are_needed = lost || std::ranges::any_of(lock_holders, &mount::LockHolder::is_lost);
    if (codec::is_decoding(section)) section(57, lock_holders), section(58, lock_holders);
    if (!lock_holders.empty() && !codec::is_decoding(section)) {
      section(are_needed ? 58 : 57, lock_holders);
    }
  }
};

}  // namespace plumeria::fuse
