"""When one task of a large service changes, the leader's loops do not read the other tasks."""

from __future__ import annotations

import pytest

from manager.state.core.table_state import TableState
from manager.state.core.tables import TASKS
from tests.sim.cluster.large_service import SAMPLERS, measure_steps

SIZE = 200


# With so few tasks, a later step of a canary often changes all weights.
@pytest.mark.slow_cases
@pytest.mark.parametrize("scenario", ["canary, first step", "job", "rebalance"])
def test_no_loop_reads_the_whole_service_in_a_step(
    scenario: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_count, get = 0, TableState.get

    def count_read(state: TableState, object_id: str) -> object:
        nonlocal read_count
        read_count += state.table is TASKS
        return get(state, object_id)

    monkeypatch.setattr(TableState, "get", count_read)

    reads = measure_steps(scenario, lambda: read_count, tasks=SIZE, workers=10, steps=2)

    assert reads["orchestrate"] > 0
    assert {loop for loop, count in reads.items() if count >= SIZE / 2} <= SAMPLERS, reads
