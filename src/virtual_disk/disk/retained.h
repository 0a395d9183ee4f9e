// The changes that a disk server has acknowledged but could still lose in a power cut. RemoteDisk
// keeps them here until a flush covers them, so that it can resend them in their original order.
//
// Does no I/O and reads no clock. A change is identified by its `order`, a number that grows with
// each call to the RemoteDisk.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "virtual_disk/disk/wire.h"

namespace plumeria::disk {

class Retained {
 public:
  struct Change {
    wire::Request request;
    SharedBytes payload;
    std::uint64_t incarnation = 0;      // of the server that acknowledged it last
    std::uint64_t acknowledgement = 0;  // sequence number of that acknowledgement
  };

  // Records that the server of `incarnation` has acknowledged a change, new or resent.
  void acknowledged(std::uint64_t order, wire::Request request, SharedBytes payload,
                    std::uint64_t incarnation);
  // A flush that is sent now will cover all acknowledgements up to this one.
  std::uint64_t last_acknowledgement() const { return last_acknowledgement_; }
  // Drops the changes covered by a flush of `segments` (empty: all) that succeeded at the server of
  // `incarnation`. `acknowledgement` is last_acknowledgement() of when the flush was sent.
  void covered(std::uint64_t acknowledgement, std::uint64_t incarnation,
               const std::vector<Segment>& segments);
  // Returns the changes that the server of `incarnation` has not acknowledged, oldest first.
  std::vector<std::uint64_t> unknown_to(std::uint64_t incarnation) const;
  const Change* find(std::uint64_t order) const;  // null if it was flushed or erased
  void erase(std::uint64_t order);
  void erase_all_of(LeaseNumber lease);

  std::size_t bytes() const { return bytes_; }  // the payloads, plus an overhead for each change
  std::size_t size() const { return changes_.size(); }

 private:
  static std::size_t cost(const SharedBytes& payload) { return payload.size() + 256; }

  using Place = std::pair<Segment, std::uint64_t>;  // segment, acknowledgement
  static Place place_of(const Change& change) {
    return {change.request.address.segment, change.acknowledgement};
  }

  std::map<std::uint64_t, Change> changes_;  // by order
  // Maps to `order`. With this index a flush of the log need not visit the thousands of changes
  // that wait in other segments.
  std::map<Place, std::uint64_t> by_segment_;
  std::uint64_t last_acknowledgement_ = 0;
  std::size_t bytes_ = 0;
};

// Whether two requests touch a common byte. `a_payload` and `b_payload` are the sizes of their
// payloads in bytes.
bool overlap(const wire::Request& a, std::size_t a_payload, const wire::Request& b,
             std::size_t b_payload);

}  // namespace plumeria::disk
