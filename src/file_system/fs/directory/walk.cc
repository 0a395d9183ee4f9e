#include "file_system/fs/directory/walk.h"

#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "schema/format/directory.h"

namespace plumeria::fs {
namespace {

constexpr std::size_t walk_depth_max = 32;     // directories of a path that are remembered
constexpr std::size_t walk_scans_max = 4096;   // directories that wait to be scanned
constexpr std::size_t walk_passes_max = 1024;  // entries that one window passes over
// A program counts as changing all files when it has changed changes_for_intent of them in the
// order of its listings. The first first_files_max files of each directory are compared.
constexpr std::size_t first_files_max = 8, changes_for_intent = 3;
// It no longer does when it has waited for the attributes of more files than this without a change.
constexpr std::size_t stats_without_change_max = 3;
// The kernel asks for the attributes of about this many files with the first part of any listing.
constexpr std::size_t files_listed_with_attributes = 32;

}  // namespace

Walk::Walk(TimePoint now, InodeNumber root) : active_at_(now) {
  path_.push_back({.directory = root});
}

// ---- The path ----

std::optional<std::size_t> Walk::depth_of(InodeNumber directory) const {
  for (std::size_t depth = path_.size(); depth-- > 0;) {
    if (path_[depth].directory == directory) return depth;
  }
  return std::nullopt;
}

std::optional<std::size_t> Walk::depth_of_file(InodeNumber file) const {
  for (std::size_t depth = path_.size(); depth-- > 0;) {
    if (path_[depth].files.contains(file)) return depth;
  }
  return std::nullopt;
}

// The highest directory, down to `depth`, of which the program has entered two subdirectories. One
// would prove nothing: after `ls`, an `rm -rf a` must leave the neighbours of `a` alone.
std::optional<std::size_t> Walk::top_of_scope(std::size_t depth) const {
  for (std::size_t top = 0; top <= depth; ++top) {
    if (path_[top].entered >= 2) return top;
  }
  return std::nullopt;
}

// ---- Events ----

void Walk::enter(TimePoint now, InodeNumber parent, InodeNumber directory) {
  note_activity(now);
  const std::size_t depth = depth_of(parent).value() + 1;
  // rm(1) lists a directory twice, the first time to see whether it is empty.
  const bool is_again = depth < path_.size() && path_[depth].directory == directory;
  for (std::size_t left = is_again ? depth + 1 : depth; left < path_.size(); ++left) {
    if (!path_[left].first_files.empty()) skips_files();
    queued_.insert(path_[left].directory);
  }
  path_.resize(depth);
  if (!is_again) ++path_.back().entered;
  path_.push_back({.directory = directory});
  if (path_.size() > walk_depth_max) path_.erase(path_.begin());
  is_recursive_ = true;
}

void Walk::listed(TimePoint now, InodeNumber directory, std::span<const DirectoryEntry> entries,
                  bool is_miss) {
  note_activity(now);
  const std::size_t depth = depth_of(directory).value();
  Level& level = path_[depth];
  for (const DirectoryEntry& entry : entries) {
    if (S_ISDIR(entry.type)) continue;
    // Only regular files are compared, because `chmod -R` skips symbolic links.
    if (level.first_files_listed < first_files_max && S_ISREG(entry.type) &&
        !level.files.contains(entry.inode)) {
      ++level.first_files_listed;
      level.first_files.push_back(entry.inode);
    }
    level.files.insert(entry.inode);
    if (entry.attributes && is_marker(entry.inode)) reaches_marker(now, Intent::stat);
  }
  // Within one directory, the listing itself has asked for its locks together.
  if (is_miss && is_recursive_) missed(depth);
}

void Walk::lookup_missed(TimePoint now, InodeNumber directory, InodeNumber found,
                         bool is_directory) {
  note_activity(now);
  const std::size_t depth = depth_of(directory).value();
  if (!is_directory) return file_missed(depth, found);
  if (std::exchange(last_missed_, found) != found) missed(depth);
}

void Walk::stat_missed(TimePoint now, InodeNumber file) {
  note_activity(now);
  file_missed(depth_of_file(file).value(), file);
}

void Walk::read(TimePoint now, InodeNumber file) {
  note_activity(now);
  if (with_data_.contains(file)) return;
  with_data_.insert(file);
  if (++read_misses_ >= 2 && intent_ < Intent::read) set_intent(Intent::read);
  missed(depth_of_file(file).value());
}

void Walk::changed(TimePoint now, InodeNumber file, bool is_miss) {
  note_activity(now);
  const std::size_t depth = depth_of_file(file).value();
  std::vector<InodeNumber>& first_files = path_[depth].first_files;
  path_[depth].files.erase(file);
  if (!first_files.empty() && first_files.front() == file) {
    first_files.erase(first_files.begin());
    if (++changes_in_order_ >= changes_for_intent) set_intent(Intent::change);
  } else if (std::ranges::count(first_files, file) > 0) {
    first_files.clear();
    skips_files();
  }
  has_changed_ = true;
  stats_since_change_ = 0;
  if (is_miss) last_missed_ = file;
  if (is_miss && intent_ == Intent::change) fetch_from(depth);
}

void Walk::reaches_marker(TimePoint now, Intent use) {
  if (use < intent_) return;
  active_at_ = now;
  open_window(path_.size() - 1);
}

// ---- What follows from them ----

void Walk::note_activity(TimePoint now) {
  if (now - std::exchange(active_at_, now) < pause_max) return;
  misses_ = file_misses_ = read_misses_ = 0;
  restart();
}

void Walk::set_intent(Intent intent) {
  if (std::exchange(intent_, intent) != intent) restart();
}

// The program has left a file as it was, so it does not need every lock exclusively.
void Walk::skips_files() {
  changes_in_order_ = 0;
  if (intent_ == Intent::change) set_intent(Intent::stat);
}

// What was visited before says nothing about how far the program will go from now on.
void Walk::restart() {
  for (Level& level : path_) level.entered = std::min<std::size_t>(level.entered, 1);
  scans_.clear();
  queued_ = NumberSet<InodeNumber>();
  scanning_.reset();
  batch_ = Batch();
  found_.clear();
  window_ = inodes_left_ = passes_left_ = 0;
  marker_.reset();
}

void Walk::file_missed(std::size_t depth, InodeNumber file) {
  if (std::exchange(last_missed_, file) == file) return;
  if (++file_misses_ >= 2 && intent_ == Intent::list) set_intent(Intent::stat);
  if (++stats_since_change_ > stats_without_change_max) skips_files();
  missed(depth);
}

// A miss of a call that changes nothing. Exclusive locks cost other mounts their caches, so such a
// call opens one window of them at most, and only where the program is known to make changes.
void Walk::missed(std::size_t depth) {
  if (++misses_ < 2) return;
  const bool is_in_scope = queued_.contains(path_[depth].directory) || top_of_scope(depth);
  if (intent_ != Intent::change || (has_changed_ && is_in_scope)) fetch_from(depth);
}

// Puts the directory first. A miss during a fetch is ignored, as it probably waits for that fetch.
void Walk::fetch_from(std::size_t depth) {
  if (is_fetching_ && window_ > 0) return;
  Scan scan{.directory = path_[depth].directory, .after = format::cookie_dotdot};
  const auto waiting = std::ranges::find(scans_, scan.directory, &Scan::directory);
  if (waiting != scans_.end()) {
    scan = *waiting;
    scans_.erase(waiting);
  }
  scans_.push_front(scan);
  queued_.insert(scan.directory);
  open_window(depth);
}

// The directories above `depth` are scanned after everything below them, as the program goes.
void Walk::open_window(std::size_t depth) {
  const std::size_t top = top_of_scope(depth).value_or(depth);
  for (std::size_t above = depth; above-- > top;) {
    const InodeNumber directory = path_[above].directory;
    if (queued_.contains(directory)) continue;
    queued_.insert(directory);
    scans_.push_back({.directory = directory, .after = format::cookie_dotdot});
  }
  inodes_left_ = window_ = std::clamp(4 * window_, window_min, window_max);
  passes_left_ = walk_passes_max;
  marker_.reset();
  has_changed_ = false;
}

// ---- Fetching ----

bool Walk::begin_fetching() { return has_work() && !std::exchange(is_fetching_, true); }

bool Walk::has_work() const {
  return inodes_left_ > 0 && passes_left_ > 0 && !scans_.empty() &&
         (is_recursive_ || scans_.front().directory == root());
}

std::optional<Walk::Scan> Walk::next_scan() {
  if (!has_work()) return std::nullopt;
  scanning_ = scans_.front();
  scans_.pop_front();
  --passes_left_;
  return scanning_;
}

void Walk::scanned(std::span<const DirectoryEntry> entries, const Held& held) {
  if (!scanning_) return;
  Scan scan = *scanning_;
  scanning_.reset();
  std::size_t next = 0;
  for (; next < entries.size() && inodes_left_ > 0; ++next) {
    const DirectoryEntry& entry = entries[next];
    scan.after = entry.cookie;
    if (add_to_batch(entry, scan, held(entry.inode))) {
      --inodes_left_;
      // The call that has opened the window will not be reported again.
      if (!marker_ && S_ISREG(entry.type) && entry.inode != last_missed_) marker_ = entry.inode;
    } else if (passes_left_ > 0) {
      --passes_left_;
    }
  }
  if (next < entries.size() || entries.size() == scan_size) scans_.push_front(scan);
}

// Returns false if nothing is to be fetched for the entry.
bool Walk::add_to_batch(const DirectoryEntry& entry, Scan& scan, lock::Mode held) {
  bool is_wanted =
      intent_ == Intent::change ? held != lock::Mode::exclusive : held == lock::Mode::none;
  if (S_ISDIR(entry.type)) {
    if (!queued_.contains(entry.inode) && scans_.size() + found_.size() < walk_scans_max) {
      queued_.insert(entry.inode);
      found_.push_back({.directory = entry.inode, .after = format::cookie_dotdot});
    }
  } else if (intent_ == Intent::list) {
    const bool is_tried = ++scan.files <= files_listed_with_attributes && is_wanted;
    if (is_tried) batch_.tried.push_back(entry.inode);
    return is_tried;
  } else if (intent_ == Intent::read && S_ISREG(entry.type) && !with_data_.contains(entry.inode)) {
    with_data_.insert(entry.inode);
    is_wanted = true;
  }
  if (is_wanted) batch_.wanted.push_back(entry.inode);
  return is_wanted;
}

Walk::Batch Walk::take_batch() {
  scans_.insert(is_recursive_ ? scans_.begin() : scans_.end(), found_.begin(), found_.end());
  found_.clear();
  batch_.intent = intent_;
  return std::exchange(batch_, Batch());
}

void Walk::end_fetching() {
  is_fetching_ = false;
  inodes_left_ = 0;
}

}  // namespace plumeria::fs
