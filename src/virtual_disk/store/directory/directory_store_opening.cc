// Making and opening a directory store, also after a crash or a breakdown.
#include <absl/strings/str_cat.h>
#include <fcntl.h>

#include <utility>
#include <vector>

#include "runtime/base/check.h"
#include "virtual_disk/store/directory/directory_store_state.h"
#include "virtual_disk/store/directory/failed_blocks.h"

namespace plumeria::stores {
namespace {

// Drops the cached pages of the files in `dir`. After a breakdown each file is first synced on its
// own, because syncing a whole file system whose disk still fails can make it read-only for good.
// Pages that cannot be written are dropped anyway.
Status drop_cached_in(const std::string& dir, const DirectoryStore::Options& options) {
  TRY(const std::vector<std::string> names, os::names_in(dir));
  for (const std::string& name : names) {
    const std::string path = absl::StrCat(dir, "/", name);
    if (options.had_broken) {
      if (const auto file = os::open_file(path, O_RDONLY)) (void)os::sync_data(file->get(), path);
    }
    os::drop_cached(path);
    if (!options.read_only) discard_failed_blocks(path);
  }
  return {};
}

// Makes reads reflect the device after an unclean shutdown, when the host's cache may differ from
// it in two ways. Dirty pages left by a killed process would not be covered by any later flush of
// ours. And pages whose write-back failed stay readable, as if they were clean.
Status sync_and_drop_cache(const std::string& store, const ControlFiles& directory,
                           const DirectoryStore::Options& options) {
  // The first sync may report an old error, so only a second failure counts.
  if (!options.read_only && !options.had_broken && !directory.sync_host_file_system()) {
    TRY_STATUS(directory.sync_host_file_system());
  }
  TRY_STATUS(drop_cached_in(segment_directory(store, regions_directory), options));
  const std::string snapshots = store + "/snapshots/";
  for (const std::string& name : os::names_in(snapshots).value_or(std::vector<std::string>())) {
    (void)drop_cached_in(snapshots + name, options);
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<DirectoryStore>> DirectoryStore::create(os::RealExecutor& executor,
                                                               os::ThreadPool& pool,
                                                               std::string path, Options options) {
  TRY_STATUS(ControlFiles::make(path));
  auto store = open(executor, pool, path, options);
  if (!store && store.error().code != Errc::in_use) remove(path);
  return store;
}

void DirectoryStore::remove(const std::string& path) { ControlFiles::unmake(path); }

Result<std::unique_ptr<DirectoryStore>> DirectoryStore::open(os::RealExecutor& executor,
                                                             os::ThreadPool& pool, std::string path,
                                                             Options options) {
  TRY(std::unique_ptr<State> state, open_state(executor, pool, std::move(path), options, nullptr));
  return std::unique_ptr<DirectoryStore>(new DirectoryStore(std::move(state)));
}

Result<std::unique_ptr<DirectoryStore::State>> DirectoryStore::open_state(
    os::RealExecutor& executor, os::ThreadPool& pool, std::string path, Options options,
    const State* previous) {
  TRY(ControlFiles directory, options.snapshots_only
                                  ? ControlFiles::open_for_snapshots(path)
                                  : ControlFiles::open(path, options.read_only, options.salvage));
  std::unique_ptr<HistoryFile> history;
  if (!options.read_only) {
    auto found = HistoryFile::read(path);
    if (!found && found.error().code == Errc::io && options.salvage) {
      options.salvage(Salvaged::repaired,
                      found.error().what + ": removed; mounts that still wait must be unmounted");
      (void)::unlink((path + "/history").c_str());
      found = HistoryFile::read(path);
    }
    TRY(history, std::move(found));
  }
  if (previous != nullptr && directory.identity() != previous->directory.identity()) {
    return fail(Errc::stale, absl::StrCat(path, " holds another store now"));
  }
  if (previous != nullptr && !history->contains(previous->history->position())) {
    return fail(Errc::stale, absl::StrCat(path, ": ", lock::rolled_back_text));
  }
  if (!directory.was_clean()) TRY_STATUS(sync_and_drop_cache(path, directory, options));
  TRY(SnapshotFiles snapshots,
      SnapshotFiles::open(path, options.read_only, directory.was_clean(), options.salvage));
  std::vector<StoredSnapshotPointer> unlisted;
  if (!options.read_only) {
    // Mark the store unclean only after all checks have passed. Otherwise the next open() would
    // mistake damage in a cleanly closed store for writes torn by a power cut.
    TRY_STATUS(snapshots.write_decisions());
    TRY_STATUS(directory.begin_incarnation());
    TRY_STATUS(history->begin(directory.incarnation()));
    // There may be many data segments, so this is done only now that the disk has accepted a write,
    // and not at every attempt to reopen.
    for (int dir = 0; options.had_broken && dir < regions_directory; ++dir) {
      (void)drop_cached_in(segment_directory(path, dir), options);
    }
    TRY(unlisted, snapshots.tidy(directory.was_clean()));
    // What a repair has deleted may be damaged, and so does not wait for a server.
    for (; options.salvage && !unlisted.empty(); unlisted.pop_back()) {
      (void)SnapshotRemoval(unlisted.back()).step(no_end);
    }
  }
  options.salvage = nullptr;  // reopen() never salvages.
  options.had_broken = true;  // reopen() only follows a breakdown.
  auto state = std::make_unique<State>(executor, pool, std::move(path), options,
                                       std::move(directory), std::move(snapshots));
  state->history = std::move(history);
  state->unlisted = std::move(unlisted);
  const auto& registers = state->directory.registers;
  if (const auto table = registers.find(overflow_register); table != registers.end()) {
    TRY(state->overflow, OverflowFiles::decode(table->second.content.value));
  }
  return state;
}

lock::StorePosition DirectoryStore::position() const { return state_->history->position(); }

bool DirectoryStore::contains(const lock::StorePosition& position) const {
  return state_->history->contains(position);
}

Task<Status> DirectoryStore::reopen() {
  State& old = *state_;
  CHECK(old.broken && !old.options.read_only);
  // Wait for the changes still running in the pool, which belong to the old incarnation.
  const Mutex::Guard leases_are_written = co_await old.leases_mutex.lock();
  const Mutex::Guard deletions_have_stopped = co_await old.deletions_mutex.lock();
  while (!old.under_way.empty()) co_await old.change_ended.next();
  while (old.keeping) co_await old.keep_ended.next();
  // Flushes come last, because one may start meanwhile, and it uses the lock file's descriptor.
  while (old.flushing) co_await old.flush_ended.next();
  old.directory.release();
  CO_TRY(std::unique_ptr<State> fresh,
         open_state(old.executor, old.pool, old.path, old.options, &old));
  fresh->broken_handler = std::move(old.broken_handler);
  fresh->ballast = std::move(old.ballast);
  fresh->is_served = old.is_served;
  // Close the old files. Otherwise a file that is removed later would keep its space, and
  // descriptors would run out.
  old.dirty_files.clear();
  old.files.forget_all();
  old.snapshots.close_list();
  old.directory.close_files();
  old.history->close();
  former_.push_back(std::exchange(state_, std::move(fresh)));
  co_return Status();
}

}  // namespace plumeria::stores
