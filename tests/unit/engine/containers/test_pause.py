"""Freeze and thaw containers."""

from __future__ import annotations

import pytest

from engine.containers.core.container_state import Status
from engine.containers.pause import pause, unpause
from engine.containers.remove import CannotRemove, remove
from skep.api.errors import Conflict
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import run_container


async def test_pause_and_unpause(daemon: Daemon) -> None:
    """A paused container cannot be paused again, or removed without force."""
    container_id = await run_container(daemon)

    await pause(daemon.env, container_id)
    with pytest.raises(Conflict, match="already paused"):
        await pause(daemon.env, container_id)
    with pytest.raises(CannotRemove, match="unpaused first"):
        await remove(daemon.env, container_id)
    await unpause(daemon.env, container_id)

    assert Status.RUNNING is daemon.store.get(container_id).state.status
