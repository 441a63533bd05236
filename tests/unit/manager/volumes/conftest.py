"""Fixtures for tests of cluster volumes."""

from contextlib import closing

import pytest

from tests.stateful.volumes import VolumeCluster


@pytest.fixture
def cluster():
    """Provide a simulated cluster, and check that its volumes were never misused."""
    with closing(VolumeCluster()) as cluster:
        yield cluster
        assert cluster.storage.violations == []
