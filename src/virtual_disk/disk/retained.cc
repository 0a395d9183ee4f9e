#include "virtual_disk/disk/retained.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "runtime/base/check.h"

namespace plumeria::disk {

void Retained::acknowledged(std::uint64_t order, wire::Request request, SharedBytes payload,
                            std::uint64_t incarnation) {
  erase(order);
  bytes_ += cost(payload);
  Change change{std::move(request), std::move(payload), incarnation, ++last_acknowledgement_};
  by_segment_.emplace(place_of(change), order);
  changes_.emplace(order, std::move(change));
}

void Retained::covered(std::uint64_t acknowledgement, std::uint64_t incarnation,
                       const std::vector<Segment>& segments) {
  std::vector<std::uint64_t> orders;
  const auto collect = [&](auto it, const auto end) {
    for (; it != end; ++it) {
      const Change& change = changes_.at(it->second);
      if (change.incarnation == incarnation && change.acknowledgement <= acknowledgement) {
        orders.push_back(it->second);
      }
    }
  };
  if (segments.empty()) collect(by_segment_.begin(), by_segment_.end());
  for (const Segment segment : segments) {
    collect(by_segment_.lower_bound({segment, 0}),
            by_segment_.upper_bound({segment, acknowledgement}));
  }
  for (const std::uint64_t order : orders) erase(order);
}

std::vector<std::uint64_t> Retained::unknown_to(std::uint64_t incarnation) const {
  std::vector<std::uint64_t> orders;
  for (const auto& [order, change] : changes_) {
    if (change.incarnation != incarnation) orders.push_back(order);
  }
  return orders;
}

const Retained::Change* Retained::find(std::uint64_t order) const {
  const auto found = changes_.find(order);
  return found == changes_.end() ? nullptr : &found->second;
}

void Retained::erase(std::uint64_t order) {
  const auto found = changes_.find(order);
  if (found == changes_.end()) return;
  bytes_ -= cost(found->second.payload);
  by_segment_.erase(place_of(found->second));
  changes_.erase(found);
}

void Retained::erase_all_of(LeaseNumber lease) {
  std::vector<std::uint64_t> orders;
  for (const auto& [order, change] : changes_) {
    if (change.request.lease == lease) orders.push_back(order);
  }
  for (const std::uint64_t order : orders) erase(order);
}

bool overlap(const wire::Request& a, std::size_t a_payload, const wire::Request& b,
             std::size_t b_payload) {
  if (a.address.segment != b.address.segment) return false;
  const auto end_of = [](const wire::Request& request, std::size_t payload) {
    const std::uint64_t length = payload > 0 ? payload : request.length;
    const std::uint64_t length_max =
        std::numeric_limits<std::uint64_t>::max() - request.address.offset;
    return request.address.offset + std::min(length, length_max);
  };
  return a.address.offset < end_of(b, b_payload) && b.address.offset < end_of(a, a_payload);
}

}  // namespace plumeria::disk
