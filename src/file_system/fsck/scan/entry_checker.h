// Checks directory entries and index blocks, and reports their use to the inode scan.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "file_system/fsck/scan/directory_walk.h"
#include "file_system/fsck/scan/findings.h"
#include "file_system/fsck/scan/inode_scan.h"
#include "file_system/fsck/scan/store_reader.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "schema/format/directory.h"

namespace plumeria::fsck {

// Whether a directory entry may have this name.
bool is_possible_name(std::string_view name);

class EntryChecker final : public DirectoryVisitor {
 public:
  EntryChecker(StoreReader& reader, InodeScan& inode_scan, Findings& findings,
               std::uint64_t hash_seed)
      : reader_(reader), inode_scan_(inode_scan), findings_(findings), hash_seed_(hash_seed) {}

  // Errors: those of the disk.
  Task<Status> check(DirectoryPlace directory);

  bool use_block(std::uint64_t block) override {
    return inode_scan_.use_directory_block(block, directory_);
  }
  void fault(std::string what) override {
    findings_.problem(std::move(what));
    inode_scan_.see_damage(directory_);
  }
  void list(ListPlace place, ByteView area) override;

 private:
  void check_entry(const std::string& where, const format::EntryView& entry);

  StoreReader& reader_;
  InodeScan& inode_scan_;
  Findings& findings_;
  const std::uint64_t hash_seed_;
  std::uint64_t directory_ = 0;
  std::uint64_t entries_ = 0;
};

}  // namespace plumeria::fsck
