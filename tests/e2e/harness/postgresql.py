"""Debian's PostgreSQL with its data in a given directory, for one World.

A server runs as the user nobody and listens only on a Unix socket in the world's directory. It has
PID and IPC namespaces of its own, as if on another machine. So one signal ends all its processes,
and no shared memory is left behind.
"""
import contextlib
import os
import pathlib
import signal
import subprocess
import tempfile

import harness

PROGRAMS = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
AS_NOBODY = ["setpriv", f"--reuid={harness.NOBODY}", f"--regid={harness.NOBODY}", "--clear-groups",
             "--pdeathsig=KILL"]


def run_tool(name, *arguments):
    """Runs one of the programs that work on the data without a server."""
    return harness.run(*AS_NOBODY, PROGRAMS / name, *arguments, cwd="/", timeout=300)


def initdb(world, data):
    for directory in (world.directory, world.directory.parent):
        directory.chmod(0o711)
    data.mkdir(0o700)
    os.chown(data, harness.NOBODY, harness.NOBODY)
    run_tool("initdb", "--data-checksums", "--no-locale", "--auth=trust", "--username=test", data)


class Server:
    def __init__(self, world, data, *settings):
        """Returns when the server has recovered, and accepts connections."""
        self.sockets = pathlib.Path(tempfile.mkdtemp(prefix="postgresql-", dir=world.directory))
        os.chown(self.sockets, harness.NOBODY, harness.NOBODY)
        self.log = self.sockets / "log"
        settings = ("listen_addresses=", f"unix_socket_directories={self.sockets}",
                    "dynamic_shared_memory_type=sysv", *settings)
        with open(self.log, "wb") as log:
            self.popen = subprocess.Popen(
                ["unshare", "--pid", "--ipc", "--kill-child", *AS_NOBODY, PROGRAMS / "postgres",
                 "-D", data, *(f"--{setting}" for setting in settings)],
                cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        world.cleanups.append(self.popen.wait)
        world.cleanups.append(self.popen.kill)
        harness.wait_until(self.is_ready, 120, "PostgreSQL accepts connections")
        children = pathlib.Path(f"/proc/{self.popen.pid}/task/{self.popen.pid}/children")
        self.postmaster = os.pidfd_open(int(children.read_text(encoding="ascii")))
        world.cleanups.append(lambda: os.close(self.postmaster))

    def messages(self):
        return self.log.read_text(errors="replace")

    def client(self, name, *arguments):
        """The command line of a client of this server."""
        return [PROGRAMS / name, "-h", self.sockets, "-p", "5432", "-U", "test", *arguments]

    def psql(self, *arguments):
        return self.client("psql", "-d", "postgres", "-XAtq", "-v", "ON_ERROR_STOP=1", *arguments)

    def query(self, sql):
        """The rows of the result, as lines."""
        return harness.run(*self.psql("-c", sql), timeout=120).stdout.splitlines()

    def is_ready(self):
        assert self.popen.poll() is None, f"PostgreSQL has ended:\n{self.messages()[-3000:]}"
        asked = harness.run(*self.client("pg_isready", "-d", "postgres"), check=False)
        return asked.returncode == 0

    def end(self, number):
        """Sends a signal to the first process, and returns when all have ended."""
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self.postmaster, number)
        return self.popen.wait(120)

    def kill(self):
        self.end(signal.SIGKILL)

    def stop(self):
        assert self.end(signal.SIGINT) == 0, self.messages()[-3000:]
