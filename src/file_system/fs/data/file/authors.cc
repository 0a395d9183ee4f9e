#include "file_system/fs/data/file/authors.h"

#include <absl/container/btree_set.h>

namespace plumeria::fs {

void Authors::logged(const Author& author) {
  in_log_[author] = log_.end();
  if (in_log_.size() <= prune_above_) return;
  absl::erase_if(in_log_, [this](const auto& entry) { return entry.second <= log_.durable(); });
  prune_above_ = 2 * in_log_.size();
}

void Authors::committed(InodeNumber inode) {
  for (const Author& author : take(inode)) logged(author);
}

void Authors::synced(InodeNumber inode, std::uint64_t before) {
  auto next = of_files_.lower_bound({inode, Author()});
  while (next != of_files_.end() && next->first.first == inode) {
    next = next->second <= before ? of_files_.erase(next) : std::next(next);
  }
}

std::vector<Author> Authors::take(InodeNumber inode) {
  std::vector<Author> taken;
  auto next = of_files_.lower_bound({inode, Author()});
  for (; next != of_files_.end() && next->first.first == inode; next = of_files_.erase(next)) {
    taken.push_back(next->first.second);
  }
  return taken;
}

bool Authors::may_have_written(InodeNumber inode, std::uint32_t process) const {
  if (writes_ == 0) return process == 0;
  const auto first = of_files_.lower_bound({inode, Author{.process = process}});
  return first != of_files_.end() && first->first.first == inode &&
         first->first.second.process == process;
}

std::vector<Author> Authors::at_risk() const {
  absl::btree_set<Author> all;
  for (const auto& [key, write] : of_files_) all.insert(key.second);
  for (const auto& [author, position] : in_log_) {
    if (position > log_.durable()) all.insert(author);
  }
  return {all.begin(), all.end()};
}

}  // namespace plumeria::fs
