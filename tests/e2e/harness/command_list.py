"""The commands of the program, as its help lists them."""
import functools
import re

from harness import PLUMERIA, run


@functools.cache
def help_of(command):
    return run(PLUMERIA, *command.split(), "--help").stdout


def commands(command=""):
    names = re.findall(r"(?m)^  ([a-z]+) {2,}[A-Z]", help_of(command))
    found = [f"{command} {name}".strip() for name in names]
    return found + [below for one in found for below in commands(one)]
