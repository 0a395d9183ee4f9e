#include "clerk/ranges/file_range_core.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/testing/rare.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Range;
using lock::RangeModes;
using lock::Sequence;

namespace {

constexpr Duration file_range_retry_first = 250ms, file_range_retry_most = 2s;

lock::Release release_of_bytes(LockName name, Sequence sequence, Range bytes) {
  return {name, sequence, Mode::none, bytes};
}

// The stretches in which `some` has a mode and `others` has none.
std::vector<Range> bytes_only_in(const RangeModes& some, const RangeModes& others) {
  std::vector<Range> found;
  for (const RangeModes::Span& span : some.beyond(others)) {
    if (span.mode == Mode::none) found.push_back(span.range);
  }
  return found;
}

}  // namespace

// ---- One file ----

void FileRangeCore::File::pin(const FileRangeUse& use) {
  pins.push_back(use);
  last_used = use.bytes;
  if (use.mode == Mode::exclusive) written = lock::hull(written.value_or(use.bytes), use.bytes);
}

// The bytes to release for a revoke of `wanted`. Those among which this mount writes go only as far
// as they are wanted. The others that follow go along, so that a mount which works from front to
// back asks only once.
Range FileRangeCore::File::to_give_for(const Grant& grant, Range wanted) const {
  Range given = lock::all_bytes;
  if (!last_used.overlaps(wanted)) given = lock::shrink_to_avoid(given, wanted, last_used);
  if (grant.mode == Mode::exclusive && written) {
    given = lock::shrink_to_avoid(given, wanted, *written);
  }
  if (given.first > 0) given.first = wanted.first;  // This mount may be on its way there.
  return given;
}

void FileRangeCore::File::find_usable() {
  usable = RangeModes();
  for (const auto& [sequence, grant] : grants) {
    for (const RangeModes::Span& span : grant.may_keep.spans()) usable.raise(span.range, span.mode);
  }
}

std::size_t FileRangeCore::File::spans() const {
  std::size_t count = 0;
  for (const auto& [sequence, grant] : grants) count += grant.may_keep.spans().size();
  return count;
}

// Has all revoked bytes written back together, as soon as none of them is pinned.
void FileRangeCore::begin_write_back(LockName name, File& file, FileRangeEffects& out) {
  const auto is_revoked = [](const auto& one) { return one.second.held != one.second.may_keep; };
  const auto is_in_the_way = [&file](const FileRangeUse& use) {
    return file.usable.weakest(use.pinned()) < use.mode;
  };
  if (file.is_writing_back || std::ranges::none_of(file.grants, is_revoked)) return;
  if (std::ranges::any_of(file.pins, is_in_the_way)) return;
  RangeModes revoked;
  for (auto& [sequence, grant] : file.grants) {
    grant.leaving = bytes_only_in(grant.held, grant.may_keep);
    for (const Range range : grant.leaving) revoked.raise(range, Mode::exclusive);
  }
  LeavingRanges leaving{name, bytes_only_in(revoked, file.usable)};
  const auto is_written = [&file](Range range) { return range.overlaps(*file.written); };
  leaving.was_used =
      file.written ? std::ranges::any_of(leaving.ranges, is_written) : file.usable.empty();
  file.is_writing_back = true;
  out.emplace_back(std::move(leaving));
}

// ---- Local calls ----

bool FileRangeCore::try_pin(const FileRangeUse& use) {
  if (!covers(use.name, use.pinned(), use.mode)) return false;
  files_.at(use.name).pin(use);
  return true;
}

Sequence FileRangeCore::ask(TimePoint now, const FileRangeUse& use, FileRangeEffects& out) {
  CHECK(use.bytes.first <= use.bytes.last && use.mode != Mode::none);
  const Sequence sequence{++last_sequence_};
  Request& request = requests_[sequence];
  request.use = use;
  request.asked_at = now;
  request.ask_again_after = file_range_retry_first;
  request.ask_again_at = now + request.ask_again_after;
  out.emplace_back(message_of(sequence, request));
  return sequence;
}

lock::Request FileRangeCore::message_of(Sequence sequence, const Request& request) {
  return {request.use.name, sequence, request.use.mode, /*is_try=*/false, request.use.pinned()};
}

void FileRangeCore::unpin(const FileRangeUse& use, FileRangeEffects& out) {
  File& file = files_.at(use.name);
  const auto pin = std::ranges::find(file.pins, use);
  CHECK(pin != file.pins.end());
  file.pins.erase(pin);
  // Only a pin of revoked bytes can have held a write-back up.
  if (file.usable.weakest(use.pinned()) < use.mode) begin_write_back(use.name, file, out);
}

void FileRangeCore::refuse_writers(LockName name, FileRangeEffects& out) {
  for (auto next = requests_.begin(); next != requests_.end();) {
    const auto request = next++;
    const FileRangeUse& use = request->second.use;
    if (use.name != name || use.mode != Mode::exclusive) continue;
    rarely<"clerk: a write that waits for a range is sent back">();
    out.emplace_back(release_of_bytes(name, request->first, lock::all_bytes));
    out.emplace_back(FileRangeAnswered{request->first, false});
    requests_.erase(request);
  }
}

void FileRangeCore::give_back(LockName name, FileRangeEffects& out) {
  const auto found = files_.find(name);
  if (found == files_.end()) return;
  File& file = found->second;
  for (auto& [sequence, grant] : file.grants) grant.may_keep = RangeModes();
  file.find_usable();
  begin_write_back(name, file, out);
}

void FileRangeCore::released(LockName name, FileRangeEffects& out) {
  File& file = files_.at(name);
  CHECK(file.is_writing_back);
  file.is_writing_back = false;
  for (auto& [sequence, grant] : file.grants) {
    for (const Range range : std::exchange(grant.leaving, {})) {
      grant.held.lower(range, Mode::none);
      out.emplace_back(release_of_bytes(name, sequence, range));
    }
  }
  std::erase_if(file.grants, [](const auto& one) { return one.second.held.empty(); });
  if (held(name, lock::all_bytes) != Mode::exclusive) file.written.reset();
  if (!file.grants.empty()) return begin_write_back(name, file, out);
  CHECK(file.pins.empty());
  files_.erase(name);
}

// ---- Messages ----

bool FileRangeCore::grant(const lock::Grant& grant, FileRangeEffects& out) {
  const auto request = requests_.find(grant.sequence);
  if (request == requests_.end() || request->second.use.name != grant.name) {
    const auto known = files_.find(grant.name);
    const bool is_duplicate =
        known != files_.end() && known->second.grants.contains(grant.sequence);
    if (!is_duplicate) {
      out.emplace_back(release_of_bytes(grant.name, grant.sequence, lock::all_bytes));
    }
    return false;
  }
  const FileRangeUse use = request->second.use;
  if (!grant.range->contains(use.pinned()) || grant.mode != use.mode) return false;
  File& file = files_[grant.name];
  Grant& taken = file.grants[grant.sequence];
  taken.mode = grant.mode;
  taken.held = taken.may_keep = RangeModes(*grant.range, grant.mode);
  file.pin(use);
  out.emplace_back(FileRangeAnswered{grant.sequence, true});
  for (const Range wanted : request->second.revoked) {
    taken.may_keep.lower(file.to_give_for(taken, wanted), Mode::none);
  }
  requests_.erase(request);
  file.find_usable();
  if (file.spans() > spans_max) {
    rarely<"clerk: a file is split into too many ranges">();
    give_back(grant.name, out);
  }
  begin_write_back(grant.name, file, out);
  return true;
}

void FileRangeCore::refused(const lock::Refused& refused, FileRangeEffects& out) {
  const auto request = requests_.find(refused.sequence);
  if (request == requests_.end() || request->second.use.name != refused.name) return;
  out.emplace_back(FileRangeAnswered{refused.sequence, false});
  requests_.erase(request);
}

void FileRangeCore::revoke(const lock::Revoke& revoke, FileRangeEffects& out) {
  const Range wanted = *revoke.range;
  const auto request = requests_.find(revoke.sequence);
  const bool waits = request != requests_.end() && request->second.use.name == revoke.name;
  const auto found = files_.find(revoke.name);
  if (!waits && (found == files_.end() || !found->second.grants.contains(revoke.sequence))) {
    out.emplace_back(release_of_bytes(revoke.name, revoke.sequence, lock::all_bytes));
    return;
  }
  if (revoke.is_try) {
    out.emplace_back(lock::Keep{revoke.name, revoke.sequence, revoke.round, wanted});
    return;
  }
  if (waits) {
    rarely<"clerk: a revoke of a file's range overtakes its grant">();
    std::vector<Range>& revoked = request->second.revoked;
    if (std::ranges::count(revoked, wanted) == 0) revoked.push_back(wanted);
    return;
  }
  File& file = found->second;
  Grant& grant = file.grants.at(revoke.sequence);
  if (grant.may_keep.strongest(wanted) == Mode::none) {  // The release may have been lost.
    for (const Range range : bytes_only_in(RangeModes(wanted, Mode::exclusive), grant.held)) {
      out.emplace_back(release_of_bytes(revoke.name, revoke.sequence, range));
    }
    return;
  }
  grant.may_keep.lower(file.to_give_for(grant, wanted), Mode::none);
  file.find_usable();
  begin_write_back(revoke.name, file, out);
}

// ---- Retries ----

void FileRangeCore::ask_again(FileRangeEffects& out) const {
  for (const auto& [sequence, request] : requests_) out.emplace_back(message_of(sequence, request));
}

void FileRangeCore::tick(TimePoint now, FileRangeEffects& out) {
  for (auto& [sequence, request] : requests_) {
    if (request.ask_again_at > now) continue;
    request.ask_again_after = std::min(2 * request.ask_again_after, file_range_retry_most);
    request.ask_again_at = now + request.ask_again_after;
    out.emplace_back(message_of(sequence, request));
  }
}

TimePoint FileRangeCore::next_tick() const {
  TimePoint next = TimePoint::max();
  for (const auto& [sequence, request] : requests_) next = std::min(next, request.ask_again_at);
  return next;
}

// ---- Queries ----

void FileRangeCore::list(std::vector<lock::Hold>& holds) const {
  for (const auto& [name, file] : files_) {
    for (const auto& [sequence, grant] : file.grants) {
      for (const RangeModes::Span& span : grant.held.spans()) {
        holds.push_back({name, sequence, span.mode, span.range});
      }
    }
  }
}

void FileRangeCore::list(std::vector<stats::PendingLock>& pending) const {
  for (const auto& [sequence, request] : requests_) {
    pending.push_back({request.use.name, request.asked_at});
  }
}

bool FileRangeCore::covers(LockName name, Range range, Mode mode) const {
  const auto file = files_.find(name);
  return file != files_.end() && file->second.usable.weakest(range) >= mode;
}

Mode FileRangeCore::held(LockName name, Range range) const {
  const auto file = files_.find(name);
  if (file == files_.end()) return Mode::none;
  Mode mode = Mode::none;
  for (const auto& [sequence, grant] : file->second.grants) {
    mode = std::max(mode, grant.held.strongest(range));
  }
  return mode;
}

}  // namespace plumeria::clerk
