"""The simulated cluster for the tests of the cluster's own backups."""

from contextlib import closing

import pytest

from tests.unit.manager.data.cluster.world import ClusterShop


@pytest.fixture
def shop():
    with closing(ClusterShop()) as shop:
        yield shop
