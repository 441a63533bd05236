"""The findings about a node's disks."""

from __future__ import annotations

import os
from pathlib import Path

from agent.health.disks import DiskSpaceMonitor
from tests.fakes.clock import FakeClock


async def test_finding_names_the_consumer_and_ends_with_the_fault(
    tmp_path: Path, monkeypatch
) -> None:
    for name, size in (("containers/c1/c1-json.log", 800_000), ("swarm/raft.db", 50_000)):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_bytes(os.urandom(size))
    watch = DiskSpaceMonitor(tmp_path, tmp_path / "missing", lambda: True, FakeClock())

    async def check(free: int) -> list[tuple[str, bool, str]]:
        usage = os.statvfs_result((1000, 1000, 1000, free, free, 0, 0, 0, 0, 255))
        monkeypatch.setattr(os, "statvfs", lambda _path: usage)
        await watch.check()
        return [(p.reason, p.is_error, p.message) for p in watch.list_problems()]

    effects = "containers and pulls cannot write; its manager stops, and so does not vote"
    advice = "Container logs take the most: set the log option max-size, and replace the containers"
    low = f"the disk of {tmp_path} is low on space (once it is full, {effects}). {advice}"
    full = f"the disk of {tmp_path} has no space left ({effects}). {advice}"
    assert await check(500) == []
    assert await check(90) == await check(120) == [("disk-low", False, low)]
    assert await check(0) == [("disk-full", True, full)]
    assert await check(500) == []
