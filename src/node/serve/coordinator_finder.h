// A transport on which one peer is always the present coordinator of a store, whoever that is
// (docs/design/election.md, "Finding the coordinator"). It finds the coordinator's address in the
// view, and reads the view again whenever the coordinator falls silent. To a clerk a new
// coordinator looks like a restarted one. All other peers are passed through.
//
// Ownership  Borrows world, disk and transport, which outlive it. It takes over the transport's
//            handlers of net::Channel::lock. It may be destroyed when the executor has stopped.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/ballot.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::serve {

// Why a candidate is needed: the store has no coordinator that beats (`stalled_version`), or the
// present one is to be challenged (`challenged_term`). Both go into CandidateOptions as they are.
struct Vacancy {
  std::optional<std::uint64_t> stalled_version;
  std::optional<std::uint64_t> challenged_term;
};

struct FinderOptions {
  Duration lease_duration = 10s;  // until the view names one
  // Starts a provisional candidate. While the vacancy lasts it is called again, about twice in each
  // lease duration. May be empty.
  std::function<void(const Vacancy&)> on_vacancy;
  // Called each time that a read of the view finds the store removed, or upgraded beyond this
  // program. May be empty.
  std::function<void(const Error&)> on_store_gone;
  lock::MachineId machine{};
  std::string label;  // of a mount, whose candidates may be invited to take over; otherwise empty
};

class CoordinatorFinder : public net::Transport {
 public:
  // Begins to look for the coordinator at once.
  static std::unique_ptr<CoordinatorFinder> start(World world, disk::VirtualDisk& disk,
                                                  net::Transport& transport, FinderOptions options);

  // Valid from the start, and never changes.
  virtual net::PeerId coordinator() const = 0;
  // The address of the present coordinator; empty if there is none.
  virtual std::string address() const = 0;
  // The view as it was last read. Its coordinator is the one that coordinator() stands for.
  virtual const lock::View& view() const = 0;
  // To be called when the clerk has given its lease up. If it was the last clerk on the machine of
  // a provisional coordinator, this returns when that coordinator has handed over, within about
  // serve::hand_over_timeout.
  virtual Task<void> leave() = 0;
  // Returns when no read of the view is in flight any more.
  virtual Task<void> stop() = 0;
};

}  // namespace plumeria::serve
