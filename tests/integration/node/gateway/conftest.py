"""A running proxy for each test."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from tests.integration.node.gateway.harness import GatewayHarness, enter_new_namespace


@pytest.fixture
def namespace(tmp_path: Path) -> Iterator[Path]:
    with enter_new_namespace(tmp_path / "namespace"):
        yield tmp_path / "namespace"


@pytest.fixture
async def harness(namespace: Path, tmp_path: Path) -> AsyncIterator[GatewayHarness]:
    """Yield a harness with tasks a, b, c and new, at a path too long for a socket address."""
    harness = GatewayHarness(tmp_path / ("long" * 30), namespace)
    try:
        await harness.proxy.start(str(namespace))
        await harness.start_tasks("a", "b", "c", "new")
        yield harness
    finally:
        await harness.close()
