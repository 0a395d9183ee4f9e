#!/usr/bin/env python3
"""Unchanged programs that watch a tree hear of what another mount does there (-o events)."""
import os

import harness

# Each prints "ready" on a line, and then the paths of the changes below its argument.
NODE = """
require("fs").watch(process.argv[1], {persistent: true}, (_, name) => console.log(name));
console.log("ready");
"""
WATCHDOG = """
import signal, sys
from watchdog import events, observers

class Printer(events.FileSystemEventHandler):
    def on_any_event(self, event):
        print(event.event_type, event.src_path, getattr(event, "dest_path", ""), flush=True)

observer = observers.Observer()
observer.schedule(Printer(), sys.argv[1], recursive=True)
observer.start()
print("ready", flush=True)
signal.pause()
"""


class Program(harness.Process):
    command = ()


class Watchers(harness.Case):
    def start(self, ready, *command):
        server = self.world.serve(self.world.mkfs())
        self.a = self.world.mount(server, "a")
        self.b = self.world.mount(server, "b", "-o", "events")
        self.program = Program(self.world, "watcher", *command, self.b.path)
        self.hears(ready)

    def hears(self, text):
        self.eventually(lambda: text in self.program.messages(), 30, f"the watcher says {text}")

    def change_a_tree(self, created, written, moved):
        """The arguments are what the watcher says of each step."""
        os.mkdir(self.a / "d")
        self.hears(created)

        def is_heard_inside():
            (self.a / "d/f").write_text("x")
            return written in self.program.messages()

        self.eventually(is_heard_inside, 30, "the watcher watches the new directory")
        os.rename(self.a / "d", self.a / "e")
        self.hears(moved)

    def test_inotifywait(self):
        self.start("Watches established", "inotifywait", "--monitor", "--recursive")
        self.change_a_tree("CREATE,ISDIR d", "/d/ CLOSE_WRITE,CLOSE f", "MOVED_TO,ISDIR e")
        os.unlink(self.a / "e/f")
        self.hears("/e/ DELETE f")

    def test_watchdog_of_python(self):
        self.start("ready", "/usr/bin/python3", "-c", WATCHDOG)
        old, new = self.b / "d", self.b / "e"
        self.change_a_tree(f"created {old}", f"modified {old}/f", f"moved {old} {new}")
        os.unlink(self.a / "e/f")
        self.hears(f"deleted {new}/f")

    def test_fs_watch_of_node(self):
        self.start("ready", "node", "-e", NODE)
        (self.a / "draft").write_text("x")
        self.hears("draft")
        os.rename(self.a / "draft", self.a / "index.js")
        self.hears("index.js")


if __name__ == "__main__":
    harness.main()
