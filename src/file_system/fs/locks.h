// The names of the locks that a file system takes. lock/name.h defines their order.
#pragma once

#include <cstdint>

#include "file_system/fs/operations.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "schema/lock/name.h"
#include "schema/lock/open_locks.h"

namespace plumeria::fs {

using clerk::Pin;
using clerk::Take;
using lock::LockClass;
using lock::LockName;
using lock::Mode;

inline LockName inode_lock(InodeNumber n) { return {LockClass::inode, raw(n)}; }
// Guards the inode's block while mounts hold byte ranges of its lock
// (fs/data/ranges/ranged_file.h).
inline LockName attribute_lock(InodeNumber n) { return {LockClass::attributes, raw(n)}; }
// Held shared by a mount that uses the inode without having its lock, so that no other mount frees
// it (fs/orphans/held_inodes.h).
inline LockName open_lock(InodeNumber n) { return {LockClass::open, raw(n)}; }
// Held shared by a mount that is to be told when the directory is renamed
// (docs/design/namespace.md, "Renamed directories"). It has the class of the open locks, because
// its holders too are asked about each *try*: a request that a holder may refuse.
inline LockName location_lock(InodeNumber n) {
  return {LockClass::open, lock::location_lock_bit | raw(n)};
}
// Held shared by a mount that has the file open without its lock, and is to be told when its size
// or its owner changes (fs/data/file/listening.h).
inline LockName listener_lock(InodeNumber n) { return lock::listener_lock_of(raw(n)); }
// Held shared by a mount that runs the file without its lock, or has it open for writing without
// its exclusive lock (fs/data/file/running_programs.h).
inline LockName runner_lock(InodeNumber n) { return lock::runner_lock_of(raw(n)); }
inline LockName writer_lock(InodeNumber n) { return lock::writer_lock_of(raw(n)); }
// The inode of one of these five locks.
inline InodeNumber inode_of(LockName name) { return InodeNumber{lock::inode_lock_of(name).number}; }
inline LockName alloc_group_lock(std::uint64_t n) { return {LockClass::alloc_group, n}; }
// Covers the slot's orphan list and ledger. The mount that has the slot holds it exclusively.
inline LockName slot_lock(std::uint32_t n) { return {LockClass::slot, n}; }
// Its holder looks for orphan lists that have no owner (docs/design/namespace.md, "Adopting orphan
// lists").
constexpr LockName adoption_lock{LockClass::slot, format::slot_limit};
// The locks of quotas (docs/design/quotas.md, "Shares"). The last one is held to adopt ledgers.
inline LockName share_lock(format::QuotaId id) { return {LockClass::share, raw(id)}; }
inline LockName account_lock(format::QuotaId id) { return {LockClass::account, raw(id)}; }
constexpr LockName ledgers_lock{LockClass::slot, format::slot_limit + 1};
// Held to move a directory to another parent (fs/namespace/rename.h).
constexpr LockName rename_lock{LockClass::rename, 0};
// Held shared by every mount, and exclusively by one that is the only mount (docs/design/locks.md,
// "Single-mount mode"). No file has the inode number 0.
constexpr LockName presence_lock{LockClass::inode, 0};
// Held shared by every operation that changes what others may see, exclusively for the moment in
// which a snapshot is made (docs/design/snapshots.md, "Snapshots").
constexpr LockName freeze_lock{LockClass::snapshot, 0};
// Held shared by every mount. A mount takes it exclusively before the freeze lock. Its revoke makes
// every mount write everything back while operations still go on, which keeps the freeze short.
constexpr LockName preparation_lock{LockClass::snapshot, 1};
// The locks of the two broadcasts (fs/broadcast.h), which have every mount free its removed files,
// and empty its log. The next number of each is its guard lock.
constexpr LockName reclaim_lock{LockClass::space, 0};
constexpr LockName trim_lock{LockClass::space, 2};
// These two guard nothing, and are only tried. They keep many mounts from doing the same work in
// the background (docs/design/space.md, "Many mounts").
constexpr LockName sweep_lock{LockClass::space, 4};
constexpr LockName pacing_lock{LockClass::space, 5};

}  // namespace plumeria::fs
