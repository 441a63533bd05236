"""Find tasks that look healthy, but whose process or monitor a signal has stopped."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from skep.api.types.node_health import NodeProblem

_STOPPED: Final = b"T"


async def check_stopped_processes(list_pids: Callable[[], Mapping[str, int]]) -> list[NodeProblem]:
    """Return the problems of the tasks, whose first processes `list_pids` has by task id."""
    pids = list_pids()
    return await asyncio.to_thread(_find_stopped, pids) if pids else []


def _find_stopped(pids: Mapping[str, int]) -> list[NodeProblem]:
    problems = []
    for task_id, pid in pids.items():
        try:
            state, monitor_pid = _read_stat(pid)
            monitor_state, _ = _read_stat(monitor_pid)
        except OSError:
            continue  # it has just exited
        if monitor_state == _STOPPED:
            message = (
                f"a signal has stopped the monitor (conmon) of task {task_id}, so the task blocks "
                f"when it writes output, and cannot end: run `kill -CONT {monitor_pid}` there"
            )
        elif state == _STOPPED:
            message = f"a signal has stopped task {task_id}: run `kill -CONT {pid}` there"
        else:
            continue
        problems.append(NodeProblem(reason="process-stopped", message=message))
    return problems


def _read_stat(pid: int) -> tuple[bytes, int]:
    """Return a process's state and its parent. Its name, before them, may have any character."""
    state, parent, _ = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split(None, 2)
    return state, int(parent)
