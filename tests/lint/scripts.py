"""The rules `shell` and `python` of lint.py: shellcheck and pyflakes find nothing in any script.

A script is known by its suffix or by its first line, so no list has to name a new one.
"""
import re
import subprocess

SHELL = ((".sh", ".bash"), rb"#!.*\b(ba|da|a|k)?sh\b")
PYTHON = ((".py",), rb"#!.*\bpython")
SUPPRESSION_WITHOUT_REASON = re.compile(r"\s*#\s*shellcheck\s[^#]*\bdisable=[^#]*(#\s*)?")


def scripts(root, files, suffixes, shebang):
    """The paths of the scripts in one language, relative to the root."""
    for path in files:
        with path.open("rb") as file:
            if path.suffix in suffixes or re.match(shebang, file.readline(200)):
                yield str(path.relative_to(root))


def findings(root, command, names):
    """The lines NAME:LINE:... that a checker prints. Raises if it fails without printing one."""
    if not names:
        return []
    done = subprocess.run([*command, *names], cwd=root, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    found = [line for line in done.stdout.splitlines() if line.split(":")[0] in names]
    if done.returncode != 0 and not found:
        raise RuntimeError(f"{command[0]} has failed: {done.stdout}")
    return found


def check_shell(root, files):
    names = list(scripts(root, files, *SHELL))
    yield from findings(root, ["shellcheck", "--format=gcc"], names)
    for name in names:
        for number, line in enumerate((root / name).read_text().splitlines(), 1):
            if SUPPRESSION_WITHOUT_REASON.fullmatch(line):
                yield f"{name}:{number}: give the reason for this suppression, after a second #"


def check_python(root, files):
    return findings(root, ["pyflakes3"], list(scripts(root, files, *PYTHON)))
