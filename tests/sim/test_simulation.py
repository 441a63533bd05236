"""Raft's invariants hold over thousands of steps with faults, and mutations are detected."""

from __future__ import annotations

import os

import pytest

from tests.sim.mutations import MUTATIONS, Mutation
from tests.sim.schedule.cluster import Cluster
from tests.sim.schedule.plan import harsh_plan_for_seed, plan_for_seed

# The number of seeds in the test suite; `make sim-raft SEEDS=...` runs any number.
SEEDS = int(os.environ.get("SKEP_SIM_SEEDS", "200"))
_SEEDS_PER_TEST = 25
# A mutation shows only under certain faults; all of them show well before this many seeds.
_MAX_SEEDS_PER_MUTATION = 1000


@pytest.mark.slow
@pytest.mark.parametrize(
    "first",
    [
        pytest.param(first, marks=() if first == 1 else pytest.mark.slow)
        for first in range(1, SEEDS + 1, _SEEDS_PER_TEST)
    ],
)
def test_invariants_hold_in_random_schedules(first: int) -> None:
    """tests/sim/schedule/oracle.py has the invariants; a failing seed replays exactly."""
    for seed in range(first, first + _SEEDS_PER_TEST):
        try:
            Cluster(seed, plan_for_seed(seed)).run()
        except Exception as error:
            error.add_note(f"make sim-raft FIRST={seed} SEEDS=1")
            raise


@pytest.mark.slow
@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.__name__)
def test_mutation_is_detected(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    """A simulation that missed these bugs would prove nothing."""
    assert any(_fails(seed, mutation, monkeypatch) for seed in range(1, _MAX_SEEDS_PER_MUTATION))


@pytest.mark.slow
def test_equal_seeds_give_equal_runs() -> None:
    """A failure can be reproduced from its seed."""
    runs = [Cluster(3, plan_for_seed(3)) for _ in range(2)]
    for run in runs:
        run.run()

    assert runs[0].oracle.history == runs[1].oracle.history
    assert runs[0].oracle.last_committed > 100


def _fails(seed: int, mutation: Mutation, patch: pytest.MonkeyPatch) -> bool:
    with patch.context() as scoped:
        plan = mutation(scoped, harsh_plan_for_seed(seed))
        try:
            Cluster(seed, plan).run()
        except Exception:
            return True
    return False
