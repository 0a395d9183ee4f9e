// An entry of the table of access times (docs/design/access-times.md). Mounts and the coordinator
// merge entries by one rule, so they may get them in any order, and repeatedly.
#pragma once

#include <cstdint>

#include "runtime/base/number.h"
#include "runtime/base/time.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::lock {

// The table is read and written in *pages*. Page p has the inodes from p times this number on.
constexpr std::uint64_t accesses_per_page = 256;
constexpr std::uint64_t access_page_limit = std::uint64_t{1} << 40;
// The most pages that one mount follows at a time.
constexpr std::size_t followed_pages_max = 8192;

constexpr std::uint64_t access_page_of(std::uint64_t inode) { return inode / accesses_per_page; }

struct AccessTime {
  // In place of `sets`: the entry has been lost, and `time` is when that was noticed.
  static constexpr std::uint32_t lost = UINT32_MAX;

  WallTime time{};         // of the last read that has counted; zero if there was none
  std::uint32_t sets = 0;  // format::InodeView::atime_sets() at that read

  bool empty() const { return raw(time) <= 0; }
  bool is_lost() const { return sets == lost; }
  // Whether it comes from a clock that was wrong.
  bool is_far_ahead_of(WallTime now) const {
    return raw(time) > raw(now) + clock_difference_max.count();
  }
  // Becomes `other` if that tells of a later read, and returns whether it has.
  bool merge(const AccessTime& other, WallTime now) {
    if (!other.supersedes(*this, now)) return false;
    *this = other;
    return true;
  }
  friend bool operator==(const AccessTime&, const AccessTime&) = default;

 private:
  bool supersedes(const AccessTime& last, WallTime now) const {
    if (empty() || last.empty()) return !empty();
    if (is_lost() != last.is_lost()) return last.is_lost();
    if (is_far_ahead_of(now) != last.is_far_ahead_of(now)) return last.is_far_ahead_of(now);
    return time > last.time;
  }
};

struct Access {
  std::uint64_t inode = 0;
  AccessTime last;

  void fields(auto& wire) {
    wire(inode, last.time, last.sets);
    wire.require(access_page_of(inode) < access_page_limit);
  }
  friend bool operator==(const Access&, const Access&) = default;
};

}  // namespace plumeria::lock
