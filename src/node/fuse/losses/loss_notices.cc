#include "node/fuse/losses/loss_notices.h"

#include <utility>

namespace plumeria::fuse {
namespace {

fs::Author without_lock_owner(const fs::Author& author) { return {author.process, author.uid}; }

}  // namespace

void LossNotices::add(const fs::Author& author) {
  for (const fs::Author& one : {author, without_lock_owner(author)}) notices_[one] = {one};
}

bool LossNotices::take(const fs::Author& author, Call call) {
  const bool is_for_lock_owner = author.lock_owner != 0 && take_exactly(author, call);
  return take_exactly(without_lock_owner(author), call) || is_for_lock_owner;
}

bool LossNotices::take_exactly(const fs::Author& author, Call call) {
  const auto found = notices_.find(author);
  if (found == notices_.end()) return false;
  LossNotice& notice = found->second;
  if (call == Call::attributes) return !std::exchange(notice.has_failed_attributes, true);
  if (call == Call::close) {
    return notice.has_failed_attributes && !std::exchange(notice.has_failed_close, true);
  }
  notices_.erase(found);
  return true;
}

void LossNotices::remove_if(absl::FunctionRef<bool(const fs::Author&)> is_gone) {
  absl::erase_if(notices_, [&](const auto& entry) { return is_gone(entry.first); });
}

std::vector<LossNotice> LossNotices::save() const {
  std::vector<LossNotice> all;
  for (const auto& [author, notice] : notices_) all.push_back(notice);
  return all;
}

}  // namespace plumeria::fuse
