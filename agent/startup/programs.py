"""Find the programs that a node needs, for `skep check` and for rootless mode."""

from __future__ import annotations

import ctypes
import shutil

from agent.startup.core.requirements import PROGRAMS


def detect_programs() -> set[str]:
    """Return the names of the programs and libraries in `PROGRAMS` that are installed."""
    available = set()
    for name in (name for requirement in PROGRAMS for name in requirement.any_of):
        if ".so." in name:
            try:
                ctypes.CDLL(name)
            except OSError:
                continue
            available.add(name)
        elif shutil.which(name) or shutil.which(name, path="/usr/libexec/docker"):
            available.add(name)
    return available
