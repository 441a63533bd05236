"""Remove containers."""

from __future__ import annotations

import pytest

from api.errors import Internal, NoSuchContainer
from engine.containers.remove import CannotRemove, remove
from engine.core.containers.container_state import Status
from tests.fakes.node import Daemon, settled
from tests.unit.engine.containers.lifecycle import make, run


async def test_removing_what_runs_needs_force(daemon: Daemon) -> None:
    """The words that the docker command shows."""
    container_id = await run(daemon)
    await settled()

    with pytest.raises(CannotRemove) as raised:
        await remove(daemon.env, container_id)
    await remove(daemon.env, container_id, force=True)

    assert raised.value.message == (
        'cannot remove container "/c1": container is running: '
        "stop the container before removing or force remove"
    )
    with pytest.raises(NoSuchContainer):
        daemon.store.resolve("c1")


async def test_a_removal_that_fails_leaves_a_dead_container(daemon: Daemon) -> None:
    """It is shown, tells why, and can be removed again."""
    container_id = await make(daemon)
    daemon.machine.failing = {"tree.give"}

    with pytest.raises(Internal):
        await remove(daemon.env, container_id)
    dead = daemon.store.get(container_id).state
    daemon.machine.failing = set()
    await remove(daemon.env, container_id)

    assert Status.DEAD is dead.status
    assert daemon.machine.held == set()
