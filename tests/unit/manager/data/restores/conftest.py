"""The simulated cluster of the tests of restores."""

from __future__ import annotations

import pytest

from tests.unit.manager.data.restores.world import Restores


@pytest.fixture
def world():
    world = Restores()
    yield world
    world.close()
