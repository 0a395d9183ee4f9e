// What the kernel of one mount has cached, and how it is made to forget: mount::KernelCache over a
// FUSE connection. docs/kernel.md explains the protocol; PageGate decides, this part does.
//
// Threads     The executor's; notifications that can block run on the Notifier's threads.
// Ownership   Borrows executor and device, which outlive it.
// Errors      None reach the callers: a kernel that cannot be told (the connection was aborted or
//             unmounted) caches nothing any more.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/async.h"
#include "base/number_set.h"
#include "base/packed_map.h"
#include "fuse/kernel_names.h"
#include "fuse/kernel_sizes.h"
#include "fuse/lookups.h"
#include "fuse/moved_directories.h"
#include "fuse/new_files.h"
#include "fuse/notifier.h"
#include "fuse/page_gate.h"
#include "fuse/second_lookup.h"
#include "fuse/untaken_names.h"
#include "fuse/untaken_reads.h"
#include "fuse/untaken_replies.h"
#include "fuse/watch.h"
#include "fuse/writers.h"
#include "mount/kernel_cache.h"

namespace plumeria::fuse {

struct CacheStatistics {
  std::uint64_t drops = 0;            // of pages
  std::uint64_t rounds = 0;           // invalidations that these took
  std::uint64_t blocked = 0;          // times that one waited for a request
  std::uint64_t answered = 0;         // requests answered under a lock that was being given up
  std::uint64_t own_ranges = 0;       // WRITEs that had to invalidate their own pages
  std::uint64_t epochs = 0;           // times that all names were made to be looked up again
  std::uint64_t unknown_retries = 0;  // invalidations repeated because a reply was on its way
  std::uint64_t unsure_reads = 0;     // answered although the kernel may believe in a larger size
  Duration longest_drop{};
};

class KernelCache final : public mount::KernelCache, private PagesOfSizes {
 public:
  // `drain` handles every request that waits in the device; it is called before a look at a thread.
  KernelCache(os::RealExecutor& executor, const Device& device, std::size_t threads_kept,
              NameCache name_cache, absl::AnyInvocable<void()> drain);

  void hold(fs::InodeNumber inode) override;
  Task<void> drop(fs::InodeNumber inode, mount::Invalidation what) override;
  void release(fs::InodeNumber inode) override;
  bool keeps_write(fs::InodeNumber inode) const override;
  Task<bool> invalidate_all(TimePoint deadline) override;
  void on_held_up(HeldUp handler) override { held_up_ = std::move(handler); }
  void lost_data(fs::InodeNumber inode) override;
  void attributes_changed(fs::InodeNumber inode) override;
  void renamed(fs::InodeNumber inode, fs::Dentry from, fs::Dentry to) override;
  void lost_link(fs::InodeNumber inode) override { lost_links_.push_back(inode); }
  bool acts_as_owner(const fs::Caller& caller, std::uint32_t uid) const override;
  bool acts_in_group(const fs::Caller& caller, std::uint32_t gid) const override;
  bool is_rename_source(const fs::Caller& caller, bool changes_parent, const fs::Attributes& file,
                        fs::Dentry dentry) const override;
  // `check` answers is_rename_source() where a check is needed and possible.
  using RenameCheck = std::function<bool(std::uint32_t thread, bool changes_parent,
                                         const fs::Attributes& file, fs::Dentry dentry)>;
  void check_renames_with(RenameCheck check) { rename_check_ = std::move(check); }
  // Its attributes, by a request that is about to be answered, and for which the kernel holds it.
  void changed(fs::InodeNumber inode);
  // Whether another mount has probably given this name to a file that the kernel has under another.
  bool was_renamed_elsewhere(const fs::Attributes& attributes, fs::Dentry dentry) const;
  // And that one may not have expired: a rename(2) that is under way could find the file by both.
  bool may_have_old_name(const fs::Attributes& attributes, fs::Dentry dentry) const {
    return names_.are_any_expiring() && was_renamed_elsewhere(attributes, dentry);
  }
  // Before a reply that names it, which counts as a lookup. Whether the kernel did not know it.
  bool named(const fs::Attributes& attributes, fs::Dentry dentry);
  // Before the connection is aborted: the kernel sends what mappings have changed.
  Task<void> flush_mappings();

  // Nobody else changes the files: names stay right when a lock goes, unless the lease does.
  void set_alone(bool is_alone) { is_alone_ = is_alone; }
  bool is_alone() const { return is_alone_; }
  // The kernel drops the pages of every direct write before it sends the WRITE.
  void set_drops_before_direct_write(bool drops) { drops_before_direct_write_ = drops; }
  KernelNames& names() { return names_; }
  // Whether the kernel may keep these attributes, as far as paths are concerned: to ask for those
  // of a directory is all that it does before it uses the names in it, and its "..".
  bool lets_paths_pass(const fs::Attributes& attributes) const;

  // A data request has arrived (or comes back, because the lock went before it could be used). If
  // it is not to run at once, wait for its turn: `co_await turn(inode, request)`.
  PageGate::Verdict arrives(fs::InodeNumber inode, const DataRequest& request);
  Task<fs::Access> turn(std::uint64_t unique);
  // It ran, but found the lock being given up and did nothing; it arrives again.
  void withdraw(fs::InodeNumber inode, const DataRequest& request, fs::Access access);
  bool keeps_back(fs::InodeNumber inode) { return !stopped_ && gates_[inode].keeps_back(); }
  // What a WRITE needs before its reply. Fast when nothing disturbed it.
  bool must_invalidate(fs::InodeNumber inode, const DataRequest& request, Range where_it_went);
  Task<void> invalidate_own(fs::InodeNumber inode, DataRequest request, Range where_it_went);
  Task<void> invalidate_failed(fs::InodeNumber inode, DataRequest request);
  // From a WRITE's end until its pages are invalidated, nobody may be told the size that it made:
  // he would look for its bytes in pages that do not have them yet.
  bool settling(fs::InodeNumber inode) const { return settling_.contains(inode); }
  Task<void> settled(fs::InodeNumber inode);
  // The file system has done it, with this access. (Its reply may still wait for an invalidation,
  // and that for other requests.)
  void executed(fs::InodeNumber inode, fs::Access access);
  void executing(fs::InodeNumber inode, fs::Access access);  // takes that back
  // A WRITE is done, with or without success; what reads its pages may go on.
  void written(fs::InodeNumber inode, const DataRequest& request);
  // What the kernel has of the range, if it may have any, is written and forgotten.
  Task<void> flush_pages(fs::InodeNumber inode, Range range);
  // All pages of a file, in the background and while others may be writing to it: they have bytes
  // that the file has not.
  void forget_pages(fs::InodeNumber inode);
  // Before the reply to a hole in a part of a page, which its thread clears in the kernel's copy:
  // if a mapping's page is written back before that, the pages are forgotten afterwards.
  void hole_sent(fs::InodeNumber inode);
  void page_written_back(fs::InodeNumber inode);
  // For FLUSH and RELEASE: begins that if a killed writer may have left any. Whether it is under
  // way.
  bool forgets_pages_at_close(fs::InodeNumber inode);
  Task<void> wait_until_pages_are_forgotten(fs::InodeNumber inode);
  // Whether there may be pages that a mapping of this mount has made dirty.
  bool may_have_dirty_pages(fs::InodeNumber inode) const;
  // Its reply goes out now.
  void replying(fs::InodeNumber inode, const DataRequest& request, fs::Access access);

  KernelSizes& sizes() { return sizes_; }
  void count_unsure_read() { ++statistics_.unsure_reads; }
  Writers& writers() { return writers_; }
  NewFiles& new_files() { return new_files_; }
  // Around the life of a handle, from when it is asked for.
  void handle_begins(fs::InodeNumber inode) { ++handles_[inode]; }
  void handle_ends(fs::InodeNumber inode);
  // Whether invalidate_all() has left pages of the file, which had no handle. No new one must find
  // them. To drop them requires: a handle has begun, and nothing is pinned.
  bool has_old_pages(fs::InodeNumber inode) const { return with_old_pages_.contains(inode); }
  Task<void> drop_old_pages(fs::InodeNumber inode);
  // OPEN and RELEASE, before their replies; `flags` are those of open(2).
  void opened(fs::InodeNumber inode, std::uint32_t flags);
  void closed(fs::InodeNumber inode, std::uint32_t flags);
  void let_writers_in(fs::InodeNumber inode);
  // The barrier of writers has its reply: whoever comes after it waits for the next lock.
  void barrier_passed(fs::InodeNumber inode);
  // Whether a request comes from a thread of ours, which must not wait for locks on its way.
  bool is_ours(std::uint32_t thread) const {
    return sizes_.is_ours(thread) || writers_.is_barrier(thread);
  }
  // Before a reply to GETATTR or LOOKUP: a kernel that has the inode passes it on, and keeps its
  // own attributes.
  void make_ignored(fs::InodeNumber inode);
  // That, if somebody may be writing: to take another size than it knows, the kernel clears pages
  // behind it, and keeps nobody out meanwhile. And if links_come_early().
  void make_ignored_if_harmful(const fs::Attributes& attributes);
  // Whether the kernel could take a removal off a number of links that is told now, which has it
  // off already (docs/kernel.md, "Attributes").
  bool links_come_early(fs::InodeNumber inode);
  // Before the reply to an UNLINK or RENAME.
  void removal_sent(std::uint32_t thread, fs::InodeNumber parent, std::string_view name);
  // To make the kernel believe in a smaller size cuts pages off, and for that READs of them must be
  // answered: with a writer here under an exclusive lock only. Whether the lock that is given up
  // allows it; without a revoke, whether any lock does.
  bool may_cut_pages(fs::InodeNumber inode);

  // Which inodes the kernel knows. What it forgets is taken away by forgotten() alone, because more
  // is known of that here.
  Lookups& lookups() { return lookups_; }
  std::uint64_t cached_generation(fs::InodeNumber inode) const override {
    return lookups_.generation(inode);
  }
  // FORGET. Whether these lookups were the last.
  bool forgotten(fs::InodeNumber inode, std::uint64_t count);
  // A request whose reply has no attributes has cleared set-id bits. Unless it is told before that
  // reply, the kernel goes on showing them. Never waits, as the file is open.
  void mode_changed(fs::InodeNumber inode) { make_ignored(inode); }

  // The kernel was told attributes that it may believe until they are invalidated.
  void attributes_told(fs::InodeNumber inode) { told_.insert(inode); }
  // And by a reply that a thread may take after the next change.
  void attributes_sent(fs::InodeNumber inode, std::uint32_t thread);
  void entry_sent(fs::InodeNumber inode, std::uint32_t thread);  // The same, in a listing.

  // A READ was answered: its thread may not have unlocked the page yet.
  void read_sent(fs::InodeNumber inode, Range range, std::uint32_t thread) {
    untaken_reads_.sent(thread, inode, range);
  }
  SecondLookup& second_lookup() { return second_lookup_; }
  MovedDirectories& moved_directories() { return moved_directories_; }
  // The kernel takes the attributes of a new inode without asking whether they were invalidated
  // since our reply. They may be told for ever to a thread that can be watched until it has.
  bool may_cache_creation(std::uint32_t thread) { return untaken_creations_.may_send(thread); }
  void creation_sent(fs::InodeNumber inode, std::uint32_t thread) {
    untaken_creations_.sent(thread, inode);
  }
  // From now on the kernel may have its listing, for as long as it knows it.
  void begins_listing(fs::InodeNumber directory) { listed_.insert(directory); }
  // Before the replies to the first READDIR and to one without entries. Between them the kernel has
  // a part of the listing, and does not notice that it gets old (docs/kernel.md, "Names").
  void first_part_listed(fs::InodeNumber directory, std::uint32_t thread) {
    listed_in_part_[directory].thread = thread;
  }
  Task<void> listing_ends(fs::InodeNumber directory, std::uint32_t thread);
  Task<void> forget_listing(fs::InodeNumber directory);
  UntakenListings& listings() { return untaken_listings_; }
  // Now and then, between requests: what is known of many inodes takes less room.
  void pack();
  // A request shows that its thread has taken the replies of before.
  void thread_seen(std::uint32_t thread, std::uint32_t opcode);

  // The connection is gone: whatever waits goes on.
  void stop();

  CacheStatistics statistics() const;

 private:
  // The kernel's own permission checks are trusted for root, for a thread that cannot be seen, and
  // when no other mount can change a file.
  bool trusts_kernel_about(const fs::Caller& caller) const {
    return is_alone_ || caller.uid == 0 || caller.thread == 0;
  }

  // PagesOfSizes
  void drain() override { drain_(); }
  bool writing(fs::InodeNumber inode) override { return gates_[inode].writing(); }
  bool writers_are_out(fs::InodeNumber inode) override;
  void disturb(fs::InodeNumber inode) override;
  void answer_blocked_reads(fs::InodeNumber inode) override;

  static Bytes forget_range(fs::InodeNumber inode, Range range);
  PageGate* gate(fs::InodeNumber inode);
  void forget_gate_if_idle(fs::InodeNumber inode);
  void answer(const std::vector<std::uint64_t>& uniques, fs::Access access);
  void no_longer_awaited(fs::InodeNumber inode, fs::Access access);  // its reply
  bool executing_any(fs::InodeNumber inode) const;
  std::string description(fs::InodeNumber inode);  // for a log line
  Task<void> wait_for_replies(fs::InodeNumber inode);
  void answer_under_revoke(fs::InodeNumber inode, const std::vector<std::uint64_t>& uniques);

  // `is_revoked`: the lock is held and goes; else the lease runs out.
  Task<void> drop(fs::InodeNumber inode, mount::Invalidation what, bool is_revoked);
  Task<void> let_revoke_finish(fs::InodeNumber inode);
  Task<void> wait_for_readers(fs::InodeNumber inode);
  Task<void> shut_writers_out(fs::InodeNumber inode);
  Task<void> drop_names(fs::InodeNumber inode);
  // Returns when that is done, or stuck.
  Task<std::shared_ptr<Watch>> invalidate_listings(std::vector<Bytes> messages);
  Task<void> drop_listings(std::vector<fs::InodeNumber> directories);
  Task<void> drop_listing(fs::InodeNumber directory);
  Task<void> drop_late_listings(fs::InodeNumber directory);
  Task<void> drop_owners();
  Task<void> drop_late_owners();
  Task<void> drop_pages(fs::InodeNumber inode, std::vector<Range> ranges, bool is_revoked);
  Task<void> wait_for_late_cuts(fs::InodeNumber inode, bool is_revoked);
  Task<void> forget_attributes_of(fs::InodeNumber inode);
  Task<void> invalidate_round(fs::InodeNumber inode, std::vector<Range> ranges, bool is_revoked);
  Task<void> wait_until_creation_is_taken(fs::InodeNumber inode);
  Task<void> forget_created(fs::InodeNumber inode);
  Task<void> drop_batch(std::vector<Bytes> messages);
  Task<void> drop_one(fs::InodeNumber inode);
  bool is_in_use(fs::InodeNumber inode);
  Bytes forget_unused(fs::InodeNumber inode);  // Returns what to tell the kernel.
  Task<void> watch_hole(fs::InodeNumber inode);
  Task<void> drop_while_wanted(fs::InodeNumber inode);
  // Beside a drop that may wait for ever.
  Task<void> drop_in_spite_of_requests(fs::InodeNumber inode, std::vector<Range> ranges);
  // Tells the kernel on this thread. Only for what cannot block: see docs/kernel.md.
  Task<void> tell_at_once(fs::InodeNumber inode, Bytes message);
  Task<bool> is_to_be_told_again(fs::InodeNumber inode, TimePoint patience, std::uint32_t times);

  os::RealExecutor& executor_;
  const Device& device_;
  absl::AnyInvocable<void()> drain_;
  HeldUp held_up_;
  RenameCheck rename_check_;
  bool is_alone_ = false, drops_before_direct_write_ = false;
  bool stopped_ = false;

  struct PackedGate {
    fs::InodeNumber inode{};
    PageGate::Memory memory;

    static std::optional<PackedGate> of(fs::InodeNumber inode, const PageGate& gate);
    fs::InodeNumber key() const { return inode; }
    PageGate value() const { return PageGate(memory); }
  };
  PackedMap<fs::InodeNumber, PageGate, PackedGate> gates_;
  Lookups lookups_;
  std::map<std::uint64_t, Promise<fs::Access>> turns_;  // kept requests
  // Requests that run under a lock that is being given up: in the file system, and until the reply.
  struct Answering {
    std::uint32_t executing = 0, unreplied = 0;
  };
  absl::flat_hash_map<fs::InodeNumber, Answering> answering_;     // never iterated
  NumberSet<fs::InodeNumber> told_;                               // see attributes_told()
  Event answered_;                                                // one of those made progress
  absl::flat_hash_map<fs::InodeNumber, std::uint32_t> settling_;  // see settling(); never iterated
  Event settled_;
  std::map<fs::InodeNumber, bool> to_forget_;  // see forget_pages(); true: (once more) to begin
  Event forgot_{executor_};
  std::set<fs::InodeNumber> lost_while_held_;                    // see lost_data()
  absl::flat_hash_map<fs::InodeNumber, std::uint32_t> handles_;  // never iterated
  NumberSet<fs::InodeNumber> with_old_pages_;
  std::multimap<fs::InodeNumber, std::shared_ptr<Watch>> stuck_listings_;  // see drop_listing()
  NumberSet<fs::InodeNumber> listed_;                                      // see begins_listing()
  struct Part {
    std::uint32_t thread = 0;  // that began last
    bool is_old = false;
  };
  std::map<fs::InodeNumber, Part> listed_in_part_;
  std::map<fs::InodeNumber, bool> holes_;  // see hole_sent(); true: a page was written back
  UntakenListings untaken_listings_;
  KernelNames names_;
  UntakenCreations untaken_creations_;
  UntakenReplies untaken_attributes_{has_taken_reply_and_sleeps};
  UntakenReplies untaken_entries_{has_taken_listing};
  UntakenReplies untaken_removals_{has_taken_reply};
  std::vector<fs::InodeNumber> lost_links_;  // by removals that are not answered yet
  UntakenReads untaken_reads_;
  SecondLookup second_lookup_;
  MovedDirectories moved_directories_;
  KernelSizes sizes_;
  Writers writers_;
  NewFiles new_files_;
  CacheStatistics statistics_;
  // Last, so that their threads end first. WRITEs that invalidate their own pages have threads of
  // their own, because an invalidation that holds a thread may wait for such a WRITE's reply.
  Notifier notifier_;
  Notifier own_notifier_;
  // At the end of a lease threads are kept for as long as the server is away, or until a revoke of
  // the next lease is over, which must find one.
  Notifier lease_notifier_;
  Notifier spare_notifier_;  // drop_in_spite_of_requests()
  Notifier listing_notifier_;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
