"""What commands cost as a store grows. Plumeria only."""
import os
import pathlib
import subprocess
import time

from workloads.trial import KIB, as_root, fork, opened, put, run

FILES = (10_000, 100_000, 1_000_000)
PER_DIRECTORY = 1000
LARGE_EVERY = 6  # So many files make one of over 64 KiB, which has a host file.


def add_files(trial, first, end, only_large=False):
    """A large file has one page and a hole, so that the figures leave out the reading of data."""
    for number in range(first, end):
        is_large = number % LARGE_EVERY == 0
        if only_large and not is_large:
            continue
        directory = trial.a / ("large" if is_large else "small") / str(number // PER_DIRECTORY)
        if number % PER_DIRECTORY < LARGE_EVERY or number - first < LARGE_EVERY:
            directory.mkdir(parents=True, exist_ok=True)
        with opened(directory / str(number), os.O_WRONLY | os.O_CREAT) as fd:
            os.pwrite(fd, b"x" * 100, 64 * KIB if is_large else 0)
    trial.sync()


def command(trial, *words):
    """Returns the seconds and the peak memory in MiB."""
    with as_root():
        began = time.monotonic()
        done = subprocess.run(["time", "-f", "%M", trial.peer.program, *map(str, words)],
                              check=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    return time.monotonic() - began, int(done.stderr.split()[-1]) / KIB


def longest_fsync(trial, meanwhile):
    """The seconds of the slowest write and fsync on the second mount while meanwhile() runs."""
    stop, result = trial.a / "stop", trial.a / "longest"

    def write():
        longest = 0
        with opened(trial.b / "journal", os.O_WRONLY | os.O_CREAT) as fd:
            while not longest or not os.path.exists(trial.b / "stop"):
                began = time.monotonic()
                os.pwrite(fd, bytes(4 * KIB), 0)
                os.fsync(fd)
                longest = max(longest, time.monotonic() - began)
        put(result, str(longest).encode(), os.O_CREAT | os.O_TRUNC)

    writer = fork(write)
    meanwhile()
    put(stop)
    assert os.waitpid(writer, 0)[1] == 0
    stop.unlink()
    return float(result.read_text(encoding="ascii"))


def growth(trial):
    """The files are added in three steps. After each, a snapshot keeps all large files, which are
    removed, and made again for the next step."""
    if not trial.peer.system.is_plumeria:
        return
    root, made = pathlib.Path(trial.peer.mounts[0]), 0
    for step, full in enumerate(FILES):
        files = trial.count(full)
        add_files(trial, made, files)
        made = files

        def report(metric, value, unit):
            trial.report(metric, value, unit, files=files)  # pylint: disable=cell-var-from-loop

        def snapshot(verb, name, *words):
            return command(trial, "snapshot", verb, root, name, *words)[0]

        def hour():
            put(trial.a / "note", os.urandom(100), os.O_CREAT)
            return snapshot("create", "next"), snapshot("delete", "next")

        snapshot("create", "lasting")
        seconds, memory = command(trial, "fsck", "--snapshot", "lasting", root)
        report("fsck", seconds, "s")
        report("its memory", memory, "MiB")
        report("full send", snapshot("send", "lasting"), "s")
        report("longest fsync, idle", 1000 * longest_fsync(trial, trial.pause), "ms")
        began = time.monotonic()
        os.rename(trial.a / "large", trial.a / f"removed{step}")
        run("rm", "-r", trial.a / f"removed{step}")
        with as_root():
            while trial.peer.pending_removals():
                time.sleep(0.05)
        report("removal of the large files, which are kept", time.monotonic() - began, "s")
        snapshot("create", "monday")
        put(trial.a / "note", b"changed", os.O_CREAT)
        snapshot("create", "tuesday")
        report("incremental send", 1000 * snapshot("send", "tuesday", "--since", "monday"), "ms")
        report("snapshot list", 1000 * command(trial, "snapshot", "list", root)[0], "ms")
        for name in ("monday", "tuesday"):
            snapshot("delete", name)
        created, deleted = hour()
        report("hourly snapshot", 1000 * created, "ms")
        report("its deletion", 1000 * deleted, "ms")
        report("longest fsync beside both", 1000 * longest_fsync(trial, hour), "ms")
        began = time.monotonic()
        longest = longest_fsync(trial, lambda: snapshot("delete", "lasting"))
        report("deletion of the lasting snapshot", time.monotonic() - began, "s")
        report("longest fsync beside that", 1000 * longest, "ms")
        if full != FILES[-1]:
            add_files(trial, 0, files, only_large=True)
