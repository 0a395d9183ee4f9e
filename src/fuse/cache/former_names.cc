#include "fuse/cache/former_names.h"

namespace plumeria::fuse {
namespace {

// Former names that are not active do no harm, but a file that keeps moving would collect them.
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

Task<void> FormerNames::retire(fs::InodeNumber inode, std::vector<Name> names, bool may_be_links) {
  Job& job = jobs_.at(inode);
  std::vector<Name> former;
  for (Name& name : names) {
    if (may_be_links) {
      const std::vector<std::string> text(1, name.text);
      const auto found = co_await kernel_.operations.find_names(name.parent, text);
      if (found && found->value.front() == inode) continue;
    }
    former.push_back(std::move(name));
  }
  if (!former.empty()) {
    // What the kernel has under such a name by now may have mounts on it. A barrier is enough.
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
  const bool is_calling = job != jobs_.end() && job->second.call != nullptr;
  return is_calling ? job->second.call->blocked_for(kernel_.now()) : Duration();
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
