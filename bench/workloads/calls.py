"""Single kinds of call, on files that only one client uses at a time."""
import json
import os
import random
import time

from workloads.trial import KIB, MIB, as_root, get, opened, put, run, together

FILES, FILES_IN_DIRECTORY = 50_000, 100
PAGE = b"x" * (4 * KIB)


def create_files(trial, top, data=b"", is_durable=False):
    """Fills a new directory with directories of files, and returns the files' paths."""
    paths = []
    os.mkdir(top)
    for step in trial.steps(FILES):
        directory, name = divmod(step - 1, FILES_IN_DIRECTORY)
        if name == 0:
            os.mkdir(f"{top}/{directory}")
        paths.append(f"{top}/{directory}/{name}")
        put(paths[-1], data, os.O_CREAT | os.O_EXCL, is_durable)
    return paths


def time_creation(trial, metric, processes, *how):
    """Returns the paths of the first process."""
    paths, seconds = together(lambda _, top: create_files(trial, top, *how),
                              [f"{trial.a}/{metric} {number}" for number in range(processes)])
    trial.report(metric, sum(map(len, paths)) / seconds, "1/s")
    return paths[0]


def names(trial):
    paths = time_creation(trial, "create", 1)
    trial.rate("stat", os.stat, paths)
    directories = dict.fromkeys(map(os.path.dirname, paths))
    entries = (entry for directory in directories for entry in os.scandir(directory))
    assert trial.rate("readdir and stat", os.DirEntry.stat, entries) == len(paths)
    trial.rate("rename", lambda path: os.rename(path, f"{path}.new"), paths)
    trial.rate("unlink", lambda path: os.unlink(f"{path}.new"), paths)
    trial.sync()
    time_creation(trial, "create, 4 processes", 4)


def small_files(trial):
    def read(path):
        assert get(path) == PAGE

    trial.rate("read 4 KiB", read, time_creation(trial, "create 4 KiB", 1, PAGE))
    trial.sync()
    time_creation(trial, "create 4 KiB, fsync, 4 processes", 4, PAGE, True)


def fsyncs(trial):
    for name, data in (("4 KiB", PAGE), ("100 kB", b"x" * 100_000)):
        trial.latency(f"create {name}, fsync",
                      lambda step: put(f"{trial.a}/{len(data)}.{step}", data, is_durable=True))
    for name, flags in (("append", os.O_APPEND), ("overwrite", 0)):  # O_APPEND ignores offsets.
        with opened(trial.a / "100000.1", os.O_WRONLY | flags) as fd:
            trial.latency(f"{name} 4 KiB, fsync", lambda _: (os.pwrite(fd, PAGE, 0), os.fsync(fd)))


def write_large(path, block, blocks, first=0):
    """Begins at the block `first`. Returns the megabytes, which are durable."""
    with opened(path, os.O_WRONLY | os.O_CREAT) as fd:
        for number in range(first, first + blocks):
            assert os.pwrite(fd, block, number * len(block)) == len(block)
        os.fsync(fd)
    return blocks * len(block) / 1e6


def read_large(path, block, blocks):
    """Returns the megabytes. To compare all of them would take as long as to read them."""
    buffer = bytearray(len(block))
    with opened(path, os.O_RDONLY) as fd:
        for _ in range(blocks):
            assert os.readv(fd, [buffer]) == len(block) and buffer[-64:] == block[-64:]
    return blocks * len(block) / 1e6


def large_file(trial):
    choices = random.Random(4)
    block, blocks, path = choices.randbytes(MIB), trial.count(2560), trial.b / "large"

    def stream(metric, move, where, cpu_metric=None):
        before, began = trial.peer.thread_seconds(), time.monotonic()
        megabytes = move(where, block, blocks)
        trial.report(metric, megabytes / (time.monotonic() - began), "MB/s")
        spent = [now - before.get(thread, 0) for thread, now in trial.peer.thread_seconds().items()]
        if cpu_metric and spent:
            trial.report(cpu_metric, max(spent) * 1000 / megabytes, "s")

    def scrub(mount, *_):
        with as_root():
            said = run(trial.peer.program, "scrub", mount, "--data", "--json")
        return json.loads(said)["bytes"] / 1e6

    def offsets(full):
        return (choices.randrange(0, blocks * MIB, len(PAGE)) for _ in trial.steps(full))

    def offsets_then_fsync(full):
        yield from offsets(full)
        os.fsync(fd)

    def read(offset):
        assert block.startswith(os.pread(fd, len(PAGE), offset), offset % MIB)

    busiest = "CPU time of the busiest thread for a GB"
    stream("write, fsync", write_large, trial.a / "large", f"{busiest} written")
    trial.empty_caches()
    stream("read, cold", read_large, path, f"{busiest} read")
    stream("read, again", read_large, path)
    trial.empty_caches()
    with as_root():
        can_scrub = trial.peer.system.is_plumeria and b"scrub" in run(trial.peer.program, "help")
    if can_scrub:
        stream("scrub, cold", scrub, trial.peer.mounts[0])
        trial.empty_caches()
    with opened(path, os.O_RDONLY) as fd:
        trial.rate("random reads of 4 KiB, cold", read, offsets(50_000))
    with opened(path, os.O_WRONLY) as fd:
        trial.rate("random writes of 4 KiB, one fsync", lambda offset: os.pwrite(fd, PAGE, offset),
                   offsets_then_fsync(20_000))


def quotas(trial):
    """The same work outside a quota and inside one, in turns, so that a drift hits both alike."""
    def command(*words):
        with as_root():
            return run(trial.peer.program, *words)

    def create(path):
        return len(create_files(trial, path, PAGE))

    def write(path):
        return write_large(path, 16 * PAGE, trial.count(4000))

    if not trial.peer.system.is_plumeria or b"quota" not in command("help"):
        return
    for name in ("outside", "inside", "large"):
        os.mkdir(trial.a / name)
    command("quota", "set", trial.a / "inside", "--bytes", "100G", "--inodes", "10M")
    for metric, work, unit in (("create 4 KiB", create, "1/s"), ("write, fsync", write, "MB/s")):
        for turn, place in enumerate(("outside", "inside", "inside", "outside")):
            trial.sync()
            began = time.monotonic()
            done = work(trial.a / place / f"{metric} {turn}")
            trial.report(f"{metric}, {place} a quota", done / (time.monotonic() - began), unit)

    files, large = 0, trial.a / "large"
    while files < trial.count(1_000_000):
        files += len(create_files(trial, large / str(files)))
    began = time.monotonic()
    command("quota", "set", large, "--bytes", "100G")
    trial.report("files counted by quota set", files / (time.monotonic() - began), "1/s")
    trial.latency("quota show of that tree", lambda _: json.loads(
        command("quota", "show", trial.b / "large", "--json"))["inodes_used"] > files)


def lock_service(trial):
    """The figures of `plumeria bench lock`, for a served store."""
    address = f"127.0.0.1:{os.environ.get('PLUMERIA_PORT', 19411)}"
    with as_root():
        said = run(trial.peer.program, "bench", "lock", address, "--json",
                   "--count", trial.count(50_000))
    for part in json.loads(said)["parts"]:
        trial.report(part["name"], part["per_second"], "1/s")
