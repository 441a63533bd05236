"""Counters are read from the real kernel's files, and from the files of cgroup v2."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.stats import kernel_counters
from agent.stats.kernel_counters import KernelCounters, TaskProcess
from skep.process.clock import SystemClock

_NO_SUCH_PID = (1 << 22) + 1


async def test_container_that_has_exited_is_skipped() -> None:
    gone = TaskProcess("task", "container", _NO_SUCH_PID, 0, has_own_network=True)

    reading = await KernelCounters(lambda: [gone], SystemClock()).read()

    assert reading.tasks == {}
    assert reading.node.cpu_s > 0
    assert reading.node.memory_bytes > 0


async def test_task_under_cgroup_v2(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = {
        "cpu.stat": "usage_usec 500000",
        "memory.current": "9",
        "memory.stat": "inactive_file 2",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(f"{text}\n")
    paths = {name: tmp_path / name for name in (*files, "io.stat")}
    monkeypatch.setattr(kernel_counters, "parse_counter_paths", lambda *_: paths)
    process = TaskProcess("task", "container", os.getpid(), 0, has_own_network=False)

    counters = (await KernelCounters(lambda: [process], SystemClock()).read()).tasks["task"]

    assert (counters.cpu_s, counters.memory_bytes, counters.receive_bytes) == (0.5, 7, 0)
