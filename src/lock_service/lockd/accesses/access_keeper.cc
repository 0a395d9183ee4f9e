#include "lock_service/lockd/accesses/access_keeper.h"

#include <algorithm>
#include <utility>

#include "lock_service/lockd/accesses/access_table.h"
#include "runtime/base/log/log.h"
#include "schema/format/geometry.h"

namespace plumeria::lockd {
namespace {

constexpr std::size_t access_pages_at_once = 32;
// With more entries in memory, reports are ignored. Their senders repeat them.
constexpr std::size_t unwritten_accesses_max = 1u << 18;
constexpr Duration access_retry_pause = 1s;
// On a pool, a successor has to blocklist a coordinator that is bound as a writer, and binding
// again takes a new connection.
constexpr Duration access_binding_lasts = 10s;

}  // namespace

// ---- Followers ----

// What is not durable yet is sent at once, because the page may be read before it is written.
void AccessKeeper::follow(LeaseNumber lease, const lock::AccessPageWanted& wanted) {
  Follower& follower = followers_[lease];
  if (wanted.round < follower.round) return;
  if (std::exchange(follower.round, wanted.round) < wanted.round) {
    follower.pages.clear();
    follower.unsent.clear();
  }
  if (follower.pages.size() > lock::followed_pages_max) return;
  follower.pages.insert(wanted.page);
  follower.unsent.insert(wanted.page);
  lock::AccessesForwarded recent;
  for (auto at = unwritten_.lower_bound(wanted.page * lock::accesses_per_page);
       at != unwritten_.end() && lock::access_page_of(at->first) == wanted.page; ++at) {
    recent.accesses.push_back({at->first, at->second});
  }
  if (!recent.accesses.empty()) groups_.send(lease, recent);
  if (!std::exchange(follower.is_being_served, true)) term_.spawn(send_pages(lease));
}

Task<void> AccessKeeper::send_pages(LeaseNumber lease) {
  Follower& follower = followers_.at(lease);
  co_await yield_to(world_.executor);  // The rest of the message may ask for more.
  while (!follower.unsent.empty() && !term_.is_over()) {
    const std::uint64_t round = follower.round;
    std::vector<Task<Result<StoredAccessPage>>> reads;
    while (!follower.unsent.empty() && reads.size() < access_pages_at_once) {
      const std::uint64_t number = *follower.unsent.begin();
      follower.unsent.erase(number);
      reads.push_back(read_access_page(world_.executor, disk_, number, term_.store_clock().now()));
    }
    const auto pages = co_await gather(world_.executor, std::move(reads));
    for (const Result<StoredAccessPage>& page : pages) {
      if (!page) continue;
      lock::AccessPage answer{round, page->number, {}};
      std::uint64_t inode = page->number * lock::accesses_per_page;
      for (const lock::AccessTime& entry : page->entries) {
        if (!entry.empty()) answer.accesses.push_back({inode, entry});
        ++inode;
      }
      groups_.send(lease, answer);
    }
  }
  follower.is_being_served = false;
}

void AccessKeeper::tick() {
  std::erase_if(followers_, [this](const auto& one) {
    return !one.second.is_being_served && !groups_.reports().live(one.first);
  });
}

// ---- Reports ----

void AccessKeeper::take(LeaseNumber lease, const lock::AccessesMade& report, bool is_writer) {
  if (unwritten_.size() >= unwritten_accesses_max) return;
  if (is_writer) {
    accept(lease, report);
  } else {
    of_readers_[lease] = report;
  }
  if (!std::exchange(is_writing_, true)) term_.spawn(write_while_needed());
}

void AccessKeeper::accept(LeaseNumber from, const lock::AccessesMade& report) {
  const WallTime now = term_.store_clock().now();
  Accesses news;
  for (lock::Access access : report.accesses) {
    if (access.last.empty()) continue;
    if (access.last.is_far_ahead_of(now)) access.last.time = now;
    if (unwritten_[access.inode].merge(access.last, now)) news.push_back(access);
  }
  unanswered_[from] = report.serial;
  for (const auto& [lease, follower] : followers_) {
    if (lease == from) continue;
    lock::AccessesForwarded forwarded;
    for (const lock::Access& access : news) {
      if (follower.pages.contains(lock::access_page_of(access.inode))) {
        forwarded.accesses.push_back(access);
      }
    }
    if (!forwarded.accesses.empty()) groups_.send(lease, forwarded);
  }
}

// A machine that may only read must not be able to fill the disk. Any inode that it has seen is in
// its place, and so lies before the end of the segment, even if inodes have the smallest size.
Task<void> AccessKeeper::accept_from_readers() {
  std::map<LeaseNumber, lock::AccessesMade> reports = std::exchange(of_readers_, {});
  for (auto& [lease, report] : reports) {
    std::ranges::sort(report.accesses, {}, &lock::Access::inode);
    bool is_checked = true;
    for (const lock::Access& access : report.accesses) {
      if (access.inode < inodes_end_) continue;
      const auto extent = co_await disk_.next_extent(disk::Segment{format::inode_segment},
                                                     access.inode * format::inode_size_min);
      is_checked = extent.has_value();
      if (!extent || !*extent) break;
      inodes_end_ = ((*extent)->offset + (*extent)->length) / format::inode_size_min;
    }
    std::erase_if(report.accesses, [this](const auto& one) { return one.inode >= inodes_end_; });
    if (is_checked) accept(lease, report);
  }
}

// ---- The disk ----

Task<void> AccessKeeper::write_while_needed() {
  idle_.cancel();
  while (!term_.is_over() && !(unwritten_.empty() && unanswered_.empty() && of_readers_.empty())) {
    co_await accept_from_readers();
    const std::map<LeaseNumber, std::uint64_t> reports = std::exchange(unanswered_, {});
    const Status written = co_await write_all();
    // Cleaners run when the disk is full, so the mounts must go on reporting then.
    if (written || written.error().code == Errc::no_space) {
      for (const auto& [lease, serial] : reports) groups_.send(lease, lock::AccessesStored{serial});
    }
    if (!std::exchange(is_failing_, !written) && !written && !term_.is_over()) {
      log_warning("lock server: access times cannot be stored yet: " + written.error().message());
    }
    if (!written) co_await term_.pause(access_retry_pause);
  }
  is_writing_ = false;
  if (disk_.traits().is_write_through) idle_.set(world_.clock.now() + access_binding_lasts);
}

Task<Status> AccessKeeper::write_all() {
  if (unwritten_.empty()) co_return Status();
  std::map<std::uint64_t, Accesses> pages;
  for (const auto& [inode, last] : unwritten_) {
    pages[lock::access_page_of(inode)].push_back({inode, last});
  }
  CO_TRY_STATUS(co_await term_.fence_predecessors());  // A late write would undo ours.
  Status has_fitted;  // Pages that exist need no space, and so are written all the same.
  for (auto page = pages.begin(); page != pages.end();) {
    if (term_.is_over()) co_return fail(Errc::shut_down);
    std::vector<Task<Status>> writes;
    for (; page != pages.end() && writes.size() < access_pages_at_once; ++page) {
      writes.push_back(write_page(page->second));
    }
    const std::vector<Status> written = co_await gather(world_.executor, std::move(writes));
    for (const Status& one : written) {
      if (!one && one.error().code != Errc::no_space) co_return one;
      if (!one) has_fitted = one;
    }
  }
  std::vector<disk::Segment> segments(access_segments.begin(), access_segments.end());
  CO_TRY_STATUS(co_await disk_.flush_segments(std::move(segments)));
  CO_TRY_STATUS(has_fitted);
  for (const auto& [number, accesses] : pages) {
    for (const lock::Access& access : accesses) {
      if (unwritten_.at(access.inode) == access.last) unwritten_.erase(access.inode);
    }
  }
  co_return Status();
}

// The page is written even if it has these entries, because it may have them from a failed write.
Task<Status> AccessKeeper::write_page(Accesses accesses) {
  const WallTime now = term_.store_clock().now();
  const std::uint64_t number = lock::access_page_of(accesses.front().inode);
  CO_TRY(StoredAccessPage page, co_await read_access_page(world_.executor, disk_, number, now));
  for (const lock::Access& access : accesses) {
    page.entries[access.inode % lock::accesses_per_page].merge(access.last, now);
  }
  co_return co_await write_access_page(world_.executor, disk_, page, term_.own_lease());
}

Task<void> AccessKeeper::unbind() { (void)co_await disk_.unbind(term_.own_lease()); }

}  // namespace plumeria::lockd
