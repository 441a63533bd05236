"""The simulated cluster for the tests of backups."""

import pytest

from tests.unit.manager.data.backups.world import BackupShop


@pytest.fixture
def shop():
    shop = BackupShop()
    yield shop
    shop.close()
