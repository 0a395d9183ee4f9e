#!/usr/bin/env python3
"""Has SPIN search a model of the protocol (docs/design/verification.md, "The model"), and find its
faults.

    check.py MODEL [--only NAME] [--trail]

MODEL is one of ballot, deadlock, delegation, election, groups, locks, lease, notices, rebuild,
transfer and view.

Each model is searched exhaustively, without and with a planted fault. Without one nothing may be
found, and with one something must be. Prints for each search what it found, how many states there
are, and the memory and CPU time that it took. PLUMERIA_LONG=1: with wider bounds as well.
--trail shows the steps that lead to what was found. Exits 1 if a search did not end as it should.
"""
import argparse
import dataclasses
import os
import pathlib
import re
import resource
import shutil
import subprocess
import sys
import tempfile

COMPILER = ["ccache", "gcc"] if shutil.which("ccache") else ["gcc"]


@dataclasses.dataclass
class Search:
    name: str                 # of the fault, if there is one
    defines: str              # for the model
    found: str = ""           # what SPIN must find: a regular expression; empty: nothing
    progress: bool = False    # under weak fairness, instead of safety
    long: bool = False        # only with PLUMERIA_LONG
    optimize: str = ""        # of the compiler, where its default does not pay
    megabytes: int = 2100     # a search that needs more memory fails


def faults(base, table, optimize=""):
    return [Search(name, f"{base} -DFAULT_{name.upper()}", found, "FAIR" in base, False, optimize)
            for name, found in table]


CONFLICT, STALE, STUCK = "held", "fresh", "acceptance cycle|invalid end state"
FAIR_MOVE = "-DEPOCHS=2 -DALWAYS_MOVES -DFAIR"
MODELS = {
    "locks": [
        Search("2 clerks, 3 and 2 operations", "-DOPS=3 -DOPS_OF_OTHERS=2"),
        Search("3 clerks, 1 operation each", "-DCLERKS=3 -DOPS=1"),
        Search("2 clerks, 1 operation each, fair", "-DFAIR -DOPS=1", progress=True),
        Search("2 clerks, 2 operations each, retry when idle", "-DRETRY_WHEN_IDLE -DOPS=2"),
        Search("2 clerks, 3 operations each", "-DOPS=3", long=True, optimize="-O2"),
        Search("3 clerks, 2 operations each", "-DCLERKS=3 -DOPS=2", long=True),
        *faults("-DOPS=2", [
            ("no_sequence_numbers", CONFLICT),
            ("in_transition_ignored", CONFLICT),
            ("release_of_any_number", CONFLICT),
            ("grant_of_any_number", CONFLICT),
            ("release_before_flush", CONFLICT),
            ("cache_kept", STALE),
        ]),
        *faults("-DFAIR -DOPS=1", [
            ("request_not_repeated", STUCK),
            ("revoke_not_repeated", STUCK),
        ]),
        *faults("-DRETRY_WHEN_IDLE -DOPS=2", [
            ("upgrade_in_place", f"{CONFLICT}|{STUCK}"),
            ("unknown_number_not_answered", STUCK),
        ]),
    ],
    "lease": [
        Search("2 clerks, 2 changes each, 3 ticks", "-DMODS=2 -DTERM=3"),
        Search("2 clerks, 1 change each, clocks at will", "-DMODS=1 -DCLOCKS_AT_WILL"),
        Search("2 clerks, 1 change each, fair", "-DMODS=1 -DFAIR", progress=True),
        *faults("-DMODS=1", [
            ("renewal_counted_from_reply", "holds"),
            ("renewal_answered_after_expiry", "holds"),
            ("ended_before_it_ran_out", "holds"),
            ("silent_lease_ended", "asked"),
            ("time_not_looked_at", "holds"),
            ("no_fence", "holder|disk"),
            ("fence_does_not_wait", "holder|disk"),
            ("replay_before_fence", "acknowledged"),
            ("grant_before_replay", "acknowledged"),
            ("release_before_flush", "holder|acknowledged"),
        ]),
        *faults("-DMODS=2", [
            ("replay_without_versions", "acknowledged"),
        ]),
        *faults("-DMODS=1 -DFAIR", [
            ("no_revoke_deadline", STUCK),
            ("locks_stay_frozen", STUCK),
        ]),
    ],
    "groups": [
        Search("2 clerks, 2 servers, 1 crash", "-DEPOCHS=2 -DCRASHES -DHEALS"),
        Search("2 clerks, one dies, 2 servers, 1 crash",
               "-DEPOCHS=2 -DCRASHES -DLEASE_ENDS -DHEALS"),
        Search("2 clerks, 2 servers, 2 epochs, fair", FAIR_MOVE, progress=True),
        Search("2 clerks, one of which dies, fair", f"{FAIR_MOVE} -DLEASE_ENDS", progress=True),
        *faults(FAIR_MOVE, [
            ("no_order_of_arrival", STUCK),
            ("request_not_sent_to_gainer", STUCK),
        ]),
        Search("2 clerks, 2 servers, 3 epochs", "-DALWAYS_MOVES", long=True),
        Search("epoch_not_looked_at", "-DALWAYS_MOVES -DFAULT_EPOCH_NOT_LOOKED_AT", "holds|holder",
               long=True, optimize="-O1"),
        *faults("", [
            ("old_server_believed", "holds|holder"),
            ("grants_during_rebuild", "holds|holder"),
            ("report_not_confirmed", "holds|holder"),
        ]),
        *faults("-DEPOCHS=2 -DALWAYS_MOVES -DCRASHES", [
            ("restart_not_told", "holds|holder"),
            ("any_report_proves_lock", "holds|holder"),
        ]),
        *faults("-DEPOCHS=2 -DLEASE_ENDS", [
            ("expired_counts_as_gone", "changed"),
        ]),
        *faults("-DEPOCHS=2 -DLEASE_ENDS -DHEALS", [
            ("request_not_sent_to_gainer", "asked"),
            ("report_of_the_dead_awaited", "asked"),
        ]),
    ],
    "rebuild": [
        Search("3 clerks, 2 locks, 1 death", ""),
        *faults("", [
            ("shared_report_proves_lock", CONFLICT),
            ("gone_before_layout", CONFLICT),
            ("open_lock_without_proof", CONFLICT),
            ("open_lock_stays_exclusive", CONFLICT),
        ]),
    ],
    "delegation": [
        Search("2 clerks, 1 death, 1 restart", "", optimize="-O0"),
        *faults("", [
            ("not_recalled", "holds"),
            ("granted_beside_holder", "holds"),
            ("crossing_call_executed", "holds"),
            ("return_of_any_number", "holds"),
            ("used_while_suspended", "holds"),
            ("outlives_epoch", "holds"),
            ("outlives_lease", r"\bcall"),
        ]),
    ],
    "notices": [
        Search("2 writers, 1 listener, 3 calls, 1 absence", "", optimize="-O0"),
        *faults("", [
            ("released_without_listening", "size"),
            ("grant_not_marked", "size"),
            ("confirmation_not_awaited", "size"),
            ("size_repeated_under_any_grant", "size"),
            ("open_does_not_correct", "size"),
            ("no_catching_up", "size"),
        ]),
    ],
    "deadlock": [
        Search("3 owners, 3 files", "", optimize="-O0"),
        *faults("", [
            ("waiter_stays", "in_cycle"),
        ]),
    ],
    "transfer": [
        Search("2 clerks, 2 operations each, 1 death", ""),
        Search("2 clerks, 1 death, 1 restart", "-DRESTARTS"),
        Search("3 clerks, 2 deaths, 1 restart", "-DCLERKS=3 -DASKS=1 -DDEATHS=2 -DRESTARTS"),
        Search("3 clerks, one without the feature", "-DCLERKS=3 -DASKS=1 -DPLAIN -DRESTARTS"),
        *faults("", [
            ("base_not_checked", "value"),
            ("request_without_delta", "value"),
            ("record_before_flush", "value"),
            ("fdatasync_without_record", "value"),
            ("copy_dropped_at_release", "value"),
            ("forgotten_after_failure", "value"),
            ("dropped_at_any_release", "value"),
            ("image_of_any_release", "value"),
            ("image_with_every_grant", "value"),
        ]),
        *faults("-DRESTARTS -DDEATHS=0", [
            ("left_out_of_report", "value"),
            ("copy_ignored_in_rebuild", "value"),
        ]),
        *faults("-DCLERKS=3 -DASKS=1 -DRESTARTS", [
            ("proof_outlives_holder", "value"),
            ("proof_outlives_keeper", "value"),
        ]),
        *faults("-DPLAIN", [
            ("granted_without_feature", "value"),
        ]),
    ],
    "view": [
        Search("2 clerks, 2 servers, 2 epochs, 1 crash", ""),
        Search("2 clerks, 2 servers, 3 epochs, 1 crash", "-DEPOCHS=3 -DVIEW_TERM=1", long=True,
               optimize="-O2", megabytes=7000),
        *faults("-DCRASHES_MAX=0", [
            ("old_view_accepted", "holds|changed"),
            ("server_without_lease", "holds"),
        ], "-O1"),
        *faults("-DCRASHES_MAX=0 -DVIEW_TERM=1", [
            ("grants_during_rebuild", "holds|holder"),
            ("leases_not_waited_for", "holds"),
            ("expired_counts_as_known", "changed"),
        ]),
        *faults("-DVIEW_TERM=1", [
            ("view_written_blindly", "holds|holder"),
        ]),
        Search("gainer_does_not_wait", "-DCRASHES_MAX=0 -DFAULT_GAINER_DOES_NOT_WAIT", "holds",
               long=True),
    ],
    "ballot": [
        Search("3 machines, any broken links", ""),
        *faults("", [
            ("tie_wins", "term"),
            ("count_published_early", "fences|term"),
            ("challenger_does_not_probe", "fences"),
            ("claim_of_any_term", "fences"),
            ("fence_is_no_cause", "fences"),
        ]),
    ],
    "election": [
        Search("2 clerks, 2 coordinators, 2 changes", "-DMODS=2"),
        Search("2 clerks, 3 coordinators, clocks at will", "-DEPOCHS=3 -DCLOCKS_AT_WILL"),
        *faults("", [
            ("renewal_answered_from_memory", "holds"),
            ("renewal_answered_by_earlier_beat", "holds"),
            ("neighbour_expired_at_once", "holds"),
            ("claim_without_compare", "holds"),
            ("replay_before_fence", "replayed"),
            ("fence_without_barrier", "acknowledged|block"),
        ]),
        *faults("-DMODS=2", [
            ("live_logs_replayed", "replayed"),
        ]),
        *faults("-DEPOCHS=3 -DCLOCKS_AT_WILL", [
            ("forgotten_before_fence", "replayed"),
        ]),
    ],
}


def run(command, directory):
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def cpu_seconds():
    spent = resource.getrusage(resource.RUSAGE_CHILDREN)
    return spent.ru_utime + spent.ru_stime


def number(pattern, text):
    found = re.search(pattern, text)
    return float(found.group(1)) if found else 0.0


def search(model, one, directory, trail):
    """Returns (what was found, or None if the search is not whole; figures)."""
    source = f"{model}.pml"
    shutil.copy(pathlib.Path(__file__).with_name(source), directory)
    spin = ["spin", *one.defines.split()]
    made = run([*spin, "-a", source], directory)
    # What is found soon is not worth optimizing for.
    optimize = one.optimize or ("-O0" if one.found else "-O1")
    kind = ["-DNFAIR=5", "-DCOLLAPSE"] if one.progress else ["-DSAFETY", "-DNOCLAIM", "-DNOREDUCE"]
    compiled = run([*COMPILER, "-w", optimize, f"-DMEMLIM={one.megabytes}", *kind, "-c", "pan.c"],
                   directory)
    linked = run(["gcc", "-o", "pan", "pan.o"], directory)
    if made.returncode or compiled.returncode or linked.returncode:
        return None, made.stdout + made.stderr + compiled.stderr + linked.stderr
    out = run(["./pan", "-n", "-m2000000", *(["-a", "-f"] if one.progress else [])],
              directory).stdout
    figures = (number(r"([\d.e+]+) states, stored", out), number(r"([\d.e+]+) transitions", out),
               number(r"([\d.e+]+)\s+total actual memory", out))
    errors = re.search(r"errors: (\d+)", out)
    if not errors or ("Search not completed" in out and errors.group(1) == "0") \
            or "max search depth too small" in out or "Reached" in out:
        return None, out
    found = re.search(r"^pan:\d+: (.*?)(?: \(at depth|$)", out, re.M)
    if trail and found:
        print(run([*spin, "-t", "-p", "-g", source], directory).stdout)
    return found.group(1) if found else "", figures


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", choices=MODELS)
    parser.add_argument("--only", default="")
    parser.add_argument("--trail", action="store_true")
    arguments = parser.parse_args()
    failed = 0
    print(f"{arguments.model + '.pml':44}{'states':>12}{'transitions':>13}{'MB':>6}{'CPU s':>7}",
          " found")
    for one in MODELS[arguments.model]:
        if one.long and not os.environ.get("PLUMERIA_LONG") and not arguments.only:
            continue
        if arguments.only not in one.name:
            continue
        began = cpu_seconds()
        with tempfile.TemporaryDirectory() as directory:
            found, figures = search(arguments.model, one, directory, arguments.trail)
        took = cpu_seconds() - began
        if found is None:
            print(f"{one.name}: no search\n{figures}")
            failed += 1
            continue
        right = bool(re.search(one.found, found)) if one.found else not found
        failed += not right
        print(f"{one.name:44}{figures[0]:12,.0f}{figures[1]:13,.0f}{figures[2]:6.0f}{took:7.1f}  "
              f"{found or 'nothing'}{'' if right else '  <- WRONG'}", flush=True)
    print(f"{failed} searches ended wrongly" if failed else "every search ended as it should",
          f"({cpu_seconds():.0f} CPU s)")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
