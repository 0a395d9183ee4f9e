// Tracks which size the kernel may believe one regular file to have, as far as that follows from
// the daemon's replies (docs/design/kernel.md, "Sizes"). All sizes are in bytes. Does no I/O.
//
// The kernel takes the size from a reply only when the caller's thread runs again. It ignores the
// size if the inode was invalidated since the request, or while another caller writes. So the
// daemon knows only a lower and an upper bound. For example:
//
//   the first LOOKUP is answered with 100       SizeBelief(100)   [100, 100]
//   a GETATTR is answered with 300              told(300)         [100, 300]
//   a reload shows that the kernel has 300      is(300)           [300, 300]
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace plumeria::fuse {

class SizeBelief {
 public:
  // `size` is that of the reply which creates the kernel's inode. The kernel never ignores it.
  explicit SizeBelief(std::uint64_t size) : now_{size, size}, then_(now_) {}

  // Whether the kernel's size may be smaller, or larger, than `size`.
  bool may_be_less_than(std::uint64_t size) const { return now_.least < size; }
  bool may_be_more_than(std::uint64_t size) const { return now_.most > size; }
  std::uint64_t least() const { return now_.least; }
  std::uint64_t most() const { return now_.most; }

  // Records a reply with this size, which the kernel may either take or ignore.
  void told(std::uint64_t size) {
    now_.widen(size);
    then_.widen(size);
  }
  // Records a reply that the kernel never ignores, such as that to a SETATTR. The kernel's size
  // becomes `size` when `thread` takes the reply. The bounds narrow to it at heard_from().
  void will_be(std::uint32_t thread, std::uint64_t size) {
    now_.widen(size);
    then_ = {size, size};
    set_to_ = size;
    thread_sets_ = true;
    ++sets_;
    thread_ = thread;
  }
  // Records a reply, such as that to a WRITE, which raises the kernel's size to at least `end` when
  // `thread` takes it.
  void will_be_at_least(std::uint32_t thread, std::uint64_t end) {
    then_ = now_;
    then_.at_least(end);
    now_.most = then_.most;
    thread_sets_ = false;
    thread_ = thread;
  }
  // Records that a thread has sent a request, which proves that it has taken its earlier replies.
  void heard_from(std::uint32_t thread) {
    if (thread != thread_) return;
    now_ = then_;
    thread_ = 0;
  }
  // The kernel's size, if it is known exactly and no reply in flight is about to change it.
  std::optional<std::uint64_t> settled() const {
    const Bounds exactly{now_.least, now_.least};
    if (thread_ != 0 || now_ != exactly || then_ != exactly) return {};
    return now_.least;
  }
  // The thread whose reply is going to change the size, or 0 if there is none.
  std::uint32_t waits_for() const { return thread_; }
  // Whether that thread's reply was recorded by will_be(), and so may make the size smaller.
  bool waits_for_setter() const { return thread_ != 0 && thread_sets_; }
  // Records that the kernel was seen to have exactly this size. A reply in flight may still change
  // it.
  void is(std::uint64_t size) {
    now_ = {size, size};
    ++sets_;
    if (thread_ == 0) {
      then_ = now_;
    } else if (thread_sets_) {  // Either it has set its size before, or that replaces this one.
      then_.least = std::max(then_.least, std::min(size, set_to_));
      then_.most = std::min(then_.most, std::max(size, set_to_));
    }
    now_.widen(then_.least);
    now_.widen(then_.most);
  }
  // A notification raises the kernel's size to at least `size`, at some moment between
  // begins_to_grow() and has_grown(). If the size is also set during that time, the order of the
  // two is unknown, and has_grown() leaves the lower bound as it is.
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
  Bounds then_;               // the bounds that will hold once `thread_` has taken its reply
  std::uint64_t set_to_ = 0;  // by the last will_be()
  std::uint32_t thread_ = 0;
  std::uint32_t sets_ = 0;    // Counts the calls of will_be() and is().
  bool thread_sets_ = false;  // If it is false, the reply to `thread_` can only raise the size.
};

}  // namespace plumeria::fuse
