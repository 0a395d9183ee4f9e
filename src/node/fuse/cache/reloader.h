// A *reload* makes the kernel take the present attributes of an inode (docs/design/kernel.md,
// "Reloads"). FUSE has no notification that sets attributes. So a thread of the daemon makes a
// system call on the daemon's own mount, which sends a request for them. The thread then reads the
// kernel's cached inode, which shows whether the kernel has taken the reply.
//
// The thread reaches the inode in one of two ways:
//
//   by route  It opens the inode by its file handle. Without the privilege for that, it can still
//             reach a directory by walking its path.
//   by name   It looks up a name in a private directory below the root, and the daemon answers
//             with the inode. The private directory has a random name, is not listed, and answers
//             no other thread. A directory that is reloaded by name is thereby moved there, and
//             its ".." leads nowhere.
//
// Threads    The executor's. The system calls run in the thread pool.
// Ownership  Borrows the KernelState.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/connection/self_calls.h"
#include "node/fuse/takeover/saved_session.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {

class Reloader {
 public:
  static constexpr fs::InodeNumber private_directory{1ull << 63};
  static_assert(!snapdir::is_in_snapshots(private_directory));

  // `on_answer` is called before each reply to a reload from which the kernel may take a size.
  using OnAnswer = std::function<void(fs::InodeNumber, std::uint64_t size)>;
  // `on_barrier` is called when no earlier caller can have the inode locked any more.
  using OnBarrier = std::function<void(fs::InodeNumber)>;
  Reloader(KernelState& kernel, OnAnswer on_answer, OnBarrier on_barrier);

  struct Outcome {
    bool is_reached = false;  // The thread has reached the inode, and the daemon has answered it.
    // The size that the kernel has taken. The pages beyond it may not be cut off yet, if a READ has
    // them locked. It is empty if the kernel has ignored the reply, or if the thread is still
    // waiting behind a writer.
    std::optional<std::uint64_t> size;
    // The file's attributes, if the kernel was seen to have their permissions and link count.
    std::optional<fs::Attributes> confirmed;
  };
  // Reloads the inode with the kind of request that `by` names. Returns when the thread has its
  // result or is blocked; a blocked thread goes on later. Requires: the file's lock stays held, or
  // `substitute` gives the attributes for the reply. If it gives none, the reload fails.
  using Substitute = std::function<std::optional<fs::Attributes>()>;
  Task<Outcome> reload(fs::InodeNumber inode, ReloadBy by, Substitute substitute = {});
  // Whether a reload with a substitute may still be cutting pages off below `end`.
  bool may_cut_below(fs::InodeNumber inode, std::uint64_t end) const;
  // ReloadBy::getattr if the inode can be reached by route, and otherwise ReloadBy::lookup.
  ReloadBy best_way_to(fs::InodeNumber inode) const;
  // Has a thread take the kernel's lock of the inode, and calls KernelState::passed_barrier() when
  // it has. If another caller holds that lock, this returns early, and the thread stays queued.
  Task<void> pass_barrier(fs::InodeNumber inode);
  bool awaits_barrier(fs::InodeNumber inode) const;
  // Has a thread make the kernel write the file's dirty pages back, many in each request. Returns
  // the thread's call if it has opened the file, and else null, in which case it writes nothing.
  // The call may sleep on a locked page. Requires: `by` is ReloadBy::write_back or sync.
  Task<std::shared_ptr<BlockingCall>> write_back(fs::InodeNumber inode, ReloadBy by);
  // Whether the last reload has failed before it reached its inode.
  bool is_failing() const { return is_failing_; }
  // Makes the kernel cache the dentry of the private directory, if files have to be reloaded by
  // name. Looking that name up during a reload would need the kernel's lock of the root, which the
  // caller that waits for the reload may be holding.
  void prepare();

  // Whether reload() is running for the file.
  bool is_reloading(fs::InodeNumber inode) const;
  // Whether reload() is running for the file, or the kernel has got a reload's reply and may still
  // be cutting off the pages beyond the new size.
  bool is_cutting(fs::InodeNumber inode) const;
  // Whether the thread of an earlier reload() is still waiting behind a writer of the file.
  bool is_kept_out(fs::InodeNumber inode) const;

  // Whether the request comes from the thread of a reload, or is about the private directory. Such
  // a request must be passed to answer(), which never waits for a lock.
  bool owns(const Request& request) const;
  Task<void> answer(Request request);
  // Whether this is the SETATTR of a thread that had to wait behind a writer, and whose reload()
  // has returned. The file's lock may be gone by now, so owns() is false for it. The ordinary
  // handler must answer it with the file's present attributes.
  bool is_late(const Request& request) const;
  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  struct Reload {
    fs::InodeNumber inode{};
    ReloadBy by{};
    std::shared_ptr<BlockingCall> call;
    std::optional<Route> route;  // empty for a reload by name
    ReloadProgress progress;
    Substitute substitute;
    std::optional<fs::Attributes> sent;  // the attributes of the reply that the kernel may take
    bool meets_link_drop = false;        // The kernel may yet decrement the link count in `sent`.
    // `is_wanted`: somebody is still waiting for the result. `is_looked_up`: the daemon has
    // answered the thread with the file. `is_being_answered`: it is fetching the attributes for
    // that.
    bool is_wanted = true, is_looked_up = false, is_being_answered = false;
    bool is_opened = false;

    bool writes_back() const { return by == ReloadBy::write_back || by == ReloadBy::sync; }
    bool leaves_attributes() const { return by == ReloadBy::barrier || writes_back(); }
  };

  template <class Is>
  bool any(fs::InodeNumber inode, Is is) const;
  std::shared_ptr<Reload> start(fs::InodeNumber inode, ReloadBy by);
  Task<void> wait_for(std::shared_ptr<Reload> reload);
  bool answer_on_route(const Request& request, const Reload& reload);
  std::shared_ptr<Reload> reload_of(std::uint32_t thread) const;
  Task<void> answer_with_file(Request request, std::shared_ptr<Reload> reload);

  KernelState& kernel_;
  const OnAnswer on_answer_;
  const OnBarrier on_barrier_;
  bool is_failing_ = false;
  std::string directory_name_;
  fs::Attributes directory_;
  TimePoint prepared_until_{};
  std::vector<std::shared_ptr<Reload>> reloads_;
};

}  // namespace plumeria::fuse
