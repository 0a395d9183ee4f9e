// The calls of a mount that are not durable yet, in memory that outlives its daemon
// (docs/design/journal.md). It is a ring of entries. JournalWriter fills it, and Redo makes them
// again under the next lease. Does no I/O.
//
// Invariant  The memory is a valid journal at whatever instant the process dies: one store of a
//            word publishes each change.
// Entries    An entry is *pending* until it is durable. It then stays until it is *settled*, which
//            means that no crash can leave its inodes older, and until its caller has the reply.
// Ownership  Borrows the memory. It outlives the leases of its mount.
// Threads    The executor's.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/journal/entry.h"

namespace plumeria::fs {

struct JournalMemory {
  MutableByteView bytes;   // all zeros if new; aligned to a word
  std::uint64_t boot = 0;  // What another boot has written is ignored, as it may be torn.
  // Whether so many of the bytes can be used. The first Journal::size_min always can.
  std::function<bool(std::size_t)> allocate = [](std::size_t) { return true; };
  // Keeps a copy of them for people, and returns its name.
  std::function<std::string()> set_aside = [] { return std::string(); };
};

class Journal {
 public:
  using Id = std::uint64_t;  // Entries are numbered as they come.
  static constexpr std::size_t note_max = 60u << 10, ring_start = 128u << 10;  // bytes
  static constexpr std::size_t size_min = 256u << 10, size_default = 32u << 20;
  // The bit that the kernel sets in the number of a request that it sends again.
  static constexpr std::uint64_t resent = 1ull << 63;

  struct Store {
    std::array<std::uint64_t, 2> uuid{};
    std::uint64_t restore_version = 0;
    bool operator==(const Store&) const = default;
  };

  explicit Journal(JournalMemory memory) : memory_(std::move(memory)) {}
  // Reads what an earlier daemon has left. Until then the journal appears empty. Errc::mismatch if
  // that is of another store, restore or version, or damaged; only set_aside() may follow then.
  Status open(const Store& store);
  // Whether the memory has pending calls or a note, for whatever store. This closes the journal.
  bool has_contents();
  // A successor has the memory. From now on this object appears empty, and changes nothing.
  void close();
  // Copies the journal for people, begins an empty one, and returns the name of the copy.
  std::string set_aside();

  // What the mount has to tell of earlier losses. The journal only keeps it.
  ByteView note() const;
  void set_note(ByteView note);  // Requires: it has at most note_max bytes.

  // Without room it returns nothing, and is_incomplete() from then on.
  std::optional<Id> append(const JournalEntry& entry);
  // The first entry and its file. Requires: there is one.
  std::pair<Id, InodeNumber> oldest() const { return {first_id_, slots_.front().inode}; }
  Id next_id() const { return first_id_ + slots_.size(); }
  void made_durable(Id id);
  void travelled(Id id);
  void settle(Id id);  // implies made_durable()
  void settle_all();
  // Removes the oldest settled entries, up to the first for whose request `keeps` returns true.
  void trim(absl::FunctionRef<bool(std::uint64_t request)> keeps);
  void clear();  // also forgets all requests

  bool has_pending() const { return pending_ > 0 || is_incomplete(); }
  // Whether it may lack calls of which nothing is known. settle_all() ends that.
  bool is_incomplete() const;
  void set_incomplete(bool is);
  double fill() const;  // from 0 to 1
  // Whether so many more bytes of this user's files fit into its share.
  bool has_room(std::uint32_t uid, std::uint64_t bytes);
  std::vector<JournalEntry> entries() const;
  std::vector<JournalEntry> pending_gaps() const;

  // Counts a redo, and returns how many have begun since the last settle_all().
  std::uint32_t count_attempt();

  // A request that was under way at the end of a lease may have taken effect. If may_have_made(),
  // find() returns its entry, or nothing if it has not. Errc::io: that is not known.
  bool may_have_made(std::uint64_t request) const {
    return (request & resent) != 0 || (request != 0 && request <= last_redone_);
  }
  Result<std::optional<JournalEntry>> find(std::uint64_t request) const;
  // Notes that this request may have taken effect although it has no entry.
  void doubt(std::uint64_t request);

 private:
  struct Header;
  struct Slot {
    std::uint32_t offset = 0, size = 0, uid = 0;
    CallKind kind{};
    bool is_durable = false, is_settled = false;
    std::uint64_t request = 0;
    InodeNumber inode{};
  };

  Header& header() const;
  MutableByteView ring() const { return memory_.bytes.subspan(ring_start); }
  bool load();
  void reset();
  std::optional<JournalEntry> read(std::size_t offset, std::size_t size) const;
  void add_slot(const JournalEntry& entry, std::size_t offset, std::size_t size);
  void publish_ends();
  void grow(std::size_t size);
  std::optional<std::size_t> find_place(std::size_t size);

  const JournalMemory memory_;
  Store store_;
  bool is_open_ = false, was_incomplete_ = false;
  std::size_t allocated_ = size_min - ring_start, capacity_ = 0;  // bytes of the ring
  std::deque<Slot> slots_;
  Id first_id_ = 0;
  std::size_t pending_ = 0, used_ = 0;
  absl::flat_hash_map<std::uint32_t, std::size_t> used_by_;  // bytes, by the owner of the file
  std::uint64_t last_redone_ = 0;
};

}  // namespace plumeria::fs
