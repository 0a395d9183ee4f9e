// The part of DirectoryStore that handles offsets beyond the host's maximum file size. It splits an
// operation into runs, and calls the store again for each stand-in (overflow_files.h).
#include <absl/strings/str_cat.h>

#include <algorithm>

#include "schema/format/expected_data.h"
#include "virtual_disk/store/directory/directory_store_state.h"

namespace plumeria::stores {

using disk::SnapshotId;

Result<OverflowFiles> DirectoryStore::State::overflow_files_of(SnapshotId id) const {
  const StoredSnapshotPointer snapshot = snapshots.find(id);
  if (!snapshot) return fail(no_snapshot(id));
  const auto found = snapshot->registers.find(std::string(overflow_register));
  if (found == snapshot->registers.end()) return OverflowFiles();
  return OverflowFiles::decode(found->second.value);
}

// Requires: snapshots_mutex, so that a snapshot's registers fit its segments.
Task<Status> DirectoryStore::State::save_overflow_files(DirectoryStore& store, OverflowFiles next,
                                                        LeaseNumber lease) {
  CO_TRY_STATUS(may_change(lease));
  Bytes encoded = next.encode();
  if (encoded.size() > disk::register_size_max) {
    co_return fail(Errc::no_space, absl::StrCat(path, ": too many overflow files"));
  }
  CO_TRY_STATUS(co_await set_format(store_format_overflow));
  CO_TRY(const disk::Register before, co_await store.read_register(overflow_register));
  CO_TRY_STATUS(
      co_await store.write_register(overflow_register, before.version, std::move(encoded), lease));
  overflow = std::move(next);
  co_return Status();
}

// The table is made durable before a stand-in is written, so that no file is left unreferenced.
Task<Result<DirectoryStore::State::Runs>> DirectoryStore::State::place_overflow(
    DirectoryStore& store, Address from, std::uint64_t end, LeaseNumber lease) {
  if (!overflow.covers(from, end)) {
    const UnderWay guard(*this, lease);
    const Mutex::Guard locked = co_await snapshots_mutex.lock();
    OverflowFiles next = overflow;
    next.add(from, end);
    if (!overflow.covers(from, end))
      CO_TRY_STATUS(co_await save_overflow_files(store, std::move(next), lease));
  }
  co_return overflow.runs(from, end);
}

Task<Status> DirectoryStore::State::write_overflow(DirectoryStore& store, Address to,
                                                   SharedBytes data, LeaseNumber lease) {
  const UnderWay guard(*this, lease);
  CO_TRY(const Runs runs, co_await place_overflow(store, to, to.offset + data.size(), lease));
  for (const OverflowFiles::Run& run : runs) {
    const SharedBytes part = data.slice(run.offset - to.offset, run.length);
    CO_TRY_STATUS(co_await store.write(run.place, part, lease, disk::Durability::retain));
  }
  co_return Status();
}

Task<Status> DirectoryStore::State::preallocate_overflow(DirectoryStore& store, Address from,
                                                         std::uint64_t end, LeaseNumber lease) {
  const UnderWay guard(*this, lease);
  CO_TRY(const Runs runs, co_await place_overflow(store, from, end, lease));
  for (const OverflowFiles::Run& run : runs) {
    CO_TRY_STATUS(co_await store.preallocate(run.place, run.length, lease));
  }
  co_return Status();
}

// A discard up to the end of the segment removes parts from the table, once their files are durably
// gone.
Task<Status> DirectoryStore::State::discard_overflow(DirectoryStore& store, Address from,
                                                     std::uint64_t end, LeaseNumber lease) {
  const UnderWay guard(*this, lease);
  const Runs runs = overflow.overflow_runs(from, end);
  bool removed = false;
  for (const OverflowFiles::Run& run : runs) {
    const bool is_whole = run.length == overflow.reach();
    const std::uint64_t length = is_whole ? no_end : run.length;
    CO_TRY_STATUS(co_await store.discard(run.place, length, lease));
    removed |= is_whole;
  }
  if (!removed || end != no_end) co_return Status();
  CO_TRY_STATUS(co_await flush());
  const Mutex::Guard locked = co_await snapshots_mutex.lock();
  OverflowFiles next = overflow;
  next.remove_from(from);
  co_return co_await save_overflow_files(store, std::move(next), lease);
}

// A unit can begin in one host file and end in the next. A write to the second does not lengthen
// the first, so the unit's bytes in the first always count as stored.
Result<std::uint64_t> DirectoryStore::State::stored_length(SnapshotId id, Address from,
                                                           std::uint64_t length) {
  OverflowFiles of_snapshot;
  if (id != SnapshotId::none) {
    TRY(of_snapshot, overflow_files_of(id));
  }
  const OverflowFiles& table = id == SnapshotId::none ? overflow : of_snapshot;
  const std::uint64_t end = std::min(end_of(from, length), disk::segment_limit);
  for (std::uint64_t at = from.offset; at < end;) {
    const std::uint64_t file_end = (at / table.reach() + 1) * table.reach();
    const std::uint64_t examined_end = std::min(end, format::unit_start(file_end));
    if (at < examined_end) {
      const Runs runs = table.runs({from.segment, at}, examined_end);
      if (runs.empty()) return at - from.offset;
      TRY(const std::uint64_t stored, stored_in_file(id, runs[0].place, runs[0].length));
      if (stored < runs[0].length) return at + stored - from.offset;
    }
    at = file_end;
  }
  return length;
}

Task<Result<Bytes>> DirectoryStore::State::read_runs(DirectoryStore& store, SnapshotId id,
                                                     Runs runs, std::uint64_t from,
                                                     std::uint64_t length) {
  Bytes bytes(length);
  for (const OverflowFiles::Run& run : runs) {
    Task<Result<Bytes>> reading = id == SnapshotId::none
                                      ? store.read(run.place, run.length)
                                      : store.read_snapshot(id, run.place, run.length);
    CO_TRY(const Bytes part, co_await reading);
    std::ranges::copy(part, &bytes[run.offset - from]);
  }
  co_return bytes;
}

Task<Result<std::optional<Extent>>> DirectoryStore::State::first_extent(DirectoryStore& store,
                                                                        SnapshotId id, Runs runs) {
  std::optional<Extent> extent;
  for (const OverflowFiles::Run& run : runs) {
    const Address at = run.place;
    auto seeking = id == SnapshotId::none ? store.next_extent(at.segment, at.offset)
                                          : store.next_snapshot_extent(id, at.segment, at.offset);
    CO_TRY(extent, co_await seeking);
    if (!extent) continue;
    extent->offset += run.offset - at.offset;
    break;
  }
  co_return extent;
}

}  // namespace plumeria::stores
