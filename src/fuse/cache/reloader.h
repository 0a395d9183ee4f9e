// Makes the kernel take the attributes of a file, and with them a smaller size, for which FUSE has
// no notification (docs/design/kernel.md, "Sizes").
//
// A thread of the daemon looks up a name in a private directory of the root, and is answered with
// the file. That directory has a random name, is not listed, and answers no other thread. A
// directory that is reloaded stays there, so that its ".." leads nowhere.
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

#include "fuse/cache/kernel_state.h"
#include "fuse/connection/self_calls.h"
#include "fuse/takeover/saved_session.h"
#include "snapdir/snapshot_tree.h"

namespace plumeria::fuse {

class Reloader {
 public:
  static constexpr fs::InodeNumber private_directory{1ull << 63};
  static_assert(!snapdir::is_in_snapshots(private_directory));

  // `on_answer` is called with a size before the reply that the kernel may take it from.
  using OnAnswer = std::function<void(fs::InodeNumber, std::uint64_t size)>;
  Reloader(KernelState& kernel, OnAnswer on_answer);

  // Returns the size that the kernel has taken. Pages beyond it may not be cut off yet, because a
  // READ has them locked. Returns nothing if the kernel has ignored the reply, or if a writer keeps
  // the thread out. Requires: the file's lock stays held.
  Task<std::optional<std::uint64_t>> reload(fs::InodeNumber inode, ReloadBy by);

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
  // The root's attributes are needed on the way, and its lock may be elsewhere.
  void remember_root(const fs::Attributes& attributes) { root_ = attributes; }

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  static constexpr std::int64_t no_size = -1;
  struct Reload {
    fs::InodeNumber inode{};
    ReloadBy by{};
    std::shared_ptr<BlockingCall> call;
    std::atomic<std::int64_t> size_taken = no_size;  // written by the thread
    std::optional<std::uint64_t> size_sent;
    bool is_wanted = true, is_looked_up = false, is_being_answered = false;
  };

  template <class Is>
  bool any(fs::InodeNumber inode, Is is) const;
  std::shared_ptr<Reload> reload_of(std::uint32_t thread) const;
  Task<void> answer_with_file(Request request, std::shared_ptr<Reload> reload);

  KernelState& kernel_;
  const OnAnswer on_answer_;
  std::string directory_name_;
  fs::Attributes root_, directory_;
  std::vector<std::shared_ptr<Reload>> reloads_;
};

}  // namespace plumeria::fuse
