"""git, without the configuration of this machine or its user."""
import os

import harness


def git(*arguments, check=True):
    """Runs git in the current directory, and returns the completed process."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    environment |= {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
    return harness.run("git", "-c", "user.name=Test", "-c", "user.email=test@example.org",
                       "-c", "init.defaultBranch=main", "-c", "gc.auto=0", *arguments,
                       env=environment, timeout=600, check=check)
