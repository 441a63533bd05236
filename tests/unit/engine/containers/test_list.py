"""List containers."""

from __future__ import annotations

from engine.containers.list import list_containers
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import make, run


async def test_the_listing_shows_what_runs_newest_first(daemon: Daemon) -> None:
    """With `all` the stopped ones too; filters speak of the record."""
    await make(daemon, name="old")
    daemon.machine.clock.advance(1)
    await run(daemon, name="new")

    shown = await list_containers(daemon.env)
    include_stopped = await list_containers(daemon.env, include_stopped=True)
    ancestor = await list_containers(
        daemon.env, include_stopped=True, filters={"ancestor": ["busybox"]}
    )

    assert [["/new"]] == [row.Names for row in shown]
    assert [["/new"], ["/old"]] == [row.Names for row in include_stopped]
    assert include_stopped == ancestor
    assert "Up Less than a second" == shown[0].Status
