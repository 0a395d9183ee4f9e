"""A user of inotify(7)."""
import collections
import ctypes
import os
import select
import struct
import time

import harness

KINDS = {0x2: "MODIFY", 0x4: "ATTRIB", 0x8: "CLOSE_WRITE", 0x40: "MOVED_FROM", 0x80: "MOVED_TO",
         0x100: "CREATE", 0x200: "DELETE", 0x400: "DELETE_SELF"}
IN_ISDIR = 0x40000000
HEADER = struct.Struct("iIII")
libc = ctypes.CDLL(None, use_errno=True)

# `path` is relative to the watcher's base, and ends with a slash if the event is about a directory.
Event = collections.namedtuple("Event", "kind path cookie")


class Watcher:
    def __init__(self, base, *paths):
        self.fd = libc.inotify_init1(os.O_CLOEXEC)
        self.base, self.paths = base, {}
        self.heard = set()  # the paths of all events that have been read
        for path in paths:
            self.add(path)

    def close(self):
        os.close(self.fd)

    def add(self, path):
        watch = libc.inotify_add_watch(self.fd, os.fsencode(self.base / path), sum(KINDS))
        if watch < 0:
            raise OSError(ctypes.get_errno(), f"inotify_add_watch {path}")
        self.paths[watch] = path

    def read(self, seconds=0.0):
        """The events that are there, or else those that come first within the time."""
        events = []
        while select.select([self.fd], [], [], 0 if events else seconds)[0]:
            data = os.read(self.fd, 65536)
            while data:
                watch, mask, cookie, size = HEADER.unpack_from(data)
                name, data = data[HEADER.size:][:size], data[HEADER.size + size:]
                path = "/".join(filter(None, (self.paths.get(watch), name.rstrip(b"\0").decode())))
                events += [Event(kind, path + "/" * bool(mask & IN_ISDIR), cookie)
                           for bit, kind in KINDS.items() if mask & bit]
        self.heard |= {one.path for one in events}
        return events

    def until(self, is_enough, seconds=harness.HANG_SECONDS):
        """All events up to the moment at which is_enough(events) holds."""
        events, end = [], time.monotonic() + seconds
        while not is_enough(events):
            if time.monotonic() > end:
                raise AssertionError(f"after {seconds} s the last events are {events[-20:]}")
            events += self.read(0.1)
        return events

    def until_event(self, kind, path):
        return self.until(lambda events: any(one[:2] == (kind, path) for one in events))
