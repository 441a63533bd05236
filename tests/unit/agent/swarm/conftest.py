"""A node among fakes, which leaves its swarm after each test."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.unit.agent.swarm.harness import Bed


@pytest.fixture
async def bed() -> AsyncIterator[Bed]:
    """Lend a machine in no swarm."""
    made = Bed()
    yield made
    if made.membership.node is not None:
        await made.membership.node.stop()
