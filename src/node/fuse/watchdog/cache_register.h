// The *register*: the memory that a daemon shares with its watchdog (docs/design/watchdog.md, "The
// register"). It lists the inodes that the kernel has, so that the watchdog can invalidate them
// without the daemon's help. It also holds the deadline at which the watchdog does so.
//
// With -o survive the register is *complete*. It then also has the kernel's names and handles, and
// what the daemon's death would lose, which is all that a successor needs
// (docs/design/survival.md).
//
// The lists are derived from the raw requests and replies alone, so no handler can forget to update
// them. They name inodes by the kernel's node ids. They leave out the inodes below .snapshots,
// which never change, and what only echoes are given (fuse/events/ghosts.h). Both processes run
// the same program, so the layout may change between versions.
//
// Invariant  At every instant the lists contain all that the kernel has, and perhaps more. An inode
//            or a handle is added before the reply that gives it to the kernel, and is removed only
//            after the kernel's FORGET or RELEASE.
// Threads    Only the daemon's executor changes it. nodes() and deadline() may be called from any
//            thread of the daemon, and from a process that was forked after map(). Such a process
//            may call the other const methods once the daemon has died.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "node/fuse/connection/device.h"
#include "node/fuse/events/echo_marks.h"
#include "node/fuse/protocol/request.h"
#include "node/fuse/watchdog/name_register.h"
#include "node/fuse/watchdog/risk_register.h"
#include "node/fuse/watchdog/shared_table.h"
#include "runtime/base/bytes.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

struct CachedNode {
  std::uint64_t node = 0;
  // Whether a process may be able to read the inode's cached pages without a request. It is false
  // once a file's last handle has been released, because the next reader has to send an OPEN. It is
  // true for an inode that has never had a handle: a symbolic link, or a file in a mounted snapshot
  // whose kernel sends no OPEN.
  bool may_show_pages = true;
  friend bool operator==(const CachedNode&, const CachedNode&) = default;
};

class CacheRegister {
 public:
  // Creates an empty register in memory that processes forked afterwards will share.
  static Result<CacheRegister> map(bool is_complete = false);
  bool is_complete() const { return survival_.has_value(); }

  // To be called for each request that has been read. `node` is the node id in its header.
  void heard(std::uint32_t opcode, std::uint64_t node, Arguments arguments);
  struct Asked {
    std::uint32_t opcode = 0;
    std::uint64_t node = 0, unique = 0;
    std::uint32_t open_flags = 0;
    Arguments arguments{ByteView()};  // Only a complete register reads these two.
    bool is_own = false;              // The request comes from a thread of the daemon.
  };
  // To be called for each successful reply, before it is sent. `body` is the reply without its
  // header. replied() must follow when it has been sent.
  void replying(const Asked& request, ByteView body);
  void replied();
  // These two add what the kernel has without any reply from this daemon: the root, and all that a
  // take-over has brought. A `generation` or a `mode` of 0 is unknown.
  void add_inode(std::uint64_t node, std::uint64_t lookups, std::uint64_t generation,
                 std::uint32_t mode);
  void inherit(const SavedSession& saved, const SavedDevice& device);
  // Adds a name that the kernel may have given to the inode, although no reply says so. Only a
  // complete register keeps it.
  void add_former_name(std::uint64_t parent, std::string_view text, std::uint64_t node);

  // All inodes, in the order for a purge. Open files come first, because processes can read their
  // pages. But those that may have dirty pages come last, because a purge is slow at them.
  std::vector<CachedNode> nodes() const;

  // The time at which the watchdog invalidates the kernel's caches. A daemon that is running keeps
  // moving it into the future. It is TimePoint::max() until it is first set.
  TimePoint deadline() const { return header_->deadline; }
  void set_deadline(TimePoint deadline) { header_->deadline = deadline; }

  // Any thread may change the marks.
  events::EchoMarks& echo_marks() { return header_->echo_marks; }
  const events::EchoMarks& echo_marks() const { return header_->echo_marks; }
  // As in SavedSession.
  std::optional<WallTime> events_complete_until() const {
    const WallTime time = header_->events_complete_until;
    return time == WallTime() ? std::nullopt : std::optional(time);
  }
  void set_events_complete_until(std::optional<WallTime> time) {
    header_->events_complete_until = time.value_or(WallTime());
  }

  // ---- The rest requires a complete register ----

  RiskRegister& risks() { return survival_->risks; }
  std::uint64_t generation(std::uint64_t node);  // 0: unknown
  // As NameRegister::prune(). The names of placeholders stay for as long as those do.
  void prune_names(absl::FunctionRef<bool(const NameRegister::Entry&)> is_needed);

  // An inode is *doubted* if the register may count lookups that the kernel does not. That is so
  // after a FORGET that leaves some, and if the purge after a death has missed the inode. The next
  // lookup by an application ends the doubt.
  std::vector<std::uint64_t> doubted() const;
  // Records whether the kernel has a doubted inode. If it has lacked the inode three times in a
  // row, the inode is removed, and the result is true.
  bool resolve_doubt(std::uint64_t node, bool is_missing);

  // The state for a successor, but for `requests` and `missing_inodes`. It has every doubt that is
  // safe: no size and no permission is known, and every name is active. Nothing if the mount must
  // not survive (RiskRegister::read()).
  std::optional<SavedSession> save(const SavedDevice& device, bool is_snapshot) const;
  // The handle in the last reply that had one, if that was the reply to this request, and else 0.
  // Only that reply can have been recorded without being sent.
  std::uint64_t handle_opened_by(std::uint64_t unique) const;

 private:
  struct Header {
    std::atomic<TimePoint> deadline = TimePoint::max();
    std::atomic<std::uint64_t> last_opener = 0, last_handle = 0;
    std::atomic<WallTime> events_complete_until{};
    events::EchoMarks echo_marks;
  };
  struct Inode {
    static constexpr std::int32_t never_opened = -1;
    std::atomic<std::uint64_t> key;  // the node id
    // The kernel's count of lookups, modulo 2^32. The count matters only after a FORGET, which
    // leaves just the few lookups whose replies are in flight. So an overflow does no harm.
    std::uint32_t lookups;
    std::atomic<std::int32_t> handles;
    std::uint64_t generation;  // 0: unknown
    // The file has been created, or opened with O_RDWR, since it was last without a handle.
    std::atomic<bool> may_be_dirty;
    std::uint8_t type;        // the bits S_IFMT of its mode, shifted down; 0: unknown
    bool is_reused;           // as in KnownInodes
    std::uint8_t doubts;      // 0: it is not doubted. Otherwise one more than its misses.
    std::uint32_t last_name;  // tag_of() the name that it was given last; only for messages

    void clear() {
      generation = lookups = last_name = 0;
      handles = never_opened;
      may_be_dirty = is_reused = false;
      type = doubts = 0;
    }
    std::uint32_t mode() const { return std::uint32_t{type} << 12; }
    void describe(std::uint64_t its_generation, std::uint32_t its_mode);
  };
  struct Handle {
    std::atomic<std::uint64_t> key;   // the number of the handle
    std::atomic<std::uint64_t> node;  // It is written last. While it is 0, the record is invalid.
    std::uint64_t generation;
    std::uint32_t flags;
    bool may_be_linked;  // as in fs::Handle
    void clear() { node = 0; }
  };
  struct Placeholder {
    std::atomic<std::uint64_t> key;  // its node id
    std::uint64_t inode;             // for which it stands
    void clear() { inode = 0; }
  };
  struct Survival {
    NameRegister names;
    SharedTable<Handle> handles;
    SharedTable<Placeholder> placeholders;
    RiskRegister risks;
  };
  class Saver;

  CacheRegister(os::SharedMemory memory, SharedTable<Inode> inodes);
  static bool is_made_up(std::uint64_t node);
  void add_entry(const Asked& request, std::string_view name, const fuse_entry_out& entry);
  void add_listing(const Asked& request, ByteView entries);
  static std::uint32_t tag_of(const NameRegister::Entry& name);
  void add_name(const NameRegister::Entry& name, bool is_last = true);
  void rename(const Asked& request);
  void opened(const Asked& request, std::uint64_t node, std::uint64_t its_generation,
              std::uint64_t handle);
  void add_handle(std::uint64_t node, std::uint32_t flags, const fs::Handle& handle);
  void release(std::uint64_t node, std::uint64_t handle);
  void forget(std::uint64_t node, std::uint64_t count);

  os::SharedMemory memory_;
  Header* header_;  // in `memory_`
  SharedTable<Inode> inodes_;
  std::optional<Survival> survival_;
  // The entries of the present reply that give the number of a known inode to another file.
  std::vector<fuse_entry_out> reuses_;
};

}  // namespace plumeria::fuse
