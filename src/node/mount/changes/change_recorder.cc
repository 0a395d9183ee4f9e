#include "node/mount/changes/change_recorder.h"

#include <linux/fs.h>

#include "lock_service/clerk/changes/change_feed.h"
#include "node/mount/changes/change_queue.h"
#include "runtime/base/number.h"

namespace plumeria::mount {

using lock::ChangeRecord;

bool ChangeRecorder::is_active() const {
  return queue_ != nullptr || (feed_ != nullptr && feed_->is_wanted());
}

lock::FileId ChangeRecorder::id_of(fs::InodeNumber inode) const {
  return {raw(inode), kernel_.cached_generation(inode)};
}

lock::ChangedName ChangeRecorder::changed_name(fs::Dentry dentry) const {
  if (dentry.parent == fs::InodeNumber{} || !lock::is_entry_name(dentry.name)) return {};
  return {id_of(dentry.parent), std::string(dentry.name)};
}

ChangeRecorder::Records ChangeRecorder::of_creation(fs::Dentry dentry, bool is_directory,
                                                    fs::InodeNumber linked) const {
  if (!is_active()) return std::nullopt;
  return std::vector{ChangeRecord{.kind = lock::ChangeKind::created,
                                  .is_directory = is_directory,
                                  .file = id_of(linked),
                                  .name = changed_name(dentry)}};
}

ChangeRecorder::Records ChangeRecorder::of_removal(fs::Dentry dentry, bool is_directory) const {
  if (!is_active()) return std::nullopt;
  return std::vector{ChangeRecord{.kind = lock::ChangeKind::removed,
                                  .is_directory = is_directory,
                                  .file = id_of(kernel_.inode_at(dentry)),
                                  .name = changed_name(dentry)}};
}

ChangeRecord ChangeRecorder::record_of_move(fs::Dentry from, fs::Dentry to) const {
  const fs::InodeNumber moved = kernel_.inode_at(from);
  const bool is_directory = kernel_.is_directory(moved);
  return {.kind = lock::ChangeKind::moved,
          .is_directory = is_directory,
          .widens_access = is_directory,  // Its former name may have been a secret.
          .file = id_of(moved),
          .name = changed_name(from),
          .new_name = changed_name(to)};
}

// Linux reports an exchange as two moves.
ChangeRecorder::Records ChangeRecorder::of_rename(fs::Dentry from, fs::Dentry to,
                                                  std::uint32_t flags) const {
  if (!is_active()) return std::nullopt;
  std::vector records{record_of_move(from, to)};
  if ((flags & RENAME_EXCHANGE) != 0) {
    records.push_back(record_of_move(to, from));
  } else {
    records[0].replaced = id_of(kernel_.inode_at(to));
  }
  return records;
}

// The events are those of Linux's fsnotify_change().
ChangeRecorder::Records ChangeRecorder::of_setattr(fs::InodeNumber inode,
                                                   const fs::Changes& changes) const {
  if (!is_active()) return std::nullopt;
  const bool sets_permissions = changes.mode || changes.uid || changes.gid;
  const bool sets_atime = changes.atime || changes.atime_now;
  const bool sets_mtime = changes.mtime || changes.mtime_now;
  if (changes.size || (sets_mtime && !sets_atime && !sets_permissions)) {
    return of_file(lock::ChangeKind::modified, inode);
  }
  if (!sets_permissions && !sets_mtime) return std::vector<ChangeRecord>();
  return of_file(lock::ChangeKind::attributes, inode, sets_permissions);
}

ChangeRecorder::Records ChangeRecorder::of_xattr(fs::InodeNumber inode,
                                                 std::string_view name) const {
  return of_file(lock::ChangeKind::attributes, inode, name == "system.posix_acl_access");
}

ChangeRecorder::Records ChangeRecorder::of_file(lock::ChangeKind kind, fs::InodeNumber inode,
                                                bool widens_access) const {
  if (!is_active()) return std::nullopt;
  const bool is_directory = inode == fs::root_inode || kernel_.is_directory(inode);
  const std::string name = kernel_.name_of(inode);
  const fs::Dentry dentry{kernel_.directory_of(inode), name};
  return std::vector{ChangeRecord{.kind = kind,
                                  .is_directory = is_directory,
                                  .widens_access = is_directory && widens_access,
                                  .is_name_doubtful = kernel_.is_doubtful(inode, dentry),
                                  .file = id_of(inode),
                                  .name = changed_name(dentry)}};
}

void ChangeRecorder::made(Records records) {
  if (feed_ == nullptr) return;
  if (!records) return feed_->skip();
  for (ChangeRecord& record : *records) {
    if (record.widens_access && queue_ != nullptr) queue_->access_widened(record.file.inode);
    // A file that is made with O_TMPFILE has no name.
    const bool lacks_name = (lock::changes_name(record.kind) && record.name.empty()) ||
                            (record.kind == lock::ChangeKind::moved && record.new_name.empty());
    if (!lacks_name) feed_->publish(std::move(record));
  }
}

}  // namespace plumeria::mount
