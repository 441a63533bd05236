"""OOM notifications of cgroup v2, with a file in place of `memory.events`."""

from __future__ import annotations

import asyncio
from pathlib import Path

from engine.runtime.adapters.oom_watch import OomWatcher


async def test_new_kill_is_reported_at_once(tmp_path: Path) -> None:
    (tmp_path / "memory.events").write_text("max 0\noom_kill 1\n")
    has_oom = asyncio.Event()

    with OomWatcher().watch(str(tmp_path), has_oom.set):
        (tmp_path / "memory.events").write_text("max 9\noom_kill 2\n")

        assert await asyncio.wait_for(has_oom.wait(), 30)


async def test_only_a_new_kill_is_reported_at_the_end_of_the_watch(tmp_path: Path) -> None:
    watcher, reports = OomWatcher(), []
    for kills in (1, 2):
        (tmp_path / "memory.events").write_text("max 0\noom_kill 1\n")
        with watcher.watch(str(tmp_path), lambda kills=kills: reports.append(kills)):
            (tmp_path / "memory.events").write_text(f"max 9\noom_kill {kills}\n")

    assert reports == [2]
