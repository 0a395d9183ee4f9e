"""Makes each step on a mount and on ext4, and counts the differences.

The judge adds no call of its own on a mount until a file's steps are over. A stat or a read would
refresh the kernel's caches, and so hide what the steps look for.
"""
import collections
import os
import random
import time
import zlib

from harness.comparison import OLD_AGE, SET_TIMES_END
from harness.ways.calls import PAGE, PARTNER_SIZE, call, content, perform
from harness.ways.steps import HISTORIES, MOUNT_OF, RWF_NOAPPEND, Step, Steps

CLOCK_REALTIME_COARSE = 5
REREADS = 20
OPEN_FLAGS = {name: getattr(os, f"O_{name}") for name in (
    "WRONLY", "RDWR", "APPEND", "DIRECT", "DSYNC", "SYNC", "TRUNC", "NONBLOCK", "NOATIME", "CREAT")}
RW_FLAGS = {"NOAPPEND": RWF_NOAPPEND, **{name: getattr(os, f"RWF_{name}") for name in (
    "APPEND", "DSYNC", "SYNC", "HIPRI", "NOWAIT")}}


def interface_of(step):
    if step.name != "transfer":
        return step.name
    way, verb = step.arguments["way"], "write" if step.arguments["writes"] else "read"
    return way.replace("read", verb) if "read" in way else f"{way} {verb}"


def shown(fields):
    """Arguments or an answer, in one line."""
    def value(name, one):
        if name == "flags":
            names = RW_FLAGS if "way" in fields else OPEN_FLAGS
            return "|".join(word for word, flag in names.items() if one & flag == flag) or 0
        if name == "lengths" and len(one) > 5:
            return f"{sum(one)} in {len(one)} buffers"
        return f"{len(one)} with CRC {zlib.crc32(one):08x}" if isinstance(one, bytes) else one
    return ", ".join(f"{name}={value(name, one)}" for name, one in fields.items()
                     if name not in ("way", "writes"))


class Times:
    """Turns the times of one file into what they did since the last look, on whichever mount."""

    def __init__(self, path=None):
        found = path and os.stat(path)
        self.last = {"mtime": found.st_mtime_ns, "ctime": found.st_ctime_ns} if found else {}

    def order(self, answer):
        for name in {"mtime", "ctime"} & set(answer):
            now, last = answer[name], self.last.get(name, 0)
            self.last[name] = now
            if now > SET_TIMES_END * 10**9:  # A time that a step has set is compared as it is.
                answer[name] = "rose" if now > last else "fell" if now < last else "stayed"
        return answer


class Judge:
    def __init__(self, tops, local, seed, count):
        """Makes `count` files, so that they grow old together. `tops` are one directory as this
        mount and another see it, and `local` is a directory of ext4."""
        self.tops, self.local, self.seed = tops, local, seed
        self.steps, self.differences, self.kinds = (collections.Counter() for _ in range(3))
        self.refusals = self.differences_on_one_mount = 0
        self.hands = self.mounts = None
        self.files = [self.prepare(number) for number in range(count)]
        self.old_at = time.monotonic() + OLD_AGE

    def prepare(self, number):
        draw, history = random.Random(f"{self.seed} {number}"), HISTORIES[number % len(HISTORIES)]
        paths = draw.choice(self.tops) / str(number), self.local / str(number)
        data = content(number, draw.choice((0, 100, PAGE, 4 * PAGE, draw.randrange(24 * PAGE))))
        for path in paths:
            with open(f"{path}.partner", "wb") as partner:
                partner.truncate(PARTNER_SIZE)
            if history != "new":
                with open(path, "ab" if history == "once appended to" else "wb") as file:
                    file.write(data)
        return number, Steps(draw, history, paths[1]), [
            Times(None if history == "new" else path) for path in paths]

    def run(self, hands, mounts):
        """`hands` are the processes. `mounts` are those of the tops, or None for ext4."""
        self.hands, self.mounts = hands, mounts
        for number, steps, times in sorted(self.files, key=lambda one: one[1].history != "new"):
            if steps.history != "new":
                time.sleep(max(self.old_at - time.monotonic(), 0))
                steps.size = steps.judged.stat().st_size
            lines = []
            try:
                kind = self.compare(number, steps, times, lines)
            except BaseException:
                self.tell(number, steps, lines)
                raise
            if kind:
                self.tell(number, steps, lines)
                self.differences[kind] += 1
                self.differences_on_one_mount += len(
                    {self.tops[MOUNT_OF[process]] for process in steps.processes}) == 1
            self.finish(number, steps)

    def tell(self, number, steps, lines):
        print(f"\nPLUMERIA_SEED={self.seed} PLUMERIA_WAYS_FILES={len(self.files)}: file {number}, "
              f"{steps.history}", *lines, sep="\n  ", flush=True)

    def do(self, number, step, top=None):
        top = top or self.tops[MOUNT_OF[step.process]]
        return self.hands[step.process].do(perform, f"{top}/{number}", step.name, step.arguments)

    def compare(self, number, steps, times, lines):
        """Returns the kind of the first difference, if there is one. After it the files differ."""
        looked_at = 0
        for step in steps:
            # A change within the same tick of ext4's clock as a look would leave the times equal.
            while step.name not in ("stat", "read_all") and (
                    time.clock_gettime_ns(CLOCK_REALTIME_COARSE) <= looked_at):
                time.sleep(0.001)
            interface, memory = interface_of(step), step.arguments.get("memory")
            self.steps[interface] += 1
            lines.append(f"process {step.process} on mount {MOUNT_OF[step.process]}: "
                         f"{interface}({shown(step.arguments)})")
            found = times[0].order(self.do(number, step))
            if memory == "secret" and found["result"] == "EFAULT":  # the only accepted difference
                self.refusals += 1
                lines[-1] += " is refused, and repeated with private memory"
                step.arguments["memory"] = "private"
                found = self.do(number, step)
            wanted = times[1].order(self.do(number, step, self.local))
            lines[-1] += f": {shown(found)}"
            if found != wanted:
                lines.append(f"but ext4 gives {shown(wanted)}")
                field = next(one for one in (*wanted, *found) if found.get(one) != wanted.get(one))
                if field == "bytes":
                    same = os.path.commonprefix([found["bytes"], wanted["bytes"]])
                    lines.append(f"the first {len(same)} bytes are equal")
                return f"{interface}: {field}"
            steps.note(step, wanted)
            if step.name == "stat":
                looked_at = time.time_ns()
            if step.name == "store" or memory == "mapping":
                self.clean_pages(number)
        return None

    def clean_pages(self, number):
        """ext4 stamps only the first store into a clean page. This makes each store such a one."""
        for top in {self.local, self.local if self.mounts else self.tops[0]}:
            with open(top / str(number), "rb") as file:
                call("sync_file_range", file.fileno(), 0, 0, 7)  # Write all, and wait for it.

    def kind_of(self, number, handle):
        """A handle is direct if each read through it costs the daemon a reply."""
        if handle.access == os.O_WRONLY:
            return "write-only"
        mount = self.mounts[MOUNT_OF[handle.process]]
        before = mount.replies()
        self.do(number, Step(handle.process, "reread", {"handle": handle.number, "count": REREADS}))
        # A daemon that was preempted by its last reply has not counted that one yet.
        kind = "direct" if mount.replies() - before >= REREADS - 1 else "cached"
        if handle.flags & os.O_DIRECT:
            return f"{kind} O_DIRECT"
        if handle.access == os.O_RDONLY:
            return f"{kind} read-only"
        return f"{kind} O_RDWR" + "|O_APPEND" * bool(handle.opened_with & os.O_APPEND)

    def finish(self, number, steps):
        if self.mounts:
            os.truncate(self.tops[0] / str(number), 2 * PAGE)  # No reread meets the end.
            for handle in steps.handles:
                self.kinds[self.kind_of(number, handle)] += handle.transfers
        for process in steps.processes:
            for top in None, self.local:
                answer = self.do(number, Step(process, "leave", {}), top)
                assert answer["result"] is None, f"file {number} cannot be closed: {answer}"
        for top in self.tops[0], self.local:
            for suffix in "", ".partner":
                os.unlink(top / f"{number}{suffix}")

    def summary(self):
        def listed(counts):
            return "".join(f"\n  {count:6} {name}" for name, count in sorted(counts.items()))
        return (f"steps by interface:{listed(self.steps)}\n"
                f"reads and writes by the kind of handle:{listed(self.kinds)}\n"
                f"{self.refusals} refusals of memory that cannot be pinned\n"
                f"PLUMERIA_SEED={self.seed}: {self.differences.total()} differences in "
                f"{self.steps.total()} steps on {len(self.files)} files, "
                f"{self.differences_on_one_mount} of them on one mount{listed(self.differences)}")
