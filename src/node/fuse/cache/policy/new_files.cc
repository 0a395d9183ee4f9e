#include "node/fuse/cache/policy/new_files.h"

#include <algorithm>

namespace plumeria::fuse {

void NewFiles::made(fs::InodeNumber inode) {
  forget(inode);
  if (files_.size() == files_max) files_.erase(files_.begin());
  files_.push_back({inode, {}});
}

void NewFiles::written(fs::InodeNumber inode, std::uint64_t offset, SharedBytes bytes) {
  const auto file = std::ranges::find(files_, inode, &File::inode);
  if (file == files_.end()) return;
  if (offset != file->size || offset + bytes.size() > bytes_max ||
      file->writes.size() == writes_max) {
    return forget(inode);
  }
  file->size += bytes.size();
  file->writes.push_back(std::move(bytes));
}

void NewFiles::forget(fs::InodeNumber inode) { closed(inode); }

std::vector<SharedBytes> NewFiles::closed(fs::InodeNumber inode) {
  const auto file = std::ranges::find(files_, inode, &File::inode);
  if (file == files_.end()) return {};
  std::vector<SharedBytes> writes = std::move(file->writes);
  files_.erase(file);
  return writes;
}

}  // namespace plumeria::fuse
