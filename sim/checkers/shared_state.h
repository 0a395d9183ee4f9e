// State that all mounts share, for models that check histories in which mounts are lost. It holds
// the current value of each place, and what would be undone if a mount died.
//
// Names and attributes are changed by log records, and the records of one mount form a sequence. A
// mount that dies loses a suffix of that sequence, in whole records. When another mount reads a
// place, the place becomes durable, together with everything that its last writer did before.
//
// Invariant  Changes of different mounts that can still be lost never touch the same place.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"

namespace plumeria::sim {

class SharedState {
 public:
  using Place = std::uint64_t;
  struct Change {
    Place place = 0;
    std::uint64_t value = 0;
    friend bool operator==(const Change&, const Change&) = default;
  };

  // 0 where nothing was put.
  std::uint64_t at(Place place) const;
  void look(std::uint32_t mount, Place place);
  // One record. `may_be_lost`: the history tells of a loss of this mount; else there is no need to
  // remember what was before.
  void change(std::uint32_t mount, const std::vector<Change>& changes, bool may_be_lost);
  // All that the mount has changed is durable.
  void sync(std::uint32_t mount);
  // What may be left when it is lost.
  std::vector<SharedState> after_loss(std::uint32_t mount) const;
  // A value turns out to be another one, wherever it is, or was.
  void rename(std::uint64_t value, std::uint64_t to);

  // Nothing of a dead mount can come later.
  void bury(std::uint32_t mount);
  bool is_dead(std::uint32_t mount) const;

  void remember(Writer& key) const;
  friend bool operator==(const SharedState&, const SharedState&) = default;

 private:
  struct Record {
    std::uint32_t mount = 0;
    std::vector<Change> before;
    friend bool operator==(const Record&, const Record&) = default;
  };
  void put(Place place, std::uint64_t value);

  std::vector<Change> values_;   // by place; none is 0
  std::vector<Record> records_;  // that may be lost, oldest first
  std::vector<std::uint32_t> dead_;
};

}  // namespace plumeria::sim
