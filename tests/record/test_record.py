"""Deploys and rollbacks decide as the record says. README.md explains a difference."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults
from tests.record.results import SEEDS, read_record, summarize
from tests.record.scenarios import play


@pytest.mark.parametrize("defaults", StackDefaults)
@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=[pytest.mark.slow] if seed >= 3 else []) for seed in SEEDS]
)
def test_scenario_ends_as_recorded(defaults, seed):
    assert summarize(seed, play(defaults, seed)) == read_record(defaults)[seed]
