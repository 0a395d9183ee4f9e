"""Compares mounts of one store with ext4: several users make random calls on both.

Each call goes to one of the mounts and then to a local ext4, and both results must be equal. The
calls do not overlap, so there is only one right result. They come in bursts on one file, and often
repeat an earlier change, because a stale cache shows when a file changes back and forth.

EXCEPTIONS names the only differences that are accepted. None of them grants more than ext4.
"""
import collections
import contextlib
import ctypes
import dataclasses
import errno
import itertools
import os
import pathlib
import random
import shutil
import signal
import stat
import struct
import time
import traceback

import harness

EXCEPTIONS = {
    "descriptor of the new owner":
        "Linux compares a caller with the owner, group and set-id bits that it has cached, and "
        "refuses without a request. No path is looked up for a descriptor, so nothing refreshes "
        "them after another mount has changed a file. The call must succeed after fstat(2). "
        "The path of a single file that is bind-mounted counts as a descriptor.",
    "set-group-id through a descriptor":
        "For the same reason, fchmod(2) drops the set-group-id bit of a caller who is in the "
        "file's new group only. Such a caller makes an fstat(2) first.",
    "descriptor of an unidentified caller":
        "A daemon in a container or with -o idmap cannot repeat the kernel's check against an "
        "outdated owner or group. It gives ESTALE, and the next try must have the right result.",
    "set-group-id and invisible groups":
        "FUSE does not tell a caller's supplementary groups. So a change by a caller that the "
        "daemon cannot see clears a set-group-id bit that has no effect, and that ext4 would keep.",
    "directory that is closed to the daemon":
        "The daemon of a user cannot correct the kernel's inode below a directory that it may not "
        "search. The new owner can get EPERM, and anybody ESTALE. A later try must be right.",
}

User = collections.namedtuple("User", "uid gid groups")
ROOT = User(0, 0, ())
USERS = (ROOT, User(1001, 2001, ()), User(1002, 2002, (2001,)), User(1003, 2003, (2001, 2002)))

# These directories are never removed. The other names may be of any type, or absent.
DIRECTORIES = (".", "d", "e", "d/sub")
NAMES = ("f", "g", "d/f", "d/g", "e/f", "e/g", "d/sub/f", "e/g/f")
FILE_MODES = (0o600, 0o644, 0o640, 0o660, 0o666, 0o604, 0o000, 0o700, 0o755, 0o750, 0o777, 0o4755,
              0o2755, 0o6777, 0o4750, 0o2666)
DIRECTORY_MODES = (0o777, 0o777, 0o1777, 0o1777, 0o2777, 0o755, 0o775, 0o3775, 0o700, 0o711, 0o770)
ACCESS_LIST, DEFAULT_LIST = "system.posix_acl_access", "system.posix_acl_default"
NOISE = "noise"  # is in the names of all that the background jobs make
OLD_AGE = 5.2  # seconds after which a mount caches a file for an hour
CACHE_TIMEOUT = 1.1  # seconds after which it has dropped all else
SET_TIMES_END = 10**9  # Times that calls set are before this second, and the clock is after it.
REFUSALS = ("EPERM", "EACCES")
HELD_MAX = 12
AT_FDCWD, AT_SYMLINK_FOLLOW, RENAME_EXCHANGE = -100, 0x400, 2
UTIME_NOW, UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2
libc = ctypes.CDLL(None, use_errno=True)
PROGRAM = pathlib.Path(shutil.which("id")).read_bytes()  # It prints the ids with which it runs.


@contextlib.contextmanager
def acting_as(user):
    os.setgroups(user.groups)
    os.setresgid(user.gid, user.gid, 0)
    os.setresuid(user.uid, user.uid, 0)
    try:
        yield
    finally:
        os.setresuid(0, 0, 0)
        os.setresgid(0, 0, 0)


def checked(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), "")


def path_of(file):
    return f"/proc/self/fd/{file}" if isinstance(file, int) else file


@contextlib.contextmanager
def opened(file, flags, mode=0o666):
    """A descriptor is used as it is, with the rights that it got when it was opened."""
    fd = file if isinstance(file, int) else os.open(file, flags, mode)
    try:
        yield fd
    finally:
        if fd != file:
            os.close(fd)


# The calls. Each takes a path or a descriptor, and returns what is compared.

def status(file, with_directory_times=False):
    found = os.stat(file) if isinstance(file, int) else os.lstat(file)
    is_directory = stat.S_ISDIR(found.st_mode)
    times = [min(one, SET_TIMES_END) for one in (found.st_atime, found.st_mtime)]
    return (stat.filemode(found.st_mode), found.st_uid, found.st_gid, found.st_nlink,
            None if is_directory else found.st_size,
            times if with_directory_times or not is_directory else None)


def access(file, mode):
    checked(libc.access(path_of(file).encode(), mode))


def read(file):
    with opened(file, os.O_RDONLY) as fd:
        data = os.pread(fd, 1 << 20, 0)
    return len(data), data[-24:]


def reopen(file, flags):
    os.close(os.open(path_of(file), flags))


def append(file, text):
    with opened(file, os.O_WRONLY | os.O_APPEND) as fd:
        return os.write(fd, text)


def install(file, mode):
    with opened(path_of(file), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode) as fd:
        return os.write(fd, PROGRAM)


def allocate(file, size):
    with opened(file, os.O_WRONLY) as fd:
        checked(libc.fallocate(fd, 0, ctypes.c_long(0), ctypes.c_long(size)))


def execute(file):
    near, far = os.pipe()
    with open(near, "rb") as output:
        try:
            child = os.posix_spawn(path_of(file), ["id"], {},
                                   file_actions=[(os.POSIX_SPAWN_DUP2, far, fd) for fd in (1, 2)])
        finally:
            os.close(far)
        return output.read(), os.waitpid(child, 0)[1]


def listing(file):
    return sorted(name for name in os.listdir(file) if NOISE not in name)


def enter(file):
    os.chdir(file)
    os.chdir("/")


def read_inside(file, name):
    return read(f"{path_of(file)}/{name}")


def set_times(file, accessed, modified):
    times = b"".join(struct.pack("2q", *((0, one) if one > SET_TIMES_END else (one, 0)))
                     for one in (accessed, modified))
    checked(libc.utimensat(AT_FDCWD, path_of(file).encode(), times, 0))


def set_list(file, name, uid, gid, permissions):
    """Sets an access control list with one named user and one named group (acl(5))."""
    entries = zip((1, 2, 4, 8, 16, 32), map(int, permissions), (-1, uid, -1, gid, -1, -1))
    os.setxattr(file, name, struct.pack("<I", 2) +
                b"".join(struct.pack("<HHi", *entry) for entry in entries))


def attribute_names(file):
    return sorted(name for name in os.listxattr(file) if NOISE not in name)


def link(file, name):
    checked(libc.linkat(AT_FDCWD, path_of(file).encode(), AT_FDCWD, name.encode(),
                        AT_SYMLINK_FOLLOW if isinstance(file, int) else 0))


def exchange(file, name):
    checked(libc.renameat2(AT_FDCWD, file.encode(), AT_FDCWD, name.encode(), RENAME_EXCHANGE))


def symlink(file, target):
    os.symlink(target, file)


# Linux decides about these by the owner that it has cached.
OWNERS_CALLS = (os.chmod, os.chown, set_times, set_list, os.removexattr, link)
CLEARING_CALLS = (append, install, allocate, os.truncate, os.chown, os.lchown)  # of set-id bits
WITH_TWO_NAMES = (link, exchange, os.rename)


@dataclasses.dataclass(eq=False)
class Held:
    """A file that is open on one mount, and on ext4."""
    name: str
    mount: int
    flags: int
    here: int
    local: int
    seen: tuple = None  # its mode, owner and group when this mount was last known to have them
    is_outdated: bool = False  # Another mount has changed those since.

    def __str__(self):
        return f"fd{self.here}<{self.name}>"


def permissions_of(fd):
    found = os.stat(fd)
    return found.st_mode, found.st_uid, found.st_gid


class Comparison:
    """One run. `tops` are the empty roots of the mounts, and `local` is an empty directory of ext4.

    is_busy:    jobs on all mounts keep changing the directories, and looking at the files
    identifies: the daemons see their callers' groups and privileges
    daemon:     the User who has mounted, and who may always search the root
    """

    def __init__(self, tops, local, seed, is_busy=False, identifies=True, daemon=ROOT):
        self.tops, self.local, self.seed = [str(top) for top in tops], str(local), seed
        self.is_busy, self.identifies, self.daemon = is_busy, identifies, daemon
        self.random = random.Random(seed)
        self.held, self.history = [], []
        self.changes = collections.defaultdict(lambda: collections.deque(maxlen=4))
        self.outcomes, self.exceptions = collections.Counter(), collections.Counter()

    def attempt(self, user, top, call, file, arguments):
        if call in WITH_TWO_NAMES:
            arguments = (f"{top}/{arguments[0]}",)
        with acting_as(user):
            try:
                return call(file if isinstance(file, int) else f"{top}/{file}", *arguments)
            except OSError as error:
                return errno.errorcode[error.errno]

    def is_closed_to_daemon(self, file):
        """Whether the way to the file, or the file itself, has a directory that it cannot reach."""
        if self.daemon == ROOT:
            return False
        path = os.path.realpath(path_of(file.local) if isinstance(file, Held)
                                else f"{self.local}/{file}")
        found = self.local_status(file)
        directory = path if found and stat.S_ISDIR(found.st_mode) else os.path.dirname(path)
        with acting_as(self.daemon):
            return not os.path.exists(directory)

    def exception_for(self, refusal, call, file, is_closed):
        """The name of the exception that explains a wrong refusal, if there is one."""
        by_descriptor = isinstance(file, Held) and call in OWNERS_CALLS
        if refusal == "ESTALE" and by_descriptor and not self.identifies:
            return "descriptor of an unidentified caller"
        # Who is not the owner needs the permission to write for setting the times to the present.
        is_for_owners = refusal == "EPERM" or refusal == "EACCES" and call is set_times
        if is_for_owners and by_descriptor and file.is_outdated:
            return "descriptor of the new owner"
        if (is_for_owners or refusal == "ESTALE") and is_closed:
            return "directory that is closed to the daemon"
        return None

    def both_results(self, mount, user, call, file, arguments):
        """Makes one call on a mount and on ext4, and makes up for the EXCEPTIONS."""
        here, local = (file.here, file.local) if isinstance(file, Held) else (file, file)
        top, before = self.tops[mount], self.local_status(file)
        is_closed = any(map(self.is_closed_to_daemon, (file, *arguments[:call in WITH_TWO_NAMES])))
        if (call is os.chmod and arguments[0] & stat.S_ISGID and before and
                before.st_gid in (user.gid, *user.groups) and
                self.exception_for("EPERM", call, file, is_closed)):
            self.exceptions["set-group-id through a descriptor"] += 1
            self.attempt(ROOT, top, os.stat, here, ())
        found = self.attempt(user, top, call, here, arguments)
        wanted = self.attempt(user, self.local, call, local, arguments)
        if found != wanted and (exception := self.exception_for(found, call, file, is_closed)):
            self.exceptions[exception] += 1
            while self.attempt(ROOT, top, os.stat, here, ()) == "ESTALE":
                time.sleep(0.001)
            found = self.attempt(user, top, call, here, arguments)
        if not self.identifies and call in CLEARING_CALLS and before and (
                before.st_mode & 0o42010 == stat.S_ISGID and before.st_gid in user.groups):
            self.exceptions["set-group-id and invisible groups"] += 1
            self.attempt(ROOT, top, os.chmod, here, (self.local_status(file).st_mode & 0o7777,))
        return found, wanted

    def compare(self, mount, user, call, file, *arguments):
        """Demands the same result from a mount and from ext4. `file` is a name or a Held."""
        held = file if isinstance(file, Held) else None
        mount = held.mount if held else mount
        found, wanted = self.both_results(mount, user, call, file, arguments)
        if call is os.open and isinstance(found, int) and isinstance(wanted, int):
            self.held.append(Held(file, mount, arguments[0], found, wanted))
            found = wanted = f"fd{found}"
        shown = (oct(one) if call in (os.chmod, os.mkdir, install) else one for one in arguments)
        self.history.append(f"mount {mount}, user {user.uid}: {call.__name__}"
                            f"({', '.join(map(str, (file, *shown)))}) = {found}")
        self.outcomes[call.__name__, wanted in REFUSALS] += 1
        if found != wanted:
            is_admitted = wanted in REFUSALS and found not in errno.errorcode.values()
            kind = "a wrong admission" if is_admitted else "a difference"
            raise AssertionError(f"{kind}: {self.history[-1]}, but ext4 gives {wanted}")
        self.follow_held_files(mount)
        if held and call is status:
            held.is_outdated = False

    def follow_held_files(self, mount):
        for held in self.held:
            before, held.seen = held.seen, permissions_of(held.local)
            if before not in (None, held.seen) and mount != held.mount:
                # The new owner of a directory is announced to all mounts that have it.
                held.is_outdated |= stat.S_ISREG(before[0]) or self.is_closed_to_daemon(held)

    def local_status(self, file):
        with contextlib.suppress(OSError):
            return os.stat(file.local if isinstance(file, Held) else f"{self.local}/{file}")
        return None

    def draw_change(self, found):
        """A call that changes who may do what, with its arguments."""
        pick = self.random.choice
        is_directory = found and stat.S_ISDIR(found.st_mode)
        mode = pick(DIRECTORY_MODES if is_directory else FILE_MODES)
        permissions = "7" + "".join(pick("057777" if is_directory else "04567") for _ in range(5))
        if self.daemon != ROOT and found and os.path.samestat(found, os.stat(self.local)):
            mode, permissions = mode | stat.S_IXOTH, permissions[:5] + "5"
        which = pick((ACCESS_LIST, ACCESS_LIST, DEFAULT_LIST)) if is_directory else ACCESS_LIST
        uid, gid = pick(USERS).uid, pick(USERS).gid
        return pick([(os.chmod, mode)] * 4 + [
            (os.chown, uid, gid), (os.chown, uid, -1), (os.chown, -1, gid),
            (set_list, which, uid, gid, permissions), (os.removexattr, which)])

    def draw_use(self, file, found):
        """A call whose result depends on the permissions, with its arguments."""
        pick = self.random.choice
        times = (UTIME_NOW, UTIME_NOW, UTIME_OMIT, self.random.randrange(SET_TIMES_END))
        calls = [(status, not self.is_busy), (access, pick((1, 2, 4, 6))),
                 (set_times, pick(times), pick(times)), (reopen, pick((os.O_RDONLY, os.O_RDWR))),
                 pick([(os.setxattr, "user.a", b"%d" % len(self.history)), (attribute_names,),
                       (os.getxattr, pick(("user.a", ACCESS_LIST))), (os.removexattr, "user.a")])]
        if found and stat.S_ISDIR(found.st_mode):
            calls += [(listing,), (enter,), (read_inside, "f"), (read_inside, "g")]
        else:
            size = len(PROGRAM) + self.random.randrange(9000)
            calls += [(read,), (read,), (append, b"call %d" % len(self.history)),
                      (link, pick(NAMES)), (install, pick(FILE_MODES)),
                      pick([(os.truncate, size), (allocate, size + 9000)])]
            calls.append((execute,))
        if not isinstance(file, Held):
            calls.append((os.open, pick((os.O_RDONLY, os.O_RDONLY, os.O_RDWR | os.O_APPEND))))
        if file in NAMES:
            calls.append(pick([(os.unlink,), (os.unlink,), (os.rmdir,), (os.rename, pick(NAMES)),
                               (exchange, pick(NAMES)), (os.lchown, pick(USERS).uid, -1)]))
            if not found:
                calls += [(install, pick(FILE_MODES))] * 6 + [
                    (os.mkdir, pick(DIRECTORY_MODES)), (symlink, pick("fg")), (os.unlink,)]
        return pick(calls)

    def burst(self):
        """A few calls on one file. The same few users make them, so that they swap their roles."""
        pick = self.random.choice
        name = pick(NAMES + DIRECTORIES)
        users = [pick(USERS)]
        for _ in range(self.random.randrange(3, 14)):
            file = pick([name, name, *(held for held in self.held if held.name == name)])
            mount, found = self.random.randrange(len(self.tops)), self.local_status(file)
            users += [user for user in USERS
                      if found and user.uid == found.st_uid and user not in users]
            if found and self.random.random() < 0.4:
                earlier = self.changes[found.st_ino, stat.S_IFMT(found.st_mode)]
                goes_back = earlier and self.random.random() < 0.4
                earlier.append(pick(earlier) if goes_back else self.draw_change(found))
                user, (call, *arguments) = pick([ROOT, pick(users)]), earlier[-1]
            else:
                user, (call, *arguments) = pick(users + [pick(USERS)]), self.draw_use(file, found)
            self.compare(mount, user, call, file, *arguments)

    def back_and_forth(self):
        """One mount keeps granting and withdrawing a right, and a user tries it on another. In
        between, that mount may learn of the change in some other way, and the file may grow."""
        pick = self.random.choice
        name, user = pick(NAMES + DIRECTORIES), pick(USERS[1:])
        if not (found := self.local_status(name)):
            return
        changer, watcher = self.random.sample(range(len(self.tops)), 2)
        changes = [self.draw_change(found), self.draw_change(found)]
        if self.random.random() < 0.3:
            changes = [(os.chown, one.uid, one.gid) for one in (user, pick(USERS))]
        uses = [(read_inside, "f"), (listing,)] if stat.S_ISDIR(found.st_mode) else [(read,)]
        uses.append((execute,))
        for call, *arguments in changes * 3:
            self.compare(changer, ROOT, call, name, *arguments)
            if self.random.random() < 0.5:
                self.compare(changer, ROOT, append, name, b"call %d" % len(self.history))
            if self.random.random() < 0.4:
                look = pick([(listing, os.path.dirname(name)), (os.mkdir, name, 0o777)])
                self.compare(watcher, ROOT, *look)
                continue
            file = pick([name, *(held for held in self.held if held.name == name and
                                 os.path.samestat(found, os.stat(held.local)))])
            call, *arguments = pick(uses + [(set_times, pick((7, UTIME_NOW)), UTIME_NOW)])
            self.compare(watcher, user, call, file, *arguments)

    def close_some(self):
        while len(self.held) > HELD_MAX:
            held = self.held.pop(self.random.randrange(len(self.held)))
            os.close(held.here)
            os.close(held.local)

    def compare_everything(self):
        for mount, name in itertools.product(range(len(self.tops)), DIRECTORIES + NAMES):
            self.compare(mount, ROOT, status, name, not self.is_busy)

    def pause(self, seconds):
        self.history.append(f"a pause of {seconds} s")
        time.sleep(seconds)

    def make_noise(self, mount):
        """Keeps the locks moving, and changes nothing that is compared."""
        os.chdir(self.tops[mount])
        noise = random.Random(f"{self.seed} {mount}")
        while True:
            name = f"{noise.choice(DIRECTORIES)}/{NOISE}{mount}"
            os.mknod(name)
            os.unlink(name)
            with contextlib.suppress(OSError):  # The name may be absent, or just be renamed.
                os.lstat(noise.choice(NAMES))
                os.setxattr(noise.choice(NAMES), f"trusted.{NOISE}", b"", follow_symlinks=False)
            time.sleep(0.002)

    def start_noise(self, mount):
        job = os.fork()
        if job == 0:
            try:
                self.make_noise(mount)
            finally:
                traceback.print_exc()
                os._exit(1)
        return job

    def compare_calls(self, count, pauses):
        os.umask(0o002)
        for name in DIRECTORIES:
            self.compare(0, ROOT, os.mkdir, name, 0o777)
            self.compare(0, ROOT, os.chown, name, 0, 0)
            self.compare(0, ROOT, os.chmod, name, 0o777)
        jobs = [self.start_noise(mount) for mount in range(len(self.tops) * self.is_busy)]
        for part, seconds in enumerate((*pauses, 0), start=1):
            while len(self.history) < count * part / (len(pauses) + 1):
                self.random.choice((self.burst, self.burst, self.back_and_forth))()
                self.close_some()
            self.pause(seconds)
            if seconds != CACHE_TIMEOUT:
                self.compare_everything()
        for job in jobs:
            os.kill(job, 9)
            assert os.waitpid(job, 0)[1] == 9, "a background job has failed"

    def run(self, count, pauses=(), seconds=600):
        """Compares `count` calls in a child process, with these pauses spread among them."""
        def time_is_up(*_):
            raise harness.Hung("the calls did not end in time")

        def work(_):
            print(f"PLUMERIA_SEED={self.seed}", flush=True)  # A hung call may ignore the alarm.
            signal.signal(signal.SIGALRM, time_is_up)
            signal.alarm(seconds - 10)
            try:
                self.compare_calls(count, pauses)
            except Exception:
                print("\n".join(self.history), f"\nPLUMERIA_SEED={self.seed}", flush=True)
                raise
            for call in "chmod", "chown", "read", "execute", "set_times":
                assert self.outcomes[call, True] and self.outcomes[call, False], \
                    f"ext4 has not both allowed and refused a {call}; make more calls"
            assert set(self.exceptions) <= set(EXCEPTIONS)
            print(f"seed {self.seed}: {self.outcomes.total()} calls equal; exceptions:",
                  dict(self.exceptions), flush=True)
        harness.together(work, count=1, seconds=seconds)
