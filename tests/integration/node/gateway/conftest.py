"""A running proxy for each test."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from tests.integration.node.gateway.harness import Bed, own_network


@pytest.fixture
def namespace(tmp_path: Path) -> Iterator[Path]:
    with own_network(tmp_path / "namespace"):
        yield tmp_path / "namespace"


@pytest.fixture
async def bed(namespace: Path, tmp_path: Path) -> AsyncIterator[Bed]:
    """Lend a bed with the tasks a, b, c and new. Its path is too long for a socket's."""
    bed = Bed(tmp_path / ("long" * 30), namespace)
    try:
        await bed.proxy.start(str(namespace))
        await bed.start_tasks("a", "b", "c", "new")
        yield bed
    finally:
        await bed.close()
