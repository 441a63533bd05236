"""Send signals to containers."""

from __future__ import annotations

import pytest

from engine.containers.kill import CannotKill, kill
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import make


async def test_kill_of_what_does_not_run_is_a_conflict(daemon: Daemon) -> None:
    """Docker's words."""
    container_id = await make(daemon)

    with pytest.raises(CannotKill, match=f"container {container_id} is not running"):
        await kill(daemon.env, "c1")
