"""Stop containers."""

from __future__ import annotations

import pytest

from api.errors import NotModified
from api.types.containers import HostConfig, RestartPolicy
from engine.containers.stop import stop
from engine.core.containers.container_state import Status
from tests.fakes.node import Daemon, settled
from tests.unit.engine.containers.lifecycle import exits, make, run


async def test_stop_asks_and_then_kills(daemon: Daemon) -> None:
    """A process that ignores TERM gets KILL when the time is over."""
    container_id = await run(daemon)
    daemon.runtime.obeys = {9}
    await settled()

    await stop(daemon.env, container_id, timeout_s=0)

    assert [15, 9] == daemon.runtime.signals
    assert 137 == daemon.store.get(container_id).state.exit_code
    assert ["create", "start", "kill", "kill", "die", "stop"] == daemon.actions()


async def test_stopping_what_is_stopped_is_not_modified(daemon: Daemon) -> None:
    """Api 1.56: 304."""
    container_id = await make(daemon)

    with pytest.raises(NotModified):
        await stop(daemon.env, container_id)


async def test_stop_during_the_back_off_ends_it(daemon: Daemon) -> None:
    """No start comes after a person said stop."""
    container_id = await run(daemon, HostConfig(RestartPolicy=RestartPolicy("always")))
    await exits(daemon, container_id, 1)

    await stop(daemon.env, container_id)
    daemon.machine.clock.advance(100)
    await settled()

    assert Status.EXITED is daemon.store.get(container_id).state.status
