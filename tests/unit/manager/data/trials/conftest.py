"""The simulated cluster with backups, whose nodes also take the steps of trials."""

from contextlib import closing

import pytest

from tests.unit.manager.data.trials.world import TrialShop


@pytest.fixture
def world():
    with closing(TrialShop()) as world:
        yield world
