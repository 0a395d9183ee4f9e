// Judges what was read against docs/reference/crashes.md. It searches for no order, so it judges
// every history, however many losses that has.
//
// A cell is a part of a file that one call at a time writes, each time with a higher number. A read
// must return a number that was written there, and none below one that was known before the read
// began. The exception is a number that may have been lost: no fsync has covered it, and either the
// disk has refused writes since, or each mount that knew it has lost its lease.
//
// An fsync that succeeds covers the writes through its own descriptor. It also covers what a mount
// knows that still has its lease, unless a call on the file has failed since. So a loss that nobody
// is told of shows as a wrong read.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"

namespace plumeria::sim::mixed {

struct Cell {
  std::string file;
  std::uint64_t index = 0;
  friend auto operator<=>(const Cell&, const Cell&) = default;
};

struct Call {
  std::string who;            // for messages
  lock::LeaseNumber lease{};  // when it began; none for a snapshot
  Duration begun{}, ended{};
  std::uint64_t descriptor = 0;  // unique in the run, and not used after an error; or 0
};

class Ledger {
 public:
  // What the cell holds durably at the start. Otherwise that is 0.
  void holds(const Cell& cell, std::uint64_t number) { cells_[cell].first = number; }
  void write_begins(const Cell& cell, std::uint64_t number, Duration now) {
    cells_[cell].tried[number] = now;
  }
  // These three are for calls that have succeeded.
  void wrote(const Cell& cell, std::uint64_t number, const Call& call) {
    cells_[cell].events.push_back({number, call, true});
  }
  void read(const Cell& cell, std::uint64_t number, const Call& call) {
    cells_[cell].events.push_back({number, call, false});
  }
  void synced(const std::string& file, const Call& call) { syncs_.emplace(file, call); }
  void failed(const std::string& file, Duration now) { failures_.emplace(file, now); }

  // A lease counts as lost from the last such call on.
  void is_alive(lock::LeaseNumber lease, Duration now) { alive_until_[lease] = now; }
  void disk_refuses(Duration from, Duration until) { refusals_.emplace(from, until); }

  // Describes a read that is wrong; empty if there is none.
  std::string check() const;

 private:
  struct Event {
    std::uint64_t number = 0;
    Call call;
    bool is_write = false;
  };
  struct History {
    std::uint64_t first = 0;
    std::map<std::uint64_t, Duration> tried;  // when the write of each number began
    std::vector<Event> events;
  };

  std::string check(const std::string& file, const History& history, const Event& read) const;
  bool is_synced(const std::string& file, const Event& known, Duration before) const;
  bool may_be_lost(const Call& known, Duration by) const;
  bool lives_until(lock::LeaseNumber lease, Duration when) const;

  std::map<Cell, History> cells_;
  std::multimap<std::string, Call> syncs_;
  std::multimap<std::string, Duration> failures_;
  std::map<lock::LeaseNumber, Duration> alive_until_;
  std::multimap<Duration, Duration> refusals_;
};

}  // namespace plumeria::sim::mixed
