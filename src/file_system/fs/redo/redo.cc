#include "file_system/fs/redo/redo.h"

#include <absl/container/btree_set.h>
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>
#include <ranges>

#include "file_system/fs/redo/salvage.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

using enum Step::Verdict;

// A journal is set aside after so many redos that have not come to their end.
constexpr std::uint32_t attempts_max = 5;
constexpr std::size_t looks_together = 256;
// A lock that was fetched for one call stays so long, or a reader could keep that call from ever
// being made.
constexpr Duration lock_stays = 100ms;

Caller redo_by(const InodeState& owner = {}) {
  return {.uid = owner.uid, .gid = owner.gid, .is_redo = true};
}

bool is_lost(const auto& result) { return !result && result.error().code == Errc::lost; }

// The calls under one file lock belong together, like a database and its undo file.
std::size_t start_of_section(std::span<const Step> steps, std::size_t at) {
  while (at > 0 && at < steps.size() && steps[at].entry->lock_mark != 0 &&
         steps[at - 1].entry->lock_mark == steps[at].entry->lock_mark) {
    --at;
  }
  return at;
}

LostCall lost_call(const JournalEntry& entry, std::string why) {
  LostCall lost{.author = entry.author, .path = entry.path, .why = std::move(why)};
  if (entry.is_of_names() && !entry.name.empty()) {
    absl::StrAppend(&lost.path, lost.path.ends_with('/') ? "" : "/",
                    entry.kind == CallKind::rename ? entry.new_name : entry.name);
  }
  for (const InodeState& one : entry.inodes) lost.files.push_back({one.inode, one.generation});
  lost.is_page = entry.request == 0;
  return lost;
}

}  // namespace

Task<Result<std::vector<LostCall>>> Redo::run(Journal& journal, std::string host) {
  const std::vector<JournalEntry> entries = journal.entries();
  std::vector<Step> steps, lost;
  absl::btree_map<FileId, std::string> saved;
  lease_.is_redoing_ = true;
  writer_.set_redo_hooks({[] { return true; }, [](const JournalEntry&) {}});
  const auto attempt = [&] -> Task<Status> {
    if (journal.count_attempt() > attempts_max)
      co_return fail_because(Errc::io, "it keeps failing");
    CO_TRY(steps, co_await plan(entries));
    CO_TRY(const std::size_t made, co_await make_calls(steps));
    const std::span<const Step> rest = std::span(steps).subspan(made);
    std::ranges::copy_if(steps | std::views::take(made), std::back_inserter(lost),
                         [](const Step& step) { return step.verdict == Step::Verdict::lost; });
    lost.append_range(rest);
    if (!rest.empty()) {
      rarely<"journal: calls are saved in lost+found">();
      const std::string name = absl::StrCat(host, "-", raw(rest.front().entry->lease));
      CO_TRY(saved, co_await salvage(world_, file_system_, entries, rest, name));
    }
    co_return co_await write_back_.make_durable();
  };
  // In a task context of its own, because that of the caller has pinned the lock of the slot.
  std::vector<Task<Status>> alone;
  alone.push_back(attempt());
  const Status done = co_await run_all(world_.executor, std::move(alone));
  for (const HandleId handle : std::exchange(handles_, {})) {
    (void)co_await file_system_.release(handle);
  }
  if (lease_.is_lost() || !clerk_.lasts() || is_lost(done)) co_return fail(Errc::lost);
  lease_.is_redoing_ = false;
  expected_.clear();
  stored_ = {};
  removed_ = {};
  kept_ = {};

  std::vector<LostCall> calls;
  if (!done) {
    const std::string why = absl::StrCat("the journal cannot be redone (", done.error().message(),
                                         "), and is kept in ", journal.set_aside());
    for (const JournalEntry& entry : entries) {
      if (!entry.is_durable) calls.push_back(lost_call(entry, why));
      journal.doubt(entry.request);
    }
    co_return calls;
  }
  for (const Step& step : lost) {
    const auto copy = saved.find(id_of(step.entry->file()));
    std::string why = step.verdict == Step::Verdict::lost
                          ? "it was open, and had no name, or more new bytes than the journal keeps"
                      : step.verdict == stop
                          ? "it follows the close of a file whose new bytes are lost"
                          : "this call or an earlier one conflicts with the store";
    calls.push_back(lost_call(*step.entry, std::move(why)));
    if (copy != saved.end()) calls.back().saved_as = copy->second;
    journal.doubt(step.entry->request);
  }
  log_info(absl::StrCat("the journal is redone: ", steps.size() - lost.size(),
                        " calls are made again, and ", lost.size(), " are lost"));
  co_return calls;
}

Task<Result<std::vector<Step>>> Redo::plan(std::span<const JournalEntry> entries) {
  absl::btree_set<InodeNumber> inodes;
  for (const JournalEntry& entry : entries) {
    if (entry.is_durable) continue;
    if (entry.lock_mark != 0) locking_lease_ = entry.lease;
    for (const InodeState& one : entry.inodes) inodes.insert(one.inode);
  }
  for (auto next = inodes.begin(); next != inodes.end();) {
    std::vector<Task<Status>> looks;
    for (; next != inodes.end() && looks.size() < looks_together; ++next) {
      looks.push_back(look_at(*next, &expected_));
    }
    CO_TRY_STATUS(co_await run_all(world_.executor, std::move(looks)));
  }
  for (const JournalEntry& entry : entries) {
    if (entry.kind == CallKind::link) removed_.erase(id_of(entry.file()));
    for (const InodeState& one : entry.inodes) {
      const auto stored = expected_.find(id_of(one));
      if (stored != expected_.end() && stored->second == one.ctime) stored_[id_of(one)] = one;
      if (one.mode != 0 && one.links == 0 && !one.is_new) removed_.insert(id_of(one));
    }
  }
  CO_TRY(const std::uint64_t locks_taken, co_await ask_for_locks_taken());
  std::vector<Step> steps;
  for (Step step : plan_redo(entries, expected_, locks_taken)) {
    if (step.verdict == changed) {
      CO_TRY(const bool has_arrived, co_await is_in_store(*step.entry));
      if (has_arrived) continue;
      step.verdict = conflict;
    }
    steps.push_back(step);
  }
  co_return steps;
}

// An inode that cannot be read counts as gone.
Task<Status> Redo::look_at(InodeNumber inode, Versions* found) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  const Result<BlockRef> block = co_await adoption_.load(inode);
  if (is_lost(block)) co_return fail(Errc::lost);
  kept_.insert(inode);
  if (!block || (*block)->never_written() || InodeView(block->bytes()).is_free())
    co_return Status();
  const Attributes now = files_.view(block->bytes()).attributes();
  (*found)[{inode, now.generation}] = raw(now.ctime);
  co_return Status();
}

Task<Result<std::uint64_t>> Redo::ask_for_locks_taken() {
  if (locking_lease_ == lock::LeaseNumber::none || planted(Fault::redo_ignores_locks)) co_return 0;
  co_return co_await clerk_.file_locks_taken_from(locking_lease_);
}

// The write may have travelled with the lock, and have been committed by the mount that got it.
Task<Result<bool>> Redo::is_in_store(const JournalEntry& write) {
  const auto size = static_cast<std::uint32_t>(write.data.size());
  const Result<Bytes> bytes =
      co_await file_system_.read_direct(write.file().inode, write.offset, size);
  if (is_lost(bytes)) co_return fail(Errc::lost);
  co_return bytes&& std::ranges::equal(*bytes, write.data.view());
}

// Returns how many steps precede the first conflict or stop.
Task<Result<std::size_t>> Redo::make_calls(std::span<const Step> steps) {
  const auto first = [steps](Step::Verdict verdict) -> std::size_t {
    return std::ranges::find(steps, verdict, &Step::verdict) - steps.begin();
  };
  const std::size_t end = std::min(start_of_section(steps, first(conflict)), first(stop));
  absl::flat_hash_map<FileId, const JournalEntry*> last_of_data;
  absl::flat_hash_map<FileId, std::size_t> last_step;
  absl::flat_hash_map<FileId, HandleId> nameless;
  absl::flat_hash_set<FileId> further;  // The store has more of these than would be made again.
  for (std::size_t i = 0; i < steps.size(); ++i) {
    const JournalEntry& entry = *steps[i].entry;
    const FileId file = id_of(entry.file());
    last_step[file] = i;
    if (entry.is_of_data() && i < end) last_of_data[file] = &entry;
    const bool may_be_stored = stored_.contains(file) && stored_[file].ctime >= entry.file().ctime;
    const bool is_copied = entry.is_of_data() && entry.kind < CallKind::gap;
    if (is_copied && i >= end && may_be_stored) further.insert(file);
  }
  steps = steps.first(end);
  for (std::size_t i = 0; i < steps.size(); ++i) {
    const JournalEntry& entry = *steps[i].entry;
    if (steps[i].verdict != redo || (entry.is_of_data() && further.contains(id_of(entry.file()))))
      continue;
    Status made = co_await make_again(entry);
    // As at its close, so that no later call survives a crash without it.
    if (made && last_of_data[id_of(entry.file())] == &entry) {
      made = co_await order_.finish(entry.file().inode);
    }
    // A file without a name counts for its quota until it is closed, so it is not kept longer.
    const FileId file = id_of(entry.file());
    if (made && entry.kind == CallKind::make && entry.name.empty())
      nameless[file] = handles_.back();
    if (made && last_step[file] == i && nameless.contains(file)) {
      std::erase(handles_, nameless[file]);
      (void)co_await file_system_.release(nameless[file]);
    }
    if (is_lost(made)) co_return fail(Errc::lost);
    if (made) continue;
    log_warning(absl::StrCat("a call in the journal fails: ", made.error().message()));
    co_return i;
  }
  co_return steps.size();
}

Task<Status> Redo::make_again(JournalEntry entry) {
  const auto original = entry.inodes;
  // The store may have a later change of the file's attributes, whose times must stay.
  const auto later = stored_.find(id_of(entry.file()));
  if (later != stored_.end() && entry.is_of_data() && later->second.ctime > entry.file().ctime) {
    entry.inodes.front().mtime = later->second.mtime;
  }
  for (InodeState& one : entry.inodes) {
    const auto found = renumbered_.find(id_of(one));
    if (found != renumbered_.end()) std::tie(one.inode, one.generation) = found->second;
  }
  const auto is_kept = [this](const InodeState& one) { return kept_.contains(one.inode); };
  const auto made = [&](const JournalEntry& again) {
    for (std::size_t i = 0; i < std::min(original.size(), again.inodes.size()); ++i) {
      const InodeState& now = again.inodes[i];
      expected_[id_of(now)] = now.ctime;
      if (id_of(now) != id_of(original[i])) renumbered_[id_of(original[i])] = id_of(now);
    }
  };
  for (;;) {
    Status done = co_await check_unchanged(entry);
    if (done) {
      writer_.set_redo_hooks({[&] { return std::ranges::all_of(entry.inodes, is_kept); }, made});
      lease_.redone_ = &entry;
      done = co_await call(entry);
      lease_.redone_ = nullptr;
      writer_.set_redo_hooks({[] { return true; }, [](const JournalEntry&) {}});
    }
    if (done) co_return done;
    const Errc why = done.error().code;
    // A file without a name is freed as soon as nobody has it open.
    const bool is_removed = entry.file().links == 0 || removed_.contains(id_of(original.front()));
    if (why == Errc::stale && !entry.is_of_names() && is_removed) co_return Status();
    if (why != Errc::interrupted && why != Errc::again) co_return done;
    rarely<"journal: a lock leaves during the redo">();
    if (why == Errc::again) co_await sleep_for(world_, retry_pause);
    for (const InodeState& one : entry.inodes) kept_.erase(one.inode);
  }
}

Task<Status> Redo::check_unchanged(const JournalEntry& entry) {
  bool has_looked = false;
  for (const InodeState& one : entry.inodes) {
    if (kept_.contains(one.inode)) continue;
    has_looked = true;
    clerk_.postpone_revoke(inode_lock(one.inode), lock_stays);
    Versions found;
    CO_TRY_STATUS(co_await look_at(one.inode, &found));
    if (one.is_new) continue;
    if (!found.contains(id_of(one))) co_return fail(Errc::stale, "a file has been removed");
    if (found[id_of(one)] != expected_[id_of(one)])
      co_return fail(Errc::busy, "a file has changed");
  }
  if (has_looked) {
    CO_TRY(locks_taken_, co_await ask_for_locks_taken());
  }
  if (has_lost_lock(entry, locks_taken_)) co_return fail(Errc::busy, "a file lock has been taken");
  co_return Status();
}

Task<Status> Redo::call(const JournalEntry& entry) {
  const InodeNumber file = entry.file().inode;
  if (entry.is_of_data()) co_return co_await change_data(file_system_, file, entry);
  if (entry.kind == CallKind::attributes) co_return co_await set_attributes(entry);
  if (entry.kind == CallKind::xattr) {
    CO_TRY_STATUS(co_await order_.before_change());
    co_return co_await xattrs_.redo(entry);
  }
  for (const InodeState& one : entry.inodes) {
    if (one.is_new) allocator_.prefer(one.inode);
  }
  const InodeNumber directory = entry.inodes[1].inode;
  if (entry.kind == CallKind::make) co_return co_await make_inode(entry);
  if (entry.kind == CallKind::link) {
    CO_TRY_STATUS(co_await file_system_.link(file, directory, entry.name, redo_by()));
    co_return Status();
  }
  Task<Status> changing = entry.kind == CallKind::rename
                              ? file_system_.rename(directory, entry.name, entry.inodes[2].inode,
                                                    entry.new_name, entry.flags, redo_by())
                          : S_ISDIR(entry.file().mode)
                              ? file_system_.rmdir(directory, entry.name, redo_by())
                              : file_system_.unlink(directory, entry.name, redo_by());
  co_return co_await changing;
}

Task<Status> Redo::make_inode(const JournalEntry& entry) {
  const InodeNumber directory = entry.inodes[1].inode;
  const std::uint32_t mode = entry.file().mode;
  const Caller owner = redo_by(entry.file());
  if (entry.name.empty()) {
    CO_TRY(const auto made, co_await file_system_.create(directory, "", mode, O_RDONLY, owner));
    handles_.push_back(made.handle);
    co_return Status();
  }
  const std::string target(as_text(entry.data.view()));
  auto making = S_ISDIR(mode) ? file_system_.mkdir(directory, entry.name, mode, owner)
                : S_ISLNK(mode)
                    ? file_system_.symlink(directory, entry.name, target, owner)
                    : file_system_.mknod(directory, entry.name, mode, entry.flags, owner);
  CO_TRY_STATUS(co_await making);
  co_return Status();
}

// Setting the mtime commits the file, so one that is right already is left alone.
Task<Status> Redo::set_attributes(const JournalEntry& entry) {
  const InodeState& file = entry.file();
  CO_TRY(Covered<Attributes> now, co_await file_system_.getattr(file.inode));
  now.pins.clear();
  Changes changes{.mode = file.mode & 07777,
                  .uid = file.uid,
                  .gid = file.gid,
                  .atime = WallTime{file.atime},
                  .kill_capabilities = entry.flags != 0};
  if (now.value.mtime != WallTime{file.mtime}) changes.mtime = WallTime{file.mtime};
  CO_TRY_STATUS(co_await file_system_.setattr(file.inode, changes, redo_by(), Access::normal));
  co_return Status();
}

// ---- Calls that were under way ----

Task<Result<Covered<Attributes>>> Redo::reply_with_entry(JournalEntry made) {
  CO_TRY(auto found, co_await file_system_.lookup(made.inodes[1].inode, made.name));
  if (!found.attributes || found.attributes->generation != made.file().generation) {
    co_return fail_because(Errc::io, "another file has taken the new name meanwhile");
  }
  co_return Covered<Attributes>{*found.attributes, std::move(found.pins)};
}

Task<Result<Operations::CreateReply>> Redo::reply_with_handle(JournalEntry made,
                                                              std::uint32_t flags) {
  CO_TRY(const HandleId handle, co_await file_system_.open(made.file().inode, flags));
  Result<Covered<Attributes>> entry = co_await reply_with_entry(std::move(made));
  if (entry) co_return Operations::CreateReply{*std::move(entry), handle};
  (void)co_await file_system_.release(handle);
  co_return fail(entry.error());
}

Task<Status> Redo::reply_with_success(JournalEntry made) {
  if (!made.is_of_names()) return Task<Status>::ready();
  const Dentry from{made.inodes[1].inode, made.name};
  if (made.kind == CallKind::remove) {
    upcalls_.lost_link(from, made.file().inode, made.file().links > 0);
  } else if (made.kind == CallKind::rename) {
    const Dentry to{made.inodes[2].inode, made.new_name};
    const bool has_target = made.inodes.size() > 3 && !made.inodes[3].is_new;
    const bool exchanges = has_target && made.flags == RENAME_EXCHANGE;
    if (has_target && !exchanges)
      upcalls_.lost_link(to, made.inodes[3].inode, made.inodes[3].links > 0);
    upcalls_.renamed(from, to, made.file().inode, exchanges ? made.inodes[3].inode : InodeNumber{});
  }
  return Task<Status>::ready();
}

}  // namespace plumeria::fs
