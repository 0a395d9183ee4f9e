// All commands. Each function adds one below `parent`, as cli/command.h describes.
#pragma once

#include "programs/cli/parser.h"

namespace plumeria::cli {

// stores/
void add_mkfs(Command parent);
void add_destroy(Command parent);
void add_upgrade(Command parent);
void add_quota(Command parent);
void add_fsck(Command parent);
void add_scrub(Command parent);
void add_logdump(Command parent);
void add_cert(Command parent);

// daemons/
void add_mount(Command parent);
void add_mount_of_snapshot(Command parent);
void add_umount(Command parent);
void add_sync(Command parent);
void add_serve(Command parent);
void add_lockd(Command parent);
void add_dashboard(Command parent);

// snapshots/
void add_snapshot(Command parent);
void add_snapshot_send(Command parent);
void add_snapshot_receive(Command parent);
void add_snapshot_rollback(Command parent);

// cluster/
void add_discover(Command parent);
void add_status(Command parent);
void add_top(Command parent);
void add_lock(Command parent);
void add_locks(Command parent);
void add_who(Command parent);
void add_evict(Command parent);
void add_coordinator(Command parent);

void add_bench(Command parent);

}  // namespace plumeria::cli
