// For unit tests: the store of test_store.h, ways to damage it, and its repair.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "file_system/fsck/repair/repair.h"
#include "file_system/fsck/scan/test_store.h"
#include "file_system/wal/log.h"
#include "schema/format/log_record.h"
#include "schema/lock/view.h"

namespace plumeria::fsck::test_store {

using format::block_size;
using format::BlockId;
using format::InodeEditor;
using format::InodeView;
using format::Unit;
using ::testing::IsEmpty;

class RepairTest : public ::testing::Test, public TestStore {
 protected:
  using Names = std::map<std::string, std::uint64_t>;

  Result<RepairReport> try_repair(Observer* observer = nullptr) {
    RepairOptions options;
    options.tell = [this](std::string_view line) { lines.emplace_back(line); };
    options.observer = observer;
    return wait_for(repair(world, disk, std::move(options)));
  }
  // Afterwards nothing may be wrong, and there must be nothing more to repair.
  void repair_all() {
    const auto report = try_repair();
    ASSERT_TRUE(report) << report.error().message();
    const Report checked = check();
    EXPECT_THAT(checked.problems, IsEmpty());
    EXPECT_THAT(checked.leaks, IsEmpty());
    const std::vector<std::string> first = std::exchange(lines, {});
    EXPECT_TRUE(try_repair());
    EXPECT_THAT(lines, IsEmpty()) << "there was more to repair";
    lines = first;
  }

  void fill_with_noise(BlockId id) {
    Bytes noise(block_size);
    for (std::byte& byte : noise) byte = static_cast<std::byte>(world.random.next());
    medium.poke({disk::Segment{id.segment}, id.offset()}, noise);
  }
  void clear(BlockId id) {
    medium.poke({disk::Segment{id.segment}, id.offset()}, Bytes(block_size));
  }
  void erase(disk::Segment which) {
    sim::DiskImage image = medium.image();
    image.clear({which, 0}, ~0ull);
    medium.set_image(std::move(image));
  }

  void give_root_an_index() {
    const BlockId leaf = format::directory_block(4);
    const Bytes before = peek(format::inode_block(root));
    edit(leaf, [&](MutableByteView block) {
      format::format_leaf(block, root, 1, 0);
      for (const auto& entry : format::sorted_entries(InodeView(before).inline_area())) {
        format::insert_entry(format::leaf_area(block), entry);
      }
    });
    edit_alloc_group(
        [](auto& alloc_group) { alloc_group.set_used(Unit::directory_block, 4, true); });
    edit_inode(root, [&](InodeEditor& inode) {
      inode.directory_root(leaf.number);
      inode.directory_levels(1);
      const MutableByteView area = inode.inline_area();
      std::fill(area.begin(), area.end(), std::byte{0});
    });
  }

  Names names_in(std::uint64_t number) {
    const Bytes block = peek(format::inode_block(number));
    const InodeView inode(block);
    Names found;
    if (inode.directory_levels() == 0) {
      add_names(inode.inline_area(), found);
    } else {
      add_names_below(inode.directory_root(), inode.directory_levels(), found);
    }
    return found;
  }
  Names lost_and_found() { return names_in(names_in(root).at("lost+found")); }
  bool is_free(std::uint64_t inode) {
    return InodeView(peek(format::inode_block(inode))).is_free();
  }
  std::uint32_t links_of(std::uint64_t inode) {
    return InodeView(peek(format::inode_block(inode))).links();
  }
  const Names whole_root{{"file", file},       {"again", file},       {"directory", directory},
                         {"symlink", symlink}, {"small", small_file}, {"large", large_file}};

  std::vector<std::string> lines;

 private:
  static void add_names(ByteView area, Names& found) {
    for (const format::EntryView& entry : format::sorted_entries(area)) {
      found.emplace(entry.name, entry.inode);
    }
  }
  void add_names_below(std::uint64_t number, std::uint32_t level, Names& found) {
    const Bytes block = peek(format::directory_block(number));
    if (level == 1) return add_names(format::leaf_area(ByteView(block)), found);
    for (std::uint32_t i = 0; i < format::inner_size(block); ++i) {
      add_names_below(format::inner_child(block, i).block, level - 1, found);
    }
  }
};

class LoggedRepairTest : public RepairTest {
 protected:
  static constexpr std::uint32_t slot = 5;
  static constexpr lock::LeaseNumber lease{9};

  // The log of a mount that has died, with one record: inode 2 has 7 links.
  void leave_log(bool as_image = false) {
    Bytes before = peek(format::inode_block(file)), after = before;
    InodeEditor(after).links(7);
    format::set_version(after, 2);
    wal::Log log(world, disk, slot, wal::log_size_min, lease);
    ASSERT_TRUE(wait_for(log.start()));
    if (as_image) {
      record.add_image(format::inode_block(file), after);
    } else {
      record.add_delta(format::inode_block(file), before, after);
    }
    auto reservation = wait_for(log.reserve(record.size()));
    ASSERT_TRUE(log.append(record.view(), *reservation));
    ASSERT_TRUE(wait_for(log.sync_all()));
    lock::View view;
    view.next_lease = lock::LeaseNumber{20};
    lock::LeaseRecord owner;
    owner.lease = lease;
    owner.slot = slot;
    owner.label = "host:/mnt";
    view.leases.push_back(owner);
    ASSERT_TRUE(
        wait_for(disk.write_register(lock::view_register, 0, lock::encode_view(view), lease)));
  }
  lock::View view() {
    const auto content = wait_for(disk.read_register(lock::view_register));
    return *lock::decode_view(content->value);
  }

  format::RecordBuilder record;  // of leave_log(); a test may put more into it before
};

}  // namespace plumeria::fsck::test_store
