"""A fresh environment for each test."""

from __future__ import annotations

import pytest

from tests.unit.engine.volumes.harness import Bench


@pytest.fixture
def bench() -> Bench:
    """Return an engine without volumes."""
    return Bench()
