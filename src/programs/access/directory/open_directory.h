// The OpenStore (access/open_store.h) of a directory store, whose files this process opens itself.
//
// open() takes the store's lock file: exclusively for a purpose that may write, and shared for the
// others. If another process is in the way, open() fails with Errc::in_use after 300 ms. If that
// process is exiting, open() waits up to 60 s for it, because umount(8) and kill(1) return before a
// daemon has written everything back.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "programs/access/open_store.h"
#include "programs/access/runtime.h"
#include "programs/admin/status.h"
#include "virtual_disk/store/directory/directory_store.h"

namespace plumeria::access {

class OpenDirectory final : public OpenStore {
 public:
  OpenDirectory(Runtime& runtime, std::string path, Purpose purpose, OpenOptions options = {})
      : OpenStore(runtime, std::move(path), purpose), options_(std::move(options)) {}

  // With `has_failed`, a store that open() has created is removed again.
  Task<Status> close(bool has_failed) override;
  stores::DirectoryStore& disk() override { return *disk_; }
  bool is_shared() const override { return false; }
  Status check_unused() override { return {}; }
  bool is_tentative() const override { return is_new_; }
  std::string half_damaged() const override { return disk_->half_damaged(); }

  // The store's part of `plumeria status`. Requires: the purpose is one that allows superblock().
  admin::StoreReport report() const;

 private:
  Status attach() override;
  Status check_version() override;
  Status attach_for_restore();
  Status create();
  Status open_disk(const std::string& path);
  Status open_when_free(const std::string& path, const stores::DirectoryStore::Options& options);
  Status check_view(bool is_look = false);
  bool is_read_only() const { return purpose_ <= Purpose::read; }

  const OpenOptions options_;
  std::unique_ptr<stores::DirectoryStore> disk_;
  bool is_new_ = false, is_version_checked_ = false;
};

}  // namespace plumeria::access
