"""Give a process more CPU time than the other tests' processes."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def with_niceness(niceness: int, *command: str) -> list[str]:
    """Return a command line that runs `command` with a niceness. Start it in a new session."""
    # Where the kernel groups processes by session, a nice value counts only within the group.
    script = f'echo {niceness} 2>/dev/null >/proc/$$/autogroup; exec nice -n {niceness} "$@"'
    return ["sh", "-c", script, "-", *command]


def reset_niceness(pid: int) -> None:
    """Give a process and its session the normal priority again."""
    process = Path(f"/proc/{pid}")
    with suppress(FileNotFoundError):
        (process / "autogroup").write_text("0")
    for thread in (process / "task").iterdir():
        with suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 0)
