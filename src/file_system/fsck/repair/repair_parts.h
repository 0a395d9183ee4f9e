// What the steps of a repair share. Borrows everything.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "file_system/fsck/repair/block_writer.h"
#include "file_system/fsck/repair/repair_report.h"
#include "file_system/fsck/repair/salvage_table.h"
#include "file_system/fsck/scan/observer.h"
#include "file_system/fsck/scan/store_reader.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"

namespace plumeria::fsck {

struct RepairParts {
  World world;
  StoreReader& reader;  // reads blocks in place, so sync the writer first
  BlockWriter& writer;
  SalvageTable& salvage_table;
  ReportWriter& reporter;
  Observer* observer = nullptr;
  std::uint64_t hash_seed = 0;     // of the store, for the cookies of names
  std::uint32_t uid = 0, gid = 0;  // as in RepairOptions

  Task<Result<Bytes>> read(format::BlockId id) {
    std::vector<format::BlockId> ids{id};
    CO_TRY(std::vector<Bytes> blocks, co_await reader.blocks(std::move(ids)));
    co_return std::move(blocks.front());
  }
  // Returns a version above any that the block is known to have had.
  Task<Result<std::uint64_t>> next_version(format::Unit unit, format::BlockId id) {
    CO_TRY(const Bytes block, co_await read(id));
    co_return std::max(unverified_version(block), salvage_table.floor_of(unit, id.number)) + 1;
  }
  void show_progress(std::string_view phase, std::uint64_t done) {
    if (observer != nullptr) observer->progress(phase, done);
  }
  // Errc::interrupted if the observer asks to stop the repair.
  Status go_on() const {
    if (observer != nullptr && observer->wants_end()) return fail(Errc::interrupted);
    return {};
  }
};

}  // namespace plumeria::fsck
