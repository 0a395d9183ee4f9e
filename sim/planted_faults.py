#!/usr/bin/env python3
"""Proves that the simulator catches planted faults.

    planted_faults.py PLUMERIA_SIM [FAULT...]

For each fault it runs one seed after the other, until enough of them have found the fault. Any
change of the product gives the seeds other runs, so no particular seed is relied on. The search
starts at the seed PLUMERIA_SEED, or else at 1.

A seed has found the fault if its run fails and says how to repeat it. The same run must be right
without the fault. The exit code is 1 if 200 seeds are not enough, or if a run ends in any other
way, as it does with an unknown fault.
"""
import os
import re
import signal
import subprocess
import sys

POOL = ["--store", "pool", "--workload", "operations"]
PARTS = ["--workload", "parts", "--fault", "none"]
QUOTAS = ["--workload", "quotas", "--mounts", "3"]
DEATHS = ["--workload", "deaths"]
ABSENCES = ["--workload", "absences"]
LIVING = ["--workload", "living"]
# fault: (what is run, how many seeds must find it)
PLANTED = {
    "lost_write_ignored": (["--fault", "lost_write"], 3),
    "no_fence": (["--workload", "files", "--fault", "pause"], 3),
    "release_before_flush": (["--workload", "files", "--fault", "crash"], 3),
    "trim_before_flush": (["--workload", "names", "--fault", "power"], 3),
    # The faults of ordered batches need a crash at a given moment: see
    # sim/scenarios/names/order_test.cc and sim/scenarios/crashes/logged_data_test.cc.
    "replay_without_version_check": (["--workload", "names", "--fault", "crash"], 3),
    "delta_without_image": (["--workload", "names", "--fault", "power", "--trim-above", "2"], 3),
    "gainer_grants_early": (["--workload", "files", "--fault", "restart"], 3),
    "in_transition_ignored": (["--workload", "files", "--fault", "none"], 3),
    "kernel_invalidation_left_out": (["--workload", "files", "--fault", "none"], 3),
    "fuse_dentries_not_checked": (["--workload", "tree", "--fault", "none"], 3),
    # For fuse_old_names_survive_lease see sim/scenarios/data/kernel_cache_test.cc.
    "fuse_old_names_survive_revoke": (["--workload", "tree", "--fault", "none"], 2),
    "stale_end_ignored": (["--workload", "files", "--fault", "none"], 3),
    "silent_holder_trusted": (["--workload", "files", "--fault", "none"], 3),
    "clean_data_survive_revoke": (["--workload", "files", "--fault", "none"], 3),
    "logged_data_overwritten": (["--workload", "files", "--fault", "power"], 3),
    "renewal_counted_from_reply": (["--workload", "files", "--fault", "held_answer"], 3),
    "locked_out_of_order": (["--workload", "tree", "--fault", "none"], 1),
    # broadcast_without_guard needs a given order of events: see
    # sim/scenarios/space/space_back_test.cc.
    "discard_before_trim": (["--workload", "names", "--fault", "crash"], 2),
    # The other faults of dirty transfer need a given order too: see
    # sim/scenarios/sharing/transfer_test.cc.
    "transfer_base_not_checked": (["--workload", "files", "--fault", "none"], 2),
    "transfer_not_adopted_at_read": (["--workload", "files", "--fault", "crash"], 2),
    # images_fence_not_checked needs a late duplicate: see
    # src/lock_service/lockd/table/lock_table_images_test.cc.
    "images_outlast_grant": (["--workload", "names", "--fault", "crash"], 2),
    # The other faults of ranges need a crash at a given moment: see
    # sim/scenarios/sharing/ranges_test.cc.
    "range_size_not_reloaded": (PARTS, 1),
    "range_clean_data_survive": (PARTS, 1),
    "range_times_not_logged": (PARTS, 1),
    # The faults of the walk have a model of their own: see sim/scenarios/quotas/walk_test.cc.
    "quota_balance_in_own_record": ([*QUOTAS, "--fault", "none"], 1),
    "quota_growth_travels": ([*QUOTAS, "--fault", "none"], 1),
    "quota_reservations_returned": ([*QUOTAS, "--fault", "none"], 1),
    "quota_ledger_not_adopted": ([*QUOTAS, "--fault", "crash"], 1),
    "order_without_data": (DEATHS, 3),
    "order_not_sealed": (DEATHS, 3),
    "order_pages_before_writes": (DEATHS, 3),
    "order_pages_not_published": (DEATHS, 3),
    "order_delegation_returned_first": ([*DEATHS, "--store", "pool"], 2),
    "overwrite_before_log": (DEATHS, 2),
    "ordered_data_not_awaited": ([*DEATHS, "--store", "pool"], 2),
    "ordered_data_not_flushed": (DEATHS, 2),
    "silent_lease_ended": (ABSENCES, 3),
    "locks_not_reclaimed": (ABSENCES, 3),
    "taken_lock_reclaimed": (ABSENCES, 3),
    "lost_lock_not_refused": (ABSENCES, 3),
    "redo_ignores_changes": (LIVING, 3),
    "redo_ignores_locks": (LIVING, 3),
    # The other faults of a pool need a given order of events: see
    # sim/scenarios/stores/pool_test.cc.
    "live_logs_replayed": ([*POOL, "--fault", "coordinator_crash"], 3),
    "neighbour_expired_at_once": ([*POOL, "--fault", "coordinator_crash"], 3),
    "coordinator_never_challenged": ([*POOL, "--fault", "lasting"], 2),
    "stalled_mount_renewed": ([*POOL, "--fault", "lasting"], 2),
    "snapshot_without_freeze": ([*POOL, "--fault", "none"], 3),
}
FIRST_SEED = int(os.environ.get("PLUMERIA_SEED", 1))
SEEDS_MAX = 200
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
    arguments, needed = PLANTED[fault]
    found = []
    for seed in range(FIRST_SEED, FIRST_SEED + SEEDS_MAX):
        if outcome(program, seed, arguments, fault) != "failed":
            continue
        if outcome(program, seed, arguments, "none") != "right":
            print(f"{fault}: seed {seed} of {' '.join(arguments)} is not right without it either")
            return False
        found.append(seed)
        if len(found) == needed:
            break
    print(f"{fault}: found by {found} of the seeds {FIRST_SEED}-{seed} of {' '.join(arguments)}; "
          f"{needed} must find it", flush=True)
    return len(found) == needed


def main():
    program, faults = sys.argv[1], sys.argv[2:] or sorted(PLANTED)
    results = [found_often_enough(program, fault) for fault in faults]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
