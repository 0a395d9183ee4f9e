"""`plumeria quota` for tests, and what it must count."""
import errno
import json
import os
import stat

import harness

PAGE = 4096


def quota(*words):
    return json.loads(harness.run(harness.PLUMERIA, "quota", *words, "--json").stdout)


def usage(directory):
    """(bytes, inodes), as `quota show` has them."""
    shown = quota("show", directory)
    return shown["bytes_used"], shown["inodes_used"]


def counted(directory):
    """(bytes, inodes), by a walk. Regular files must have no extended attributes."""
    def size_of(found):
        # st_blocks of a directory includes its inode, which has at most a page.
        blocks = max(found.st_blocks * 512 - stat.S_ISDIR(found.st_mode), 0) // PAGE
        return found.st_size if stat.S_ISREG(found.st_mode) else blocks * PAGE

    sizes = {found.st_ino: size_of(found)
             for found in map(os.lstat, (directory, *directory.rglob("*")))}
    return sum(max(size + -size % PAGE, PAGE) for size in sizes.values()), len(sizes)


def until_refused(step):
    """Calls step(0), step(1) and so on until EDQUOT. Returns how many have succeeded."""
    for number in range(100_000):
        try:
            step(number)
        except OSError as error:
            if error.errno != errno.EDQUOT:
                raise
            return number
    raise AssertionError("no call is refused")


def fill(path):
    """Appends pages until the tree is full. What was accepted must then be written back."""
    with open(path, "ab", buffering=0) as file:
        pages = until_refused(lambda _: file.write(bytes(PAGE)))
        os.fsync(file.fileno())
    return pages
