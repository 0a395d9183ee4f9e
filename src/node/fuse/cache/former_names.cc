#include "node/fuse/cache/former_names.h"

namespace plumeria::fuse {
namespace {

// Former names that are not active do no harm. But a file that is renamed again and again would
// accumulate them, so they are invalidated when there are more than this many.
constexpr std::size_t idle_former_names_max = 16;

}  // namespace

bool FormerNames::are_gone(fs::Dentry dentry, const fs::Attributes& file, bool is_covered) {
  const fs::InodeNumber inode = file.inode;
  if (confirmed_.contains(inode)) return true;
  std::vector<Name> others = kernel_.names.active_names(inode, dentry);
  const bool has_none = others.empty();
  if (has_none) {
    if (is_covered) confirmed_.insert(inode);
    others = kernel_.names.names_of(inode);
    if (others.size() <= file.links + idle_former_names_max) return true;
    std::erase_if(others, [&](const Name& name) { return name.is(dentry); });
  }
  if (jobs_.try_emplace(inode, Job{.has_kept_lock = is_covered}).second) {
    kernel_.tasks.spawn(retire(inode, std::move(others), /*may_be_links=*/file.links > 1));
  }
  return has_none || confirmed_.contains(inode);
}

Task<bool> FormerNames::leads_to(fs::InodeNumber inode, Name name) {
  const std::vector<std::string> text(1, name.text);
  const auto found = co_await kernel_.operations.find_names(name.parent, text);
  co_return found && found->value.front() == inode;
}

// Expires these names of the file. It stops waiting once the expiry has been blocked by the
// kernel's lock of a directory for holder_timeout, because the caller that waits for this may hold
// that lock.
Task<void> FormerNames::expire(fs::InodeNumber inode, std::vector<Name> names) {
  Connection& connection = kernel_.connection;
  const auto is_taken = [this, inode] {
    return !kernel_.in_flight.any(kernel_.now(), Effect::renews_name, inode, Range(),
                                  reply_timeout);
  };
  (void)co_await connection.poll(reply_timeout, is_taken);
  // The file's lock is pinned, so that no other mount can change its names during the expiry.
  const auto pinned = co_await kernel_.operations.getattr(inode);
  const TimePoint began = kernel_.now();
  const auto call = kernel_.invalidate_dentries(names, FUSE_EXPIRE_ONLY);
  const auto is_over = [&] {
    return call->is_done() || call->blocked_for(kernel_.now()) >= holder_timeout;
  };
  (void)co_await connection.poll(for_ever, is_over, &call->ended());
  if (!call->is_done() || call->error() != 0) co_return;
  co_await yield_to(connection.executor());  // KernelState records the expiry meanwhile.
  for (const Name& name : names) kernel_.names.expired(began, inode, name.dentry());
}

// Returns those of `names` that no longer lead to the file. Nothing is pinned while a directory is
// read, because taking the directory's lock after the file's may violate the order of locks.
Task<std::vector<Name>> FormerNames::find_former_links(fs::InodeNumber inode,
                                                       std::vector<Name> names) {
  std::vector<Name> former, unverified;
  for (Name& name : names) {
    if (!kernel_.operations.has_lock(name.parent)) {
      unverified.push_back(std::move(name));
      continue;
    }
    const bool is_true = co_await leads_to(inode, name);
    if (!is_true) former.push_back(std::move(name));
  }
  if (!unverified.empty() && kernel_.options.expires_dentries) co_await expire(inode, unverified);
  for (Name& name : unverified) {
    if (!kernel_.names.is_active(inode, name.dentry())) continue;
    const bool is_true = co_await leads_to(inode, name);
    if (!is_true) former.push_back(std::move(name));
  }
  co_return former;
}

Task<void> FormerNames::retire(fs::InodeNumber inode, std::vector<Name> names, bool may_be_links) {
  Job& job = jobs_.at(inode);
  std::vector<Name> former = std::move(names);
  if (may_be_links) former = co_await find_former_links(inode, former);
  if (!former.empty()) {
    // If the kernel has another inode under such a name by now, that dentry must stay, because
    // something may be mounted on it. An empty text asks only for a barrier, which is enough.
    std::vector<Name> dentries = former;
    for (Name& name : dentries) {
      if (kernel_.names.inode_at(name.dentry()) != inode) name.text.clear();
    }
    const TimePoint began = kernel_.now();
    job.call = kernel_.invalidate_dentries(std::move(dentries));
    const int error = co_await ThreadPool::finish(job.call);
    for (const Name& name : former) {
      if (error == 0) kernel_.names.remove(began, inode, name.dentry());
    }
  } else if (job.has_kept_lock) {
    confirmed_.insert(inode);
  }
  jobs_.erase(inode);
  ended_.notify_all();
}

Duration FormerNames::blocked_for(fs::InodeNumber inode) {
  const auto job = jobs_.find(inode);
  if (job == jobs_.end() || job->second.call == nullptr) return {};
  const TimePoint now = kernel_.now();
  const Duration blocked = job->second.call->blocked_for(now);
  return blocked < history_timeout ? std::min(blocked, now - job->second.given_up) : blocked;
}

void FormerNames::link_gives_up(fs::InodeNumber inode) {
  if (const auto job = jobs_.find(inode); job != jobs_.end()) job->second.given_up = kernel_.now();
}

void FormerNames::doubt(fs::InodeNumber inode) {
  confirmed_.erase(inode);
  if (const auto job = jobs_.find(inode); job != jobs_.end()) job->second.has_kept_lock = false;
}

void FormerNames::doubt_all() {
  confirmed_ = {};
  for (auto& [inode, job] : jobs_) job.has_kept_lock = false;
}

}  // namespace plumeria::fuse
