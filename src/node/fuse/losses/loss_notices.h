// Keeps a *notice* for each process that has yet to be told that one of its changes was lost, and
// decides which of that process's calls fail in order to tell it. Does no I/O.
//
// One failed call is not always enough. For example, mv(1) only warns if it cannot set the times or
// the owner of its copy, and then removes the source. So the effect depends on the kind of call:
//
//   essential    The call fails, and that ends the notice.
//   attributes   The first such call fails, and later ones succeed. The notice stays.
//   close        After a call of the kind `attributes` has failed, one close(2) fails too, because
//                it may be the program's last call. The notice stays, because many programs ignore
//                the result of close(2).
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <vector>

#include "file_system/fs/author.h"

namespace plumeria::fuse {

// The notice of one author, and which of its calls have failed so far. A take-over passes notices
// on to a daemon of another version, so the fields must never change.
struct LossNotice {
  fs::Author author;
  bool has_failed_attributes = false, has_failed_close = false;
  void fields(auto& wire) {
    wire(author, has_failed_attributes, has_failed_close);
  }  // a change of attributes, or fallocate(2), which programs mostly use as a hint
};

class LossNotices {
 public:
  enum class Call : std::uint8_t {
    essential,   // a change of data or names, or an fsync
    attributes,  // also fallocate(2), which is mostly a hint
    close,       // the closing of a descriptor that can write
  };

  bool empty() const { return notices_.empty(); }
  // Gives the author a notice. A caller that the daemon cannot see in /proc is known only by its
  // user and, in some requests, by its lock owner. An author with a lock owner therefore gets a
  // second notice under its user alone, which any unseen caller of that user can take.
  void add(const fs::Author& author);
  // Returns whether this call of the author has to fail. If so, the notice records that it has.
  bool take(const fs::Author& author, Call call);
  // Removes the notices of the authors for which `is_gone` returns true.
  void remove_if(absl::FunctionRef<bool(const fs::Author&)> is_gone);

  std::vector<LossNotice> save() const;
  void restore(const LossNotice& notice) { notices_[notice.author] = notice; }

 private:
  bool take_exactly(const fs::Author& author, Call call);

  absl::btree_map<fs::Author, LossNotice> notices_;
};

}  // namespace plumeria::fuse
