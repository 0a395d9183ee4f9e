#!/usr/bin/env python3
"""A mount inspects the threads that it has replied to. In Linux 6.x that inspection blocks while
execve(2) closes files; 7.3 closes them before it takes the lock in question."""
import ctypes
import os
import signal

import harness


def list_first_part(directory):
    ctypes.CDLL(None).getdents64(os.open(directory, os.O_RDONLY),
                                 ctypes.create_string_buffer(99), 99)


@harness.stops_daemons
class Exec(harness.SharedCase):
    mount_count = 3

    def goes_on_after(self, last_call, *arguments):
        """The process stays in execve(2), where it closes a file of a mount that is stopped."""
        third, hands, other = self.mounts[2], self.hands(), self.hands()
        hands.do(os.open, third / self.id(), os.O_CREAT | os.O_WRONLY | os.O_CLOEXEC)
        os.mkdir(self.a / "first")  # The third mount keeps no lock that is needed from here on.
        os.mkdir(self.b / "second")
        hands.do(last_call, *arguments)
        third.signal(signal.SIGSTOP)
        try:
            hands.begin(os.execv, "/bin/true", ["true"])
            # The process is not looked at, because on some kernels even its wchan blocks now.
            requests = harness.control_directory(third.connection) / "waiting"
            harness.wait_until(lambda: int(requests.read_text()) > 0, 5,
                               "the process closes its file")
            other.begin(os.makedirs, self.b / "made" / "below")
            other.result(5)
        finally:
            third.signal(signal.SIGCONT)

    def test_after_a_listing(self):
        self.goes_on_after(list_first_part, self.a)

    def test_after_a_creation(self):
        self.goes_on_after(os.mkdir, self.a / "made")


if __name__ == "__main__":
    harness.main()
