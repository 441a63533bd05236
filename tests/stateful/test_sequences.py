"""Short sequences that random search finds only rarely."""

from __future__ import annotations

from manager.rollouts.core.machine import RolloutCommand
from tests.stateful.gateway import routes_of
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


def test_watched_release_with_data_goes_back_whole_and_keeps_a_rotation() -> None:
    state = ClusterMachine()
    try:
        state.deploy_stack("plain", "api", crashing="", pause_s=20, has_data=True)
        state.deploy_stack("plain", "queue", "", pause_s=30, has_data=True, is_watched=True)
        state.rotate_stack_key(pause_s=20)
        assert max(state.cluster.view.stack_revisions, key=lambda r: r.number).is_watched
        for _ in range(2):
            for node_id in state.cluster.agents:
                state.kill_tasks(node_id, pause_s=0)
            state.cluster.wait(8)
        state.converge(finishes_rollouts=False)

        states = [revision.state for revision in state.cluster.view.stack_revisions]
        assert states == ["deployed", "rolled_back"]
    finally:
        state.teardown()


def test_stack_whose_canary_is_aborted_under_a_new_leader_ends_whole() -> None:
    state = ClusterMachine()
    try:
        state.deploy_stack("canary", "api", crashing="", pause_s=8)
        state.deploy_stack("canary", "queue", crashing="", pause_s=8)
        state.rotate("password", pause_s=0.3)
        state.replace_leader(is_restart=True, pause_s=0)
        state.steer(0, RolloutCommand.ABORT, pause_s=0)
        state.converge(finishes_rollouts=False)

        states = [revision.state for revision in state.cluster.view.stack_revisions]
        assert states == ["deployed", "rolled_back"]
    finally:
        state.teardown()


def test_rotation_outlasts_a_rollback_an_old_checkout_and_a_failed_deploy() -> None:
    state = ClusterMachine()
    try:
        for _ in range(2):
            state.deploy_stack("plain", "api", crashing="", pause_s=60)
            state.check_all()
        state.rotate_stack_key(pause_s=60)
        key = state.stack.key
        state.roll_back_stack(pause_s=60)
        for crashing in ("", "web"):
            state.check_all()
            state.deploy_old_checkout(0, crashing, pause_s=200)

        states = [revision.state for revision in state.cluster.view.stack_revisions]
        assert (sorted(states), state.stack.key) == (["deployed"] * 4 + ["rolled_back"], key)
    finally:
        state.teardown()


def test_autoscaled_count_outlasts_a_deploy_a_leader_change_and_an_abort() -> None:
    state = ClusterMachine()
    try:
        state.deploy("canary", "job", backlog=40)
        state.deploy_autoscaled(0, backlog=40, pause_s=8)
        state.replace_leader(is_restart=True, pause_s=0)
        state.roll_back(0, pause_s=0)
        assert state.pick(0).spec.Mode.Replicated.Replicas == 4
    finally:
        state.teardown()


def test_reloads_keep_their_tasks_through_two_rotations_and_a_leader_change() -> None:
    state = ClusterMachine()
    try:
        state.create_missing_references()
        state.create("reload-auto-rollback", pause_s=2)
        state.create("reload-global-canary", pause_s=2)
        task_ids = {task.id for task in state.cluster.view.tasks}
        state.rotate("password", pause_s=0.3)
        state.replace_leader(is_restart=True, pause_s=0)
        state.rotate("settings", pause_s=0.3)
        state.converge(finishes_rollouts=False)

        assert {task.id for task in state.cluster.view.tasks if task.reload} == task_ids
    finally:
        state.teardown()


def test_failed_hotfix_under_a_new_leader_undoes_the_replaced_deploy_too() -> None:
    state = ClusterMachine()
    try:
        state.deploy_stack("canary", "api", crashing="", pause_s=8)
        state.deploy_stack("canary", "queue", crashing="", pause_s=8)
        state.deploy_hotfix("canary", "api", crashing="web", skips_canary=True, pause_s=0.3)
        state.replace_leader(is_restart=True, pause_s=0)
        state.converge(finishes_rollouts=False)
        state.stack.check_ends_whole()

        states = [revision.state for revision in state.cluster.view.stack_revisions]
        assert states == ["deployed", "superseded", "rolled_back"]
    finally:
        state.teardown()


def test_rotation_does_not_supersede_a_hotfix_that_pulls_its_images() -> None:
    state = ClusterMachine()
    try:
        state.deploy_stack("plain", "api", crashing="", pause_s=20)
        state.deploy_stack("plain", "api", crashing="", pause_s=0.3)
        state.deploy_hotfix("plain", "api", crashing="", skips_canary=False, pause_s=0)
        state.rotate("password", pause_s=0.1)
        state.converge(finishes_rollouts=False)

        states = [revision.state for revision in state.cluster.view.stack_revisions]
        assert states == ["deployed", "superseded", "deployed"]
    finally:
        state.teardown()


def test_route_goes_from_a_network_where_only_old_tasks_remain() -> None:
    state = ClusterMachine()
    try:
        state.deploy("canary", "reload-auto-rollback", host="shop.test")
        state.remove_service(0, pause_s=8)
        state.set_route(0, host="shop.test", pause_s=8)
        state.add_or_drop_reference(0, name="front", pause_s=0)

        state.set_route(0, host=None, pause_s=0)

        assert [[*routes_of(agent)] for agent in state.cluster.agents.values()] == [[], [], []]
    finally:
        state.teardown()


def test_rotation_stays_if_the_stable_code_of_a_rollout_has_never_worked() -> None:
    state = ClusterMachine()
    try:
        state.deploy(first="auto-rollback", host="shop.test", second="canary", backlog=None)
        state.change_strategy(kind="plain", pause_s=8, pick=0)
        state.return_to_revision(back=4, pause_s=8, pick=0)
        state.update_image(crashes=True, pause_s=8, pick=0)
        state.remove_service(pause_s=8, pick=1)
        state.change_strategy(kind="plain", pause_s=8, pick=0)
        state.update_image(crashes=True, pause_s=8, pick=0)
        state.rotate(name="password", pause_s=8)
        state.replace_leader(is_restart=False, pause_s=0)
        state.change_strategy(kind="plain", pause_s=8, pick=3)
        state.replace_leader(is_restart=False, pause_s=0.3)
        state.change_strategy(kind="canary", pause_s=0.3, pick=2)
        state.return_to_revision(back=4, pause_s=0.3, pick=1)
        state.update_image(crashes=False, pause_s=8, pick=1)
        state.rotate(name="password", pause_s=0)
        state.rotate(name="password", pause_s=8)

        state.check_all()
    finally:
        state.teardown()
