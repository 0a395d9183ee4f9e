// Which authors have yet to hear that a change of theirs was lost, and which of their calls fail
// for that. Does no I/O.
//
// One error is not always enough. mv(1) only warns if it cannot set a file's times or owner, and
// then removes its source. So the error of such a call does not end the notice, and merely is not
// repeated for that kind of call. The next close(2) then fails too, because it may be the program's
// last call. That does not end the notice either, since other programs ignore its result.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <vector>

#include "file_system/fs/author.h"

namespace plumeria::fuse {

// The fields are frozen, because a take-over passes them on.
struct LossNotice {
  fs::Author author;
  bool has_failed_attributes = false, has_failed_close = false;
  void fields(auto& wire) { wire(author, has_failed_attributes, has_failed_close); }
};

class LossNotices {
 public:
  enum class Call : std::uint8_t {
    essential,   // a change of data or names, or an fsync
    attributes,  // also fallocate(2), which is mostly a hint
    close,       // of a descriptor that can write
  };

  bool empty() const { return notices_.empty(); }
  // An author with a lock owner is recognized only by some of its requests. So its user gets a
  // notice too, which any unseen caller of that user takes.
  void add(const fs::Author& author);
  // Returns whether this call has to fail, and then counts it as having done so.
  bool take(const fs::Author& author, Call call);
  void remove_if(absl::FunctionRef<bool(const fs::Author&)> is_gone);

  std::vector<LossNotice> save() const;
  void restore(const LossNotice& notice) { notices_[notice.author] = notice; }

 private:
  bool take_exactly(const fs::Author& author, Call call);

  absl::btree_map<fs::Author, LossNotice> notices_;
};

}  // namespace plumeria::fuse
