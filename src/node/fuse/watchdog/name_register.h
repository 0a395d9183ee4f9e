// The part of the register that has the names under which the kernel may have its inodes
// (docs/design/survival.md, "The register"). Inodes are given by the kernel's node ids.
//
// A name is *current* if the last reply about it has given it to that inode. When a reply gives the
// name to another inode, the earlier entry stays as a *former* one, because a call that is under
// way may still use it.
//
// Invariant  An entry is complete whenever for_each() can see it, even if the writer is killed.
// Memory     64 bytes for a name of up to 36 bytes, and 328 for a longer one.
// Threads    Only the daemon's executor changes it. for_each() may also be called by a process that
//            was forked after map(), once the daemon has died.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <atomic>
#include <climits>
#include <cstdint>
#include <optional>
#include <string_view>

#include "node/fuse/watchdog/shared_table.h"

namespace plumeria::fuse {

class NameRegister {
 public:
  struct Entry {
    std::uint64_t parent = 0;
    std::string_view text;  // 1 to NAME_MAX bytes; valid until the next prune()
    std::uint64_t node = 0;
    bool is_current = true;
    bool is_long = false;  // The kernel may have cached the name with long_timeout.
  };

  // `capacity` is the highest number of entries.
  static Result<NameRegister> map(std::uint32_t capacity);

  // Copies the text. An entry that has once been long stays so.
  void add(const Entry& name);
  std::optional<Entry> find_current(std::uint64_t parent, std::string_view text);
  // Looks at the next few entries, and removes those for which `is_needed` returns false. It looks
  // at more of them than were added since the last call, so that regular calls bound the memory.
  void prune(absl::FunctionRef<bool(const Entry&)> is_needed);
  void for_each(absl::FunctionRef<void(const Entry&)> visit) const;

 private:
  struct Record {
    std::atomic<std::uint64_t> key;
    std::uint64_t parent;
    std::atomic<std::uint64_t> node;  // It is written last. While it is 0, the record is invalid.
    std::uint16_t length;
    bool is_current, is_long;
    std::array<char, 36> text;  // the name if it fits, and otherwise the address of its LongText

    void clear() {
      node = 0;
      is_long = false;
    }
    Entry entry() const;
  };
  static_assert(sizeof(Record) == 64);
  struct LongText {
    std::atomic<std::uint64_t> key;  // that of its Record
    std::array<char, NAME_MAX> text;
    void clear() {}
  };

  NameRegister(SharedTable<Record> records, SharedTable<LongText> long_texts)
      : records_(std::move(records)), long_texts_(std::move(long_texts)) {}

  SharedTable<Record> records_;
  SharedTable<LongText> long_texts_;
  std::size_t added_ = 0;  // since the last prune()
};

}  // namespace plumeria::fuse
