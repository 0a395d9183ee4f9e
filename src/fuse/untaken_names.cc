#include "fuse/untaken_names.h"

#include <algorithm>
#include <iterator>

#include "base/async.h"

namespace plumeria::fuse {

namespace {

constexpr Duration listing_look_interval = 50us;

}  // namespace

bool UntakenCreations::may_send(std::uint32_t thread) {
  if (creations_.size() >= limit) {
    std::erase_if(creations_,
                  [this](const auto& entry) { return look_(entry.first) == Taken::yes; });
  }
  return thread != 0 && creations_.size() < limit;
}

bool UntakenCreations::any(fs::InodeNumber inode) const {
  return std::any_of(creations_.begin(), creations_.end(),
                     [inode](const auto& entry) { return entry.second == inode; });
}

Task<bool> UntakenCreations::wait(fs::InodeNumber inode, TimePoint longest, Duration interval) {
  for (std::map<std::uint32_t, ReplyLooks> looks;;) {  // this call's own: others may look, too
    for (auto at = creations_.begin(); at != creations_.end();) {
      const auto [thread, made] = *at;
      const bool taken = made == inode && looks[thread].is_taken(look_(thread));
      at = taken ? creations_.erase(at) : std::next(at);
    }
    if (!any(inode)) co_return true;
    if (executor_.now() > longest) co_return false;
    co_await sleep_until(executor_, executor_.now() + interval);
  }
}

void UntakenListings::sent(std::uint32_t thread, fs::InodeNumber directory, Entries entries) {
  if (thread == 0) return;
  if (listings_.size() >= sweep_at_) {  // Threads that have ended are not heard from.
    std::erase_if(listings_, [&](const auto& entry) { return look_(entry.first) == Lister::left; });
    sweep_at_ = sweep_least + 2 * listings_.size();
  }
  listings_[thread] = {directory, std::move(entries)};
}

std::vector<fs::InodeNumber> UntakenListings::directories() const {
  std::vector<fs::InodeNumber> all;
  for (const auto& [thread, listing] : listings_) all.push_back(listing.directory);
  return all;
}

bool UntakenListings::is_taken(std::uint32_t thread, Listing& listing) {
  const Lister lister = look_(thread);
  if (lister == Lister::left) return true;
  if (lister == Lister::waits_for_lookup && !listing.is_late) {
    unblock_(listing.directory, listing.entries);
  }
  const Duration ran = ran_(thread);
  if (!listing.ran) listing.ran = ran;
  return lister == Lister::runs && ran - *listing.ran >= work_max;
}

bool UntakenListings::any_untaken(std::optional<fs::InodeNumber> directory, bool late) {
  bool any = false;
  for (auto at = listings_.begin(); at != listings_.end();) {
    auto& [thread, listing] = *at;
    const bool is_meant = directory ? listing.directory == directory : !listing.is_overdue;
    const bool counts = is_meant && listing.is_late == late;
    const bool taken = counts && is_taken(thread, listing);
    any |= counts && !taken;
    at = taken ? listings_.erase(at) : std::next(at);
  }
  return any;
}

Task<bool> UntakenListings::wait(std::optional<fs::InodeNumber> directory) {
  const TimePoint longest = executor_.now() + patience;
  while (any_untaken(directory, false)) {
    if (executor_.now() > longest) {
      for (auto& [thread, listing] : listings_) {
        listing.is_late |= listing.directory == directory;
        listing.is_overdue |= !directory;
      }
      co_return false;
    }
    co_await sleep_until(executor_, executor_.now() + listing_look_interval);
  }
  co_return true;
}

std::size_t UntakenListings::overdue() const {
  return std::ranges::count_if(listings_, [](const auto& one) { return one.second.is_overdue; });
}

void UntakenListings::look_at_overdue() {
  for (auto at = listings_.begin(); at != listings_.end();) {
    const bool taken = at->second.is_overdue && is_taken(at->first, at->second);
    at = taken ? listings_.erase(at) : std::next(at);
  }
}

Task<void> UntakenListings::wait_for_late(fs::InodeNumber directory) {
  while (any_untaken(directory, true)) co_await sleep_until(executor_, executor_.now() + 1ms);
}

}  // namespace plumeria::fuse
