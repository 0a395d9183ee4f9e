#include "schema/lock/file_locks.h"

#include <algorithm>

#include "runtime/base/check.h"

namespace plumeria::lock {
namespace {

// Whether two locks are adjacent or overlap, and have the same mode. As on Linux, it does not
// matter which of the owner's processes took them.
bool mergeable(const FileLock& left, const FileLock& right) {
  return left.mode == right.mode && (left.end == ~0ull || left.end + 1 >= right.start);
}

}  // namespace

std::span<const FileLock> overlapping(const std::vector<FileLock>& held, const FileLock& lock) {
  const auto first = std::ranges::lower_bound(held, lock.start, {}, &FileLock::end);
  return {first, std::ranges::upper_bound(first, held.end(), lock.end, {}, &FileLock::start)};
}

void apply(std::vector<FileLock>& held, const FileLock& lock) {
  CHECK(lock.start <= lock.end);
  const std::span<const FileLock> old = overlapping(held, lock);
  auto first = held.begin() + (old.data() - held.data()), end = first + std::ssize(old);
  std::vector<FileLock> next;  // replaces the overlapping locks and their neighbours
  const auto add = [&next](FileLock fragment, std::uint64_t start, std::uint64_t last) {
    fragment.start = start;
    if (next.empty() || !mergeable(next.back(), fragment)) next.push_back(fragment);
    next.back().end = last;
  };
  if (first != held.begin()) next.push_back(*--first);
  if (!old.empty() && old.front().start < lock.start)
    add(old.front(), old.front().start, lock.start - 1);
  if (lock.mode != Mode::none) add(lock, lock.start, lock.end);
  if (!old.empty() && old.back().end > lock.end) add(old.back(), lock.end + 1, old.back().end);
  if (end != held.end()) {
    add(*end, end->start, end->end);
    ++end;
  }
  held.insert(held.erase(first, end), next.begin(), next.end());
}

}  // namespace plumeria::lock
