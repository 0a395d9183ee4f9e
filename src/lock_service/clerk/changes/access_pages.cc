#include "lock_service/clerk/changes/access_pages.h"

#include <algorithm>

#include "lock_service/clerk/lease/lease_client.h"
#include "lock_service/clerk/servers/lock_servers.h"

namespace plumeria::clerk {
namespace {

constexpr Duration access_report_interval = 1s;
// A sync or an unmount that needs nothing else of the coordinator is not held up for longer.
constexpr Duration access_report_timeout = 3s;
constexpr std::size_t unsent_accesses_max = 1u << 20;  // about 32 MiB

}  // namespace

// ---- Pages ----

bool AccessPages::request(std::uint64_t inode) {
  const std::uint64_t number = lock::access_page_of(inode);
  if (lease_client_.is_over() || number >= lock::access_page_limit) return true;
  if (const auto known = pages_.find(number); known != pages_.end()) {
    return known->second.has_come;
  }
  if (pages_.size() >= lock::followed_pages_max) begin_round();
  Page& page = pages_[number] = {.has_come = !has_table_};
  if (!has_table_) return true;
  for (auto own = unsent_.lower_bound(number * lock::accesses_per_page);
       own != unsent_.end() && lock::access_page_of(own->first) == number; ++own) {
    merge(page, {own->first, own->second});
  }
  for (const lock::Access& own : sent_.accesses) {
    if (lock::access_page_of(own.inode) == number) merge(page, own);
  }
  ask(number, page);
  return false;
}

void AccessPages::ask(std::uint64_t number, Page& page) {
  page.asked = world_.clock.now();
  servers_.send(lock::AccessPageWanted{round_, number});
  next_repetition_.set(page.asked + access_report_interval);
}

Task<void> AccessPages::wait_for(std::uint64_t inode) {
  while (!request(inode)) co_await changed_.next();
}

lock::AccessTime AccessPages::find(std::uint64_t inode) const {
  const auto page = pages_.find(lock::access_page_of(inode));
  if (page == pages_.end() || page->second.entries.empty()) return {};
  return page->second.entries[inode % lock::accesses_per_page];
}

bool AccessPages::merge(Page& page, const lock::Access& access) {
  page.entries.resize(lock::accesses_per_page);
  const WallTime now = lease_client_.join_result().store_time(world_.clock.now());
  return page.entries[access.inode % lock::accesses_per_page].merge(access.last, now);
}

void AccessPages::receive(const lock::AccessPage& item) {
  const auto page = pages_.find(item.page);
  if (item.round != round_ || page == pages_.end()) return;
  for (const lock::Access& access : item.accesses) merge(page->second, access);
  page->second.has_come = true;
  changed_.notify_all();
}

void AccessPages::receive(const lock::AccessesForwarded& item) {
  for (const lock::Access& access : item.accesses) {
    const auto page = pages_.find(lock::access_page_of(access.inode));
    if (page != pages_.end() && merge(page->second, access) && listener_) listener_(access.inode);
  }
}

void AccessPages::look_at_lease() {
  if (lease_client_.is_over()) return changed_.notify_all();
  const bool has_table = lease_client_.store_release() >= ReleaseNumber::v1_4;
  if (has_table == has_table_ && servers_.epoch() == epoch_) return;
  has_table_ = has_table;
  epoch_ = servers_.epoch();
  begin_round();
}

// The last report goes ahead of the requests, so that the new pages have its entries.
void AccessPages::begin_round() {
  ++round_;
  if (!sent_.accesses.empty()) send_report();
  for (const auto& [number, page] : std::exchange(pages_, {})) {
    for (std::uint64_t i = 0; listener_ && i < lock::accesses_per_page; ++i) {
      listener_(number * lock::accesses_per_page + i);
    }
  }
  changed_.notify_all();
}

// ---- Reports ----

bool AccessPages::note(const lock::Access& access) {
  if (!has_table_) return false;
  (void)request(access.inode);
  const auto page = pages_.find(lock::access_page_of(access.inode));
  if (page == pages_.end()) return false;
  if (unsent_.size() >= unsent_accesses_max && !unsent_.contains(access.inode)) return false;
  merge(page->second, access);
  unsent_[access.inode] = access.last;
  next_repetition_.set(world_.clock.now() + access_report_interval);
  return true;
}

// Sends the unanswered report again, or else the next one. Returns whether there is a connection.
bool AccessPages::send_report() {
  if (sent_.accesses.empty()) {
    ++sent_.serial;
    auto end = unsent_.begin();
    for (; end != unsent_.end() && sent_.accesses.size() < lock::accesses_max; ++end) {
      sent_.accesses.push_back({end->first, end->second});
    }
    unsent_.erase(unsent_.begin(), end);
    if (!unsent_.empty()) awaited_ = std::max(awaited_, sent_.serial + 1);
  }
  next_repetition_.set(world_.clock.now() + access_report_interval);
  return servers_.send_now(sent_);
}

void AccessPages::receive(const lock::AccessesStored& item) {
  if (item.serial != sent_.serial) return;
  sent_.accesses.clear();
  if (sent_.serial < awaited_ && !unsent_.empty()) send_report();
  changed_.notify_all();
}

Task<Status> AccessPages::report() {
  const TimePoint deadline = world_.clock.now() + access_report_timeout;
  const std::uint64_t last =
      sent_.serial + (unsent_.size() + lock::accesses_max - 1) / lock::accesses_max;
  awaited_ = std::max(awaited_, last);
  if (!has_unstored()) co_return Status();
  const bool is_sent = lease_client_.lease().usable(world_.clock.now()) && send_report();
  // repeat() notifies the event for as long as anything is not stored.
  while (has_unstored() && sent_.serial < last + (sent_.accesses.empty() ? 0 : 1)) {
    if (!is_sent || lease_client_.is_over() || world_.clock.now() >= deadline) {
      co_return fail(Errc::unavailable, "the report of access times");
    }
    co_await changed_.next();
  }
  co_return Status();
}

void AccessPages::repeat() {
  changed_.notify_all();
  if (lease_client_.is_over()) return;
  if (has_unstored()) send_report();
  for (auto& [number, page] : pages_) {
    if (page.has_come) continue;
    if (world_.clock.now() - page.asked >= access_report_interval) ask(number, page);
    next_repetition_.set(page.asked + access_report_interval);
  }
}

}  // namespace plumeria::clerk
