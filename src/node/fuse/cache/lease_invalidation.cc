#include "node/fuse/cache/lease_invalidation.h"

#include <algorithm>
#include <cerrno>

#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t unused_at_once = 256;

Task<void> count_down_after(Task<void> task, std::shared_ptr<std::size_t> unfinished) {
  co_await task;
  --*unfinished;
}

}  // namespace

void LeaseInvalidation::add(const Unfinished& unfinished, Task<void> task) {
  ++*unfinished;
  kernel_.tasks.spawn(count_down_after(std::move(task), unfinished));
}

// This must not unpack the gates of idle files, because there may be a million of them.
bool LeaseInvalidation::is_in_use(fs::InodeNumber inode) {
  return kernel_.handles.is_open(inode) || !gates_.is_quiet(inode) ||
         sizes_.reloader().is_cutting(inode);
}

Task<void> LeaseInvalidation::invalidate_unused(std::vector<Unused> batch) {
  const fs::InodeNumber first = batch.front().inode;
  for (const Unused& one : batch) ++kernel_.invalidations_of(one.inode);
  const auto missing = std::make_shared<std::vector<fs::InodeNumber>>();
  const auto call = kernel_.connection.threads().start(
      [&device = kernel_.connection.device(), all = std::move(batch), missing] {
        int first_error = 0;
        for (const auto [inode, keeps_pages] : all) {
          const int error = keeps_pages ? device.invalidate_attributes(raw(inode))
                                        : device.invalidate_pages(raw(inode), 0, Range::no_end);
          if (error == ENOENT) missing->push_back(inode);
          if (first_error == 0 && error != ENOENT) first_error = error;
        }
        return first_error;
      });
  const int error = co_await ThreadPool::finish(call);
  if (error != 0) kernel_.report_failure(first, "invalidate the attributes", error);
  for (const fs::InodeNumber inode : *missing) kernel_.invalidate_when_made(inode);
}

Task<void> LeaseInvalidation::invalidate_beside_requests(fs::InodeNumber inode,
                                                         std::vector<Range> ranges) {
  co_await pages_.invalidate(inode, std::move(ranges));
  gates_.disturb(inode);
}

Task<bool> LeaseInvalidation::run(TimePoint deadline, mount::KernelCache::HeldUp* held_up) {
  Connection& connection = kernel_.connection;
  const TimePoint half_time = kernel_.now() + (deadline - kernel_.now()) / 2;
  std::vector<fs::InodeNumber> all = kernel_.inodes.all(), in_use;
  all.push_back(fs::root_inode);
  std::ranges::sort(all);
  const Unfinished unfinished = std::make_shared<std::size_t>(0);
  std::vector<Unused> batch;
  bool is_any_revoked = false;
  for (const fs::InodeNumber inode : all) {
    if (!is_in_use(inode)) {
      // The pages of a closed file are left until its next OPEN, before which nobody can reach
      // them. Invalidating them takes ten times as long as attributes, which is too long for a
      // large tree. A symbolic link needs no OPEN, and its target is a cached page. It has no gate,
      // and so loses that page now.
      batch.push_back({inode, gates_.contains(inode)});
      if (batch.back().keeps_pages) kernel_.retained.distrust(inode);
      sizes_.revoked(inode);
      if (batch.size() == unused_at_once) {
        add(unfinished, invalidate_unused(std::exchange(batch, {})));
      }
      continue;
    }
    in_use.push_back(inode);
    // The invalidation of its pages may be held up, so attributes with long_timeout get their own.
    kernel_.invalidate_when_made(inode);
    PageGate& gate = gates_[inode];
    // If a revoke is dropping the pages already, no second drop is started. But that revoke may be
    // blocked by a request, so the pages around the requests are invalidated here.
    const bool is_revoked = gate.dropping();
    is_any_revoked = is_any_revoked || is_revoked;
    if (is_revoked || gate.reading()) {
      add(unfinished, invalidate_beside_requests(inode, gate.invalidate_around_requests()));
    }
    if (!is_revoked) add(unfinished, pages_.discard(inode));
  }
  if (!batch.empty()) add(unfinished, invalidate_unused(std::move(batch)));
  const auto is_done = [unfinished] { return *unfinished == 0; };
  const bool is_early = co_await connection.poll(half_time - kernel_.now(), is_done);
  if (connection.has_ended() || (is_early && !is_any_revoked)) co_return true;
  force(in_use, *held_up);
  const bool is_in_time = co_await connection.poll(deadline - kernel_.now(), is_done);
  // READs that were running at half time may have filled pages since, which are invalidated now. No
  // other READ has been answered beside them (PageGate::set_late()).
  if (!is_in_time && !connection.has_ended()) force(in_use, *held_up);
  for (const fs::InodeNumber inode : in_use) {
    if (PageGate* gate = gates_.find(inode)) gate->set_late(false);
  }
  co_return is_in_time;
}

// For the files whose drop has not ended, because a request is blocking it. Invalidates all their
// pages that can be invalidated without waiting for that request.
void LeaseInvalidation::force(const std::vector<fs::InodeNumber>& in_use,
                              mount::KernelCache::HeldUp& held_up) {
  std::vector<fs::InodeNumber> late;
  for (const fs::InodeNumber inode : in_use) {
    const PageGate* gate = gates_.find(inode);
    if (gate != nullptr && gate->dropping()) late.push_back(inode);
  }
  for (const fs::InodeNumber inode : late) {
    gates_[inode].set_late(true);
    if (held_up) held_up(inode);
    // A drop answers no kept request while another one is executing. But the kernel writes no dirty
    // page back while a truncation is unanswered, so truncations are answered now.
    if (gates_.is_executing(inode)) gates_.answer(inode, gates_[inode].blocked_truncations());
    kernel_.tasks.spawn(
        invalidate_beside_requests(inode, gates_[inode].invalidate_around_requests()));
  }
  // The pages of unfinished WRITEs may be locked. So they come last, and each range gets a thread
  // of its own, where it blocks nothing else.
  for (const fs::InodeNumber inode : late) {
    for (const Range range : gates_[inode].cached_under_requests()) {
      kernel_.tasks.spawn(invalidate_beside_requests(inode, std::vector(1, range)));
    }
  }
}

Task<void> LeaseInvalidation::invalidate_attributes(std::vector<fs::InodeNumber> inodes) {
  std::vector<Unused> batch;
  for (const fs::InodeNumber inode : inodes) batch.push_back({inode, /*keeps_pages=*/true});
  if (!batch.empty()) co_await invalidate_unused(std::move(batch));
}

}  // namespace plumeria::fuse
