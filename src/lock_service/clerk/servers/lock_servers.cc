#include "lock_service/clerk/servers/lock_servers.h"

#include <algorithm>
#include <span>
#include <utility>

#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::clerk {

using lock::FileLock;
using lock::LockName;

namespace {

// An unanswered page is retried with backoff, because the server may be busy with thousands of
// clerks.
constexpr Duration report_again_first = 250ms, report_again_most = 2s;
// Pings detect a member that this clerk cannot reach. The coordinator notices a dead member sooner,
// so these only catch a network that is broken for this clerk.
constexpr Duration ping_after = 2500ms, ping_again_after = 500ms;
constexpr int pings_to_reconnect = 4, pings_to_complain = 10;  // without an answer

// Roughly the most that the names after one page of a report may take.
constexpr std::size_t report_names_max = 256u << 10;  // bytes

// The ranges of one lock are adjacent in `holds`.
bool is_first_of_its_lock(std::span<const lock::Hold> holds, std::size_t i) {
  return i == 0 || holds[i].name != holds[i - 1].name;
}

std::size_t holds_for_a_page(std::span<const lock::Hold> holds, const lock::ProgramNames& names) {
  const std::size_t most = std::min(holds.size(), lock::report_holds_max);
  std::size_t count = 0;
  for (std::size_t size = 0; count < most && size < report_names_max; ++count) {
    if (!is_first_of_its_lock(holds, count)) continue;
    const auto called = names.find(holds[count].name);
    if (called) size += called->table.size() + called->name.size();
  }
  return count;
}

// Returns at least one page, because the server needs a last page to know that the report is
// complete.
std::vector<lock::Report> pages_of(const std::vector<lock::Hold>& holds,
                                   const std::vector<FileLock>& file_locks,
                                   const lock::ProgramNames& names) {
  std::vector<lock::Report> pages;
  std::size_t hold = 0, file_lock = 0;
  do {
    lock::Report page;
    page.page = static_cast<std::uint32_t>(pages.size());
    const std::size_t hold_end = hold + holds_for_a_page(std::span(holds).subspan(hold), names);
    page.holds.assign(holds.begin() + static_cast<std::ptrdiff_t>(hold),
                      holds.begin() + static_cast<std::ptrdiff_t>(hold_end));
    hold = hold_end;
    if (page.holds.empty()) {  // Locks and file locks do not share a page.
      const std::size_t end = std::min(file_locks.size(), file_lock + lock::report_file_locks_max);
      page.file_locks.assign(file_locks.begin() + static_cast<std::ptrdiff_t>(file_lock),
                             file_locks.begin() + static_cast<std::ptrdiff_t>(end));
      file_lock = end;
    }
    pages.push_back(std::move(page));
  } while (hold < holds.size() || file_lock < file_locks.size());
  pages.back().last = true;
  return pages;
}

// Deltas have pages of their own, at the end of the report.
void append_deltas(std::vector<lock::Report>& pages, const std::vector<lock::KeptDelta>& deltas) {
  std::size_t left = 0;  // bytes of the last page
  for (const lock::KeptDelta& kept : deltas) {
    const std::size_t size = lock::encoded_delta_bound(kept.delta.runs.size(), kept.delta.bytes());
    if (size > left) {
      pages.back().last = false;
      pages.push_back({.page = static_cast<std::uint32_t>(pages.size()), .last = true});
      left = lock::report_delta_bytes_max;
    }
    pages.back().deltas.push_back(kept);
    left -= size;
  }
}

}  // namespace

LockServers::LockServers(World world, net::Transport& transport, net::PeerId coordinator_peer,
                         const lock::SeenPosition& seen)
    : world_(world), transport_(transport), seen_(seen) {
  servers_.emplace_back().peer = coordinator_peer;
}

LockServers::~LockServers() {
  for (std::size_t i = 1; i < servers_.size(); ++i) transport_.forget(servers_[i].peer);
}

// ---- Sending ----

void LockServers::send(LockName about, const lock::Item& item) { send_to(place_of(about), item); }

void LockServers::send_to_all(const lock::Item& item) {
  for (std::size_t place = 0; place < servers_.size(); ++place) send_to(place, item);
}

bool LockServers::send_now(const lock::Item& item) {
  if (!transport_.is_connected(servers_[coordinator].peer)) return false;
  flush();
  send(item);
  flush();
  return true;
}

void LockServers::request(const lock::Request& request) {
  send_name(request.name);
  send(request.name, request);
}

void LockServers::send_name(LockName name) {
  auto called = names_.find(name);
  if (called) send(name, lock::Named{name, std::move(*called)});
}

void LockServers::send_to(std::size_t place, const lock::Item& item) {
  servers_[place].outbox.add(item);
  // Flushing early lets the server work on a program's first requests while it makes the rest.
  constexpr std::size_t program_requests_max = 64;
  const auto* request = std::get_if<lock::Request>(&item);
  if (request != nullptr && request->name.lock_class == lock::LockClass::program &&
      ++program_requests_ == program_requests_max) {
    return flush();
  }
  if (flush_posted_) return;
  flush_posted_ = true;
  std::weak_ptr<bool> guard = alive_;
  world_.executor.post([this, guard] {
    if (!guard.expired()) flush();
  });
}

void LockServers::flush() {
  flush_posted_ = false;
  program_requests_ = 0;
  if (stopped_ || seen_.is_rolled_back()) return;
  for (Server& server : servers_) {
    if (server.outbox.empty()) continue;
    const lock::Header header{lock::Direction::from_clerk, epoch_, lease_, server.instance,
                              seen_.get()};
    for (Bytes& bytes : server.outbox.take(header)) {
      ++messages_sent_;
      transport_.send(server.peer, net::Channel::lock, std::move(bytes));
    }
  }
}

void LockServers::stop() {
  stopped_ = true;
  drop_reports();
}

// ---- The layout ----

// Connects to the servers that are new in the layout, and forgets those that are no longer in it.
void LockServers::follow(lock::LeaseNumber lease, lock::Epoch epoch, const lock::Layout& layout) {
  lease_ = lease;
  epoch_ = epoch;
  layout_ = layout;
  std::vector<Server> before = std::exchange(servers_, {});
  servers_.push_back(std::move(before.front()));
  for (std::size_t i = 1; i < layout_.servers.size(); ++i) {
    const lock::ServerPlace& place = layout_.servers[i];
    const auto at = std::find_if(before.begin() + 1, before.end(), [&place](const Server& one) {
      return one.instance == place.instance && one.peer != net::PeerId::none;
    });
    Server& server = servers_.emplace_back();
    if (at != before.end()) {
      server = std::move(*at);
      at->peer = net::PeerId::none;
      continue;
    }
    server.peer = transport_.connect(place.address);
    server.instance = place.instance;
    server.ping_at = now() + ping_after;
  }
  for (std::size_t i = 1; i < before.size(); ++i) {
    if (before[i].peer != net::PeerId::none) transport_.forget(before[i].peer);
  }
}

std::size_t LockServers::find(net::PeerId peer) const {
  std::size_t place = 0;
  while (place < servers_.size() && servers_[place].peer != peer) ++place;
  return place;
}

bool LockServers::is_at(std::size_t place, std::uint64_t instance) const {
  return place < servers_.size() && servers_[place].instance == instance;
}

bool LockServers::has(std::size_t place, LockName name, lock::Epoch epoch) const {
  const lock::Layout::Group& group = layout_.of(name);
  if (group.server == place && epoch >= group.since) return true;
  if (planted(Fault::old_server_believed)) return true;
  rarely<"clerk: a message of a server that does not have this lock">();
  return false;
}

void LockServers::connected(std::size_t place) {
  if (place != coordinator) send_to(place, lock::Ping{});
  if (!servers_[place].report.empty()) send_report(place);
}

void LockServers::reconnect_coordinator(const std::string& why) {
  transport_.disconnect(servers_[coordinator].peer, why);
}

std::string LockServers::coordinator_error() const {
  return transport_.last_error(servers_[coordinator].peer);
}

// ---- Reports ----

// Each server gets the held locks of the groups that it has gained since the last report to it.
// File locks go to the coordinator.
void LockServers::report(const std::vector<lock::Hold>& holds, std::vector<FileLock> file_locks,
                         const std::vector<lock::KeptDelta>& deltas) {
  std::vector<std::vector<lock::KeptDelta>> deltas_of_server(servers_.size());
  for (const lock::KeptDelta& kept : deltas) {
    const lock::Layout::Group& group = layout_.of(kept.name);
    if (group.since > servers_[group.server].known) deltas_of_server[group.server].push_back(kept);
  }
  std::vector<std::vector<lock::Hold>> of_server(servers_.size());
  for (const lock::Hold& hold : holds) {
    const lock::Layout::Group& group = layout_.of(hold.name);
    if (group.since > servers_[group.server].known) of_server[group.server].push_back(hold);
  }
  if (layout_.groups[0].since <= servers_[coordinator].known) file_locks.clear();
  for (std::size_t i = 0; i < servers_.size(); ++i) {
    servers_[i].report =
        pages_of(of_server[i], i == coordinator ? file_locks : std::vector<FileLock>(), names_);
    append_deltas(servers_[i].report, deltas_of_server[i]);
    send_report(i);
  }
}

// Sends or resends the next page. The names follow the page, because the server keeps names only
// for locks that it knows.
void LockServers::send_report(std::size_t place, bool is_repetition) {
  const lock::Report& page = servers_[place].report.front();
  send_to(place, page);
  for (std::size_t i = 0; i < page.holds.size(); ++i) {
    if (is_first_of_its_lock(page.holds, i)) send_name(page.holds[i].name);
  }
  Duration& after = servers_[place].report_again_after;
  after = is_repetition ? std::min(2 * after, report_again_most) : report_again_first;
  servers_[place].report_again_at = now() + after;
}

bool LockServers::report_received(std::size_t place, std::uint32_t page) {
  Server& server = servers_[place];
  if (server.report.empty() || server.report.front().page != page) return false;
  server.report.erase(server.report.begin());
  if (!server.report.empty()) {
    send_report(place);
    return false;
  }
  server.report_again_at = TimePoint::max();
  server.known = epoch_;
  return true;
}

void LockServers::drop_reports() {
  for (Server& server : servers_) {
    server.report.clear();
    server.report_again_at = TimePoint::max();
  }
}

// ---- Time ----

void LockServers::tick() {
  for (std::size_t i = 0; i < servers_.size(); ++i) {
    if (now() >= servers_[i].report_again_at) send_report(i, /*is_repetition=*/true);
    if (now() < servers_[i].ping_at) continue;
    send_to(i, lock::Ping{});
    const int pings = ++servers_[i].pings;
    servers_[i].ping_at = now() + (pings == 1 ? ping_after : ping_again_after);
    if (pings > pings_to_complain) {
      rarely<"clerk: a lock server is out of reach">();
      send(lock::Unreachable{servers_[i].instance});
    } else if (pings == pings_to_reconnect) {
      transport_.disconnect(servers_[i].peer, "it does not answer");
    }
  }
}

TimePoint LockServers::next_tick() const {
  TimePoint next = TimePoint::max();
  for (const Server& server : servers_) {
    next = std::min({next, server.report_again_at, server.ping_at});
  }
  return next;
}

}  // namespace plumeria::clerk
