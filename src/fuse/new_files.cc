#include "fuse/new_files.h"

#include <algorithm>

namespace plumeria::fuse {

void NewFiles::made(fs::InodeNumber inode) {
  forget(inode);
  if (files_.size() == files_max) files_.erase(files_.begin());
  files_.push_back({inode, {}});
}

void NewFiles::written(fs::InodeNumber inode, std::uint64_t offset, ByteView bytes) {
  const auto file = std::ranges::find(files_, inode, &File::inode);
  if (file == files_.end()) return;
  if (offset != file->bytes.size() || offset + bytes.size() > bytes_max) return forget(inode);
  file->bytes.insert(file->bytes.end(), bytes.begin(), bytes.end());
}

void NewFiles::forget(fs::InodeNumber inode) { closed(inode); }

Bytes NewFiles::closed(fs::InodeNumber inode) {
  const auto file = std::ranges::find(files_, inode, &File::inode);
  if (file == files_.end()) return {};
  Bytes bytes = std::move(file->bytes);
  files_.erase(file);
  return bytes;
}

}  // namespace plumeria::fuse
