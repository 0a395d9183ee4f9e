"""A workload of random calls. Its model is a directory of ext4, which gets the same calls."""
import collections
import ctypes
import dataclasses
import errno
import hashlib
import itertools
import mmap
import os
import pathlib
import pickle
import random
import stat

from harness import comparison, posix_tree
from harness.comparison import SET_TIMES_END
from harness.posix_tree import KEEP_SIZE, PUNCH, ZERO
from harness.programs import Workload

CALLS_IN_A_STEP = 8
HELD_MAX = 5
WRITTEN_MAX = 900_000  # bytes for one file. With more it may be lost while it is open.
FAILURES = (errno.EIO, errno.ENOTCONN, errno.ECONNABORTED, errno.ESTALE, errno.ENOSPC)
libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_ssize_t


class Missing(AssertionError):
    """Acknowledged work is not in its place."""


def walk(top):
    """Yields the name, the path and the status of all that is in a tree, and of its top."""
    for path in (top, *top.rglob("*")):
        yield str(path.relative_to(top)), path, path.lstat()


def describe(top):
    """What must be equal in two copies of a tree. A time counts only if a call has set it."""
    def contents(path, found):
        if stat.S_ISREG(found.st_mode):
            return found.st_size, hashlib.sha256(path.read_bytes()).hexdigest()[:12]
        return os.readlink(path) if stat.S_ISLNK(found.st_mode) else None

    return {name: {"mode": stat.filemode(found.st_mode), "owner": (found.st_uid, found.st_gid),
                   "links": found.st_nlink, "mtime": min(found.st_mtime_ns, SET_TIMES_END * 10**9),
                   "contents": contents(path, found),
                   "attributes": {key: os.getxattr(path, key, follow_symlinks=False)
                                  for key in os.listxattr(path, follow_symlinks=False)}}
            for name, path, found in walk(top)} if top.exists() else {}


def expect_same(found, wanted, is_exempt=lambda name: False):
    """Compares two results of describe()."""
    for name in sorted({*found, *wanted}):
        here, there = found.get(name), wanted.get(name)
        if here == there or is_exempt(name):
            continue
        if not (here and there):
            raise Missing(f"{name} is {'missing' if there else 'there, but should not be'}")
        key = next(key for key in here if here[key] != there[key])
        raise Missing(f"{name} has the {key} {here[key]!s:.80}, and not {there[key]!s:.80}")


def stamp(found):
    """What the model cannot tell, but what only a call on that file may change."""
    return found.st_ino, found.st_atime_ns, found.st_mtime_ns, found.st_ctime_ns


def status_of(file):
    try:
        return os.stat(file) if isinstance(file, int) else os.lstat(file)
    except (FileNotFoundError, NotADirectoryError):
        return None


Held = collections.namedtuple("Held", "index")  # an open file or directory
Name = collections.namedtuple("Name", "base leaf")  # The base is "top", "cwd", or a Held.


class Side:
    """The mount or the model. The working directory of the process is that of the mount."""

    def __init__(self, top, is_model):
        self.top, self.is_model, self.fds = top, is_model, []
        self.cwd = os.open(top, os.O_PATH) if is_model else None
        self.enter(top)

    def resolve(self, word):
        if isinstance(word, Held):
            return self.fds[word.index]
        if not isinstance(word, Name):
            return word
        if word.base == "top":
            return f"{self.top}/{word.leaf}"
        base = self.cwd if word.base == "cwd" else self.resolve(word.base)
        return f"./{word.leaf}" if base is None else f"/proc/self/fd/{base}/{word.leaf}"

    def enter(self, path):
        if self.is_model:
            old, self.cwd = self.cwd, os.open(path, os.O_PATH)
            os.close(old)
        else:
            os.chdir(path)

    def open(self, path, flags, mode=0):
        self.fds.append(os.open(path, flags, mode))

    def close(self, fd):
        self.fds.remove(fd)
        os.close(fd)

    def link_a_new_file(self, path, data):
        self.open(os.path.dirname(path), os.O_TMPFILE | os.O_RDWR, 0o640)
        os.write(self.fds[-1], data)
        comparison.link(self.fds[-1], path)

    def attempt(self, call, arguments):
        """A call that is given by its name is a method."""
        try:
            call = getattr(self, call) if isinstance(call, str) else call
            return call(*map(self.resolve, arguments))
        except OSError as error:
            if error.errno in FAILURES:
                raise
            return errno.errorcode[error.errno]


def allocate(fd, mode, offset, length):
    posix_tree.of_libc("fallocate", fd, mode, offset, length)


def set_times(file, accessed, modified):
    os.utime(file, ns=(accessed, modified), follow_symlinks=isinstance(file, int))


def store_in_mapping(path, offset, data):
    """Python's mmap would hide the error of a close."""
    with comparison.opened(path, os.O_RDWR) as fd:
        size = ctypes.c_size_t(offset + len(data))
        address = libc.mmap(None, size, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd,
                            ctypes.c_long(0))
        if address == -1:
            raise OSError(ctypes.get_errno(), "mmap")
        ctypes.memmove(address + offset, data, len(data))
        libc.munmap(ctypes.c_void_p(address), size)


@dataclasses.dataclass
class Note:
    """What the checker needs besides the model. Inode numbers are those of the model."""
    steps: int = 0
    stamps: dict = dataclasses.field(default_factory=dict)  # by inode number
    # The call under way, and what it concerns. The checker cannot know whether it was made.
    call: object = None
    inodes: frozenset = frozenset()
    names: tuple = ()

    def is_exempt(self, name, inode):
        return inode in self.inodes or any(f"{name}/".startswith(f"{one}/") for one in self.names)


class Caller:
    def __init__(self, top, model, note_file, seed, has_quota):
        self.random, self.note, self.note_file = random.Random(seed), Note(), note_file
        self.model, self.mount = Side(model, is_model=True), Side(top, is_model=False)
        self.written, self.has_quota = collections.Counter(), has_quota

    def modelled(self, word):
        return status_of(self.model.resolve(word))

    def held(self, is_of_kind):
        return [Held(index) for index, fd in enumerate(self.model.fds)
                if is_of_kind(os.stat(fd).st_mode)]

    def draw_name(self):
        pick = self.random.choice
        return Name(pick(("top", "cwd", *self.held(stat.S_ISDIR)[:1])), pick("fghijk"))

    def draw_data(self, found=None):
        size = self.random.choice((1, 100, 100, 3000, 4096, 9000, 20_000, 70_000))
        if found and self.written[found.st_ino] + size > WRITTEN_MAX:
            size = 1
        return self.random.randbytes(size)

    def draw_attribute(self, file, found):
        pick, number = self.random.choice, self.random.randrange
        user = pick(comparison.USERS)
        calls = [(os.chown if isinstance(file, Held) else os.lchown, file, user.uid, user.gid),
                 (set_times, file, *(number(SET_TIMES_END * 10**9) for _ in range(2)))]
        is_directory = stat.S_ISDIR(found.st_mode)
        if is_directory or stat.S_ISREG(found.st_mode):
            key = pick(("user.a", "user.b"))
            calls += [
                (os.chmod, file,
                 pick(comparison.DIRECTORY_MODES if is_directory else comparison.FILE_MODES)),
                (os.setxattr, file, key, self.random.randbytes(pick((0, 20, 900)))),
                (os.removexattr, file, key),
                (comparison.set_list, file,
                 comparison.DEFAULT_LIST if is_directory else comparison.ACCESS_LIST,
                 user.uid, user.gid, "765470")]
        return pick(calls)

    def draw_on_descriptor(self, file):
        found, pick = self.modelled(file), self.random.choice
        offset = self.random.randrange(min(found.st_size, 200_000) + 10_000)
        data = self.draw_data(found)
        modes = [0, PUNCH | KEEP_SIZE, ZERO]
        if not self.has_quota or offset + len(data) <= found.st_size:  # See docs/guide/quotas.md.
            modes.append(KEEP_SIZE)
        return pick([(os.write, file, data)] * 3 + [(os.pwrite, file, data, offset)] * 2 + [
            (os.ftruncate, file, pick((0, offset))), (os.pread, file, 50_000, offset // 2),
            (allocate, file, pick(modes), offset, len(data)),
            self.draw_attribute(file, found), ("close", file)])

    def draw_on_name(self, name):
        found, pick = self.modelled(name), self.random.choice
        if not found:
            flags = os.O_RDWR | os.O_CREAT | pick((0, os.O_EXCL, os.O_APPEND))
            return pick([("open", name, flags, pick(comparison.FILE_MODES))] * 4 + [
                (os.mkdir, name, 0o775), (os.mkdir, name, 0o700), (os.mkfifo, name, 0o640),
                (comparison.symlink, name, "nowhere" * pick((1, 100))),
                ("link_a_new_file", name, self.draw_data())])
        other = self.draw_name()
        calls = [self.draw_attribute(name, found), (os.rename, name, other),
                 (comparison.exchange, name, other)]
        if stat.S_ISDIR(found.st_mode):
            return pick([*calls, (os.rmdir, name), ("enter", name), ("open", name, os.O_RDONLY),
                         ("enter", Name("top", "."))])
        calls += [(os.unlink, name), (comparison.link, name, other)]
        if stat.S_ISREG(found.st_mode):
            offset = self.random.randrange(found.st_size + 1)
            calls += [("open", name, os.O_RDWR | pick((0, os.O_APPEND, os.O_TRUNC))),
                      (os.truncate, name, offset)]
            if data := self.draw_data(found)[:found.st_size - offset]:
                calls.append((store_in_mapping, name, offset, data))
        return pick(calls)

    def draw(self):
        """No call removes the last name of what is in use: that may be freed when a lease ends."""
        if len(self.model.fds) > HELD_MAX:
            return "close", Held(0)
        if (files := self.held(stat.S_ISREG)) and self.random.random() < 0.45:
            return self.draw_on_descriptor(self.random.choice(files))
        call = self.draw_on_name(self.draw_name())
        if call[0] in (os.unlink, os.rmdir, os.rename) and (victim := self.modelled(call[-1])):
            if os.path.samestat(victim, os.stat(self.model.cwd)):
                return "enter", Name("top", ".")
            for index, fd in enumerate(self.model.fds):
                is_last = victim.st_nlink == 1 or stat.S_ISDIR(victim.st_mode)
                if is_last and os.path.samestat(victim, os.stat(fd)):
                    return "close", Held(index)
        return call

    def stamps(self, files):
        return {found.st_ino: stamp(here) for file in files if (found := self.modelled(file))
                and (here := status_of(self.mount.resolve(file)))}

    def save_note(self):
        self.note_file.with_suffix(".new").write_bytes(pickle.dumps(self.note))
        self.note_file.with_suffix(".new").rename(self.note_file)

    def call_once(self):
        call, *arguments = self.draw()
        names = [one for one in arguments if isinstance(one, Name)]
        files = [one for one in arguments if isinstance(one, (Name, Held))]
        files += [Name(one.base, ".") for one in names]
        before, note = self.stamps(files), self.note
        for inode, found in before.items():
            assert note.stamps.get(inode, found) == found, (
                f"the number and times of {files} were {note.stamps[inode]}, and are {found}")
        paths = [pathlib.Path(self.model.resolve(one)) for one in names if one.leaf != "."]
        note.call, note.inodes = call, frozenset(before)
        note.names = tuple(str(path.parent.resolve().relative_to(self.model.top) / path.name)
                           for path in paths)
        self.save_note()
        found, wanted = (side.attempt(call, arguments) for side in (self.mount, self.model))
        assert found == wanted, f"{call}{arguments!s:.120} gives {found!s:.40}, not {wanted!s:.40}"
        for inode in before:  # A file that has lost this name may keep another.
            note.stamps.pop(inode, None)
            self.written[inode] += sum(len(one) for one in arguments if isinstance(one, bytes))
        if call not in ("close", "enter"):
            note.stamps |= self.stamps(files)
        note.call, note.inodes, note.names = None, frozenset(), ()
        self.save_note()


class RandomCalls(Workload):
    """The model and the note are in the working directory, which must be on ext4."""

    def __init__(self, name, seed, has_quota=False):
        super().__init__(name)
        self.seed, self.has_quota = seed, has_quota

    def model(self):
        return pathlib.Path(f"{self.name}.model").absolute()

    def note_file(self):
        return pathlib.Path(f"{self.name}.note").absolute()

    def note(self):
        return pickle.loads(self.note_file().read_bytes())

    def work(self, directory, machine):
        for top in self.model(), directory / machine:
            top.mkdir()
        caller = Caller(directory / machine, self.model(), self.note_file(), self.seed,
                        self.has_quota)
        try:
            for step in itertools.count(1):
                yield
                for _ in range(CALLS_IN_A_STEP):
                    caller.call_once()
                caller.note.steps = step
                caller.save_note()
        except GeneratorExit:
            for fd in caller.mount.fds:
                os.close(fd)

    def steps_left(self, directory, machine):
        note = self.note()
        inodes = {name: found.st_ino for name, _, found in walk(self.model())}
        expect_same(describe(directory / machine), describe(self.model()),
                    lambda name: note.is_exempt(name, inodes.get(name)))
        for name, _, found in walk(directory / machine):
            wanted = note.stamps.get(inodes.get(name), stamp(found))
            if wanted != stamp(found) and not note.is_exempt(name, inodes[name]):
                raise Missing(f"the number and times of {name} were {wanted}, and are "
                              f"{stamp(found)}")
        return note.steps

    def is_exposed(self, _step):
        return self.note().call is store_in_mapping

    def results(self, _steps):
        note = self.note()
        return [(name, path.read_bytes(), found.st_uid) for name, path, found in walk(self.model())
                if stat.S_ISREG(found.st_mode) and not note.is_exempt(name, found.st_ino)]
