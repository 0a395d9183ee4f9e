// What sizes of regular files the kernel of one mount believes in, and how it is made to believe in
// others. docs/kernel.md, "Sizes", has the reasons.
//
// Threads     The executor's; what can block runs on threads of its own.
// Ownership   Borrows executor, device and pages, which outlive it.
// Errors      None: a kernel that cannot be told caches nothing any more.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "base/number_set.h"
#include "base/packed_map.h"
#include "base/task.h"
#include "fs/operations.h"
#include "fuse/notifier.h"
#include "fuse/size_belief.h"

namespace plumeria::fuse {

// What sizes need of the pages that they cut off.
class PagesOfSizes {
 public:
  // Handles every request that waits in the device.
  virtual void drain() = 0;
  // Whether a WRITE is under way that is not ordered yet.
  virtual bool writing(fs::InodeNumber inode) = 0;
  // Whether the lock goes, and whoever wants to write waits for the next one.
  virtual bool writers_are_out(fs::InodeNumber inode) = 0;
  // Pages may be cut off now: what is being written must invalidate its own.
  virtual void disturb(fs::InodeNumber inode) = 0;
  // While a lock goes: READs are answered that may have locked what is to be cut off.
  virtual void answer_blocked_reads(fs::InodeNumber inode) = 0;

 protected:
  ~PagesOfSizes() = default;
};

class KernelSizes {
 public:
  KernelSizes(os::RealExecutor& executor, const Device& device, PagesOfSizes& pages);

  // What the kernel is told by a reply it may ignore, but not if it is the first that names an
  // inode. `is_new`: there was none before.
  void inode_told(fs::InodeNumber inode, std::uint64_t size, bool is_new);
  void size_told(fs::InodeNumber inode, std::uint64_t size);
  // A reply after which `thread` sets the size, or makes it at least `end`.
  void size_set_by(fs::InodeNumber inode, std::uint32_t thread, std::uint64_t size);
  void written_by(fs::InodeNumber inode, std::uint32_t thread, std::uint64_t end);
  // A request of the thread for this inode: it has taken all replies of before. If it changes the
  // file, so have those who did that before: the kernel lets one at a time.
  void heard_from(fs::InodeNumber inode, std::uint32_t thread);
  // When the thread takes our reply the kernel drops pages, whatever its size: nobody else may have
  // brought newer ones by then, so the lock waits for it as for one that sets the size.
  void cuts_pages(fs::InodeNumber inode, std::uint32_t thread);
  void changes_file(fs::InodeNumber inode);
  // Before a reply from which somebody may learn the size: whether the kernel believes in another.
  bool may_believe_in_more(fs::InodeNumber inode, std::uint64_t size) const;
  bool may_believe_in_less(fs::InodeNumber inode, std::uint64_t size) const;
  bool is_sure_of_size(fs::InodeNumber inode, std::uint64_t size) const {
    return !may_believe_in_more(inode, size) && !may_believe_in_less(inode, size);
  }
  // Makes it believe in these attributes' size, if it can be made to at all; the lock must not go
  // meanwhile. Pages beyond it may still be cut off when this is done: whoever waits has them
  // locked. False: it could not be made sure, because somebody changes the file, and may wait for
  // this lock, or for pages that are locked by the request which this is for; or a thread of ours
  // has still to see that it is not wanted any more. `may_ask`: it is that request which keeps the
  // others out; nobody can be writing.
  Task<bool> make_sure_of_size(fs::Attributes attributes, bool may_ask);
  // To be made to believe in a size makes the kernel ignore the reply that this was for, and check
  // permissions by what it knew. So it is made to ask again, if that cuts nothing off.
  Task<void> refresh(fs::Attributes attributes);
  // Before a reply that fills pages up to `end`. It may already be more than the file has, if that
  // was cut meanwhile.
  Task<void> make_at_least(fs::InodeNumber inode, std::uint64_t end);
  // After that: until he is done, or it cannot be seen for a while.
  Task<void> wait_for_changer(fs::InodeNumber inode);
  // A size that gets smaller is set, or pages are cut off, or some thread waits for these.
  bool setting(fs::InodeNumber inode) const { return settings_.contains(inode); }
  // The same by a GETATTR, for which the kernel keeps nobody out.
  bool cutting(fs::InodeNumber inode) const;
  // Until the size is set; until the pages are cut off as well, for which READs must be answered.
  Task<void> wait_while_setting(fs::InodeNumber inode);
  Task<void> wait_while_cutting(fs::InodeNumber inode);
  // Some thread of ours sets the size, or is still to see that it need not; and that sleeps,
  // because somebody changes the file. To be asked again and again.
  bool is_in_the_way(fs::InodeNumber inode) const { return setting(inode) || given_up(inode); }
  bool is_held_up(fs::InodeNumber inode) const;
  // Whether a request comes from a thread of ours that sets a size, and whether that is still
  // wanted. Then it is answered with the size that the file has at that moment: answering().
  bool is_ours(std::uint32_t thread) const;
  bool is_wanted(fs::InodeNumber inode, std::uint32_t thread) const {
    return setting_of(inode, thread) != nullptr;
  }
  void answering(fs::InodeNumber inode, std::uint32_t thread, std::uint64_t size);

  // The lock is gone, and the kernel may know too little of the file until it has caught up.
  void may_change_elsewhere(fs::InodeNumber inode);
  bool may_be_behind(fs::InodeNumber inode) const { return changed_elsewhere_.contains(inode); }
  Task<void> catch_up(fs::InodeNumber inode, std::uint64_t size);

  // While a lock goes: nobody is about to set the size, or to cut pages off, on account of our
  // replies.
  Task<void> wait_until_set(fs::InodeNumber inode);
  Task<void> wait_until_cut(fs::InodeNumber inode);

  void forgotten(fs::InodeNumber inode);
  // Now and then, between requests: what is known of many inodes takes less room.
  void pack() { sizes_.pack(); }
  // The connection is gone: whatever waits goes on.
  void stop() { stopped_ = true; }

 private:
  struct Setting {
    fs::InodeNumber inode{};
    Notifier::JobPointer job;
    std::optional<std::uint64_t> believed;  // the job's until it is done
    std::atomic<bool> asks = false;         // by make_ask(), else by make_take()
    std::optional<std::uint64_t> answered;  // with this size
  };

  // Of a size that is known exactly.
  struct PackedSize {
    fs::InodeNumber inode{};
    std::uint64_t size = 0;

    static std::optional<PackedSize> of(fs::InodeNumber inode, const SizeBelief& belief) {
      const std::optional<std::uint64_t> size = belief.settled();
      return size ? std::optional(PackedSize{inode, *size}) : std::nullopt;
    }
    fs::InodeNumber key() const { return inode; }
    SizeBelief value() const { return SizeBelief(size); }
  };

  // The thread that is about to set the size has, unless it does not run for long.
  Task<void> wait_for_setter(fs::InodeNumber inode);
  // What both of these do; `lock_goes`: then what blocks it is answered, and it is done when late.
  Task<void> wait_until_taken(fs::InodeNumber inode, Duration longest, bool lock_goes);
  Task<void> make_longer(fs::InodeNumber inode, std::uint64_t size);
  Task<bool> set_size(fs::Attributes attributes, bool may_ask);
  bool given_up(fs::InodeNumber inode) const;
  std::shared_ptr<Setting> setting_of(fs::InodeNumber inode, std::uint32_t thread) const;

  os::RealExecutor& executor_;
  const Device& device_;
  PagesOfSizes& pages_;
  bool stopped_ = false;
  PackedMap<fs::InodeNumber, SizeBelief, PackedSize> sizes_;
  NumberSet<fs::InodeNumber> changed_elsewhere_;
  std::uint64_t locks_gone_ = 0;
  std::map<fs::InodeNumber, std::shared_ptr<Setting>> settings_;
  std::set<std::shared_ptr<Setting>> given_up_;  // their threads do not get what they ask for
  // Last, so that their threads end first. Those that are given up must not be in the way of those
  // that others wait for.
  Notifier size_notifier_;
  Notifier ask_notifier_;
};

}  // namespace plumeria::fuse
