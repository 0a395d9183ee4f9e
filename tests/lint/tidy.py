#!/usr/bin/env python3
"""Runs clang-tidy, with the checks of .clang-tidy, over all that the product is compiled from.

    tidy.py BUILD_DIRECTORY [OPTION...]     exits 1 if there is a finding

The build must be configured. The options are added to each command of the compiler.
"""
import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

TREE = pathlib.Path(__file__).resolve().parents[2]
TIDY = "clang-tidy-22"
# Older files were not written for these checks. new_code.py holds the new ones to them.
NEWER_CHECKS = ("-bugprone-derived-method-shadowing-base-method,"
                "-bugprone-invalid-enum-default-initialization,"
                "-bugprone-throwing-static-initialization,"
                "-bugprone-unchecked-string-to-number-conversion")
GCC_ONLY = re.compile(r" -W\S+")


def product_commands(build):
    """The entries of compile_commands.json for src/, without tests and generated code."""
    commands = json.loads((build / "compile_commands.json").read_text(encoding="utf-8"))
    is_product = re.compile(r" -o src/(?!.*(_test|_generated)\.dir/|.*-lock\.dir/Unity)").search
    return [{**entry, "command": " ".join([GCC_ONLY.sub("", entry["command"]), *sys.argv[2:]])}
            for entry in commands if is_product(entry["command"])]


def findings_in(database, source):
    done = subprocess.run([TIDY, "--quiet", f"--config-file={TREE}/.clang-tidy", "-p", database,
                           f"--checks={NEWER_CHECKS}", source],
                          capture_output=True, text=True, check=False)
    return f"{source}:\n{done.stdout}{done.stderr}" if done.returncode != 0 else ""


def main():
    commands = product_commands(pathlib.Path(sys.argv[1]))
    with tempfile.TemporaryDirectory() as database:
        pathlib.Path(database, "compile_commands.json").write_text(json.dumps(commands))
        sources = sorted({entry["file"] for entry in commands})
        with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
            findings = list(filter(None, pool.map(lambda s: findings_in(database, s), sources)))
    print(*findings, f"{len(sources)} sources, {len(findings)} with findings", sep="\n")
    return 1 if findings or not sources else 0


if __name__ == "__main__":
    sys.exit(main())
