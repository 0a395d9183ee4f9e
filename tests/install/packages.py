"""The Debian packages for tests. They are made by debian/rules, of programs that exist already."""
import os
import pathlib
import subprocess

TREE = pathlib.Path(__file__).resolve().parents[2]
NAMES = ["plumeria", "plumeria-csi", "libplumeria-lock1", "libplumeria-lock-dev"]


def run(*command, timeout=900, **options):
    """The command must succeed. Returns its subprocess.CompletedProcess."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                          check=False, timeout=timeout, **options)
    assert done.returncode == 0, f"{command[0]}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done


def make(build, directory):
    """Packages the programs of the build directory `build`, which stays as it is."""
    # The usual compression would take longer than all other steps together.
    run(TREE / "tools/deb", "--from", build, "-o", directory,
        env=os.environ | {"DPKG_DEB_COMPRESSOR_LEVEL": "0"})


def find(directory, name):
    package, = pathlib.Path(directory).glob(f"{name}_*.deb")
    return package
