"""The simulated cluster of the tests of major upgrades."""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.unit.manager.data.major_upgrades.world import Upgrades


@pytest.fixture
def world():
    with closing(Upgrades()) as world:
        yield world
