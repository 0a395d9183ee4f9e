// The sizes that the kernel believes regular files to have, and how it is made to believe the true
// ones (docs/design/kernel.md, "Sizes"). SizeBelief keeps the bounds; this class acts on them.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <map>
#include <optional>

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

  // Replies, before they are sent.
  //
  // One names the file. The kernel may ignore the size, unless the inode `is_new` to it.
  void entry_replied(const fs::Attributes& attributes, bool is_new);
  void size_replied(fs::InodeNumber inode, std::uint64_t size);
  // When the caller takes this one, the kernel sets the size, or makes it at least `end`.
  void will_be(const Request& request, std::uint64_t size);
  void will_be_at_least(const Request& request, std::uint64_t end);
  // The reply to an append is going to raise the size to `end`, which is beyond the true one. No
  // size counts as exact until will_be_at_least(). Requires: the lock stays held.
  Task<void> will_overshoot(fs::InodeNumber inode, std::uint64_t end);

  // Requests, when they arrive.
  void heard_from(const Request& request);
  // The kernel has let the next caller in, so no earlier one is still changing the size.
  void is_settled(fs::InodeNumber inode);

  std::uint64_t least(fs::InodeNumber inode) const;  // the smallest size that the kernel may have
  bool may_be_more(fs::InodeNumber inode, std::uint64_t size) const;
  bool may_be_less(fs::InodeNumber inode, std::uint64_t size) const;
  bool is_exact(fs::InodeNumber inode, std::uint64_t size) const {
    return !may_be_more(inode, size) && !may_be_less(inode, size);
  }
  // Whether a caller may yet take a reply that undoes a correction to this size.
  bool may_be_raised(fs::InodeNumber inode, std::uint64_t size);
  // Whether the thread that will_overshoot() has queued is still waiting for its turn.
  bool awaits_appender(fs::InodeNumber inode) const;
  bool may_be_believed(fs::InodeNumber inode, std::uint64_t size) const;

  // One attempt to make the kernel believe the size of these attributes. `insists`: pages are cut
  // off although a write(2) may be copying into them. Without `extends` a size that is too small is
  // left.
  // Requires: the lock stays held, in a mode that allows RequestGates::may_cut_pages().
  Task<void> try_to_make_exact(fs::Attributes attributes, bool insists, bool extends);
  Task<void> make_at_least(fs::InodeNumber inode, std::uint64_t size);
  // See Reloader::reload().
  Task<Reloader::Outcome> reload(fs::InodeNumber inode, ReloadBy by);
  // Before a reply that changes the size: no reload may be taken after it.
  Task<void> wait_for_reload(fs::InodeNumber inode);

  // During a drop: waits until no caller is about to set the size and no pages are still to be cut
  // off. Otherwise that would hit what is read under the next lock.
  Task<void> wait_until_still(fs::InodeNumber inode);
  // Another mount may change the size from now on.
  void revoked(fs::InodeNumber inode);
  std::uint64_t revokes() const { return revokes_; }  // of all files
  // Whether that has happened since the kernel was last known to have the true size.
  bool may_be_outdated(fs::InodeNumber inode) const { return outdated_.contains(inode); }
  void is_up_to_date(fs::InodeNumber inode);
  // An append has landed elsewhere than the kernel expected, so the size is outdated.
  void misplaced_append(fs::InodeNumber inode);
  // Whether another mount may have made the file longer than the kernel knows. The kernel has no
  // pages of such a file, because each READ ends this state first.
  bool may_have_grown(fs::InodeNumber inode) const { return grown_.contains(inode); }
  // Ends that state. Requires: the lock stays held, and `size` is the true one.
  Task<void> catch_up(fs::InodeNumber inode, std::uint64_t size);

  // A reader keeps the last page that it has asked for through an invalidation. If the size rose
  // before it has looked at that, it would take the zeros beyond the former end for data
  // (docs/design/kernel.md, "The last page").
  //
  // After an invalidation of these pages: waits briefly for such readers. Those that remain are
  // *late*, and the kernel must not be given a larger size until they have run.
  Task<void> let_readers_run(fs::InodeNumber inode, Range pages);
  bool has_late_readers(fs::InodeNumber inode);
  bool would_mislead_reader(fs::InodeNumber inode, std::uint64_t size) {
    return has_late_readers(inode) && may_be_less(inode, size);
  }
  // Requires: nothing is pinned, and no revoke waits for the caller.
  Task<void> wait_for_late_readers(fs::InodeNumber inode);

  Reloader& reloader() { return reloader_; }
  void forget(fs::InodeNumber inode);
  void pack() { sizes_.pack(); }

  // For a take-over. A restored size may be outdated.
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

  const SizeBelief* belief_about(fs::InodeNumber inode) const;  // null: nothing to correct
  void seems_settled(fs::InodeNumber inode);
  Task<void> look_for_overshoot(fs::InodeNumber inode);
  Task<void> wait_for_setter(fs::InodeNumber inode);
  Task<void> extend(fs::InodeNumber inode, std::uint64_t size);

  KernelState& kernel_;
  RequestGates& gates_;
  Reloader reloader_;
  PackedMap<fs::InodeNumber, SizeBelief, PackedSize> sizes_;
  NumberSet<fs::InodeNumber> outdated_, grown_, overshooting_;
  std::map<fs::InodeNumber, std::uint64_t> overshot_;  // the ends, until is_settled()
  std::map<fs::InodeNumber, TimePoint> late_readers_;  // They were answered before this time.
  std::uint64_t revokes_ = 0;
};

}  // namespace plumeria::fuse
