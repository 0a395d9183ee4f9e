"""Processes that write and fsync on a mount without end, and check later, on any mount, that
everything whose fsync returned is there."""
import os
import time

from harness import fork, wait_until


class Load:
    """A process that works on a mount, and keeps count outside of what is tested."""

    def __init__(self, directory, pause=0.0):
        """`pause`: seconds between two steps."""
        self.directory, self.pause = directory, pause
        self.done = fork.RawValue("q", 0)
        self.longest = fork.RawValue("d", 0)
        self.error = fork.RawValue("i", 0)
        self.process = fork.Process(target=self.work, daemon=True)
        self.process.start()

    def work(self):
        os.setsid()  # A mount reports a loss to the whole session.
        try:
            os.makedirs(self.directory, exist_ok=True)
            self.prepare()
            while True:
                start = time.monotonic()
                self.step(self.done.value)
                self.done.value += 1
                self.longest.value = max(self.longest.value, time.monotonic() - start)
                if self.pause:
                    time.sleep(self.pause)
        except OSError as error:
            self.error.value = error.errno

    def prepare(self):
        pass

    def step(self, i):
        """Does number `i`, durably when it returns."""
        raise NotImplementedError

    def check(self, directory):
        """Checks that `directory` has everything whose fsync returned. Returns how much that is."""
        raise NotImplementedError

    def stop(self):
        self.process.kill()
        self.process.join(20)


def go_on(*loads):
    """Waits until each load has done a step that begins from now on."""
    wanted = {load: load.done.value + 2 for load in loads}

    def have_worked():
        for load in loads:
            assert load.process.is_alive(), f"{load.directory}: ended with errno {load.error.value}"
        return all(load.done.value >= steps for load, steps in wanted.items())
    wait_until(have_worked, 90, "the loads go on")


def write_synced(path, content, flags=os.O_CREAT | os.O_EXCL):
    fd = os.open(path, flags | os.O_WRONLY, 0o644)
    os.write(fd, content)
    os.fsync(fd)
    os.close(fd)


class FsyncLoad(Load):
    """Creates files and fsyncs each. Loads with different prefixes can share a directory."""

    def __init__(self, directory, size=4096, prefix="f", pause=0.0):
        self.size, self.prefix = size, prefix
        super().__init__(directory, pause)

    @staticmethod
    def content(i, size):
        return (b"%08d" % i) * (size // 8)

    def step(self, i):
        write_synced(self.directory / f"{self.prefix}{i:06d}", self.content(i, self.size))

    def check(self, directory):
        return self.check_first(self.done.value, directory)

    def check_first(self, count, directory):
        for i in range(count):
            path = directory / f"{self.prefix}{i:06d}"
            data = path.read_bytes()
            assert data == self.content(i, self.size), f"{path}: {len(data)} bytes, or wrong ones"
        return count


class ReplaceLoad(Load):
    """Replaces one file as editors do: new content aside, fsync, rename over it, fsync the
    directory. Each time it also writes into one that stays."""

    @staticmethod
    def content(i):
        return b"%08d" % i * (1 + i * 997 % 12000)

    def prepare(self):
        self.whole = os.open(self.directory, os.O_RDONLY)
        self.stays = os.open(self.directory / "stays", os.O_CREAT | os.O_RDWR, 0o644)

    def step(self, i):
        new = self.directory / "file.new"
        write_synced(new, self.content(i), os.O_CREAT | os.O_TRUNC)
        os.rename(new, self.directory / "file")
        os.fsync(self.whole)
        os.pwrite(self.stays, b"%08d" % i, 8 * i)
        os.fsync(self.stays)

    def check(self, directory):
        done = self.done.value
        if done == 0:
            return 0
        data = (directory / "file").read_bytes()
        i = int(data[:8])
        assert done - 1 <= i <= done, f"the file is number {i}, {done} were durable"
        assert data == self.content(i), f"number {i} has {len(data)} bytes, or wrong ones"
        stays = (directory / "stays").read_bytes()
        for k in range(done):
            assert stays[8 * k:8 * k + 8] == b"%08d" % k, f"record {k} of {done} is missing"
        assert stays[8 * done:] in (b"", b"%08d" % done), "more than was ever written"
        return done


class AppendLoad(Load):
    """Appends records of different length to one log, and syncs each."""

    @staticmethod
    def record(i):
        return b"%08d" % i + bytes([i % 256]) * (i * 641 % 9000)

    def prepare(self):
        self.file = os.open(self.directory / "log", os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o644)

    def step(self, i):
        os.write(self.file, self.record(i))
        os.fdatasync(self.file)

    def check(self, directory):
        if self.done.value == 0:
            return 0
        data = (directory / "log").read_bytes()
        wanted = b"".join(self.record(i) for i in range(self.done.value + 1))
        durable = len(wanted) - len(self.record(self.done.value))
        assert len(data) >= durable, f"{len(data)} of {durable} bytes"
        assert wanted.startswith(data), "bytes that nobody wrote there"
        return self.done.value


def read_all(directory):
    """Reads every byte of a tree; the number of files."""
    def fail(error):
        raise error

    files = 0
    for path, _, names in os.walk(directory, onerror=fail):
        for name in names:
            with open(os.path.join(path, name), "rb") as file:
                file.read()
            files += 1
    return files


def start_loads(mount, name, pause=0.0):
    """One load of each kind, in directories whose names begin with `name`."""
    return [FsyncLoad(mount / f"{name}-files", pause=pause),
            ReplaceLoad(mount / f"{name}-replace", pause),
            AppendLoad(mount / f"{name}-append", pause)]
