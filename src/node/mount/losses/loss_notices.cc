#include "node/mount/losses/loss_notices.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <utility>

namespace plumeria::mount {
namespace {

// The keys of the notices for an author: its own, and that of its group or user.
absl::InlinedVector<fs::Author, 2> addressees(const fs::Author& author) {
  absl::InlinedVector<fs::Author, 2> all{{.process = author.process, .uid = author.uid}};
  if (author.lock_owner != 0) all.push_back(author);
  if (author.group != 0) all.push_back({.process = static_cast<std::uint32_t>(-author.group)});
  return all;
}

}  // namespace

void LossNotices::add(const fs::Author& author) {
  for (const fs::Author& one : addressees(author)) notices_[one] = {one};
}

bool LossNotices::take(const fs::Author& author, Call call) {
  bool fails = false;
  for (const fs::Author& one : addressees(author)) {
    const auto found = notices_.find(one);
    if (found == notices_.end()) continue;
    fails |= call == Call::essential || !std::exchange(found->second.has_failed_attributes, true);
    if (call == Call::essential) notices_.erase(found);
  }
  return fails;
}

bool LossNotices::has(const fs::Author& author) const {
  const auto has_notice = [this](const fs::Author& one) { return notices_.contains(one); };
  return std::ranges::any_of(addressees(author), has_notice);
}

void LossNotices::remove_if(absl::FunctionRef<bool(const fs::Author&)> is_gone) {
  absl::erase_if(notices_, [&](const auto& entry) { return is_gone(entry.first); });
}

std::vector<LossNotice> LossNotices::save() const {
  std::vector<LossNotice> all;
  for (const auto& [author, notice] : notices_) all.push_back(notice);
  return all;
}

}  // namespace plumeria::mount
