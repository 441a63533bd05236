"""Fixtures: a daemon on an in-memory machine, and a harness with a single container."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.fakes.container_io import ContainerHarness
from tests.fakes.node import Daemon, Machine


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Yield a running daemon on a fresh machine."""
    daemon = Daemon(Machine())
    await daemon.boot()
    yield daemon
    await daemon.kill()


@pytest.fixture
def harness(tmp_path: Path) -> ContainerHarness:
    """Return a harness with a running container."""
    harness = ContainerHarness(tmp_path)
    harness.add()
    return harness
