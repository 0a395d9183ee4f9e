#include "fuse/new_files.h"

#include <algorithm>

#include "fuse/page_gate.h"

namespace plumeria::fuse {

void NewFiles::made(fs::InodeNumber inode) {
  forget(inode);
  if (tails_.size() == files_max) tails_.erase(tails_.begin());
  tails_.push_back({inode, 0, {}});
}

void NewFiles::written(fs::InodeNumber inode, std::uint64_t offset, ByteView bytes) {
  const auto tail = std::ranges::find(tails_, inode, &Tail::inode);
  if (tail == tails_.end()) return;
  if (offset != tail->offset + tail->bytes.size()) return forget(inode);
  if (tail->bytes.empty()) {
    const std::size_t whole = bytes.size() / page_size * page_size;
    tail->offset += whole;
    bytes = bytes.subspan(whole);
  }
  if (tail->bytes.size() + bytes.size() > bytes_max) return forget(inode);
  tail->bytes.insert(tail->bytes.end(), bytes.begin(), bytes.end());
}

void NewFiles::forget(fs::InodeNumber inode) { closed(inode); }

std::optional<NewFiles::Tail> NewFiles::closed(fs::InodeNumber inode) {
  const auto found = std::ranges::find(tails_, inode, &Tail::inode);
  if (found == tails_.end()) return {};
  Tail tail = std::move(*found);
  tails_.erase(found);
  if (tail.bytes.empty()) return {};
  return tail;
}

}  // namespace plumeria::fuse
