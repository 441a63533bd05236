"""The simulated stack with volumes."""

from __future__ import annotations

import pytest

from tests.unit.manager.orchestrator.claims.world import DataShop


@pytest.fixture
def shop():
    shop = DataShop()
    yield shop
    shop.close()
