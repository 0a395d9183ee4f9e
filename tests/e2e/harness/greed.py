"""What one unprivileged user can take to an extreme (tests/e2e/security/neighbours_test.py).

Each dimension is a function that runs as the user nobody, in a directory of its own. It gets the
same directory on a second mount as `there`, and names the requests of FUSE that it exercises.
"""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import struct
import threading
import time

import harness

MIB = 1 << 20
SCALE = 5 if harness.LONG else 1
IOCTL_SYNC = 0x50f1
DIMENSIONS = {}  # by name: (function, requests)


def dimension(requests):
    def register(function):
        DIMENSIONS[function.__name__] = function, requests.split()
        return function
    return register


@contextlib.contextmanager
def refusal(*codes):
    """The greedy user may be refused, but only with one of these errors."""
    try:
        yield
    except OSError as error:
        if error.errno not in codes:
            raise


def until_refused(code, step, most):
    """Calls step(0), step(1) and so on. A bound must end that with the error `code`."""
    with refusal(code):
        for number in range(most):
            step(number)
        raise AssertionError(f"{most} calls are not refused")


def new_file(name, flags=0):
    return os.open(str(name), os.O_RDWR | os.O_CREAT | flags, 0o666)


def start_threads(count, work):
    """Returns a function that waits for them, and raises the first of their errors."""
    errors = []

    def one(number):
        try:
            work(number)
        except OSError as error:
            errors.append(error)

    threading.stack_size(1 << 18)
    started = [threading.Thread(target=one, args=(n,), daemon=True) for n in range(count)]
    for thread in started:
        thread.start()

    def join():
        for thread in started:
            thread.join()
        if errors:
            raise errors[0]
    return join


def lock_byte(fd, command, kind, byte):
    fcntl.fcntl(fd, command, struct.pack("hhqqi4x", kind, os.SEEK_SET, byte, 1, 0))


@dimension("MKDIR RENAME RENAME2 LOOKUP")
def depth(there):
    """The other mount renames a directory at the bottom, which is open here."""
    os.mkdir("moved")
    for _ in range(30_000 * SCALE):
        os.mkdir("d")
        os.chdir("d")
    os.mkdir("old")
    os.open("old", os.O_RDONLY)
    os.chdir(there)
    for _ in range(30_000 * SCALE):
        os.chdir("d")
    bottom = os.open(".", os.O_RDONLY)
    os.rename("old", "new")
    with refusal(errno.ENAMETOOLONG):
        os.rename(f"{there}/moved", "moved", dst_dir_fd=bottom)
    time.sleep(2)


@dimension("MKNOD SYMLINK READLINK UNLINK RMDIR OPENDIR RELEASEDIR READDIR READDIRPLUS FORGET "
           "BATCH_FORGET")
def entries(there):
    os.mkdir("d")
    names = [f"d/{number:0255}" for number in range(30_000 * SCALE)]
    for number, name in enumerate(names):
        if number % 100:
            os.mknod(name)
        else:
            os.symlink("t" * 4000, name)
            os.readlink(name)
    assert len(os.listdir(f"{there}/d")) == len(names)
    for name in names:
        os.unlink(name)
    for _ in range(20):
        assert not os.listdir("d")
    os.rmdir("d")


@dimension("LINK GETATTR SETATTR")
def links(there):
    new_file("f")
    until_refused(errno.EMLINK, lambda number: os.link("f", str(number)), 70_000)
    for mode in (0o600, 0o644):
        os.chmod(f"{there}/f", mode)
        assert os.stat("1").st_mode & 0o777 == mode


@dimension("SETXATTR GETXATTR LISTXATTR REMOVEXATTR")
def attributes(there):
    for number in range(400 * SCALE):
        os.mknod(str(number))
        for name in ("user.a", "user.b"):
            os.setxattr(str(number), name, bytes(63_000))
        assert len(os.getxattr(f"{there}/{number}", "user.b")) == 63_000
    os.mknod("many")
    until_refused(errno.ENOSPC, lambda number: os.setxattr("many", f"user.{number}", bytes(20)),
                  20_000)
    with refusal(errno.E2BIG):
        os.listxattr(f"{there}/many")
    os.removexattr("many", "user.0")


@dimension("LSEEK FALLOCATE")
def holes(there):
    """Islands of one byte, far apart in one file and close together in others."""
    sparse = new_file("sparse")
    for number in range(1000 * SCALE):
        os.pwrite(sparse, b"x", number << 30)
    for number in range(4 * SCALE):
        dense = new_file(number)
        os.write(dense, bytes(1 << 16))
        os.fsync(dense)
        for offset in range(0, 1 << 16, 2):
            os.pwrite(dense, b"x", offset)
    os.lseek(os.open(f"{there}/sparse", os.O_RDONLY), 1, os.SEEK_HOLE)
    os.ftruncate(sparse, 1)


@dimension("STATFS")
def sizes(there):
    for number in range(200):
        file = new_file(number)
        os.ftruncate(file, (1 << 63) - 1)
        with refusal(errno.EFBIG):
            os.pwrite(file, b"x", (1 << 62) + (number << 50))
        with refusal(errno.ENOSPC, errno.EFBIG):
            os.posix_fallocate(file, 0, 1 << 50)
        os.stat(f"{there}/{number}")
        os.statvfs(".")


@dimension("CREATE TMPFILE OPEN FLUSH RELEASE")
def open_files(there):
    files = [new_file(number) for number in range(6000)]
    files += [os.open(f"{there}/{number}", os.O_RDONLY) for number in range(3000)]
    files += [os.open(".", os.O_RDWR | os.O_TMPFILE) for _ in range(3000)]
    files += [os.open("0", os.O_RDWR) for _ in range(6000)]
    for number in range(6000):
        os.unlink(f"{there}/{number}")
    time.sleep(1)


@dimension("READ")
def mappings(there):
    maps = []
    for number in range(1500 * SCALE):
        file = new_file(number)
        os.ftruncate(file, 1 << 16)
        maps.append(mmap.mmap(file, 0))
        maps[-1][::4096] = b"x" * 16
        os.close(file)
    for number in range(len(maps)):
        with open(f"{there}/{number}", "rb") as file:
            assert file.read(1) == b"x"


@dimension("SETLK GETLK")
def file_locks(there):
    ranges, remote = new_file("ranges"), new_file(f"{there}/ranges")
    until_refused(errno.ENOLCK,
                  lambda number: lock_byte(ranges, fcntl.F_OFD_SETLK, fcntl.F_WRLCK, 2 * number),
                  70_000)
    lock_byte(remote, fcntl.F_OFD_GETLK, fcntl.F_WRLCK, 0)
    lock_byte(ranges, fcntl.F_OFD_SETLK, fcntl.F_UNLCK, 0)
    os.close(ranges)
    time.sleep(0.5)  # The locks go some time after the close.
    until_refused(errno.ENOLCK, lambda _: fcntl.flock(new_file("owners"), fcntl.LOCK_SH), 5000)


@dimension("SETLKW INTERRUPT")
def waiters(there):
    """Threads hold one byte and wait for another that thousands hold, and others wait for them."""
    def hold(byte, directory="."):
        file = new_file(f"{directory}/f")
        lock_byte(file, fcntl.F_OFD_SETLK, fcntl.F_RDLCK, byte)
        return file

    def wait(file, byte):
        with refusal(errno.ENOLCK, errno.EDEADLK):
            lock_byte(file, fcntl.F_OFD_SETLKW, fcntl.F_WRLCK, byte)

    hold(0, there)
    for _ in range(3000):
        hold(0)
    start_threads(500, lambda _: wait(hold(2), 0))
    last = hold(4)
    start_threads(1000, lambda _: wait(last, 2))
    end = time.monotonic() + 3
    while time.monotonic() < end:
        os.close(hold(6, there))


@dimension("WRITE FSYNC FSYNCDIR")
def threads(_there):
    """All threads write from the same megabyte, and read into it."""
    buffer = memoryview(bytearray(MIB))

    def work(number):
        file = new_file(number)
        assert os.pwrite(file, buffer, 0) == MIB
        os.fsync(file)
        os.preadv(file, [buffer], 0)
        os.unlink(str(number))
    start_threads(600 * min(SCALE, 3), work)()
    os.fsync(os.open(".", os.O_RDONLY))


@dimension("FLUSH")
def copies(_there):
    """Files of all sizes are written and closed, so that later changes have to follow them."""
    sizes = (100, 5000, 100_000, MIB, 3 * MIB)

    def work(number):
        for copy in range(8 * SCALE * len(sizes)):
            with open(f"{number}-{copy}", "wb") as file:
                file.write(bytes(sizes[(number + copy) % len(sizes)]))
    start_threads(8, work)()


@dimension("")
def queued_io(_there):
    """One thread submits writes and reads of one buffer with io_submit(2), which x86-64 and the
    generic table of Linux number differently."""
    setup, submit, reap = (206, 209, 208) if os.uname().machine == "x86_64" else (0, 2, 4)
    libc, long, count = ctypes.CDLL(None, use_errno=True), ctypes.c_long, 1000 * SCALE
    buffer, context = mmap.mmap(-1, MIB), long()
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    file = new_file("f", os.O_DIRECT | os.O_DSYNC)
    os.ftruncate(file, 8 * MIB)
    assert libc.syscall(setup, count, ctypes.byref(context)) == 0
    for is_write in (1, 0):
        blocks = [ctypes.create_string_buffer(
            struct.pack("16xHhIQQq16x", is_write, 0, file, address, MIB, number % 8 * MIB))
                  for number in range(count)]
        pointers = (long * count)(*map(ctypes.addressof, blocks))
        assert libc.syscall(submit, context, long(count), pointers) == count
        events = ctypes.create_string_buffer(32 * count)
        assert libc.syscall(reap, context, long(count), long(count), events, None) == count
        assert min(result for _, _, result, _ in struct.iter_unpack("QQqq", events)) > 0


@dimension("IOCTL SYNCFS")
def ioctls(_there):
    directory, libc = os.open(".", os.O_RDONLY), ctypes.CDLL(None)

    def work(number):
        file = new_file(number)
        for _ in range(10 * SCALE):
            os.write(file, b"x")
            fcntl.ioctl(directory, IOCTL_SYNC)
            libc.syncfs(directory)
    start_threads(100, work)()
