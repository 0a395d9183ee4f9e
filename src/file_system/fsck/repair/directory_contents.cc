#include "file_system/fsck/repair/directory_contents.h"

#include <absl/strings/str_cat.h>

#include <set>
#include <utility>

#include "file_system/fsck/scan/directory_walk.h"
#include "schema/format/directory.h"

namespace plumeria::fsck {
namespace {

class Collector final : public DirectoryVisitor {
 public:
  Collector(const SalvageTable& salvage_table, std::uint64_t directory)
      : salvage_table_(salvage_table), directory_(directory) {}

  bool use_block(std::uint64_t block) override {
    if (!used_.insert(block).second) {
      fault(absl::StrCat(to_string(format::directory_block(block)), " is used twice by directory ",
                         directory_));
      return false;
    }
    contents.blocks.push_back(block);
    return true;
  }
  void fault(std::string what) override { contents.faults.push_back(std::move(what)); }
  void list(ListPlace place, ByteView area) override {
    DirectoryContents::List list{.block = place.block};
    listed_.insert(place.block);
    for (const format::EntryView& entry : format::sorted_entries(area)) {
      if (!list.entries.empty() && list.entries.back().cookie == entry.cookie) {
        fault(absl::StrCat(to_string(place, directory_), " has cookie ", entry.cookie, " twice"));
      }
      list.entries.push_back({entry.cookie, entry.inode, entry.type, std::string(entry.name)});
      if (entry.cookie >= place.low && entry.cookie < place.high) continue;
      // A leaf that has missed its split must not override what has become of the other half.
      if (salvage_table_.is_old(format::directory_block(place.block))) list.entries.pop_back();
      fault(absl::StrCat(to_string(place, directory_), " has cookie ", entry.cookie,
                         " outside of its part of the index"));
    }
    contents.lists.push_back(std::move(list));
  }
  bool has_listed(std::uint64_t block) const { return listed_.contains(block); }

  DirectoryContents contents;

 private:
  const SalvageTable& salvage_table_;
  const std::uint64_t directory_;
  std::set<std::uint64_t> used_, listed_;
};

// A repair that was interrupted while it rebuilt the index leaves each entry in two leaves.
void drop_copies(DirectoryContents& contents) {
  std::set<std::pair<std::uint64_t, std::string>> seen;
  for (DirectoryContents::List& list : contents.lists) {
    std::erase_if(list.entries, [&seen](const Entry& entry) {
      return !seen.emplace(entry.inode, entry.name).second;
    });
  }
}

}  // namespace

std::uint64_t DirectoryContents::entries() const {
  std::uint64_t count = 0;
  for (const List& list : lists) count += list.entries.size();
  return count;
}

Task<Result<DirectoryContents>> read_directory(StoreReader& reader,
                                               const SalvageTable& salvage_table, Node directory) {
  Collector collector(salvage_table, directory.number);
  DirectoryWalk walk(reader, collector);
  const DirectoryPlace place{directory.number, directory.directory_root,
                             directory.directory_levels};
  CO_TRY_STATUS(co_await walk.walk(place));
  if (directory.index_is_lost) {
    collector.fault(absl::StrCat("directory ", directory.number, " has lost its inode"));
  }
  // If the index is intact, leaves outside it count only if entries are missing. They may belong to
  // the former index, left by an interrupted repair.
  const bool seems_whole = collector.contents.faults.empty();
  const std::uint64_t known = collector.contents.entries() + directory.entries_gone;
  if (seems_whole && known >= directory.directory_entries) co_return std::move(collector.contents);
  for (const std::uint64_t number : salvage_table.leaves_of(directory.number)) {
    if (collector.has_listed(number)) continue;
    const format::BlockId id = format::directory_block(number);
    std::vector<format::BlockId> ids{id};
    CO_TRY(const std::vector<Bytes> blocks, co_await reader.blocks(std::move(ids)));
    const ByteView block = blocks.front();
    if (!format::verify(block, id) || !format::check_directory_block(block, id, directory.number)) {
      continue;
    }
    if (seems_whole) collector.fault(absl::StrCat(to_string(id), " is missing from its index"));
    const ListPlace leaf{number, 0, ~std::uint64_t{0}};
    collector.list(leaf, format::leaf_area(block));
  }
  if (!collector.contents.faults.empty()) drop_copies(collector.contents);
  co_return std::move(collector.contents);
}

}  // namespace plumeria::fsck
