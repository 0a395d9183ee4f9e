#include "file_system/backup/rollback.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

namespace plumeria::backup {

Task<Result<std::uint64_t>> roll_back(World world, disk::VirtualDisk& disk, std::string name,
                                      RestoreOptions options) {
  Restore restore(world, disk, std::move(options));
  CO_TRY_STATUS(co_await restore.check_unused());
  CO_TRY(const std::vector<disk::Snapshot> all, co_await disk.list_snapshots());
  // A mark that does not decode is damage like any other, and is replaced.
  const Result<std::optional<disk::RestoreMark>> read = co_await disk::read_restore_mark(disk);
  if (!read && read.error().code != Errc::corrupt) co_return fail(read.error());
  std::optional<disk::RestoreMark> mark = read.value_or(std::nullopt);
  const bool is_repair = mark && name == disk::snapshot_that_repairs(*mark, all);
  const bool finishes_receive =
      is_repair && mark->arrival && std::ranges::count(all, name, &disk::Snapshot::name) == 0;

  std::optional<Image> image;
  if (!finishes_receive) {
    // A snapshot that cannot be read is refused before the present is given up.
    CO_TRY(const disk::Snapshot snapshot, co_await snapshot_named(disk, name));
    CO_TRY_STATUS(co_await image.emplace(disk, snapshot.id, restore.activity()).recover(world));
    const Goal goal{&*image, image->superblock()};
    CO_TRY_STATUS(co_await restore.plan(goal, is_repair));
    mark = disk::RestoreMark{.target = name, .base = name};
  }
  Status status = co_await restore.begin(*mark);
  if (status && image) status = co_await restore.carry_out();
  if (status) status = co_await restore.finish();
  CO_TRY_STATUS(co_await restore.release(status));
  co_return restore.bytes_written();
}

}  // namespace plumeria::backup
