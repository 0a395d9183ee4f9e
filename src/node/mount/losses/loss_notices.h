// Keeps a *notice* for each process, and each process group, that has yet to be told that one of
// its changes was lost, and decides which calls fail in order to tell it. Does no I/O.
//
// The group gets a notice because a script outlives its commands. A failed change of data or names,
// or a failed fsync, ends the caller's notices. A failed change of attributes does not, because
// programs such as mv(1) only warn of that. Only the first such change fails.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <vector>

#include "file_system/fs/author.h"

namespace plumeria::mount {

// The notice of one process or group. A take-over passes notices on to a daemon of another
// version, so the fields must never change.
struct LossNotice {
  fs::Author author;  // For a group, `process` is its negated id, as for kill(2).
  bool has_failed_attributes = false;
  void fields(auto& wire) {
    bool unused = false;
    wire(author, has_failed_attributes, unused);
  }
};

class LossNotices {
 public:
  enum class Call : std::uint8_t {
    essential,   // a change of data or names, or an fsync
    attributes,  // also fallocate(2), which is mostly a hint
  };

  bool empty() const { return notices_.empty(); }
  // Gives the author and its process group a notice. A caller that the daemon cannot see in /proc
  // has its user in place of the group, and in some requests its lock owner in place of the
  // process.
  void add(const fs::Author& author);
  // Returns whether this call of the author has to fail. If so, the notice records that it has.
  bool take(const fs::Author& author, Call call);
  // Whether the author or its group has a notice.
  bool has(const fs::Author& author) const;
  // Removes the notices of the authors for which `is_gone` returns true.
  void remove_if(absl::FunctionRef<bool(const fs::Author&)> is_gone);

  std::vector<LossNotice> save() const;
  void restore(const LossNotice& notice) { notices_[notice.author] = notice; }

 private:
  absl::btree_map<fs::Author, LossNotice> notices_;
};

}  // namespace plumeria::mount
