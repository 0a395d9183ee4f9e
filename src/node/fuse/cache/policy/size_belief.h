// What size the kernel may believe a file to have, as far as that follows from the replies. Does no
// I/O.
//
// The kernel takes a size from a reply only when the caller runs again. It ignores the size if the
// inode was invalidated since the request, or while another caller writes (docs/design/kernel.md,
// "Sizes"). So all that is known are bounds, until the kernel is made to reload the size.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace plumeria::fuse {

class SizeBelief {
 public:
  // The reply that first names the inode is never ignored.
  explicit SizeBelief(std::uint64_t size) : now_{size, size}, then_(now_) {}

  // Whether the kernel may believe in less, or in more, than `size`.
  bool may_be_less_than(std::uint64_t size) const { return now_.least < size; }
  bool may_be_more_than(std::uint64_t size) const { return now_.most > size; }
  std::uint64_t least() const { return now_.least; }
  std::uint64_t most() const { return now_.most; }

  // A reply names this size, and may be ignored.
  void told(std::uint64_t size) {
    now_.widen(size);
    then_.widen(size);
  }
  // The kernel sets the size when `thread` takes the reply. heard_from() shows that it has.
  void will_be(std::uint32_t thread, std::uint64_t size) {
    now_.widen(size);
    then_ = {size, size};
    thread_sets_ = true;
    ++sets_;
    thread_ = thread;
  }
  void will_be_at_least(std::uint32_t thread, std::uint64_t end) {
    then_ = now_;
    then_.at_least(end);
    now_.most = then_.most;
    thread_sets_ = false;
    thread_ = thread;
  }
  // A thread sends a request, so it has taken all earlier replies.
  void heard_from(std::uint32_t thread) {
    if (thread != thread_) return;
    now_ = then_;
    thread_ = 0;
  }
  // The size, if it is known exactly and nobody is about to set it.
  std::optional<std::uint64_t> settled() const {
    const Bounds exactly{now_.least, now_.least};
    if (thread_ != 0 || now_ != exactly || then_ != exactly) return {};
    return now_.least;
  }
  // The thread that is going to change the size; 0: none.
  std::uint32_t waits_for() const { return thread_; }
  // Whether that thread may make the size smaller.
  bool waits_for_setter() const { return thread_ != 0 && thread_sets_; }
  // The kernel was seen to believe in exactly this.
  void is(std::uint64_t size) {
    now_ = {size, size};
    ++sets_;
    if (thread_ == 0) {
      then_ = now_;
    } else {
      now_.widen(then_.least);
      now_.widen(then_.most);
    }
  }
  // The kernel is made to believe in at least `size`, at some moment between these two. If a size
  // is set meanwhile, there is no saying which came last.
  struct Growth {
    std::uint64_t size = 0;
    std::uint32_t sets = 0;
    bool meets_setter = false;
  };
  Growth begins_to_grow(std::uint64_t size) {
    const Growth growth{size, sets_, thread_ != 0 && thread_sets_ && then_.least < size};
    may_have_grown(size);
    return growth;
  }
  void has_grown(const Growth& growth) {
    may_have_grown(growth.size);
    if (growth.meets_setter || growth.sets != sets_) return;
    now_.at_least(growth.size);
    then_.at_least(growth.size);
  }

 private:
  struct Bounds {
    std::uint64_t least = 0, most = 0;

    bool operator==(const Bounds&) const = default;
    void widen(std::uint64_t size) {
      least = std::min(least, size);
      most = std::max(most, size);
    }
    void at_least(std::uint64_t size) {
      least = std::max(least, size);
      most = std::max(most, size);
    }
  };

  void may_have_grown(std::uint64_t size) {
    now_.most = std::max(now_.most, size);
    then_.most = std::max(then_.most, size);
  }

  Bounds now_;
  Bounds then_;  // when `thread_` has taken its reply
  std::uint32_t thread_ = 0;
  std::uint32_t sets_ = 0;
  bool thread_sets_ = false;  // else it can only make the file longer
};

}  // namespace plumeria::fuse
