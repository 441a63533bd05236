"""Short sequences that once broke an invariant, and that random search finds only rarely."""

from __future__ import annotations

from tests.stateful.machine import ClusterMachine


def test_old_task_stops_after_a_start_first_update_that_a_scale_interrupted() -> None:
    state = ClusterMachine()
    try:
        state.create("auto-rollback", pause_s=2)
        state.scale(0, number=1, pause_s=2)
        state.update_image(0, crashes=False, pause_s=0.1)
        state.scale(0, number=1, pause_s=0)
    finally:
        state.teardown()
