"""Clients that use the same files. Each load counts its stale reads and lost updates."""
import contextlib
import errno
import fcntl
import mmap
import os
import time

from workloads.trial import KIB, MIB, as_root, get, opened, put, run, together

WORD = 8  # bytes


def word(number):
    return number.to_bytes(WORD, "little")


def number_in(data):
    return int.from_bytes(data[:WORD], "little")


def shared_numbers(count):
    """Memory through which the processes of together() talk, past the file system."""
    return memoryview(mmap.mmap(-1, WORD * count)).cast("q")


def hand_over(trial, metric, change, sees, **options):
    """One client calls change(step). As soon as that has returned, the other must see it."""
    def both(step):
        change(step)
        try:
            return sees(step)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ESTALE):
                raise
            return False

    trial.latency(metric, both, **options)


def hand_over_open_files(trial, a, b):
    def write(step):
        os.pwrite(writer, word(step), 0)

    put(f"{a}/open", word(0), is_durable=True)
    with opened(f"{a}/open") as writer, opened(f"{b}/open") as reader:
        hand_over(trial, "write → read, kept open", write,
                  lambda step: os.pread(reader, WORD, 0) == word(step))
        try:
            with mmap.mmap(reader, WORD, prot=mmap.PROT_READ) as mapping:
                hand_over(trial, "write → mapping", write, lambda step: mapping[:] == word(step))
        except OSError as error:
            if error.errno != errno.ENODEV:  # Without the page cache, ceph-fuse maps no file.
                raise
    with opened(f"{a}/log", os.O_WRONLY | os.O_CREAT | os.O_APPEND) as log:
        hand_over(trial, "append → stat", lambda _: os.write(log, b"x"),
                  lambda step: os.stat(f"{b}/log").st_size == step)


def hand_over_closed_files(trial, a, b):
    def text(step):
        return word(step) * (1 + step * 37 % 370)

    def mode(step):
        return 0o600 + step % 0o100

    hand_over(trial, "close → open", lambda step: put(f"{a}/file", word(step)),
              lambda step: get(f"{b}/file") == word(step))
    hand_over(trial, "truncate, write → open",
              lambda step: put(f"{a}/text", text(step), os.O_CREAT | os.O_TRUNC),
              lambda step: get(f"{b}/text") == text(step))
    hand_over(trial, "chmod → stat", lambda step: os.chmod(f"{a}/file", mode(step)),
              lambda step: os.stat(f"{b}/file").st_mode & 0o777 == mode(step))


def hand_over_names(trial, a, b):
    def create(step):
        put(f"{a}/{step}")

    def exists(step):
        return os.path.exists(f"{b}/{step}")

    def replace(step):
        put(f"{a}/new", word(step))
        os.rename(f"{a}/new", f"{a}/current")

    os.mkdir(f"{a}/list")
    hand_over(trial, "create → stat", create, exists, prepare=exists)
    # These names are new, since a client may still take those above for absent.
    hand_over(trial, "unlink → stat", lambda step: os.unlink(f"{a}/{-step}"),
              lambda step: not exists(-step), prepare=lambda step: (create(-step), exists(-step)))
    hand_over(trial, "rename → open", replace, lambda step: get(f"{b}/current") == word(step))
    hand_over(trial, "create → readdir", lambda step: put(f"{a}/list/{step}"),
              lambda step: len(os.listdir(f"{b}/list")) == step)


def hand_overs(trial):
    for kind in (hand_over_open_files, hand_over_closed_files, hand_over_names):
        kind(trial, str(trial.a), str(trial.b))


def ping_pong(trial):
    """One client writes a number. The other polls for it, and answers in another file."""
    def play(player, send, receive):
        step = 0
        if player == 0:
            for step in trial.steps():
                send(word(step))
                while receive() != word(step):
                    os.sched_yield()
            is_over[0] = True
        while not is_over[0]:
            if receive() == word(step + 1):
                step += 1
                send(word(step))
            os.sched_yield()
        return step

    def reopening(player, directory):
        mine, theirs = f"{directory}/{player}", f"{directory}/{1 - player}"
        return play(player, lambda data: put(mine, data, 0), lambda: get(theirs, WORD))

    def kept_open(player, directory):
        with opened(f"{directory}/{player}") as mine, opened(f"{directory}/{1 - player}") as theirs:
            return play(player, lambda data: os.pwrite(mine, data, 0),
                        lambda: os.pread(theirs, WORD, 0))

    for name, way in (("kept open", kept_open), ("reopening", reopening)):
        is_over = shared_numbers(1)
        put(trial.a / "0", word(0))
        put(trial.b / "1", word(0))
        (rounds, _), seconds = together(way, (trial.a, trial.b))
        trial.report(f"ping-pong, {name}", rounds / seconds, "1/s")


def appends(trial):
    def append(client, fd):
        records = []
        for step in trial.steps(50_000):
            records.append(b"%d %61d\n" % (client, step))
            os.write(fd, records[-1])
        return records

    # Both open first, or one could be done before the other's open has returned.
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
    with opened(trial.a / "log", flags) as one, opened(trial.b / "log", flags) as other:
        (first, second), seconds = together(append, (one, other))
    lost = {*first, *second} - set((trial.a / "log").read_bytes().splitlines(keepends=True))
    trial.report("both append", len(first + second) / seconds, "1/s", wrong=len(lost))

    with opened(trial.a / "followed", flags) as log, opened(trial.b / "followed", os.O_RDONLY):
        began = time.monotonic()
        records = append(0, log)
        seconds = time.monotonic() - began
    trial.report("append beside an idle follower", len(records) / seconds, "1/s")


def locked_updates(trial):
    def count_up(_, directory):
        with opened(directory / name) as fd:
            for step in trial.steps(20_000):
                lock(fd, fcntl.LOCK_EX)
                os.pwrite(fd, word(number_in(os.pread(fd, WORD, 0)) + 1), 0)
                lock(fd, fcntl.LOCK_UN)
        return step

    for name, lock in (("fcntl", fcntl.lockf), ("flock", fcntl.flock)):
        put(trial.a / name, word(0))
        counts, seconds = together(count_up, (trial.a, trial.b))
        trial.report(f"both update under {name}", sum(counts) / seconds, "1/s",
                     wrong=sum(counts) - number_in(get(trial.b / name)))


def one_directory(trial):
    def create(_, prefix):
        made = []
        for step in trial.steps(50_000):
            with contextlib.suppress(FileExistsError):
                put(f"{prefix}{step}", flags=os.O_CREAT | os.O_EXCL)
                made.append(f"{prefix}{step}")
        return made

    def race(metric, prefixes):
        """Each name must have one creator, and both clients must list it."""
        made, seconds = together(create, prefixes)
        count = sum(map(len, made))
        wrong = sum(abs(count - len(os.listdir(seen))) for seen in (trial.a, trial.b))
        trial.report(metric, count / seconds, "1/s", wrong=wrong)
        return made

    # The first conflict about a directory can take a second, which would decide a short run.
    for directory in (trial.a, trial.b, trial.a):
        put(directory / "first")
        os.unlink(directory / "first")
    made = race("both create in one directory", (trial.a / "a", trial.b / "b"))
    _, seconds = together(lambda _, paths: list(map(os.unlink, paths)), made)
    trial.report("both unlink there", sum(map(len, made)) / seconds, "1/s")
    race("both create the same names", (trial.a / "c", trial.b / "c"))


def read_beside_writer(trial, paths):
    """The first client keeps rewriting 1 MiB, and the others keep reading it. Returns the MB/s of
    the writer and of all readers, and how many reads were older than a write that had returned."""
    written, page = shared_numbers(1), 4 * KIB

    def work(client, path):
        buffer, stale = bytearray(MIB), 0
        versions = memoryview(buffer).cast("q")[::page // WORD]  # one in each page
        with opened(path, os.O_RDONLY if client else os.O_RDWR) as fd:
            for step in trial.steps():
                if client:
                    least = written[0]
                    stale += os.preadv(fd, [buffer], 0) != MIB or min(versions) < least
                else:
                    versions[:] = memoryview(word(step) * len(versions)).cast("q")
                    os.pwrite(fd, buffer, 0)
                    written[0] = step
        return step * MIB / 1e6, stale

    put(paths[0], bytes(MIB), is_durable=True)
    results, seconds = together(work, paths)
    (writer, *readers), stale = zip(*results)
    return writer / seconds, sum(readers) / seconds, sum(stale)


def write_blocks(trial, paths, block_size, blocks_of):
    """Each client keeps writing its range of block numbers, and then syncs. Returns the MB/s of
    all, and how many blocks hold something else than the last write of a client."""
    def block(client, step):
        return (word(client) + word(step)) * (block_size // (2 * WORD))

    def work(client, path):
        blocks, last = blocks_of[client], {}
        with opened(path) as fd:
            for step in trial.steps():
                number = blocks[step % len(blocks)]
                os.pwrite(fd, block(client, step), number * block_size)
                last[number] = step
            os.fsync(fd)
        return last

    put(paths[0], b"x" * block_size * (1 + max(map(max, blocks_of))), is_durable=True)
    lasts, seconds = together(work, paths)
    wrong = 0
    for data in (paths[0].read_bytes(), paths[-1].read_bytes()):
        wrong += sum(not any(data.startswith(block(client, last[number]), number * block_size)
                             for client, last in enumerate(lasts) if number in last)
                     for number in set().union(*lasts))
    return sum(max(last.values()) for last in lasts) * block_size / 1e6 / seconds, wrong


def one_file(trial):
    writer, reader, stale = read_beside_writer(trial, (trial.a / "file", trial.b / "file"))
    trial.report("one rewrites 1 MiB", writer, "MB/s")
    trial.report("the other reads it meanwhile", reader, "MB/s", wrong=stale)
    half = trial.count(20_480)
    for name, blocks_of in (("halves of a file", (range(half), range(half, 2 * half))),
                            ("alternate pages", (range(0, 1024, 2), range(1, 1024, 2)))):
        rate, wrong = write_blocks(trial, (trial.a / name, trial.b / name), 4 * KIB, blocks_of)
        trial.report(f"both write {name}", rate, "MB/s", wrong=wrong)


def longest_stall(trial, metric, verb):
    """Both clients append under a lock and create files, while the peer's script does `verb`."""
    is_over = shared_numbers(1)

    def administer():
        try:
            time.sleep(trial.size.seconds / 4)
            with as_root():
                trial.peer.call(verb)
            time.sleep(trial.size.seconds / 4)
        finally:
            is_over[0] = 1
        return []

    def use(client, directory):
        times = []
        with opened(f"{directory}/{verb}", os.O_WRONLY | os.O_CREAT | os.O_APPEND) as log:
            while not is_over[0]:
                began = time.monotonic()
                fcntl.flock(log, fcntl.LOCK_EX)
                os.write(log, b"x")
                fcntl.flock(log, fcntl.LOCK_UN)
                put(f"{directory}/{verb}-{client}-{len(times)}", bytes(4 * KIB))
                times.append(time.monotonic() - began)
        return times

    results, _ = together(lambda n, directory: use(n, directory) if directory else administer(),
                          [*trial.directories, None])
    steps = [seconds for times in results for seconds in times]
    trial.report(metric, 1000 * max(steps), "ms",
                 wrong=abs(os.stat(trial.a / verb).st_size - len(steps)))


def upgrades(trial):
    if not trial.peer.system.is_plumeria:
        return
    with as_root():
        if b"--take-over" not in run(trial.peer.program, "mount", "--help"):
            return
    longest_stall(trial, "longest stall, take-over", "succeed")
    longest_stall(trial, "longest stall, rolling upgrade", "upgrade")
