// Directories that another mount has moved into another directory.
//
// The kernel keeps a directory at one place. Told of another by a LOOKUP, it moves it, but only if
// just then nobody changes names in the old parent or moves anything between directories; else the
// call gets ESTALE, and after a second try its caller does. rename(2) never gets through: it is
// itself what moves something. So who was told of such a place and comes back, as a second try
// does, waits until a thread of ours has made the kernel take it.
//
// So does a path that leads through such a directory before anybody has looked its new name up: the
// kernel follows ".." by itself.
//
// Threads     The executor's; what can block runs on threads of its own.
// Ownership   Borrows executor, device and names, which outlive it.
// Errors      None: after a while whoever waits goes on.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <memory>
#include <string>

#include "fuse/kernel_names.h"
#include "fuse/request.h"
#include "fuse/watch.h"

namespace plumeria::fuse {

class MovedDirectories {
 public:
  MovedDirectories(os::RealExecutor& executor, const Device& device, KernelNames& names);

  // Of a parent: what the kernel knows it by.
  struct Parent {
    fs::InodeNumber inode{};
    std::uint64_t generation = 0;
  };
  // Before a reply that tells of a directory. If the kernel did not know it, this is its place;
  // if it has it at another one, it may or may not move it.
  void told(const fs::Attributes& directory, fs::InodeNumber parent, std::string_view name);
  // The kernel has moved it.
  void moved(fs::InodeNumber directory, fs::InodeNumber parent);
  // The same, before the reply to a LOOKUP of this name.
  void found(const Request& request, const Parent& parent, const std::string& name,
             const fs::Attributes& directory);
  // The kernel may have moved a stand-in instead.
  void doubt(fs::InodeNumber directory);
  // Whether the kernel surely has it there.
  bool is_in(fs::InodeNumber directory, fs::InodeNumber parent) const;
  void forgotten(fs::InodeNumber directory) { places_.erase(directory); }

  // Whether the thread was told of a moved directory by the last reply to it that named one. Its
  // next request for names or attributes then waits first; `name`: that which it looks up, if any.
  // If it is still concerned afterwards, it must be made to ask again: by attributes that are not
  // to be cached.
  bool concerns(std::uint32_t thread) const { return !tries_.empty() && tries_.contains(thread); }
  Task<void> settle(Request request, std::string name);

  // Whether the kernel may have a directory in another parent than its own.
  bool is_misplaced(const fs::Attributes& directory) const;
  // And our own expiry of names keeps that one locked.
  bool is_held_back(const fs::Attributes& directory) const;
  // Tries to make the kernel move it, and first those above it. Requires: nothing is pinned, and
  // who waits for it has no directory locked.
  Task<void> put_in_place(fs::Operations* operations, fs::Attributes directory);
  bool is_ours(std::uint32_t thread) const;

  void stop();

 private:
  struct Try {
    Parent parent;
    std::string name;
    fs::InodeNumber directory{};
  };
  struct Move {
    explicit Move(Executor& executor) : watch(std::make_shared<Watch>(executor)) {}
    std::shared_ptr<Watch> watch;
    Notifier::JobPointer job;
  };

  Task<void> put_into(fs::Operations* operations, fs::Attributes directory, Parent parent);
  Move move(const Try& last);
  void give_up(fs::InodeNumber directory);  // for a while

  os::RealExecutor& executor_;
  const Device& device_;
  KernelNames& names_;
  bool is_stopped_ = false;
  // Where the kernel has a directory.
  struct Place {
    fs::InodeNumber parent{};
    std::uint64_t generation = 0;       // of the directory
    bool is_sure = true;                // Else it was told of another place since,
    std::unique_ptr<std::string> name;  // under this name, if that has not been tried.
    TimePoint next_try{};
  };
  absl::flat_hash_map<fs::InodeNumber, Place> places_;
  std::map<std::uint32_t, Try> tries_;     // by thread
  std::map<fs::InodeNumber, Move> moves_;  // under way, by directory
  Notifier notifier_;                      // last, so that its threads end first
};

}  // namespace plumeria::fuse
