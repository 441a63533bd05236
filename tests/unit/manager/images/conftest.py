"""The simulated cluster for the tests of images."""

import pytest

from tests.unit.manager.images.keepers import ImageCluster


@pytest.fixture
def cluster():
    cluster = ImageCluster()
    yield cluster
    cluster.close()
