// Byte ranges of the locks of programs, at one clerk: RangeCore decides, this part carries out
// (docs/protocol.md, "Byte ranges"). Its users get it from Clerk::ranges().
//
// A range conflicts with the ranges that overlap it and with the lock as a whole, of this clerk as
// of any other. What is not pinned is given up as soon as it is asked for, without a call of the
// clerk's handler: nothing may be left to write back when a pin is dropped.
//
// Threads     The executor's.
// Ownership   Borrows the servers. Pins may outlive it; they hold nothing then.
// Errors      Errc::again (a refused try), interrupted (cancelled), or what end() says.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "base/async.h"
#include "base/result.h"
#include "clerk/lock_servers.h"
#include "clerk/range_core.h"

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
  // Above the numbers of all grants that had any of these bytes before, and conflict with this one.
  std::uint64_t fence() const { return fence_; }
  // `tell` hears what this pin may keep whenever somebody begins to wait for it; at once if
  // somebody does already. It must not call the clerk.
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
  // `usable` tells whether the lease is good now. `rearm` is called when next_tick() may be
  // another.
  Ranges(World world, RangeCoreOptions options, LockServers& servers, std::function<bool()> usable,
         Callback rearm);
  ~Ranges() { *self_ = nullptr; }
  Ranges(const Ranges&) = delete;
  Ranges& operator=(const Ranges&) = delete;

  // A pin if these bytes are here and free. Never waits or sends.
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
  // The lease was renewed: what was granted while it was in doubt is handed out.
  void renewed();
  // The lease is over: everybody who waits is told why.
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
