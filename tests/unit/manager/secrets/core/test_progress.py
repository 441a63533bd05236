"""The progress of a rotation, which always comes to a result."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.queries import inspect_rotation
from manager.state.core.transaction import Transaction
from manager.state.queries.node_status import mark_disk_fault
from skep.api.types.deploys.contents import RotationState, ServiceRotation
from skep.api.types.deploys.readiness import READINESS_CHECK_LABEL, ReadinessCheck, ReadinessReport
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement, TaskState, TaskStatus
from skep.process.times import MINUTE_NS
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas
from tests.unit.manager.secrets.harness import (
    CANARY,
    change_container,
    fail_tasks_with,
    rotate,
    secret_values,
    start,
    wait_for_pause,
    wait_for_tasks,
    with_secret,
)


async def wait_for_result(cluster: ServiceCluster, step_s: float = 0) -> ServiceRotation:
    store = cluster.cluster.store

    def assess() -> ServiceRotation:
        [progress] = inspect_rotation(store.view(), SECRET, "key", store.now_ns()).Services
        return progress

    def has_ended() -> bool:
        cluster.advance(step_s)
        return assess().State not in (RotationState.UPDATING, RotationState.ROLLING_BACK)

    await cluster.settle(has_ended)
    return assess()


async def test_rotation_is_done_once_every_task_has_the_version() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Mode=replicas(3))
        await rotate(cluster, b"two")

        result = await wait_for_result(cluster)

        assert (result.State, result.IsPending) == (RotationState.DONE, False)
        assert secret_values(cluster, service_id) == [b"two"] * 3


@pytest.mark.parametrize(
    ("action", "state", "values"),
    [
        ("pause", RotationState.HALTED, [b"one"] * 2),
        ("rollback", RotationState.ROLLED_BACK, [b"one"] * 3),
        ("continue", RotationState.HALTED, []),
    ],
)
async def test_bad_value_ends_by_the_failure_action(
    action: str, state: RotationState, values: list[bytes]
) -> None:
    async with service_cluster() as cluster:
        policy = UpdateConfig(Parallelism=1, FailureAction=action)
        service_id = await start(cluster, Mode=replicas(3), UpdateConfig=policy)
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 3})
        fail_tasks_with(cluster, b"bad")
        await rotate(cluster, b"bad")

        result = await wait_for_result(cluster, step_s=0.4)

        assert (result.State, secret_values(cluster, service_id)) == (state, values)


async def test_manual_step_of_a_canary_is_a_result() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY)
        await rotate(cluster, b"two")

        assert (await wait_for_result(cluster)).State is RotationState.PAUSED
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        assert (await wait_for_result(cluster)).State is RotationState.ROLLED_BACK


async def test_rollout_of_another_change_is_not_awaited() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY)
        await change_container(cluster, service_id, Image="b")
        await wait_for_pause(cluster, service_id)
        await rotate(cluster, b"two")

        assert (await wait_for_result(cluster)).State is RotationState.DONE
        assert secret_values(cluster, service_id) == [b"two"] * 2


async def test_task_without_a_node_halts_the_rotation() -> None:
    async with service_cluster() as cluster:
        secret = await create_object(cluster.cluster.env, SECRET, SecretSpec(Name="key", Data=b"1"))
        service = with_secret(secret.ID)
        template = replace(service.TaskTemplate, Placement=Placement(Constraints=["node.id==none"]))
        await cluster.create(replace(service, TaskTemplate=template))
        await rotate(cluster, b"2")

        result = await wait_for_result(cluster, step_s=0.4)

        assert result.State is RotationState.HALTED
        assert "no suitable node" in result.Message


@pytest.mark.parametrize(
    ("task_state", "attempt", "state"),
    [
        (TaskState.STARTING, 0, RotationState.UPDATING),
        (TaskState.STARTING, 1, RotationState.HALTED),
        (TaskState.PREPARING, 0, RotationState.HALTED),
    ],
)
async def test_only_the_first_comparison_with_the_old_tasks_may_take_minutes(
    task_state: TaskState, attempt: int, state: RotationState
) -> None:
    check = msgspec.json.encode(ReadinessCheck(baseline=ReadinessReport())).decode()
    status = TaskStatus(State=task_state, Err="its port is closed")

    def assess_after_two_minutes(tx: Transaction) -> RotationState:
        for task in [task for task in tx.tasks if task.desired_state is TaskState.RUNNING]:
            labels = task.service_labels | {READINESS_CHECK_LABEL: check}
            tx.tasks.update(replace(task, status=status, attempt=attempt, service_labels=labels))
        return inspect_rotation(tx, SECRET, "key", tx.now_ns + 2 * MINUTE_NS).Services[0].State

    async with service_cluster() as cluster:
        await start(cluster)
        await rotate(cluster, b"two")
        await wait_for_result(cluster)

        assert await cluster.cluster.store.update(assess_after_two_minutes) is state


async def test_paused_node_halts_the_rotation_of_a_global_service() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Mode=GLOBAL)
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 2})
        await cluster.cluster.change_node(
            "w1", lambda node: replace(node, spec=replace(node.spec, Availability="pause"))
        )
        await rotate(cluster, b"two")

        result = await wait_for_result(cluster, step_s=0.4)

        assert result.State is RotationState.HALTED
        assert result.Message.endswith("node host-w1 is paused, and keeps its task")


async def test_task_that_is_being_replaced_is_not_counted_beside_its_successor() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Mode=replicas(3))
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 3})
        for agent in cluster.agents.values():
            agent.outcome = lambda _: TaskState.STARTING
        await rotate(cluster, b"two")
        await cluster.settle(lambda: cluster.store.view().tasks.count(service=service_id) > 3)
        store = cluster.cluster.store

        [progress] = inspect_rotation(store.view(), SECRET, "key", store.now_ns()).Services

        assert progress.Message == "0 of 3 tasks run with this version"


async def test_rotation_names_the_node_whose_disk_holds_it_up() -> None:
    async with service_cluster() as cluster:
        await start(cluster, Mode=GLOBAL)
        store = cluster.cluster.store
        await store.update(lambda tx: tx.nodes.update(mark_disk_fault(tx.nodes.require("w1"))))
        await rotate(cluster, b"two")

        [progress] = inspect_rotation(store.view(), SECRET, "key", store.now_ns()).Services

        assert progress.Message.endswith("; node host-w1 cannot write to its disk")
