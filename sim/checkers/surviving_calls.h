// Judges what is left of one program's calls after its mount has crashed or lost its lease, while
// its machine has lived (docs/design/journal.md). The calls are made again on the reference
// (sim/checkers/reference.h), which gives their results, and the tree after each of them. The judge
// never looks into the journal.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "sim/cluster/kernel/model.h"

namespace plumeria::sim::living {

// One system call. It changes the tree at most once.
struct Call {
  // clang-format off
  enum class Kind {
    open, close, fsync, link_open, lock, unlock,          // on a slot
    write, store, ftruncate, fallocate,                   // on a slot, and of its data
    truncate, mkdir, rmdir, symlink, mknod, unlink, link, rename,
    chmod, chown, utimens, setxattr, removexattr, sync,
  };
  // clang-format on
  Kind kind{};
  std::size_t slot = 0;  // stands for a descriptor
  std::string path, other;
  OpenFlags flags;
  std::uint64_t offset = 0, length = 0;
  std::uint32_t number = 0;      // a mode, flags, an owner, or the byte that is written
  std::optional<Status> result;  // nothing: the program has died meanwhile

  bool is_of_data() const { return kind >= Kind::write && kind <= Kind::fallocate; }
  bool is_refused() const;      // for lack of space, or by a quota
  bool reports_a_loss() const;  // It has failed as no call does on a local disk.
  std::string text() const;
};

using Slots = std::map<std::size_t, Descriptor>;
// A store is handed to the mount before this returns.
Task<Status> make_call(Kernel* kernel, Slots* slots, Call call);

struct TreeFile {
  Attributes attributes;
  Bytes data;  // or the target of a symlink
  std::map<std::string, Bytes> xattrs;
};
using Tree = std::map<std::string, TreeFile>;  // by path
// Returns the directory `path` and all below it, or an empty tree if there is none.
Task<Result<Tree>> read_tree(fs::Operations* files, std::string path, bool with_contents = true);

struct Round {
  std::string directory;    // The first call makes it.
  std::vector<Call> calls;  // None follows one that reports a loss.
  std::size_t returned_before_strike = 0;
  bool is_space_short = false;    // Calls may be refused.
  bool is_journal_small = false;  // Any write may leave a gap.
  bool may_conflict = false;      // Another mount has changed its files, or may have had its lock.
  bool has_machine_died = false;
  bool has_new_mount_reported = false;  // a loss, after the program has died
  // Without contents. Both are empty unless the program made no call between the two.
  Tree before_strike, after_redo;
  Tree found;  // at the end, without the changes of other mounts
  Tree saved;  // lost+found
};

// Returns the rule that is broken, or nothing.
std::string judge(const Round& round);

}  // namespace plumeria::sim::living
