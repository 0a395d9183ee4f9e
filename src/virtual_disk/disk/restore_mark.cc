#include "virtual_disk/disk/restore_mark.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

namespace plumeria::disk {
namespace {

Result<std::optional<RestoreMark>> decode_restore_mark(const Register& stored) {
  std::optional<RestoreMark> mark;
  if (stored.version == 0) return mark;
  Reader reader(stored.value);
  if (reader.get<std::uint8_t>() != 0) {
    mark.emplace();
    mark->target = reader.get_text();
    mark->base = reader.get_text();
    if (reader.left() > 0)
      mark->arrival = Arrival{reader.get<WallTime>(), reader.get<std::uint64_t>()};
  }
  if (!reader.finished()) return fail(Errc::corrupt, "register restore");
  return mark;
}

std::string advice_for(const std::string& snapshot) {
  if (snapshot.empty()) return "receive the full stream again";
  return absl::StrCat("run `plumeria snapshot rollback STORE ", snapshot, "`");
}

}  // namespace

Task<Result<std::optional<RestoreMark>>> read_restore_mark(VirtualDisk& disk) {
  CO_TRY(const Register stored, co_await disk.read_register(restore_register));
  co_return decode_restore_mark(stored);
}

Task<Status> write_restore_mark(VirtualDisk& disk, std::optional<RestoreMark> mark,
                                LeaseNumber lease) {
  Writer writer;
  writer.put(static_cast<std::uint8_t>(mark.has_value()));
  if (mark) {
    writer.put_text(mark->target);
    writer.put_text(mark->base);
  }
  if (mark && mark->arrival) {
    writer.put(mark->arrival->created);
    writer.put(mark->arrival->holes_size);
  }
  Bytes value = writer.take();
  CO_TRY(const Register stored, co_await disk.read_register(restore_register));
  CO_TRY_STATUS(
      co_await disk.write_register(restore_register, stored.version, std::move(value), lease));
  co_return Status();
}

Task<Status> drop_restore_reserve(VirtualDisk& disk, LeaseNumber lease) {
  if (!disk.traits().reserves_space) co_return Status();
  CO_TRY(const std::uint64_t bytes, co_await disk.allocated(restore_reserve_segment));
  // A hole comes first, because a snapshot may take over a whole segment with its space.
  const Address start{restore_reserve_segment, 0};
  if (bytes > 0) CO_TRY_STATUS(co_await disk.discard(start, segment_limit, lease));
  CO_TRY_STATUS(co_await disk.discard(start, ~std::uint64_t{0}, lease));
  co_return co_await disk.flush();
}

std::string snapshot_that_repairs(const RestoreMark& mark, const std::vector<Snapshot>& snapshots) {
  const bool has_target = std::ranges::count(snapshots, mark.target, &Snapshot::name) > 0;
  return has_target || mark.arrival ? mark.target : mark.base;
}

Task<Result<std::uint64_t>> check_not_half_restored(VirtualDisk& disk) {
  CO_TRY(const Register stored, co_await disk.read_register(restore_register));
  CO_TRY(const std::optional<RestoreMark> mark, decode_restore_mark(stored));
  if (!mark) co_return stored.version;
  const Result<std::vector<Snapshot>> all = co_await disk.list_snapshots();
  const std::string repair = snapshot_that_repairs(*mark, all.value_or(std::vector<Snapshot>()));
  co_return fail_because(
      Errc::corrupt,
      absl::StrCat("the store is half restored: a receive or rollback of snapshot ", mark->target,
                   " has not finished; unless it is still running, ", advice_for(repair)));
}

Task<Status> check_not_needed_by_restore(VirtualDisk& disk, std::string snapshot) {
  CO_TRY(const Register stored, co_await disk.read_register(restore_register));
  const std::optional<RestoreMark> mark = decode_restore_mark(stored).value_or(std::nullopt);
  if (!mark || (snapshot != mark->target && snapshot != mark->base)) co_return Status();
  const Result<std::uint64_t> whole = co_await check_not_half_restored(disk);
  if (whole) co_return Status();
  co_return fail_because(
      Errc::in_use,
      absl::StrCat("snapshot ", snapshot, " is still needed, because ", whole.error().message()));
}

}  // namespace plumeria::disk
