"""Short sequences that random search finds only rarely."""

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


def test_new_leader_aborts_a_version_that_fails_every_request() -> None:
    state = ClusterMachine()
    try:
        state.deploy("canary", "plain", host="shop.test")
        state.replace_leader(is_restart=True, pause_s=8)
        state.send_requests(0, fails=False)
        assert [rollout.share for rollout in state.cluster.view.rollouts] == [25]

        state.send_requests(0, fails=True)

        assert [rollout.state for rollout in state.cluster.view.rollouts] == ["aborted"]
    finally:
        state.teardown()
