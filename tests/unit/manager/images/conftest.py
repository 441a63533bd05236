"""The simulated cluster for the tests of images."""

from __future__ import annotations

import pytest

from tests.stateful.cluster import Cluster


@pytest.fixture
def cluster():
    cluster = Cluster()
    yield cluster
    cluster.close()
