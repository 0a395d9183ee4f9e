// Keeps appends in their place, and whole (docs/design/kernel.md, "Appends").
//
// A WRITE has the flags of its open file, but not RWF_APPEND or RWF_NOAPPEND. Where those would
// make a difference, its caller is *examined* in /proc. And nothing marks the WRITEs of one large
// call. So a revoke lets an *open* append go on under the lock, until a barrier shows its end.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <linux/fuse.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/connection/caller_calls.h"

namespace plumeria::fuse {

class Appends {
 public:
  Appends(KernelState& kernel, RequestGates& gates, KernelSizes& sizes)
      : kernel_(kernel), gates_(gates), sizes_(sizes) {}

  // Whether the flags of this WRITE may not tell where its bytes belong.
  bool is_in_doubt(fs::InodeNumber inode, const fuse_write_in& in) const;
  // Returns whether the call appends. answered() must follow.
  Task<bool> examine(Request request, fuse_write_in in);
  void answered(std::uint64_t request) { examined_.erase(request); }
  // To be called under the lock, before any request changes something. Returns false for a WRITE
  // that has to be examined first, or that has a required_end().
  bool may_take_effect(std::uint64_t request);
  // For a notice that has been followed. Unless a call is writing the file, the next one cannot
  // have an earlier size, and so its offset tells RWF_NOAPPEND even if it cannot be examined.
  Task<void> forget_former_ends(fs::InodeNumber inode);
  // The last WRITE has ended at this offset of the file.
  void written(fs::InodeNumber inode, std::uint64_t end);

  bool is_open(fs::InodeNumber inode) const;
  // For a WRITE that has taken effect, and is unanswered: closes its append if it is a whole call.
  Task<void> close_if_whole(std::uint64_t request);
  // For a drop: answers the further WRITEs of an open append. If they take too long, the append is
  // *cut off*.
  Task<void> finish(fs::InodeNumber inode);
  // If this WRITE may continue an append that was cut off: where the file must end to take it.
  std::optional<std::uint64_t> required_end(fs::InodeNumber inode, std::uint64_t request,
                                            const fuse_write_in& in) const;
  // The file ends there. Requires: its lock is pinned exclusively.
  void reopen(fs::InodeNumber inode);

  // A take-over cuts all open appends off.
  std::vector<SavedAppend> save() const;
  void restore(const SavedAppend& saved);

 private:
  struct Examined {
    bool appends = false;
    bool is_whole_call = false;
    bool is_known = false;
  };
  bool is_off_the_end(fs::InodeNumber inode, std::uint64_t offset) const;
  Task<WriteCall> call_of(std::uint32_t thread, fs::InodeNumber inode, fuse_write_in in);

  KernelState& kernel_;
  RequestGates& gates_;
  KernelSizes& sizes_;
  absl::flat_hash_map<std::uint64_t, Examined> examined_;  // by request
};

}  // namespace plumeria::fuse
