// A clerk's byte ranges of programs' locks (docs/protocol.md, "Byte ranges"). This is the shell
// around RangeCore, which carries out its decisions. Users get it from Clerk::ranges().
//
// A range conflicts with overlapping ranges and with the whole lock, whether this clerk or another
// holds them. Unpinned bytes are released as soon as they are revoked, without a call of the
// clerk's handler. So nothing may be left to write back when a pin is dropped.
//
// Ownership   Borrows the servers. Pins may outlive it, and then hold nothing.
// Threads     Every call comes from the executor.
// Errors      Errc::again (a refused try), Errc::interrupted (cancelled), or the error that was
//             given to end().
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "base/coro/async.h"
#include "base/result.h"
#include "clerk/ranges/range_core.h"
#include "clerk/servers/lock_servers.h"

namespace plumeria::clerk {

class Ranges;

// One local hold on one range; dropped by the destructor. Movable.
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
  // `usable` tells whether the lease is usable now. `rearm` is called when next_tick() may have
  // changed.
  Ranges(World world, RangeCoreOptions options, LockServers& servers, std::function<bool()> usable,
         Callback rearm);
  ~Ranges() { *self_ = nullptr; }
  Ranges(const Ranges&) = delete;
  Ranges& operator=(const Ranges&) = delete;

  // Returns a pin if the clerk already holds these bytes and they are free. Never waits or sends.
  std::optional<RangePin> try_local(lock::LockName name, lock::Range range, lock::Mode mode);
  // Waits as long as it takes; a try is refused if the bytes are in use or waited for. `request`
  // names the wait for Clerk::cancel(), or is 0. Requires: a lock of programs.
  Task<Result<RangePin>> acquire(lock::LockName name, lock::Range range, lock::Mode mode,
                                 bool is_try = false, std::uint64_t request = 0);

  // The rest is for the other parts of the clerk.
  const RangeCore& core() const { return core_; }
  void cancel(std::uint64_t request);
  void granted(const lock::Grant& grant);
  void refused(const lock::Refused& refused);
  void revoked(const lock::Revoke& revoke);
  void ask_again();
  void tick();
  // The lease was renewed. Hands out the ranges that were granted while it was in doubt.
  void renewed();
  // The lease is over. All waits fail with `why`.
  void end(const Error& why);

 private:
  friend class RangePin;
  struct Wait {
    Promise<Status> answer;
    std::uint64_t request = 0;
    bool is_pinned = false;
  };

  TimePoint now() const { return world_.clock.now(); }
  RangePin pin_of(const RangeUse& use, lock::Mode mode) const;
  void process();
  void answered(const RangeAnswered& answer);
  void finish(RangeUse use, Status status);

  World world_;
  LockServers& servers_;
  std::function<bool()> usable_;
  Callback rearm_;
  RangeCore core_;
  RangeEffects effects_;  // not yet carried out
  std::optional<Error> why_over_;
  std::map<RangeUse, Wait> waits_;
  std::map<RangeUse, std::function<void(lock::Mode)>> listeners_;
  std::shared_ptr<Ranges*> self_ = std::make_shared<Ranges*>(this);
};

}  // namespace plumeria::clerk
