// Deliberate bugs that a test can switch on, or *plant*, to prove that it would find them. The code
// asks planted() at the place where it would break the rule. The comment of each fault says what
// goes wrong when it is planted.
//
// The linker decides whether faults can be planted. The product links no_fault.cc, in which none
// ever is, and the test programs link planted_fault.cc (CMake: `planted_faults`). That way the
// tested code is, byte for byte, the shipped code.
#pragma once

#include <string_view>

namespace plumeria {

enum class Fault {
  none,
  no_fence,                      // the disk accepts writes of a fenced lease
  release_before_flush,          // a lock is released before its data and log are durable
  trim_before_flush,             // log records are trimmed before the blocks' write-back is flushed
  replay_without_version_check,  // replay applies records to blocks of a higher version
  delta_without_image,           // the first record of a block is a delta
  gainer_grants_early,    // a restarted lock server grants before every live lease has reported
  in_transition_ignored,  // the lock server grants while a revoke is on its way
  kernel_invalidation_left_out,  // a lock is released without invalidating the kernel's cache
  stale_end_ignored,             // a file grows without clearing the old bytes beyond its end
  // A mount's cached data count as valid, although a later holder of the exclusive lock has not
  // declared them unchanged.
  silent_holder_trusted,
  clean_data_survive_revoke,  // cached file data stay when their lock is released
  // Data are overwritten in place while a replay would restore the old ones.
  logged_data_overwritten,
  deferred_data_trimmed,       // the log is trimmed while it has the only copy of file data
  deferred_data_withheld,      // a lock is downgraded while the file's data are only in the log
  inode_before_logged_data,    // an inode goes in place before the record that has its data
  segment_assumed_empty,       // a new segment keeps what a dead mount has written there
  renewal_counted_from_reply,  // the clerk counts its lease from the reply, not from the request
  locked_out_of_order,         // an operation waits for a lock that others take first
  old_server_believed,         // a clerk obeys a lock server that no longer has the lock
  discard_before_trim,         // free metadata are discarded while other mounts' logs name them
  broadcast_without_guard,     // a broadcast misses a mount that has just answered another one
  lost_write_ignored,          // a block that is read is not compared with the version table
  // Rules of dirty transfer (docs/design/file-data.md, "Dirty transfer").
  transfer_base_not_checked,          // a delta is applied to any version of its inode
  transfer_request_without_delta,     // a lock request omits the clerk's copy of the delta
  transfer_left_out_of_report,        // a clerk's report omits its copies of deltas
  transfer_record_before_flush,       // the record that voids a delta precedes its data
  transfer_fdatasync_without_record,  // fdatasync writes a delta and leaves it valid
  transfer_copy_dropped_at_release,   // the sender of a delta keeps no copy
  transfer_forgotten_after_failure,   // the version rises after a failed commit
  transfer_not_adopted_at_read,       // an inode is read without adopting its delta
  // Rules of images (docs/design/locks.md, "Images").
  images_outlast_grant,      // a lock server sends images with later grants too
  images_fence_not_checked,  // a lock server accepts images from an earlier hold of the lock
  // Rules of byte ranges of files (docs/design/file-data.md, "Byte ranges of files").
  range_released_before_flush,  // a range is released before its data are durable
  range_size_before_data,       // a new size is logged before its data are durable
  range_size_not_reloaded,      // a mount takes the end of a file and keeps its old size
  range_clean_data_survive,     // cached data stay when their range is released
  range_times_not_logged,       // the times of writes under ranges are not logged
  // Rules of delegated file locks (docs/design/application-locks.md, "Delegations").
  delegated_beside_holder,          // a file is delegated although another mount has locks on it
  delegation_used_while_suspended,  // a clerk grants file locks although its lease has run out
  delegation_outlives_epoch,        // a clerk keeps its delegations under a new coordinator
  delegation_hides_deadlock,        // a call waits in the clerk for one that waits at the server
  // Rules of absences (docs/design/leases.md, "Silent leases" and "Lost file locks").
  silent_lease_ended,     // a lease ends as soon as it has run out
  locks_not_reclaimed,    // all file locks are lost with their lease
  taken_lock_reclaimed,   // a file lock is held again although another owner has had it
  lost_lock_not_refused,  // a process that has lost a file lock goes on changing other files
  // Rules of the journal (docs/design/journal.md).
  redo_ignores_changes,  // a call is made again although another mount has changed its file
  redo_ignores_locks,    // or has had the file lock under which it was made
  // Rules of quotas (docs/design/quotas.md).
  quota_balance_in_own_record,  // a balance is returned in one record, and arrives in another
  quota_growth_travels,         // a delta raises the charge of its file
  quota_reservations_returned,  // a recall also takes what is reserved
  quota_ledger_not_adopted,     // only a slot's next owner returns its balances
  quota_walk_by_inode,          // the walk visits an inode that has lost its name
  quota_unfinished_renamed,     // a directory moves while it is being walked
  // Rules of a store on a pool, and of its elected coordinator.
  // A coordinator answers a renewal without a later compare-and-swap.
  renewal_answered_from_memory,
  // A new coordinator also replays the logs of living mounts.
  live_logs_replayed,
  // A claim ends the lease of a mount on the old coordinator's machine.
  neighbour_expired_at_once,
  // A replay begins before the former coordinator is fenced.
  replay_before_fence,
  // A coordinator that still updates the view is never replaced, even if no mount can reach it.
  coordinator_never_challenged,
  // A mount that has lost its store keeps its lease.
  stalled_mount_renewed,
  // A rebuild takes a shared hold for proof that no dead mount has the lock.
  shared_report_proves_lock,
  // A fence blocklists, but does not read each placement group.
  fence_without_barrier,
  // A fence reads no placement group of the data pool.
  fence_probes_one_pool,
  // A fence does not raise the snapshot sequence.
  fence_keeps_sequence,
  // A writer reads the snapshot sequence although its lease is fenced.
  fenced_writer_reads_sequence,
  // A mount writes under a dead mount's locks with the sequence from before the fence.
  recovery_not_announced,
  // A replay does not raise the sequence of the objects in which the log would go on.
  log_end_not_rewritten,
  // A snapshot of a pool is cut while writers go on.
  snapshot_without_freeze,
  // A writer of a pool changes an object that exists without stamping its span.
  pool_change_without_stamp,
  // What holds without fsync (docs/guide/durability.md), shown by
  // sim/scenarios/names/order_test.cc.
  //
  order_without_data,         // a file is closed, unlocked or renamed without a commit
  order_without_overwrites,   // later records do not wait for the flush of a file's overwrites
  order_not_sealed,           // later changes do not commit a small file that was closed
  order_pages_before_writes,  // pages of a locked file are taken before its holder's writes
  order_pages_not_published,  // a write lock is released while the kernel has its stores
  order_delegation_returned_first,  // a delegation is returned while the kernel has stores
  overwrite_before_log,      // bytes are overwritten in place before earlier records are durable
  ordered_data_not_awaited,  // a round of the log does not wait for the data that it exposes
  ordered_data_not_flushed,  // a round of the log does not flush the data that it exposes
  emptied_file_not_due,      // a rewritten file is committed later than its truncation is durable
  delta_before_log,          // a delta is sent although earlier records are not durable
  block_before_log,          // a lone block goes in place although earlier records are not durable
  // Rules of ordered batches (docs/design/log.md, "Ordered batches").
  ordered_record_before_data,   // the server writes a record before it has flushed the data
  ordered_blocks_before_flush,  // the server writes blocks before it has flushed their records
  ordered_undo_after_record,    // a record without its data is written before what makes up for it
  ordered_data_declared_early,  // data count as flushed while they are on their way with a record
  // Rules of the kernel's cache (docs/design/kernel.md), shown by the stress test of two real
  // mounts.
  //
  // Pages are read under a shared lock although the file is open for writing.
  fuse_pages_under_shared_with_writer,
  fuse_parked_request_blocks_revoke,  // requests are not held back during a revoke
  fuse_no_repeat,                     // ranges answered during an invalidation stay cached
  fuse_dentries_not_checked,          // after a revoke, dentries stay until they time out
  fuse_attributes_uncovered,          // attributes are cached though no lock covers them
  fuse_unknown_not_told_again,        // an invalidation that precedes a reply is not repeated
  fuse_append_not_invalidated,        // a relocated append leaves its bytes at the stale offset
  fuse_write_range_not_invalidated,   // a WRITE that met an invalidation leaves its pages cached
  fuse_size_told_once,                // sizes are sent in replies only, which may be ignored
  fuse_old_names_survive_revoke,      // an old file's name keeps its long timeout after a revoke
  fuse_old_names_survive_lease,       // an old file's name keeps its long timeout in a suspension
  fuse_all_files_old,                 // breaks no rule: tests need not wait for files to age
  // Breaks no rule: O_RDWR handles are cached as before Linux 6.6. Some of the faults above show
  // only then.
  fuse_writers_cached,
  fuse_readers_cached,  // breaks no rule: no file counts as changing
  // Breaks no rule: each event of an executor, and each job of a thread pool, begins with a call of
  // getppid(2), by which a trace of system calls can be cut into turns.
  turns_marked,
};

bool planted(Fault fault);

// These exist only where planted_fault.cc is linked. They replace what was planted before. Call
// them before other threads start.
void plant(Fault fault);
// Takes names of enumerators, separated by commas. Returns false if one of them is unknown.
bool plant_named(std::string_view names);

}  // namespace plumeria
