// A clerk's byte ranges, of programs' locks and of files (docs/design/locks.md, "Byte ranges").
// This is the shell around RangeCore, which carries out its decisions. Users get it from
// Clerk::ranges().
//
// A range conflicts with overlapping ranges and with the whole lock, whether this clerk or another
// holds them. But one clerk's pins of a file do not exclude each other. A program's unpinned bytes
// are released as soon as they are revoked, and a file's only after on_leaving().
//
// Invariant   The core's effects are carried out in order, before the outermost call returns.
// Ownership   Borrows the servers. Outlives each BytesPin. A RangePin may outlive it, and then
//             holds nothing.
// Threads     Every call comes from the executor.
// Errors      Errc::again (refused), Errc::interrupted (cancelled), or the error that was given to
//             end().
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/ranges/file_range_core.h"
#include "lock_service/clerk/ranges/program_range_core.h"
#include "lock_service/clerk/ranges/range_linger.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"

namespace plumeria::clerk {

// A program's hold on one range; dropped by the destructor. Movable.
class RangePin {
 public:
  RangePin() = default;
  RangePin(RangePin&& other) noexcept = default;
  RangePin& operator=(RangePin&& other) noexcept;
  ~RangePin() { drop(); }

  explicit operator bool() const { return owner_ != nullptr; }
  // Whether it may be relied on: the lease is neither lost nor about to be.
  bool holds() const;
  lock::LockName name() const { return use_.name; }
  // The fence number, which is above that of every earlier conflicting grant of any of these bytes.
  std::uint64_t fence() const { return fence_; }
  // Calls `tell` with the mode that this pin may keep whenever a request begins to wait for it, and
  // at once if one waits already. `tell` must not call the clerk.
  void when_wanted(std::function<void(lock::Mode keep)> tell);
  void weaken();  // to shared
  void drop();

 private:
  friend class Ranges;
  Ranges* owner() const { return owner_ == nullptr ? nullptr : *owner_; }

  std::shared_ptr<Ranges*> owner_;
  RangeUse use_;
  lock::Mode mode_ = lock::Mode::none;
  std::uint64_t fence_ = 0;
};

class Ranges {
 public:
  // Keeps bytes of a file from being released; dropped by the destructor. Movable.
  class BytesPin {
   public:
    BytesPin(Ranges& owner, FileRangeUse use) : owner_(&owner), use_(use) {}
    BytesPin(BytesPin&& other) noexcept
        : owner_(std::exchange(other.owner_, nullptr)), use_(other.use_) {}
    BytesPin& operator=(BytesPin&&) = delete;
    ~BytesPin() {
      if (owner_ != nullptr) owner_->unpin(use_);
    }

   private:
    Ranges* owner_;
    FileRangeUse use_;
  };
  struct FileCounts {
    std::uint64_t requests = 0, grants = 0, releases = 0, local_hits = 0;
  };

  // `usable` tells whether the lease is usable now. `rearm` is called when next_tick() may have
  // changed.
  Ranges(World world, const ClerkOptions& options, LockServers& servers,
         std::function<bool()> usable, Callback rearm);
  ~Ranges() { *self_ = nullptr; }
  Ranges(const Ranges&) = delete;
  Ranges& operator=(const Ranges&) = delete;

  // ---- Programs ----

  // Returns a pin if the clerk already holds these bytes and they are free. Never waits or sends.
  std::optional<RangePin> try_local(lock::LockName name, lock::Range range, lock::Mode mode);
  // Waits as long as it takes; a try is refused if the bytes are in use or waited for. `request`
  // names the wait for Clerk::cancel(), or is 0. Requires: a lock of programs.
  Task<Result<RangePin>> acquire(lock::LockName name, lock::Range range, lock::Mode mode,
                                 bool is_try = false, std::uint64_t request = 0);
  const ProgramRangeCore& programs() const { return programs_; }

  // ---- Files ----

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
  const FileRangeCore& files() const { return files_; }

  // ---- For the other parts of the clerk ----

  const FileCounts& file_counts() const { return counts_; }
  void cancel(std::uint64_t request);
  void granted(const lock::Grant& grant);
  void refused(const lock::Refused& refused);
  // These two are for programs, and work as in Locks.
  void exceeded(const lock::Exceeded& item);
  bool shed(lock::LockName name);
  void revoked(const lock::Revoke& revoke);
  void ask_again();  // See RangeCore::ask_again().
  void tick();
  TimePoint next_tick() const {
    return std::min({programs_.next_tick(), files_.next_tick(), linger_.next_tick()});
  }
  // The lease was renewed. Hands out the ranges that were granted while it was in doubt.
  void renewed();
  // The lease is over. All waits fail with `why`, and nothing is released any more.
  void end(const Error& why);
  // See Clerk::abandon_calls(). No range of a file is released any more.
  void abandon_calls() { is_abandoned_ = true; }

 private:
  friend class RangePin;
  struct Wait {
    Promise<Status> answer;
    std::uint64_t request = 0;
    bool is_pinned = false;
  };

  TimePoint now() const { return world_.clock.now(); }
  RangePin pin_of(const RangeUse& use, lock::Mode mode) const;
  bool try_pin(const FileRangeUse& use);
  Task<Result<BytesPin>> wait_for_pin(FileRangeUse use);
  Task<Status> wait_until_usable();
  void unpin(const FileRangeUse& use);
  Future<Status> await_answer(const RangeUse& use, std::uint64_t request);
  RangeCore& core_of(LockName name);
  void process(const RangeCore& decider);
  void carry_out(RangeEffect& effect);
  void answered(const RangeAnswered& answer);
  void finish(RangeUse use, Status status);

  World world_;
  LockServers& servers_;
  std::function<bool()> usable_;
  Callback rearm_;
  LockObserver* const observer_;
  Monitor* const monitor_;
  std::function<void(LeavingRanges)> on_leaving_;
  ProgramRangeCore programs_;
  FileRangeCore files_;
  RangeLinger linger_;
  RangeEffects effects_;  // not yet carried out
  bool is_processing_ = false, is_abandoned_ = false;
  Event lease_changed_{world_.executor};
  FileCounts counts_;
  std::optional<Error> why_over_;
  std::map<RangeUse, Wait> waits_;
  std::map<RangeUse, std::function<void(lock::Mode)>> listeners_;
  std::shared_ptr<Ranges*> self_ = std::make_shared<Ranges*>(this);
};

}  // namespace plumeria::clerk
