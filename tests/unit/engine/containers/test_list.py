"""List containers."""

from __future__ import annotations

from engine.containers.list import list_containers
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container, run_container


async def test_list_shows_running_containers_newest_first(daemon: Daemon) -> None:
    """`all` adds the stopped containers."""
    await create_container(daemon, name="old")
    daemon.machine.clock.advance(1)
    await run_container(daemon, name="new")

    running = await list_containers(daemon.env)
    all_rows = await list_containers(daemon.env, include_stopped=True)
    ancestor = await list_containers(
        daemon.env, include_stopped=True, filters={"ancestor": ["busybox"]}
    )

    assert [row.Names for row in running] == [["/new"]]
    assert [row.Names for row in all_rows] == [["/new"], ["/old"]]
    assert all_rows == ancestor
    assert running[0].Status == "Up Less than a second"
