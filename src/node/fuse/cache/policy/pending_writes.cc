#include "node/fuse/cache/policy/pending_writes.h"

#include <algorithm>
#include <cstring>

namespace plumeria::fuse {

void PendingWrites::add(std::uint64_t unique, fs::InodeNumber inode, Range range,
                        SharedBytes bytes) {
  remove(unique);
  writes_.push_back({unique, inode, range, std::move(bytes)});
}

void PendingWrites::remove(std::uint64_t unique) {
  std::erase_if(writes_, [unique](const Write& write) { return write.unique == unique; });
}

bool PendingWrites::withdraw(std::uint64_t unique) {
  const auto found = std::ranges::find(writes_, unique, &Write::unique);
  if (found != writes_.end() && found->is_laid_over) return false;
  remove(unique);
  return true;
}

SharedBytes PendingWrites::lay_over(fs::InodeNumber inode, std::uint64_t offset,
                                    SharedBytes pages) {
  Bytes merged;
  for (Write& write : writes_) {
    const Range both{std::max(write.range.begin, offset),
                     std::min(write.range.end, offset + pages.size())};
    if (write.inode != inode || both.empty()) continue;
    write.is_laid_over = true;
    if (merged.empty()) merged = to_bytes(pages.view());
    std::byte* const to = &merged[both.begin - offset];
    if (write.bytes.empty()) {
      std::memset(to, 0, both.end - both.begin);
    } else {
      std::memcpy(to, &write.bytes.view()[both.begin - write.range.begin], both.end - both.begin);
    }
  }
  return merged.empty() ? pages : SharedBytes(std::move(merged));
}

}  // namespace plumeria::fuse
