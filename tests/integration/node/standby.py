"""Find the processes of a daemon's standby."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from tests.integration.node.node import Node


def find_standby(node: Node, worker: str = "standby") -> list[int]:
    """Return the pids of the holder, or of the worker `standby-server`."""
    pids = []
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError):
            words = Path("/proc", pid, "cmdline").read_text(errors="replace").split("\0")
            if worker in words and any(f"{node.root}/" in word for word in words):
                pids.append(int(pid))
    return pids
