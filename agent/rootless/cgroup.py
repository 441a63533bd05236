"""Obtain a delegated cgroup, which becomes the root of the daemon's cgroup namespace."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from agent.rootless.host import try_command
from engine.adapters.runtime.cgroup import MOUNT, is_unified

_IN_SCOPE_VARIABLE = "_SKEP_ROOTLESS_SCOPE"
_SYSTEMD_RUN = (
    *("systemd-run", "--user", "--scope", "--quiet", "--collect"),
    "--description=Skep container engine (rootless)",
    "--property=Delegate=yes",
    "--property=TasksMax=infinity",
)


def acquire_cgroup() -> bool:
    """Return whether this process has a cgroup to itself, in which it may create others.

    If it has none but systemd can provide one, the command is executed again in a new scope.
    """
    is_in_scope = bool(os.environ.pop(_IN_SCOPE_VARIABLE, ""))
    if not is_unified():
        return False
    if _owns_cgroup():
        return True
    if not is_in_scope and try_command(*_SYSTEMD_RUN, "true") == "":
        os.environ[_IN_SCOPE_VARIABLE] = "1"
        command = [*_SYSTEMD_RUN, sys.executable, *sys.orig_argv[1:]]
        os.execvp(command[0], command)  # noqa: S606 - the user's own command line
    return False


def _owns_cgroup() -> bool:
    path = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
    directory = MOUNT / path
    files = (directory, directory / "cgroup.procs", directory / "cgroup.subtree_control")
    if not all(os.access(file, os.W_OK) for file in files):
        return False
    # The user may also write a terminal's cgroup, but its other processes must not be moved.
    return (directory / "cgroup.procs").read_text().split() == [str(os.getpid())]
