// Makes the kernel take the attributes of an inode, for which FUSE has no notification
// (docs/design/kernel.md, "Reloads"). A thread of the daemon asks for them, and then looks at what
// the kernel has. It gets at the inode in one of two ways:
//
//   by route  It opens the inode's file handle, or else walks the path of a directory.
//   by name   It looks up a name in a private directory of the root, and is answered with the
//             inode. That directory has a random name, is not listed, and answers no other thread.
//             A directory that is reloaded so stays there, and its ".." leads nowhere.
//
// Threads    The executor's.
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

  // `on_answer` is called with a size before the reply that the kernel may take it from.
  using OnAnswer = std::function<void(fs::InodeNumber, std::uint64_t size)>;
  Reloader(KernelState& kernel, OnAnswer on_answer);

  struct Outcome {
    bool is_reached = false;  // The thread has got at the inode.
    // The size that the kernel has taken. Pages beyond it may not be cut off yet, because a READ
    // has them locked. Nothing if the reply was ignored, or if a writer keeps the thread out.
    std::optional<std::uint64_t> size;
    // The file's attributes, if the kernel was seen to have their permissions and links.
    std::optional<fs::Attributes> confirmed;
  };
  // Requires: the file's lock stays held.
  Task<Outcome> reload(fs::InodeNumber inode, ReloadBy by);
  // `getattr` if the inode has a route, and else `lookup`.
  ReloadBy best_way_to(fs::InodeNumber inode) const;
  // Has a thread lock the inode in the kernel, and then calls KernelState::passed_barrier().
  // Returns earlier if the thread has to wait for another caller.
  Task<void> pass_barrier(fs::InodeNumber inode);
  // Makes the kernel cache the name of the private directory, if files are reloaded by name. To
  // look that name up later would need the root's lock, which the waiting caller may have.
  void prepare();

  // Whether reload() is running for the file.
  bool is_reloading(fs::InodeNumber inode) const;
  // Whether that is so, or pages are still to be cut off.
  bool is_cutting(fs::InodeNumber inode) const;
  // Whether a thread is still queued behind a writer of the file.
  bool is_kept_out(fs::InodeNumber inode) const;

  // Whether the request comes from such a thread, or is about the private directory. It must then
  // go to answer(), which never waits for a lock.
  bool owns(const Request& request) const;
  Task<void> answer(Request request);
  // Whether this is the SETATTR of a thread that a writer has kept out. It is not owned, and is to
  // be answered with the file's present attributes.
  bool is_late(const Request& request) const;
  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  struct Reload {
    fs::InodeNumber inode{};
    ReloadBy by{};
    std::shared_ptr<BlockingCall> call;
    std::optional<Route> route;  // nothing: by name
    ReloadProgress progress;
    std::optional<fs::Attributes> sent;  // in a reply that the kernel may take
    bool meets_link_drop = false;
    bool is_wanted = true, is_looked_up = false, is_being_answered = false;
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
  std::string directory_name_;
  fs::Attributes directory_;
  TimePoint prepared_until_{};
  std::vector<std::shared_ptr<Reload>> reloads_;
};

}  // namespace plumeria::fuse
