"""Prune containers."""

from __future__ import annotations

from engine.containers.prune import prune
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import make, run


async def test_prune_removes_only_what_does_not_run(daemon: Daemon) -> None:
    """And tells the bytes."""
    stopped = await make(daemon, name="stopped")
    running = await run(daemon, name="running")

    pruned = await prune(daemon.env)

    assert ([stopped], 10) == (pruned.ContainersDeleted, pruned.SpaceReclaimed)
    assert [running] == [record.id for record in daemon.store.all()]
