// A mount's byte ranges of inode locks (docs/protocol.md, "Byte ranges of files"). This shell
// carries out the decisions of FileRangeCore. Users get it from Clerk::file_ranges().
//
// A range conflicts with overlapping ranges and with the whole lock, also with this clerk's own.
// The pins of one clerk do not exclude each other.
//
// Invariant   The core's effects are carried out in order, before the outermost call returns.
// Ownership   Borrows the servers and the options. Outlives its pins.
// Threads     Every call comes from the executor.
// Errors      Errc::again (see acquire()), or the error that was given to end().
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <utility>

#include "base/coro/async.h"
#include "base/result.h"
#include "clerk/clerk.h"
#include "clerk/ranges/file_range_core.h"
#include "clerk/servers/lock_servers.h"

namespace plumeria::clerk {

class FileRanges {
 public:
  // Keeps bytes from being released; dropped by the destructor. Movable.
  class BytesPin {
   public:
    BytesPin(FileRanges& owner, FileRangeUse use) : owner_(&owner), use_(use) {}
    BytesPin(BytesPin&& other) noexcept
        : owner_(std::exchange(other.owner_, nullptr)), use_(other.use_) {}
    BytesPin& operator=(BytesPin&&) = delete;
    ~BytesPin() {
      if (owner_ != nullptr) owner_->unpin(use_);
    }

   private:
    FileRanges* owner_;
    FileRangeUse use_;
  };
  struct Counts {
    std::uint64_t requests = 0, grants = 0, releases = 0, local_hits = 0;
  };

  // `usable` tells whether the lease is usable now. `rearm` is called when next_tick() may have
  // changed.
  FileRanges(World world, const ClerkOptions& options, LockServers& servers,
             std::function<bool()> usable, Callback rearm);
  FileRanges(const FileRanges&) = delete;
  FileRanges& operator=(const FileRanges&) = delete;

  // `handler` is called when bytes are to be released and no longer pinned. It must not wait. Its
  // owner calls released(), then or later, when nothing is dirty or cached under these bytes.
  // Requires: it is set before the first acquire().
  void on_leaving(std::function<void(LeavingRanges)> handler) { on_leaving_ = std::move(handler); }
  void released(LockName name);

  // Waits as long as it takes. Errc::again: refuse_writers() was called. Requires: a lock of an
  // inode, and a lease that is not read-only.
  Task<Result<BytesPin>> acquire(FileRangeUse use);
  // These two are as in FileRangeCore.
  void refuse_writers(LockName name);
  void give_back(LockName name);
  const FileRangeCore& core() const { return core_; }

  // The rest is for the other parts of the clerk.
  const Counts& counts() const { return counts_; }
  void granted(const lock::Grant& grant);
  void refused(const lock::Refused& refused);
  void revoked(const lock::Revoke& revoke);
  void ask_again();
  void tick();
  void renewed() { lease_changed_.notify_all(); }
  // The lease is over. All waits fail with `why`, and nothing is released any more.
  void end(const Error& why);
  // See Clerk::abandon_calls().
  void abandon_calls() { is_abandoned_ = true; }

 private:
  bool try_pin(const FileRangeUse& use);
  Task<Result<BytesPin>> wait_for_pin(FileRangeUse use);
  Task<Status> wait_until_usable();
  void unpin(const FileRangeUse& use);
  void process();
  void carry_out(FileRangeEffect effect);

  World world_;
  LockServers& servers_;
  std::function<bool()> usable_;
  Callback rearm_;
  LockObserver* const observer_;
  Monitor* const monitor_;
  std::function<void(LeavingRanges)> on_leaving_;
  FileRangeCore core_;
  FileRangeEffects effects_;  // not yet carried out
  bool is_processing_ = false, is_abandoned_ = false;
  std::optional<Error> why_over_;
  std::map<lock::Sequence, Promise<Status>> waits_;
  Event lease_changed_;
  Counts counts_;
};

}  // namespace plumeria::clerk
