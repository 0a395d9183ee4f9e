// What a reader of a file may find while others write, append and truncate: all that is known of
// what was done to it when. It is in shared memory, outside of the file system.
//
// A file is made of words of eight bytes, each of which names the write or append that put it
// there. Everything that is done has a moment before it begins and one after it has ended, all of
// one counter; so what had ended when something else began came before it, on whatever mount.
//
//   a word of a write     must not be older than the last write there that had ended when the read
//                         began, nor come back after a truncate that cut it off
//   a word of an append   must be older than neither; where the bytes went is not known
//   zeros, or the end     must be explained by a truncate: one that may have come after the last
//                         write, or after what had made the file reach that far
//
// A write that goes, or may go, behind the end is `loose` until the next one: a store there may be
// lost, or appear later, and Linux may lose such a write(2) (docs/reference/linux.md).
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>

namespace plumeria::stress {

using Moment = std::uint64_t;
using Word = std::uint64_t;  // the writer in the highest 8 bits, then its change's number

class History {
 public:
  static constexpr std::size_t group = 6 * 4096, slots_of_group = 9;
  static constexpr std::size_t slots = 4 * slots_of_group;
  static constexpr std::size_t body = slots / slots_of_group * group;  // where slots are
  static constexpr std::size_t longest = 48 * 4096;
  static constexpr int writers = 4, appenders = 2;

  // What one writer writes, always as a whole: three pages, or less than one, across
  // their ends.
  struct Slot {
    std::size_t begin = 0, end = 0;
    int number = 0;
  };
  static Slot slot(int number);
  static int slot_at(std::size_t offset);
  static int writer_of(int slot) { return slot % writers; }

  struct Change {
    Moment began = 0;
    Word word = 0;
    Moment reached = 0;
    std::size_t size = 0;  // of a truncate
  };
  // Only the slot's writer does.
  Change begin_write(int slot);
  void end_write(int slot, const Change& change, bool may_extend);
  Change begin_truncate(std::size_t size);
  void end_truncate(const Change& change);
  Change begin_append(int appender);
  void end_append(int appender, const Change& change);
  // Something that began at this moment and has ended has made the file at least so long.
  void reached(Moment began, std::size_t size);

  // What had been done when a read began.
  struct Before {
    Moment reached[longest / 512], cut[longest / 512];
    Word written[slots];
    Moment ended[slots];
  };
  void look(Before& before) const;
  // Why the word cannot have been read there; null if it can.
  const char* objection(const Before& before, std::size_t offset, Word word) const;
  // Whether the file may have ended there or before, at some moment since.
  bool may_end(const Before& before, std::size_t offset) const;
  bool was_cut_since(Moment began) const;

 private:
  static constexpr std::size_t fragment = 512, fragments = longest / fragment;
  static constexpr std::uint64_t remembered = 4096;
  static constexpr Word loose = Word{1} << 63;
  struct Fragment {
    std::atomic<Moment> reached;     // the last beginning of what made the file reach beyond it
    std::atomic<Moment> maybe_cut;   // the last end of a truncate that cut some of it
    std::atomic<Moment> surely_cut;  // the last beginning of one, which has ended, that cut it all
    std::atomic<int> being_cut;
  };
  struct Written {
    std::atomic<Word> begun, done;  // done: with `loose`
    std::atomic<Moment> ended;      // of that, or of a later one
  };
  struct Appended {
    std::atomic<std::uint64_t> begun;
    std::atomic<Moment> ended[remembered];  // 0: not yet
  };
  Moment now() { return ++moment_; }
  bool may_be_cut_since(std::size_t fragment_number, Moment moment) const;
  const char* objection_to_append(const Before& before, std::size_t offset, Word word) const;

  std::atomic<Moment> moment_;
  Fragment fragments_[fragments];
  Written written_[slots];
  Appended appended_[appenders];
  std::atomic<Moment> last_cut_;
  std::atomic<int> cutting_;
};

}  // namespace plumeria::stress
