"""Fixtures of the overview's tests."""

import pytest

from tests.unit.manager.monitoring.overview.core.shop import open_shop


@pytest.fixture
async def shop():
    async with open_shop() as opened:
        yield opened
