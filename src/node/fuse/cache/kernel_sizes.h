// Makes the kernel believe the true size of each regular file (docs/design/kernel.md, "Sizes").
// SizeBelief keeps the bounds of the kernel's size for one file; this class acts on them.
//
// The kernel ends a read at its own size, and may ignore the size in a reply. With too small a size
// a read ends early, and with too large a one it returns zeros beyond the end. So handlers correct
// the size before they reply. A notification can raise it. Lowering it takes a reload (Reloader),
// at which the kernel also *cuts* the cached pages beyond the new end off.
//
// Invariant  A reply to a WRITE, FALLOCATE, SETATTR or LINK makes its file *unsettled*, because the
//            kernel sets the size only when the caller runs again. Until there is proof of that,
//            the upper bound does not fall. Neither elapsed time nor CPU time is such a proof.
// Units      All sizes are in bytes.
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/policy/size_belief.h"
#include "node/fuse/cache/reloader.h"
#include "node/fuse/cache/request_gates.h"
#include "runtime/base/containers/number_set.h"
#include "runtime/base/containers/packed_map.h"

namespace plumeria::fuse {

class KernelSizes {
 public:
  KernelSizes(KernelState& kernel, RequestGates& gates);

  // ---- Replies, which are reported before they are sent ----
  //
  // A reply gives the kernel this inode. It may ignore the size, unless the inode `is_new` to it.
  void entry_replied(const fs::Attributes& attributes, bool is_new);
  // A reply has this size, which the kernel may either take or ignore.
  void size_replied(fs::InodeNumber inode, std::uint64_t size);
  // When the caller takes this reply, the kernel takes the file's size, or raises it to `end`.
  void will_be(const Request& request, const fs::Attributes& file);
  void will_be_at_least(const Request& request, std::uint64_t end);
  // For a WRITE that fails. The call's earlier WRITEs may yet raise the size to `end`.
  void write_failed(fs::InodeNumber inode, std::uint32_t thread, std::uint64_t end);
  // For an append after another mount has truncated the file. Its reply is going to raise the
  // kernel's size to `end`, which is beyond the true end. This queues a thread behind the appender
  // to set the true size afterwards. No size counts as exact until will_be_at_least() is called for
  // that reply. Requires: the file's lock stays held throughout.
  Task<void> will_overshoot(fs::InodeNumber inode, std::uint64_t end);

  // ---- Requests, which are reported when they arrive ----
  void heard_from(const Request& request);
  // Records that no earlier caller is still about to change the size. That is known when the kernel
  // has let the next writer or truncation have its lock of the inode.
  void is_settled(fs::InodeNumber inode);

  // ---- What the kernel believes ----
  //
  // The smallest size that the kernel may have.
  std::uint64_t least(fs::InodeNumber inode) const;
  // Whether the kernel's size may be larger, or smaller, than `size`.
  bool may_be_more(fs::InodeNumber inode, std::uint64_t size) const;
  bool may_be_less(fs::InodeNumber inode, std::uint64_t size) const;
  // Unlike !may_be_more(), this is false if nothing is known of the file.
  bool is_at_most(fs::InodeNumber inode, std::uint64_t size) const {
    return belief_about(inode) != nullptr && !may_be_more(inode, size);
  }
  bool is_exact(fs::InodeNumber inode, std::uint64_t size) const {
    return !may_be_more(inode, size) && !may_be_less(inode, size);
  }

  // ---- Corrections ----
  //
  // Makes one attempt to give the kernel the size in `attributes`; is_exact() tells the result.
  // `insists`: cut pages off even though a write(2) through a cached handle may be copying into
  // them.
  // `extends`: also raise a size that is too small.
  // Requires: the file's lock stays held throughout, in a mode for which
  // RequestGates::may_cut_pages() is true.
  Task<void> try_to_make_exact(fs::Attributes attributes, bool insists, bool extends);
  // Raises the kernel's size to `size` if it may be smaller.
  Task<void> make_at_least(fs::InodeNumber inode, std::uint64_t size);
  // Waits for the corrections that began when the file was larger than `size`. They must not raise
  // the kernel's size after the reply to the truncation has lowered it.
  Task<void> wait_for_raises_beyond(fs::InodeNumber inode, std::uint64_t size);
  // Runs Reloader::reload(), and records the size that the kernel has taken.
  Task<Reloader::Outcome> reload(fs::InodeNumber inode, ReloadBy by,
                                 Reloader::Substitute substitute = {});
  // Waits until no reload of the file is running, for reply_timeout at most. It is called before a
  // reply that changes the size, because a reload that ended later would bring the old size back.
  Task<void> wait_for_reload(fs::InodeNumber inode);

  // Whether a correction is queued behind a caller that is only waiting for a CPU.
  bool awaits_starved_caller(fs::InodeNumber inode) const;

  // For a drop: whether no reply in flight is about to set the size, and no pages remain to be cut
  // off. A cut that came after the revoke would hit pages that were read under the next lock.
  bool is_still(fs::InodeNumber inode);
  // Waits for that, and answers the kept READs that stand in its way. Each of its two waits ends
  // after reply_timeout.
  Task<void> wait_until_still(fs::InodeNumber inode);

  // ---- Changes by other mounts ----
  //
  // Records that another mount may change the size from now on.
  void revoked(fs::InodeNumber inode);
  // Counts the calls of revoked() and misplaced_append(), for all files together.
  std::uint64_t revokes() const { return revokes_; }
  // Whether one of those calls has come for this file since the last is_up_to_date(), by which a
  // handler records that the kernel has the true size.
  bool may_be_outdated(fs::InodeNumber inode) const { return outdated_.contains(inode); }
  void is_up_to_date(const Request& request, fs::InodeNumber inode);
  // Between these two calls, a truncation may be the kernel's undoing of a failed write. It then
  // takes effect only if the file is not outdated at that moment.
  void begin_possible_undo(const Request& request) {
    possible_undos_[request.unique] = request.inode;
  }
  void end_possible_undo(const Request& request) { possible_undos_.erase(request.unique); }
  bool may_take_effect(std::uint64_t request) const;
  // Records that an append has landed elsewhere than the kernel expected, so its size is outdated.
  void misplaced_append(fs::InodeNumber inode);
  // Whether another mount may have made the file longer than the kernel knows. The kernel has no
  // pages of such a file, because every READ that fills pages calls catch_up() first.
  bool may_have_grown(fs::InodeNumber inode) const { return grown_.contains(inode); }
  // Raises the kernel's size to `size` if needed, and ends may_have_grown(). Requires: the file's
  // lock stays held throughout, and `size` is the true size.
  Task<void> catch_up(fs::InodeNumber inode, std::uint64_t size);

  // ---- Notices (docs/design/kernel.md, "Notices") ----
  //
  // Whether make_at_least() may be called for a notice although the file's lock is away.
  bool may_raise_unlocked(fs::InodeNumber inode);
  // Tries to lower the kernel's size without the lock. `is_valid` is asked just before the kernel
  // is told, and must say whether no later size has become known. Returns whether it has succeeded.
  Task<bool> cut_unlocked(fs::InodeNumber inode, std::uint64_t size,
                          std::function<bool()> is_valid);

  // ---- Former ends (docs/design/kernel.md, "Appends") ----
  //
  // The kernel gives an append the size that it has when the call begins. If another mount may have
  // changed the size since the last WRITE, these are the least size that a call can have got, and
  // the most that the kernel may have had and lost since.
  struct FormerEnds {
    std::uint64_t least = 0, most = 0;
  };
  std::optional<FormerEnds> former_ends(fs::InodeNumber inode) const;
  // Begins to keep those bounds, if the file has a writer. `are_unknown`: they include any size.
  void doubt_end(fs::InodeNumber inode, bool are_unknown = false);
  // No call is writing the file now, so the next one gets the kernel's present size. A caller that
  // has the inode locked may yet raise that to `coming`.
  void no_call_writes(fs::InodeNumber inode, std::uint64_t coming = 0);
  // To be called after will_be_at_least() for a WRITE that ends at `end` as the kernel sees it.
  // `size` is the file's, if the WRITE has landed there and the lock has stayed, and else 0.
  // `may_go_on`: the WRITE may be a part of an append, of which another follows.
  void written(fs::InodeNumber inode, std::uint64_t end, std::uint64_t size, bool may_go_on);

  // ---- Late readers (docs/design/kernel.md, "The last page") ----
  //
  // A read(2) first gets its page, and only then looks at the kernel's size:
  //
  //   reader                                     appender
  //   gets the last page: 100 bytes, then zeros
  //   (not scheduled)                            invalidates the page, raises the size to 200
  //   copies 200 bytes from the page it has
  //
  // So the size must not rise until the readers of an invalidated last page have run.
  //
  // To be called after these pages were invalidated. Waits for such readers, for stuck_timeout at
  // most. Those that have not run by then are *late*.
  Task<void> let_readers_run(fs::InodeNumber inode, Range pages);
  bool has_late_readers(fs::InodeNumber inode);
  // Whether giving the kernel this size now could make a late reader return zeros as data.
  bool would_mislead_reader(fs::InodeNumber inode, std::uint64_t size) {
    return has_late_readers(inode) && may_be_less(inode, size);
  }
  // Waits until the file has no late readers. Requires: nothing is pinned, and no revoke is waiting
  // for the caller, because this can take until stall_max.
  Task<void> wait_for_late_readers(fs::InodeNumber inode);

  // ---- Other ----
  Reloader& reloader() { return reloader_; }
  void forget(fs::InodeNumber inode);
  void pack() { sizes_.pack(); }

  // For a take-over. restore() treats the file as revoked and unsettled.
  std::vector<SavedSize> save() const;
  void restore(const SavedSize& saved);

 private:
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

  // Null if there is nothing to correct, for example because the inode is no regular file.
  const SizeBelief* belief_about(fs::InodeNumber inode) const;
  void passed_barrier(fs::InodeNumber inode);
  void settle(fs::InodeNumber inode);
  void unsettle(fs::InodeNumber inode, std::uint32_t thread);
  void look_at_caller(fs::InodeNumber inode);
  bool may_be_raised(fs::InodeNumber inode) const;
  bool awaits_appender(fs::InodeNumber inode) const;
  bool awaits_setter(fs::InodeNumber inode) const;
  bool awaits_writer(fs::InodeNumber inode);
  Task<void> look_for_overshoot(fs::InodeNumber inode);
  Task<void> wait_for_setter(fs::InodeNumber inode);
  Task<void> extend(fs::InodeNumber inode, std::uint64_t size);

  KernelState& kernel_;
  RequestGates& gates_;
  Reloader reloader_;
  PackedMap<fs::InodeNumber, SizeBelief, PackedSize> sizes_;
  // The files that may_be_outdated(), that may_have_grown(), and whose append is between
  // will_overshoot() and will_be_at_least().
  NumberSet<fs::InodeNumber> outdated_, grown_, overshooting_;
  std::map<std::uint64_t, fs::InodeNumber> possible_undos_;  // by request
  absl::flat_hash_map<fs::InodeNumber, FormerEnds> former_ends_;
  // The unsettled files, each with the thread that has had its last reply, or 0; and the reverse.
  absl::flat_hash_map<fs::InodeNumber, std::uint32_t> unsettled_;
  absl::flat_hash_map<std::uint32_t, fs::InodeNumber> unsettled_by_;
  NumberSet<fs::InodeNumber> overtaken_;  // They have become unsettled during a reload.
  // The argument `end` of will_overshoot(), until is_settled().
  std::map<fs::InodeNumber, std::uint64_t> overshot_;
  // The sizes to which corrections under way may yet raise the kernel's.
  std::multiset<std::pair<fs::InodeNumber, std::uint64_t>> raising_;
  // For each file with late readers, the time by which their READs had been answered.
  std::map<fs::InodeNumber, TimePoint> late_readers_;
  std::uint64_t revokes_ = 0;
};

}  // namespace plumeria::fuse
