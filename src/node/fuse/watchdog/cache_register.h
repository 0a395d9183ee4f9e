// What a daemon shares with its watchdog: which inodes the kernel has, and until when it may use
// what it has cached of them (docs/design/watchdog.md, "The register").
//
// The register follows requests and replies alone, so no handler can forget to update it. It names
// inodes by the kernel's node ids, and leaves out those of .snapshots, which never change. Both
// processes run the same program, so its layout is no frozen format.
//
// Invariant  At every instant it has at least what the kernel has: it adds before a reply is sent,
//            and removes only after the kernel has said so.
// Threads    The daemon's executor changes it. The const methods may be called from any thread of
//            the daemon, and from a process that was forked after map().
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "node/fuse/protocol/request.h"
#include "node/fuse/watchdog/shared_table.h"
#include "runtime/base/bytes.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

struct CachedNode {
  std::uint64_t node = 0;
  // False if the file's last handle has been released. No process can then reach its pages without
  // an OPEN. An inode that has never had a handle may show pages, as a symbolic link does.
  bool may_show_pages = true;
  friend bool operator==(const CachedNode&, const CachedNode&) = default;
};

class CacheRegister {
 public:
  static Result<CacheRegister> map();

  // For each request when it has been read. `node` is the node id in its header.
  void heard(std::uint32_t opcode, std::uint64_t node, Arguments arguments);
  // For each successful reply, before it is sent.
  void replying(std::uint32_t opcode, std::uint64_t node, ByteView body);
  // For what the kernel has without a reply of this daemon: the root, and what is taken over.
  void add_lookups(std::uint64_t node, std::uint64_t count);
  void add_handle(std::uint64_t node);

  // The open files come first, but last if they may have dirty pages, at which a purge is slow.
  std::vector<CachedNode> nodes() const;

  // The time at which the watchdog invalidates the kernel's caches, unless the daemon has set
  // another by then. At first it is TimePoint::max().
  TimePoint deadline() const { return *deadline_; }
  void set_deadline(TimePoint deadline) { *deadline_ = deadline; }

 private:
  struct Inode {
    static constexpr std::int32_t never_opened = -1;
    std::atomic<std::uint64_t> key;  // the node id
    // Modulo 2^32. That suffices, because only the lookups in flight remain after a FORGET.
    std::uint32_t lookups;
    std::atomic<std::int32_t> handles;
    // The file has been created, or opened with O_RDWR, since it was last closed.
    std::atomic<bool> may_be_dirty;

    void clear() {
      lookups = 0;
      handles = never_opened;
      may_be_dirty = false;
    }
  };

  CacheRegister(os::SharedMemory memory, SharedTable<Inode> inodes);
  void note_writer(std::uint64_t node);
  void add_listing(ByteView entries);
  void forget(std::uint64_t node, std::uint64_t count);

  os::SharedMemory memory_;
  std::atomic<TimePoint>* deadline_;  // in `memory_`
  SharedTable<Inode> inodes_;
};

}  // namespace plumeria::fuse
