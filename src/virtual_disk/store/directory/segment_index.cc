#include "virtual_disk/store/directory/segment_index.h"

#include <absl/strings/numbers.h>

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/os/file/host_file.h"
#include "virtual_disk/store/directory/control_files.h"
#include "virtual_disk/store/directory/overflow_files.h"

namespace plumeria::stores {

using disk::Segment;

namespace {

constexpr std::size_t files_per_look = 256;

Result<std::vector<Segment>> segments_in(const std::string& dir) {
  TRY(const std::vector<std::string> names, os::names_in(dir));
  std::vector<Segment> segments;
  for (const std::string& name : names) {
    std::uint64_t number = 0;
    if (name.size() == 16 && absl::SimpleHexAtoi(name, &number))
      segments.push_back(Segment{number});
  }
  return segments;
}

Result<std::vector<Segment>> not_empty(const std::string& store, const std::vector<Segment>& all) {
  std::vector<Segment> found;
  for (const Segment segment : all) {
    const Result<std::uint64_t> length = os::length_of(segment_path(store, segment));
    if (!length && length.error().code != Errc::no_entry) return fail(length.error());
    if (length.value_or(0) > 0) found.push_back(segment);
  }
  return found;
}

}  // namespace

// Reads one directory at a time, so that neither the executor nor a pool thread is busy for long.
Task<Status> SegmentIndex::load() {
  const Mutex::Guard locked = co_await loading_.lock();
  for (; directories_read_ < segment_directories; ++directories_read_) {
    Task<Result<std::vector<Segment>>> reading = pool_.run(
        [dir = segment_directory(store_, directories_read_)] { return segments_in(dir); });
    const Result<std::vector<Segment>> found = co_await reading;
    if (!found && skips_missing_ && found.error().code == Errc::no_entry) continue;
    if (!found) co_return fail(found.error());
    for (std::size_t i = 0; i < found->size(); ++i) {
      segments_.insert((*found)[i]);
      if ((i + 1) % files_per_look == 0) co_await yield_to(executor_);
    }
  }
  co_return Status();
}

const absl::btree_set<Segment>& SegmentIndex::candidates() const {
  CHECK(directories_read_ == segment_directories);
  return segments_;
}

Task<Result<std::vector<Segment>>> SegmentIndex::stored(Segment first, std::size_t limit) {
  CO_TRY_STATUS(co_await load());
  std::vector<Segment> found;
  do {
    const std::size_t wanted = std::min(limit - found.size(), files_per_look);
    std::vector<Segment> some;
    for (auto at = segments_.lower_bound(first); at != segments_.end() && some.size() < wanted;
         ++at) {
      if (!is_stand_in(*at)) some.push_back(*at);
    }
    if (some.empty()) break;
    Task<Result<std::vector<Segment>>> looking =
        pool_.run([store = store_, some] { return not_empty(store, some); });
    CO_TRY(const std::vector<Segment> good, co_await looking);
    found.insert(found.end(), good.begin(), good.end());
    first = Segment{raw(some.back()) + 1};
  } while (raw(first) != 0);  // 0: the segment number has wrapped around.
  co_return found;
}

}  // namespace plumeria::stores
