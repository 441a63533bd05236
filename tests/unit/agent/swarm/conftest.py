"""The fixture for tests of the swarm operations."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.unit.agent.swarm.harness import SwarmHarness


@pytest.fixture
async def harness() -> AsyncIterator[SwarmHarness]:
    """Yield a machine that is in no swarm, and stop its node afterwards."""
    harness = SwarmHarness()
    yield harness
    if harness.membership.node is not None:
        await harness.membership.node.stop()
