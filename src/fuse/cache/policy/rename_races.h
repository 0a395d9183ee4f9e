// Decides which LOOKUPs must not be answered as they are, because their caller may be in a
// rename(2) that another mount has just overtaken (docs/kernel.md, "Two renames"). Does no I/O and
// reads no clock.
//
// rename(2) looks up the old name and then the new one. If both lead to one inode, the kernel
// reports success and sends no RENAME. So a LOOKUP that finds a file which its caller may already
// have under another name is refused with ESTALE, and the kernel starts the call over. That is the
// second try, and there is no third.
//
// Callers are told apart by their threads. All that have thread 0 count as one.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"
#include "fuse/cache/policy/inode_names.h"

namespace plumeria::fuse {

class RenameRaces {
 public:
  enum class Verdict {
    reply,
    refuse,  // With ESTALE. The directory's attributes must be invalidated first.
    // The second try has been overtaken too. It is told what `source` leads to now. That is what
    // this name led to before the other mount's rename or exchange, so the kernel sends the RENAME.
    reply_with_source,
  };
  struct Decision {
    Verdict verdict = Verdict::reply;
    Name source;
  };

  // A directory that the kernel still has in another parent. The kernel cannot move it for a caller
  // that holds locks, and fails with ESTALE.
  struct Moving {
    Name from;
    TimePoint since{};
  };

  // A LOOKUP has found a directory, or a file with one link. `has_cached_alias`: the kernel may use
  // another name for it without asking. `is_parent_cached`: it may have the attributes of the
  // dentry's directory, so that a path can lead there without a GETATTR.
  Decision decide(TimePoint now, std::uint32_t thread, fs::Dentry dentry, fs::InodeNumber inode,
                  bool has_cached_alias, const std::optional<Moving>& moving = {},
                  bool is_parent_cached = false);
  // A LOOKUP is answered with this inode, or with no_inode.
  void looked_up(TimePoint now, std::uint32_t thread, fs::Dentry dentry, fs::InodeNumber inode);
  // A GETATTR has arrived. A second try begins with one.
  void getattr(TimePoint now, std::uint32_t thread, fs::InodeNumber inode);
  // A request has arrived that is not part of a path walk.
  void call_ends(std::uint32_t thread);
  // A RENAME to this name is refused with ESTALE.
  void rename_refused(TimePoint now, std::uint32_t thread, fs::Dentry target);

  // Whether the thread is in a second try, whose dentries must not be cached.
  bool is_second_try(TimePoint now, std::uint32_t thread) const;
  // Whether the directory's attributes must not be cached, so that a second try can be seen.
  bool expects_getattr(TimePoint now, fs::InodeNumber directory) const;

 private:
  struct Lookup {
    Name name;
    fs::InodeNumber inode{};
    TimePoint when{};
    bool is_interrupted = false;  // A GETATTR has followed.
  };
  struct Refusal {
    std::uint32_t thread = 0;
    Name name;
    TimePoint ends{};
    std::uint32_t count = 1;
    bool is_retried = false;   // The second try has begun.
    bool is_settled = false;   // It has got past this name, or found a name absent.
    fs::InodeNumber moving{};  // what the name led to, if that was a moving directory
    TimePoint began{};
  };

  const Lookup* other_name(TimePoint now, std::uint32_t thread, fs::Dentry dentry,
                           fs::InodeNumber inode) const;
  Refusal* refusal_of(std::uint32_t thread, fs::Dentry dentry);

  absl::flat_hash_map<std::uint32_t, std::vector<Lookup>> lookups_;  // by thread, oldest first
  std::vector<Refusal> refusals_;
  TimePoint next_sweep_{};
};

}  // namespace plumeria::fuse
