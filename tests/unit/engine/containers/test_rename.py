"""Rename containers."""

from __future__ import annotations

import pytest

from engine.containers.rename import rename
from engine.containers.store import NameInUse
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import make


async def test_names_are_unique_until_given_up(daemon: Daemon) -> None:
    """Docker's words name the holder; renaming frees the old name."""
    container_id = await make(daemon)

    with pytest.raises(NameInUse, match=f'"/c1" is already in use by container "{container_id}"'):
        await make(daemon)
    await rename(daemon.env, "c1", "c2")
    await make(daemon)

    assert container_id == daemon.store.resolve("/c2").id
