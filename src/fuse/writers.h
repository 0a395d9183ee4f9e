// Who may write into the kernel's pages of a file, and how they are shut out before its lock goes
// (docs/kernel.md, "Writers").
//
// A write(2) changes pages before we hear of it, by the size that the kernel knows. But after the
// kernel has taken attributes, the next one first asks us for security.capability. So a thread of
// ours queues behind all who are writing and makes the kernel take attributes: the *barrier*.
//
// States      out ── let_in() ──► in ── shut_out() ──► barrier set ── passed() ──► out
// Threads     The executor's; barriers sleep in the kernel on threads of their own.
// Ownership   Borrows executor and device, which outlive it.
// Errors      None: where no barrier can be set, writers stay let in.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <memory>
#include <set>

#include "base/task.h"
#include "fs/operations.h"
#include "fuse/notifier.h"
#include "fuse/page_gate.h"

namespace plumeria::fuse {

class Writers {
 public:
  Writers(os::RealExecutor& executor, const Device& device);

  // Handles, by the flags of open(2).
  void opened(fs::InodeNumber inode, std::uint32_t flags);
  void closed(fs::InodeNumber inode, std::uint32_t flags);
  // Whether a handle is open that may write to the file; that may be mapped for writing.
  bool any(fs::InodeNumber inode) const { return files_.contains(inode); }
  bool may_map(fs::InodeNumber inode) const;
  // The same of one that goes past the kernel's cache: each mmap(2) of it drops all pages, without
  // a word to us. Stays so until the last handle is closed.
  bool may_map_directly(fs::InodeNumber inode) const;

  // From now on a write(2) may begin unannounced. Requires: the lock is held exclusively.
  void let_in(fs::InodeNumber inode);
  bool are_let_in(fs::InodeNumber inode) const;
  // Around the wait of a writer who has had the lock, and is not let in before pages are cut off.
  // The lock waits for him, too: else he could lose it each time, to find another size in the next.
  void is_due(fs::InodeNumber inode) { due_.insert(inode); }
  void is_due_no_longer(fs::InodeNumber inode) { due_.erase(due_.find(inode)); }
  bool any_due(fs::InodeNumber inode) const { return due_.contains(inode); }
  // Sets the barrier, and waits until it is passed, as long as `gate` lets all requests
  // pass. It is left to be passed later if it stands behind a request that is parked, or
  // behind somebody who takes long: he may wait for whoever wants this lock.
  Task<void> shut_out(fs::InodeNumber inode, std::uint64_t generation, const PageGate& gate);
  bool has_barrier(fs::InodeNumber inode) const { return barriers_.contains(inode); }
  bool is_barrier(std::uint32_t thread) const;
  // The barrier's SETATTR is answered.
  void passed(fs::InodeNumber inode);

  // A request was taken back. If it was a WRITE, of a file that is mapped for writing, its bytes
  // are still in the kernel's pages; and its caller is about to close that file.
  void suspect_all();
  // Whether that may have happened to this file since this was asked last.
  bool take_suspicion(fs::InodeNumber inode);

  // Around a request for which the kernel keeps writers out, and which cannot be answered under a
  // lock that goes: it may be parked until the next one.
  void may_park(fs::InodeNumber inode) { parked_.insert(inode); }
  void unparked(fs::InodeNumber inode) { parked_.erase(parked_.find(inode)); }

 private:
  struct File {
    std::uint32_t handles = 0, mappable = 0;
    bool let_in = false, is_suspect = false, may_map_directly = false;
  };
  struct Barrier {
    Notifier::JobPointer job;
    bool overdue = false;  // It was waited for in vain, which is not done twice.
  };

  void set_barrier(fs::InodeNumber inode, std::uint64_t generation);

  os::RealExecutor& executor_;
  const Device& device_;
  absl::flat_hash_map<fs::InodeNumber, File> files_;
  std::map<fs::InodeNumber, std::shared_ptr<Barrier>> barriers_;
  std::multiset<fs::InodeNumber> parked_, due_;
  Event changed_;
  Notifier notifier_;  // Last, so that its threads end first.
};

}  // namespace plumeria::fuse
