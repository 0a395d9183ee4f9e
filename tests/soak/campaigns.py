"""The campaigns of ./test --soak. To add one, add a line to CAMPAIGNS.

A campaign turns a seed into one command, which exits with 0 unless it has found something. The
command must say all that the run depends on, because it is printed as the replay of a failure.
A run should take well under a minute: the soak waits for those that are under way at its end.
"""
import dataclasses
import os
import random
from typing import Callable


@dataclasses.dataclass(frozen=True)
class Campaign:
    name: str
    weight: float  # The time is shared out in proportion to the weights.
    programs: tuple[str, ...]  # Their paths in the build directory. Each file's name is a target.
    command: Callable[[str, int], list[str]]  # of the build directory and a seed
    seeds: int = 1  # how many one run tries
    timeout: float = 900  # seconds, after which a run counts as hung
    is_alone: bool = False  # No other run is under way beside one of its runs.


def simulated(name, weight, arguments, stores=("disk", "pool")):
    """A campaign of plumeria-sim for each kind of store."""
    program = "sim/plumeria-sim"

    def on(store):
        return Campaign(f"sim.{name}.{store}", weight, (program,), lambda build, seed: [
            f"{build}/{program}", "--store", store, *arguments.split(), "--seed", str(seed)])
    return [on(store) for store in stores]


def sampled(name, weight, program, arguments, seeds):
    """A campaign of a program that tries several seeds in one run, which follow from --seed."""
    return [Campaign(name, weight, (program,), lambda build, seed: [
        f"{build}/{program}", *arguments.split(), "--seed", str(seed)], seeds)]


def ace(mount, weight):
    """Samples of sequences of three and four operations. ./test --release has the shorter ones."""
    return [campaign for length in (3, 4) for campaign in sampled(
        f"ace.{length}.{mount}", weight, "sim/plumeria-ace",
        f"--length {length} --mount {mount} --sample 20", 20)]


# The programs of tests on real mounts, by the variables that name them.
PROGRAMS = {"PLUMERIA": "plumeria", "PLUMERIA_FSX": "tests/fsx/plumeria-fsx",
            "PLUMERIA_COHERENCE_STRESS": "tests/stress/plumeria-coherence-stress"}
# Variants of the mounts, as in tests/e2e/harness.
PLAIN = ""
POOL = "PLUMERIA_POOL=memstore"
CONTAINED = "PLUMERIA_CONTAINED=1"
WATCHED = "PLUMERIA_WATCHED=1"
SURVIVE = "PLUMERIA_SURVIVE=1"
HARSH = f"{CONTAINED} PLUMERIA_BUSY=16"
# Nearly all files of a test are changing, and so are read through direct handles. These switches of
# plumeria-planted have them read through the page cache, and also treated as old files.
CACHED = "PLUMERIA_FAULT=fuse_readers_cached"
OLD = f"{CACHED},fuse_all_files_old"


def on_mounts(name, weight, choices, variants, settings="", needs=(), is_alone=False):
    """A campaign on real mounts. The seed also picks one of the variants, and one of the choices,
    which are the arguments of tests/e2e/run. The machine is busy, so the tests run as in the first
    tier, where time limits only catch hangs."""
    programs = {one: PROGRAMS[one] for one in ("PLUMERIA", *needs)}
    if any("PLUMERIA_FAULT" in variant for variant in variants):
        programs["PLUMERIA"] = "tests/stress/plumeria-planted"

    def command(build, seed):
        draw = random.Random(seed).choice
        return ["env", *(f"{one}={os.path.abspath(build)}/{at}" for one, at in programs.items()),
                "PLUMERIA_QUICK=1", *settings.split(), *draw(variants).split(),
                f"PLUMERIA_SEED={seed}", "tests/e2e/run", *draw(choices)]
    return [Campaign(f"mounts.{name}", weight, tuple(programs.values()), command, timeout=1800,
                     is_alone=is_alone)]


def mounted(name, weight, script, tests, *arguments, **options):
    """Each run is one of the tests of a script."""
    choices = [(f"tests/{script}_test.py", test) for test in tests.split()]
    return on_mounts(name, weight, choices, *arguments, **options)


def varied(name, weight, variant, scripts, **options):
    """Each run is a whole script of tests/e2e in one variant. Its directory defaults to coherence.
    """
    paths = [one if "/" in one else f"coherence/{one}" for one in scripts.split()]
    return on_mounts(name, weight, [(f"tests/e2e/{path}_test.py",) for path in paths], [variant],
                     **options)


CAMPAIGNS = [
    # Two hours on two cores give each kind of store more than 2,000 mixed seeds.
    *simulated("mixed", 20, "--workload mixed"),
    *simulated("any", 5, ""),
    *simulated("twice", 0.5, "--twice"),
    *simulated("deaths", 2, "--workload deaths"),
    *simulated("deaths_in_quota", 0.5, "--workload deaths --quota"),
    *simulated("absences", 1, "--workload absences"),
    *simulated("living", 2, "--workload living"),
    *simulated("parts", 2, "--workload parts"),
    *simulated("quotas", 1.5, "--workload quotas"),
    *simulated("in_quota", 1.5, "--quota"),
    *simulated("long_histories", 1, "--workload tree --calls 2000", ["disk"]),
    *simulated("lost_write", 0.5, "--fault lost_write"),
    *simulated("forged_block", 0.5, "--fault forged_block"),
    *simulated("garbled_message", 0.5, "--fault garbled_message"),
    *simulated("lost_write_in_quota", 0.25, "--quota --fault lost_write"),
    *simulated("forged_block_in_quota", 0.25, "--quota --fault forged_block"),
    *simulated("disk_errors_files", 1, "--fault disk --workload files", ["disk"]),
    *simulated("disk_errors_names", 0.5, "--fault disk --workload names --mounts 2 --slowness 64",
               ["disk"]),
    *simulated("rollback", 0.5, "--fault rollback", ["disk"]),
    *simulated("cleared_blocklist", 2, "--fault cleared_blocklist", ["pool"]),
    *simulated("lasting", 2, "--fault lasting", ["pool"]),
    *ace("embedded", 0.75),
    *ace("served", 0.75),
    *ace("pool", 0.75),
    *sampled("locks", 4, "sim/locks/lock_service_test",
             "--gtest_brief=1 --gtest_filter=*UnderFaults*:RandomTest.* --seeds 10", 10),
    *mounted("stress", 3, "stress/real_mounts",
             """RealMounts.test_nothing_is_stale_and_nothing_stalls
             RealMounts.test_small_writes_without_a_pause_never_hang
             RealMounts.test_writers_of_ranges_see_each_other""",
             [PLAIN, CONTAINED, SURVIVE, POOL], "PLUMERIA_STRESS_SECONDS=15",
             ["PLUMERIA_COHERENCE_STRESS"]),
    *mounted("fsx", 3, "fsx/fsx",
             """Fsx.test_embedded_mount Fsx.test_served_mount Fsx.test_two_mounts_that_take_turns
             Fsx.test_two_mounts_with_ranges Fsx.test_three_mounts_with_ranges
             Fsx.test_scrubs_beside_it_find_nothing""",
             [PLAIN, CONTAINED, SURVIVE, POOL], "PLUMERIA_FSX_SECONDS=15", ["PLUMERIA_FSX"]),
    *mounted("ext4", 3, "e2e/coherence/ext4",
             """RootsDaemons.test_quiet RootsDaemons.test_busy
             RootsDaemons.test_a_subdirectory_as_the_root""",
             [PLAIN, WATCHED, SURVIVE, POOL], "PLUMERIA_CALLS=4000"),
    *mounted("ext4_confined", 1, "e2e/coherence/ext4",
             """DaemonsInContainers.test_quiet DaemonsInContainers.test_busy
             DaemonsOfAUser.test_quiet DaemonsOfAUser.test_busy""", [PLAIN], "PLUMERIA_CALLS=4000"),
    *mounted("ways", 2, "e2e/coherence/ways", "Ways.test_two_served_mounts",
             [PLAIN, WATCHED, SURVIVE, POOL], "PLUMERIA_WAYS_FILES=200"),
    *mounted("ways_embedded", 0.5, "e2e/coherence/ways", "Ways.test_an_embedded_mount", [PLAIN],
             "PLUMERIA_WAYS_FILES=200"),
    *mounted("model", 1, "e2e/coherence/model", "Model",
             [PLAIN, CONTAINED, WATCHED, SURVIVE, POOL]),
    *mounted("serial", 1, "e2e/coherence/serial",
             """Serial.test_calls_at_once_have_an_order
             Serial.test_two_renames_that_one_move_has_overtaken_do_not_fail_each_other""",
             [PLAIN, CONTAINED, WATCHED, SURVIVE]),
    *mounted("order", 0.5, "e2e/coherence/order", "Order", [PLAIN, CONTAINED, WATCHED, SURVIVE]),
    *mounted("moved_trees", 0.5, "e2e/coherence/moved_trees", "MovedTrees",
             [PLAIN, CONTAINED, WATCHED, SURVIVE]),
    *mounted("take_over", 0.5, "fsx/take_over", "TakeOvers", [PLAIN, POOL],
             "PLUMERIA_TAKE_OVERS=20", ["PLUMERIA_FSX"]),
    *mounted("survival", 1, "fsx/survival", "Kills.test_loads Kills.test_the_comparison_with_ext4",
             [PLAIN], needs=["PLUMERIA_FSX"]),
    *mounted("sound_files", 0.5, "e2e/crash/sound_files", "SoundFiles", [PLAIN, POOL]),
    *mounted("damage", 0.5, "e2e/crash/damage", "Damage.test_damaged_blocks Damage.test_repair",
             [PLAIN]),
    *mounted("crash", 1, "e2e/crash/crash",
             """Crash.test_kill_a_mount_under_fsyncs Crash.test_kill_the_embedded_mount
             Crash.test_kill_the_server Crash.test_kill_the_server_and_a_mount_together
             Crash.test_kill_everything_together""", [PLAIN, POOL]),
    *mounted("power_cut", 1, "e2e/crash/power_cut",
             "PowerCut.test_of_an_embedded_mount PowerCut.test_of_a_server_and_its_mount", [PLAIN]),
    *mounted("programs", 3, "e2e/crash/programs",
             """Programs.test_deaths_of_every_kind
             Programs.test_with_syncclose_no_acknowledged_work_is_lost""", [PLAIN, PLAIN, POOL],
             "PLUMERIA_DEATHS=3"),
    *mounted("absence", 2, "e2e/crash/absence", "Absences.test_absences_of_every_kind",
             [PLAIN, PLAIN, CONTAINED, POOL], "PLUMERIA_ABSENCES=3"),
    *mounted("living", 3, "e2e/crash/living",
             "Living.test_faults_of_every_kind Living.test_under_a_quota", [PLAIN, PLAIN, POOL],
             "PLUMERIA_ROUNDS=3"),
    *mounted("living_nearly_full", 0.5, "e2e/crash/living", "Living.test_on_a_nearly_full_store",
             [PLAIN], "PLUMERIA_ROUNDS=3"),
    *mounted("leaks", 2, "e2e/security/leaks", "Leaks", [PLAIN, PLAIN, SURVIVE, POOL],
             "PLUMERIA_ROUNDS=4"),
    *mounted("lease", 0.5, "e2e/crash/lease", "Lease.test_nothing_of_a_lost_lease_lands", [PLAIN]),
    # Processes that spin would starve other runs, and `sizes` lines calls up by time.
    *varied("harsh", 1.5, HARSH, "logs old_files order starved", is_alone=True),
    *varied("harsh.old", 3, f"{HARSH} {OLD}",
            "claims data dentries former_names held model moved_trees names serial", is_alone=True),
    *mounted("harsh.stress", 0.5, "stress/real_mounts", "RealMounts", [HARSH],
             needs=["PLUMERIA_COHERENCE_STRESS"], is_alone=True),
    *varied("cached", 4, CACHED,
            """data ext4 held locks logs model old_files order races serial share transfer
            commands/take_over crash/dead_daemon crash/lease crash/survival crash/watchdog"""),
    *varied("cached.sizes", 0.25, CACHED, "sizes", is_alone=True),
    *varied("watched", 3, f"{WATCHED} PLUMERIA_BUSY=4",
            """claims data dentries ext4 former_names links model moved_trees names order serial
            trees""", is_alone=True),
    # Two mounts rename one directory for thousands of rounds. In some of them a watcher blocks the
    # directory's move while a rename makes its second try.
    *on_mounts("watched.second_tries", 0.5,
               [("tests/e2e/coherence/claims_test.py", "-k", "to_and_fro")], [WATCHED],
               "PLUMERIA_LONG=1", is_alone=True),
    *varied("survive", 4, SURVIVE,
            """claims data delegations dentries events ext4 former_names handle_kinds held links
            locks logs model moved_trees names old_files order races serial share transfer
            trees"""),
    *varied("survive.sizes", 0.25, SURVIVE, "sizes", is_alone=True),
]
