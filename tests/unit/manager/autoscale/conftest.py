"""The simulation that the tests of autoscaling share."""

from collections.abc import Iterator

import pytest

from tests.unit.manager.autoscale.simulation import Simulation


@pytest.fixture
def sim() -> Iterator[Simulation]:
    simulation = Simulation()
    yield simulation
    simulation.cluster.close()
