#include "fs/namespace/look_ahead.h"

#include <sys/stat.h>

#include <algorithm>

#include "base/rare.h"

namespace plumeria::fs {
namespace {

constexpr std::size_t walks_max = 16;     // directories that are remembered
constexpr std::size_t window_first = 16;  // names
constexpr std::size_t window_max = 256;
constexpr std::size_t passed_max = 1024;  // names whose locks are here already, in one fetch
constexpr Duration timeout = 1s;          // between two lookups of one walk
constexpr std::uint64_t nearby = 2048, neighbours = 16;  // inode numbers

}  // namespace

LookAhead::Walk* LookAhead::find(InodeNumber directory, bool removes) {
  const auto at = std::find_if(walks_.begin(), walks_.end(), [&](const Walk& walk) {
    return walk.directory == directory && walk.removes == removes;
  });
  return at == walks_.end() ? nullptr : &*at;
}

LookAhead::Walk& LookAhead::begin_walk(InodeNumber directory, bool removes) {
  if (walks_.size() == walks_max) walks_.pop_front();
  return walks_.emplace_back(
      Walk{.directory = directory, .missed = core_.world.clock.now(), .removes = removes});
}

bool LookAhead::missed(InodeNumber directory) {
  const TimePoint now = core_.world.clock.now();
  Walk* walk = find(directory);
  if (walk == nullptr) {
    begin_walk(directory, /*removes=*/false);
    return false;
  }
  const bool goes_on = now - std::exchange(walk->missed, now) < timeout;
  if (walk->fetching) return false;
  if (!goes_on) {
    walk->window = 0;
    return false;
  }
  walk->window = std::clamp(2 * walk->window, window_first, window_max);
  walk->fetching = true;
  return true;
}

Task<void> LookAhead::fetch(InodeNumber directory, std::uint64_t cookie) {
  rarely<"fs: files of a directory are fetched ahead">();
  const Walk* begun = find(directory);
  const std::size_t window = begun == nullptr ? window_first : begun->window;
  std::vector<InodeNumber> inodes = co_await next_inodes(directory, cookie, window);
  if (!stopped_) (void)co_await take(std::move(inodes), /*is_try=*/false);
  if (Walk* walk = find(directory)) walk->fetching = false;
}

Task<void> LookAhead::follow_removal(InodeNumber directory, std::uint64_t cookie) {
  Walk* walk = find(directory, /*removes=*/true);
  if (walk == nullptr) walk = &begin_walk(directory, /*removes=*/true);
  const std::uint64_t before = std::exchange(walk->removed, cookie);
  if (before >= cookie || std::exchange(walk->fetching, true)) co_return;
  const std::size_t window = std::clamp(2 * walk->window, window_first, window_max);
  const std::vector<ListedName> names = co_await names_after(directory, before, window);
  const bool is_in_order = !names.empty() && names.front().found.cookie > cookie;
  const TimePoint now = core_.world.clock.now();
  const bool goes_on = is_in_order && now - removed_in_order_ < timeout;
  if (!names.empty()) removed_in_order_ = is_in_order ? now : now - timeout;
  if (goes_on && !stopped_) {
    std::vector<InodeNumber> inodes;
    std::vector<Task<bool>> takes;
    for (const ListedName& name : names) {
      if (name.found.type == S_IFDIR >> 12) continue;
      takes.push_back(take_exclusively(inodes.emplace_back(name.found.inode)));
    }
    co_await gather(core_.world.executor, std::move(takes));
    if (!stopped_) (void)co_await take(std::move(inodes), /*is_try=*/true);
  }
  walk = find(directory, /*removes=*/true);
  if (walk == nullptr) co_return;
  walk->fetching = false;
  walk->window = goes_on ? window : 0;
}

// Clerk::prefetch() would not do, because it does not upgrade a shared lock.
Task<bool> LookAhead::take_exclusively(InodeNumber inode) {
  const std::uint64_t request = *requests_.insert(++core_.last_lock_request).first;
  const auto pin = co_await core_.clerk.acquire_until_cancelled(inode_lock(inode), Mode::exclusive,
                                                                /*is_try=*/false, request);
  requests_.erase(request);
  co_return pin.has_value();
}

Task<std::vector<std::optional<Pin>>> LookAhead::take(std::vector<InodeNumber> inodes,
                                                      bool is_try) {
  std::vector<LockName> missing;
  for (InodeNumber inode : inodes) {
    const LockName name = inode_lock(inode);
    if (core_.clerk.held(name) == Mode::none) missing.push_back(name);
  }
  if (!missing.empty()) co_await core_.clerk.prefetch(std::move(missing), Mode::shared, is_try);
  std::vector<std::optional<Pin>> pins;
  std::vector<cache::BlockCache::Wanted> blocks;
  for (InodeNumber inode : inodes) {
    const LockName name = inode_lock(inode);
    pins.push_back(core_.clerk.try_local(name, Mode::shared));
    if (pins.back()) blocks.push_back({format::inode_block(raw(inode)), name});
  }
  co_await core_.cache.read_ahead(std::move(blocks));
  co_return pins;
}

Task<void> LookAhead::read_around(InodeNumber inode) {
  if (core_.cache.status().evictions == 0) co_return;  // Its lock has just come.
  const std::uint64_t before = raw(std::exchange(last_absent_, inode));
  if (std::max(before, raw(inode)) - std::min(before, raw(inode)) > nearby) co_return;
  std::vector<Pin> pins;
  std::vector<cache::BlockCache::Wanted> blocks{
      {format::inode_block(raw(inode)), inode_lock(inode)}};
  const std::uint64_t first = raw(inode) / neighbours * neighbours;
  for (std::uint64_t number = first; number < first + neighbours; ++number) {
    const InodeNumber other{number};
    if (other == inode || inode_lock(other) == presence_lock ||
        core_.cache.count(inode_lock(other)) > 0)
      continue;
    auto pin = core_.clerk.try_local(inode_lock(other), Mode::shared);
    if (!pin) continue;
    pins.push_back(std::move(*pin));
    blocks.push_back({format::inode_block(number), inode_lock(other)});
  }
  if (!pins.empty()) co_await core_.cache.read_ahead(std::move(blocks));
}

void LookAhead::stop() {
  stopped_ = true;
  core_.clerk.end_prefetches();
  for (const std::uint64_t request : requests_) core_.clerk.cancel(request);
}

Task<std::vector<ListedName>> LookAhead::names_after(InodeNumber directory, std::uint64_t cookie,
                                                     std::size_t max) {
  const std::vector<ListedName> none;
  const auto pin = core_.clerk.try_local(inode_lock(directory), Mode::shared);
  if (!pin) co_return none;
  const auto block = co_await core_.load_inode(directory);
  if (!block || !format::InodeView(block->bytes()).is_directory()) co_return none;
  auto names = co_await list_names(core_, *block, cookie, max);
  co_return std::move(names).value_or(none);
}

// Returns the next inodes whose locks are not here.
Task<std::vector<InodeNumber>> LookAhead::next_inodes(InodeNumber directory, std::uint64_t cookie,
                                                      std::size_t max) {
  std::vector<InodeNumber> inodes;
  std::size_t passed = 0;
  bool wrapped = false;
  for (std::uint64_t after = cookie; inodes.size() < max && passed < passed_max;) {
    const std::size_t count = max - inodes.size();
    const auto names = co_await names_after(directory, after, count);
    for (const ListedName& name : names) {
      if (wrapped && name.found.cookie >= cookie) co_return inodes;
      after = name.found.cookie;
      if (core_.clerk.held(inode_lock(name.found.inode)) == Mode::none) {
        inodes.push_back(name.found.inode);
      } else {
        ++passed;
      }
    }
    if (names.size() == count) continue;
    if (wrapped) break;
    wrapped = true;
    after = format::cookie_dotdot;
  }
  co_return inodes;
}

}  // namespace plumeria::fs
