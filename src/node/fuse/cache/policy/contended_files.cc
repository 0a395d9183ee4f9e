#include "node/fuse/cache/policy/contended_files.h"

#include <algorithm>

namespace plumeria::fuse {
namespace {

// If the kernel has no pages beyond this offset, it has read ahead too little to matter.
constexpr std::uint64_t little_read_ahead = 64u << 10;
constexpr std::uint32_t revokes_worth_a_warning = 20;

}  // namespace

ContendedFiles::File& ContendedFiles::remember(TimePoint now, fs::InodeNumber inode) {
  if (now >= next_sweep_) {
    next_sweep_ = now + duration;
    absl::erase_if(files_, [now](const auto& entry) { return entry.second.kept_until <= now; });
  }
  File& file = files_[inode];
  file.kept_until = now + duration;
  return file;
}

bool ContendedFiles::revoked_from_reader(TimePoint now, fs::InodeNumber inode) {
  return ++remember(now, inode).revokes_from_reader == revokes_worth_a_warning;
}

void ContendedFiles::written(fs::InodeNumber inode) {
  const auto found = files_.find(inode);
  if (found != files_.end() && found->second.revokes_from_reader < revokes_worth_a_warning) {
    found->second.revokes_from_reader = 0;
  }
}

void ContendedFiles::revoked(TimePoint now, fs::InodeNumber inode, const PageGate& gate) {
  if (!gate.may_have_cached({little_read_ahead, Range::no_end})) return;
  File& file = remember(now, inode);
  if (now < file.revoke_counts_until) file.contended_until = now + duration;
  file.revoke_counts_until = now + interval;
}

bool ContendedFiles::contains(TimePoint now, fs::InodeNumber inode) const {
  const auto found = files_.find(inode);
  return found != files_.end() && now < found->second.contended_until;
}

}  // namespace plumeria::fuse
