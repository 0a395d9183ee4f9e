#include "fs/data/file/deltas.h"

#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/data/blocks/data_writer.h"
#include "fs/data/blocks/extents.h"
#include "fs/data/blocks/refusals.h"
#include "fs/data/file/data_cache.h"
#include "fs/data/file/lost_data.h"

namespace plumeria::fs {
namespace {

static_assert(lock::inode_image_max == format::block_size);

bool is_delta_of(const lock::Delta& delta, const cache::Block& block) {
  const format::InodeView view(block.bytes());
  if (!view.is_regular() || view.generation() != delta.generation) return false;
  if (delta.size < view.size()) return false;  // A truncation never travels.
  return block.version() == delta.base || planted(Fault::transfer_base_not_checked);
}

}  // namespace

void adopt_delta(Core& core, const cache::Block& block) {
  const LockName name = block.lock();
  const clerk::Deltas::Copy* copy = core.clerk.deltas().find(name);
  if (copy == nullptr || block.id() != format::inode_block(name.number)) return;
  if (core.clerk.held(name) == Mode::none) return;
  const InodeNumber inode{name.number};
  if (const FileState* known = core.find_file(inode); known != nullptr && known->has_delta) return;
  const lock::Delta& delta = copy->delta;
  const format::InodeView view(block.bytes());
  if (!is_delta_of(delta, block)) {
    rarely<"fs: a delta turns out to be void">();
    if (view.generation() == delta.generation && view.refusals() > 0) {
      core.lost_data->count_loss(cause_of(view));
    }
    return core.clerk.deltas().drop(name);
  }
  rarely<"fs: a delta is adopted">();
  FileState& file = core.file(inode);
  core.becomes_dirty(file);
  file.first_change = copy->first_change;
  file.has_delta = true;
  if (view.refusals() > 0) {
    file.is_marked = true;
    file.refusal = std::make_unique<Refusal>(Refusal{{cause_of(view), ""}, copy->first_change});
  }
  if (delta.size != view.size()) file.size = delta.size;
  file.mtime = delta.mtime;
  file.ctime = delta.ctime;
  file.has_holes = delta.has_holes;
  for (const lock::Delta::Run& run : delta.runs) file.dirty.insert(run.offset, run.bytes);
  core.count_dirty(file);
  core.data_cache->trim();
}

// Not Core::load_inode(), which fails if the file has been freed.
Task<Status> load_delta(Core& core, InodeNumber inode) {
  const format::BlockId id = format::inode_block(raw(inode));
  CO_TRY(const BlockRef block, co_await core.cache.get(id, inode_lock(inode)));
  adopt_delta(core, *block);
  co_return Status();
}

Task<Status> fetch_delta(Core& core, InodeNumber inode) {
  CO_TRY(const Pin pin, co_await core.clerk.acquire(inode_lock(inode), Mode::shared));
  if (core.keeps_delta(inode)) CO_TRY_STATUS(co_await load_delta(core, inode));
  co_return Status();
}

void void_delta(MutableByteView inode_block, const FileState& file) {
  if (file.has_delta) format::set_version(inode_block, format::version_of(inode_block) + 1);
}

void end_delta(Core& core, FileState& file) {
  if (!file.has_delta) return;
  file.has_delta = false;
  core.clerk.deltas().drop(inode_lock(file.inode));
}

// If st_blocks is only a guess, the receiver would have to write the data in order to answer stat.
bool fits_in_delta(const format::InodeView& view, const FileState& file) {
  return view.is_regular() && !file.has_reached_disk() && !is_space_guessed(view, file) &&
         lost_changes(view, &file) == 0 && file.dirty.bytes() <= lock::delta_bytes_max &&
         file.dirty.runs().size() <= lock::delta_runs_max;
}

lock::Delta make_delta(const cache::Block& block, const FileState& file, std::uint64_t serial) {
  const format::InodeView view(block.bytes());
  lock::Delta delta;
  delta.generation = view.generation();
  delta.base = block.version();
  delta.serial = serial;
  delta.size = size_of(block.bytes(), &file);
  delta.mtime = file.mtime.value_or(view.mtime());
  delta.ctime = file.ctime.value_or(view.ctime());
  delta.has_holes = file.has_holes;
  for (const auto& [offset, bytes] : file.dirty.runs()) delta.runs.push_back({offset, bytes});
  return delta;
}

Bytes image_of(const cache::Block& block) {
  Bytes image = to_bytes(block.bytes());
  format::seal(image, block.id());
  // A search for the very last byte would take longer than sending.
  constexpr std::size_t step = 256;
  std::size_t size = image.size();
  while (size > step && all_zero(ByteView(image).subspan(size - step, step))) size -= step;
  image.resize(size);
  return image;
}

}  // namespace plumeria::fs
