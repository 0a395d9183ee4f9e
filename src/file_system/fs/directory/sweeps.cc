#include "file_system/fs/directory/sweeps.h"

#include <algorithm>

namespace plumeria::fs {
namespace {

constexpr std::size_t sweeps_max = 100'000, sweep_growth = 4;
constexpr Duration sweeps_last = 5min;
// A program that comes back to a file after such a pause is watching it, and wants no others.
constexpr Duration watcher_pause = 1s;

}  // namespace

std::optional<Sweeps::Window> Sweeps::missed(TimePoint now, const Miss& miss, bool is_full) {
  const bool has_moved = std::exchange(last_directory_, miss.directory) != miss.directory;
  if (now >= forget_at_ || sweeps_.size() >= sweeps_max || (is_full && has_moved)) {
    sweeps_.clear();
    missed_ = {};
    forget_at_ = now + sweeps_last;
  }
  const bool is_repeated = missed_.contains(miss.inode);
  missed_.insert(miss.inode);
  const auto [entry, is_first] = sweeps_.try_emplace(Key(miss.directory, miss.is_directory));
  Sweep& sweep = entry->second;
  if (sweep.is_fetching) return std::nullopt;
  if (is_first || (is_repeated && now - sweep.missed_at >= watcher_pause)) {
    sweep = {.last_miss = miss, .missed_at = now};
    return std::nullopt;
  }
  sweep.missed_at = now;
  const Miss before = std::exchange(sweep.last_miss, miss);
  if (before.inode == miss.inode) return std::nullopt;
  // Where files or names are being changed, a miss does not show that the window was too small.
  if (is_full || is_repeated || before.version != miss.version) sweep.window = 0;
  sweep.window = std::clamp(sweep_growth * sweep.window, window_min, window_max);
  sweep.is_fetching = true;
  return Window{miss.directory, miss.is_directory, sweep.after, sweep.window};
}

void Sweeps::fetched(const Window& window, std::optional<std::uint64_t> last) {
  const auto entry = sweeps_.find(Key(window.directory, window.of_directories));
  if (entry == sweeps_.end()) return;
  if (!last) return sweeps_.erase(entry);
  entry->second.after = *last;
  entry->second.is_fetching = false;
}

}  // namespace plumeria::fs
