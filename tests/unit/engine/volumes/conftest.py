"""A fresh environment for each test."""

from __future__ import annotations

import pytest

from tests.unit.engine.volumes.harness import VolumesHarness


@pytest.fixture
def harness() -> VolumesHarness:
    """Return an engine without volumes."""
    return VolumesHarness()
