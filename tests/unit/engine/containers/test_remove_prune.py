"""Prune containers."""

from __future__ import annotations

from engine.containers.remove import prune
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container, run_container


async def test_prune_removes_only_stopped_containers_and_reports_bytes(daemon: Daemon) -> None:
    stopped = await create_container(daemon, name="stopped")
    running = await run_container(daemon, name="running")

    pruned = await prune(daemon.env)

    assert (pruned.ContainersDeleted, pruned.SpaceReclaimed) == ([stopped], 10)
    assert [record.id for record in daemon.store.all()] == [running]
