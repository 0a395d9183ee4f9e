#!/usr/bin/env python3
"""Proves that the simulator catches planted faults: runs some seeds with each fault.

    planted_faults.py PLUMERIA_SIM [FAULT...]

For each fault: which runs it is to be seen in, how many seeds of them are run, and how many must
find it. A seed has found it if its run fails and says how to repeat it; and it counts only if the
same run with no fault planted is right. Exit code 1 if a fault is found by too few, or if a run
ends in any other way, as with a fault that there is not.
"""
import re
import signal
import subprocess
import sys

POOL = ["--store", "pool", "--workload", "operations"]
PARTS = ["--workload", "parts", "--fault", "none"]
QUOTAS = ["--workload", "quotas", "--mounts", "3"]
# fault: (what is run, seeds, how many must find it at least)
PLANTED = {
    "lost_write_ignored": (["--fault", "lost_write"], 60, 3),
    "no_fence": (["--workload", "files", "--fault", "pause"], 12, 3),
    "release_before_flush": (["--workload", "files", "--fault", "crash"], 8, 3),
    "trim_before_flush": (["--workload", "names", "--fault", "power"], 12, 3),
    "replay_without_version_check": (["--workload", "names", "--fault", "crash"], 8, 3),
    "delta_without_image": (["--workload", "names", "--fault", "power", "--trim-above", "2"],
                            8, 3),
    "gainer_grants_early": (["--workload", "files", "--fault", "restart"], 8, 3),
    "in_transition_ignored": (["--workload", "files", "--fault", "none"], 5, 3),
    "kernel_invalidation_left_out": (["--workload", "files", "--fault", "none"], 5, 3),
    "fuse_dentries_not_checked": (["--workload", "tree", "--fault", "none"], 5, 3),
    # For fuse_old_names_survive_lease see sim/scenarios/data/kernel_cache_test.cc.
    "fuse_old_names_survive_revoke": (["--workload", "tree", "--fault", "none"], 16, 2),
    "stale_end_ignored": (["--workload", "files", "--fault", "none"], 5, 3),
    "silent_holder_trusted": (["--workload", "files", "--fault", "none"], 8, 3),
    "clean_data_survive_revoke": (["--workload", "files", "--fault", "none"], 5, 3),
    "logged_data_overwritten": (["--workload", "files", "--fault", "power"], 24, 3),
    "renewal_counted_from_reply": (["--workload", "files", "--fault", "held_answer"], 12, 3),
    "locked_out_of_order": (["--workload", "tree", "--fault", "none"], 16, 1),
    # broadcast_without_guard needs a given order of events: see
    # sim/scenarios/space/space_back_test.cc.
    "discard_before_trim": (["--workload", "names", "--fault", "crash"], 40, 2),
    # The other faults of dirty transfer need a given order too: see
    # sim/scenarios/sharing/transfer_test.cc.
    "transfer_base_not_checked": (["--workload", "files", "--fault", "none"], 6, 2),
    "transfer_not_adopted_at_read": (["--workload", "files", "--fault", "crash"], 12, 2),
    # images_fence_not_checked needs a late duplicate: see
    # src/lockd/table/lock_table_images_test.cc.
    "images_outlast_grant": (["--workload", "names", "--fault", "crash"], 10, 2),
    # The other faults of ranges need a crash at a given moment: see
    # sim/scenarios/sharing/ranges_test.cc.
    "range_size_not_reloaded": (PARTS, 20, 1),
    "range_clean_data_survive": (PARTS, 10, 1),
    "range_times_not_logged": (PARTS, 30, 1),
    # The faults of the walk have a model of their own: see sim/scenarios/quotas/walk_test.cc.
    "quota_balance_in_own_record": ([*QUOTAS, "--fault", "none"], 2, 1),
    "quota_growth_travels": ([*QUOTAS, "--fault", "none"], 2, 1),
    "quota_promises_returned": ([*QUOTAS, "--fault", "none"], 2, 1),
    "quota_ledger_not_adopted": ([*QUOTAS, "--fault", "crash"], 5, 1),
    # The other faults of a pool need a given order of events: see
    # sim/scenarios/stores/pool_test.cc.
    "live_logs_replayed": ([*POOL, "--fault", "coordinator_crash"], 5, 3),
    "neighbour_expired_at_once": ([*POOL, "--fault", "coordinator_crash"], 5, 3),
    "coordinator_never_challenged": ([*POOL, "--fault", "lasting"], 16, 2),
    "stalled_mount_renewed": ([*POOL, "--fault", "lasting"], 16, 2),
    "snapshot_without_freeze": ([*POOL, "--fault", "none"], 10, 3),
}
TIMEOUT = 120  # seconds for one seed
FAILED = (1, -signal.SIGABRT, -signal.SIGSEGV)  # by a checker, or by the code under test itself


def outcome(program, seed, arguments, fault):
    """Whether the run was "right", "failed" or "late"; any other end ends this program."""
    command = [program, "--quiet", "--seed", str(seed), *arguments, "--plant", fault]
    try:
        done = subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
                              timeout=TIMEOUT, check=False)
    except subprocess.TimeoutExpired:
        return "late"
    if done.returncode == 0:
        return "right"
    told = rf"seed {seed} \(commit \S+\); repeat it: plumeria-sim --seed {seed} .*--plant {fault}\n"
    if done.returncode in FAILED and re.search(told, done.stderr):
        return "failed"
    sys.exit(f"no failed run: {' '.join(command)}\nexit {done.returncode}\n{done.stderr}")


def found_often_enough(program, fault):
    arguments, seeds, needed = PLANTED[fault]
    found = [seed for seed in range(1, seeds + 1)
             if outcome(program, seed, arguments, fault) == "failed"]
    wrong = [seed for seed in found[:needed]
             if outcome(program, seed, arguments, "none") != "right"]
    print(f"{fault}: found by {len(found)} of {seeds} seeds {found} of {' '.join(arguments)}")
    if wrong:
        print(f"{fault}: but the seeds {wrong} are not right without it either")
    return len(found) >= needed and not wrong


def main():
    program, faults = sys.argv[1], sys.argv[2:] or sorted(PLANTED)
    results = [found_often_enough(program, fault) for fault in faults]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
