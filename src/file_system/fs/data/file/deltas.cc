#include "file_system/fs/data/file/deltas.h"

#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

bool is_delta_of(const lock::Delta& delta, const cache::Block& block) {
  const InodeView view(block.bytes());
  if (!view.is_regular() || view.generation() != delta.generation) return false;
  if (delta.size < view.size()) return false;  // A truncation never travels.
  return block.version() == delta.base || planted(Fault::transfer_base_not_checked);
}

}  // namespace

void Adoption::adopt(const cache::Block& block) {
  const LockName name = block.lock();
  const clerk::Deltas::Copy* copy = clerk_.deltas().find(name);
  if (copy == nullptr || block.id() != format::inode_block(name.number)) return;
  if (clerk_.held(name) == Mode::none) return;
  const InodeNumber inode{name.number};
  if (files_[inode].has_delta()) return;
  const lock::Delta& delta = copy->delta;
  const InodeView view(block.bytes());
  if (!is_delta_of(delta, block)) {
    rarely<"fs: a delta turns out to be void">();
    if (view.generation() == delta.generation && view.refusals() > 0) {
      lost_data_.count_loss(cause_of(view));
      lost_data_.tell_authors(inode);
    }
    if (!files_[inode].is_dirty()) files_.committed(inode);
    return clerk_.deltas().drop(name);
  }
  rarely<"fs: a delta is adopted">();
  files_.get(inode)->adopt(view, *copy);
  data_cache_.trim();
}

Task<Result<BlockRef>> Adoption::load(InodeNumber inode) {
  CO_TRY(BlockRef block, co_await inodes_.read(inode));
  adopt(*block);
  co_return block;
}

void void_delta(MutableByteView inode_block, const File& file) {
  if (file.has_delta()) format::set_version(inode_block, format::version_of(inode_block) + 1);
}

// If st_blocks is only a guess, the receiver would have to write the data in order to answer stat.
// And it could not commit growth whose quota reservation is in this mount's ledger.
bool fits_in_delta(const BlockRef& block, const File& file) {
  if (!file.changes().growth.amount().empty() && !planted(Fault::quota_growth_travels))
    return false;
  const FileView view(block.bytes(), file);
  return InodeView(block.bytes()).is_regular() && !file.changes().have_reached_disk() &&
         !view.is_space_guessed() && view.lost_changes() == 0 && file.changes().expected.empty() &&
         file.data().bytes() <= lock::delta_bytes_max &&
         file.data().runs().size() <= lock::delta_runs_max;
}

bool would_strand_delta(const File& file, std::uint64_t length) {
  // A write may split a run, and add one that clears the tail.
  return file.changes().have_travelled &&
         (file.data().bytes() + length + format::block_size > lock::delta_bytes_max ||
          file.data().runs().size() + 3 > lock::delta_runs_max);
}

lock::Delta make_delta(const cache::Block& block, const File& file, std::uint64_t serial) {
  const InodeView view(block.bytes());
  lock::Delta delta;
  delta.generation = view.generation();
  delta.base = block.version();
  delta.serial = serial;
  delta.size = FileView(block.bytes(), file).size();
  delta.mtime = file.changes().mtime.value_or(view.mtime());
  delta.ctime = file.changes().ctime.value_or(view.ctime());
  delta.has_holes = file.changes().has_holes;
  for (const auto& [offset, bytes] : file.data().runs()) delta.runs.push_back({offset, bytes});
  return delta;
}

}  // namespace plumeria::fs
