// Faults that the tests plant to prove that they would find them.
//
// Whether one can be planted is decided when a program is linked: the product has no_fault.cc, in
// which none ever is; the programs of the tests have planted_fault.cc (CMake: `planted_faults`).
// So that what is tested is, byte for byte, what is shipped.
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
  kernel_invalidation_left_out,  // a lock is given up without invalidating the kernel's cache
  stale_end_ignored,             // a file grows over what lies behind its end
  logged_data_overwritten,  // data change in place that a recovery would write again as they were
  renewal_counted_from_reply,  // the clerk counts its lease from the reply, not from the request
  locked_out_of_order,         // an operation waits for a lock that others take first
  old_server_believed,         // a clerk heeds a lock server that does not have the lock any more
  // Rules of the kernel's cache (docs/kernel.md), shown by the stress test of two real mounts.
  fuse_pages_under_shared_with_writer,  // pages are read under a shared lock though a writer is
                                        // open
  fuse_parked_request_blocks_revoke,    // requests are not kept back while a lock is given up
  fuse_no_repeat,                       // ranges answered during an invalidation stay cached
  fuse_lock_waits_for_names,            // until they are expired one by one
  fuse_attributes_uncovered,            // attributes are cached though no lock covers them
  fuse_unknown_not_told_again,          // told once, though the kernel is yet to learn of an inode
  fuse_append_not_invalidated,          // a relocated append leaves its bytes at the stale offset
  fuse_write_range_not_invalidated,     // a WRITE that met an invalidation leaves its pages alone
  fuse_size_told_once,                  // sizes are told by replies only, which may be ignored
};

bool planted(Fault fault);

// Only where planted_fault.cc is linked. From one thread, before the others start.
void plant(Fault fault);
// By its name, that of the enumerator. Returns false if there is none of that name.
bool plant_named(std::string_view name);

}  // namespace plumeria
