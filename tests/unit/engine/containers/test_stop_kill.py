"""Send signals to containers."""

from __future__ import annotations

import pytest

from engine.containers.stop import CannotKill, kill
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container


async def test_killing_a_stopped_container_is_a_conflict(daemon: Daemon) -> None:
    container_id = await create_container(daemon)

    with pytest.raises(CannotKill, match=f"container {container_id} is not running"):
        await kill(daemon.env, "c1")
