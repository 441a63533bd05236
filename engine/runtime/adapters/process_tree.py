"""Kill an exec's processes so that none becomes an orphan.

An orphan goes to the container's first process. PostgreSQL takes a child that a signal has killed
for a crashed backend: it ends all sessions, and empties its unlogged tables.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from skep.api.script_guard import is_guarded

_TIMEOUT_S: Final = 10.0
_REAP_S: Final = 0.02


class _Process(NamedTuple):
    pid: int
    parent: int
    group: int
    is_zombie: bool


def kill_children_first(leader: int) -> None:
    """Kill each process of a session once it has collected its children; finally, all the rest."""
    assert leader > 1, "these sessions are the host's"
    with suppress(OSError):
        if is_guarded(os.fsdecode(Path(f"/proc/{leader}/cmdline").read_bytes()).split("\0")):
            os.kill(leader, signal.SIGUSR2)
    deadline_s = time.monotonic() + _TIMEOUT_S
    while groups := {-p.group for p in _list_session(leader) if not p.is_zombie}:
        if time.monotonic() >= deadline_s:
            _send(groups, signal.SIGKILL)
            return
        _send(groups, signal.SIGSTOP)  # or a process could fork between the listing and its end
        try:
            processes = _list_session(leader)
            _send({p.pid for p in processes} - {p.parent for p in processes}, signal.SIGKILL)
        finally:
            _send(groups, signal.SIGCONT)
        time.sleep(_REAP_S)


def _list_session(leader: int) -> list[_Process]:
    processes = []
    for path in Path("/proc").iterdir():
        with suppress(OSError, ValueError):
            if os.getsid(pid := int(path.name)) == leader:
                state, parent, group, *_ = (path / "stat").read_bytes().rpartition(b")")[2].split()
                processes.append(_Process(pid, int(parent), int(group), state in b"ZX"))
    # A process that has just ended shows the group 0, which `kill` takes for the caller's own.
    return [process for process in processes if process.group > 1]


def _send(targets: Iterable[int], number: int) -> None:
    for target in targets:
        with suppress(ProcessLookupError):
            os.kill(target, number)
