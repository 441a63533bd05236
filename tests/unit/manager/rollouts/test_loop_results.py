"""A rollout reports its true result, and blames a version only for its own faults."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import inspect_rollout
from manager.services.revisions import retry_rollout, roll_back_to_revision
from manager.services.update import roll_back_service
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import RolloutState
from manager.state.objects.task import Task
from manager.state.queries.rollouts import NO_REPLICAS
from manager.tasks.queries import TaskFilters
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import NODE_RESTARTED, PORT_TIMEOUT_LABEL, TaskState, TaskStatus
from skep.process.times import to_api_time
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.harness import (
    ANALYSED,
    GATED,
    down,
    fail_new,
    images,
    rollout,
    rollout_spec,
    send_command,
    start_rollout,
    update,
    wait_for_state,
)

R = RolloutState
STACK_IMAGE = "com.docker.stack.image"


def update_state(cluster: ServiceCluster, service_id: str) -> str:
    return cluster.service(service_id).update_status.State


async def count_up_to_date(cluster: ServiceCluster, service_id: str) -> int:
    """Count running tasks as the docker command does while it waits."""
    filters = Filters({"service": (service_id,), "_up-to-date": ("true",)})
    page = await TaskFilters(filters, cluster.store.view()).select(WHOLE_LIST, lambda _: True)
    return sum(task.status.State is TaskState.RUNNING for task in page.items)


def new_tasks(cluster: ServiceCluster, service_id: str) -> list[Task]:
    return [t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "new"]


async def pass_time(cluster: ServiceCluster, seconds: float) -> None:
    end_s = cluster.clock.now_s() + seconds
    await cluster.settle(lambda: cluster.clock.now_s() > end_s)


async def test_docker_command_sees_a_full_set_only_when_the_rollout_is_complete() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", steps="0:pause,100")
        await wait_for_state(cluster, service_id, R.PAUSED)
        seen = [(update_state(cluster, service_id), await count_up_to_date(cluster, service_id))]
        await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        await wait_for_state(cluster, service_id, R.BAKING)
        seen.append(
            (update_state(cluster, service_id), await count_up_to_date(cluster, service_id))
        )
        await send_command(cluster, service_id, RolloutCommand.COMPLETE)
        seen.append(
            (update_state(cluster, service_id), await count_up_to_date(cluster, service_id))
        )

        assert seen == [("updating", 3), ("updating", 3), ("completed", 4)]


async def test_failure_that_pauses_a_rollout_is_an_error_for_clients() -> None:
    async with service_cluster() as cluster:
        fail_new(cluster)
        service_id = await start_rollout(cluster, **GATED, on_fail="pause")
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert update_state(cluster, service_id) == "paused"
        assert inspect_rollout(cluster.cluster.env, service_id).IsHalted


async def test_requested_rollback_is_a_success_for_the_docker_command() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await cluster.change(service_id, rollout_spec("old", **GATED))
        assert update_state(cluster, service_id) == "rollback_completed"

        await cluster.change(service_id, rollout_spec("new", **GATED))
        version = cluster.service(service_id).meta.version_index
        await roll_back_service(cluster.cluster.env, service_id, version)
        assert update_state(cluster, service_id) == "rollback_completed"


async def test_status_after_an_abort_counts_old_tasks_until_another_update_outdates_it() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        await send_command(cluster, service_id, RolloutCommand.ABORT)
        status = inspect_rollout(env, service_id)
        assert (status.StableTasks, status.NewTasks, status.IsOutdated) == (4, 0, False)

        await cluster.change(service_id, rollout_spec("old", **GATED))

        assert inspect_rollout(env, service_id).IsOutdated


async def test_abort_lets_an_interrupted_rolling_update_finish() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(rollout_spec("oldest"))
        await cluster.settle(lambda: images(cluster, service_id) == {"oldest": 4})
        await cluster.change(service_id, rollout_spec("old"))
        await cluster.change(service_id, rollout_spec("new", **GATED))
        await wait_for_state(cluster, service_id, R.PAUSED)

        await send_command(cluster, service_id, RolloutCommand.ABORT)

        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})


def from_stack(image: str) -> ServiceSpec:
    spec = rollout_spec(image, **GATED)
    return replace(spec, Labels={**spec.Labels, STACK_IMAGE: image})


async def test_stack_image_label_follows_abort_retry_and_return() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        service_id = await cluster.create(from_stack("old"))
        await cluster.change(service_id, from_stack("new"))

        await send_command(cluster, service_id, RolloutCommand.ABORT)
        assert cluster.service(service_id).spec.Labels[STACK_IMAGE] == "old"
        await retry_rollout(env, service_id, SYSTEM)
        assert cluster.service(service_id).spec.Labels[STACK_IMAGE] == "new"
        await roll_back_to_revision(env, service_id, 1, SYSTEM)
        assert cluster.service(service_id).spec.Labels[STACK_IMAGE] == "old"


async def test_update_warns_that_its_version_was_aborted_before() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await send_command(cluster, service_id, RolloutCommand.ABORT)

        assert await update(cluster, service_id, rollout_spec("new", **GATED)) == [
            "this version was aborted as revision 2, and is tried again: aborted by hand"
        ]


def publishing(image: str, *ports: PortConfig, mode: str = "vip", **labels: str) -> ServiceSpec:
    endpoint = EndpointSpec(Mode=mode, Ports=[*ports])
    return replace(rollout_spec(image, 1, **(GATED | labels)), EndpointSpec=endpoint)


WEB = PortConfig(PublishedPort=8080, TargetPort=80)


@pytest.mark.parametrize(
    ("spec", "lost"),
    [
        (publishing("new", replace(WEB, TargetPort=81)), "the published port 8080:80/tcp"),
        (publishing("new", replace(WEB, PublishMode="host")), "the published port 8080:80/tcp"),
        (publishing("new"), "the published port 8080:80/tcp"),
        (publishing("new", mode="dnsrr"), "the endpoint mode vip"),
    ],
)
async def test_rollout_that_would_cut_off_old_tasks_is_refused(
    spec: ServiceSpec, lost: str
) -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(publishing("old", WEB))

        with pytest.raises(InvalidSpec, match=f"cannot change or remove {lost}"):
            await cluster.change(service_id, spec)

        assert cluster.service(service_id).spec.TaskTemplate.ContainerSpec.Image == "old"
        rolling = {**spec.Labels, "skep.rollout.strategy": "rolling"}
        await cluster.change(service_id, replace(spec, Labels=rolling))


async def test_old_task_is_replaced_with_its_own_ports_while_the_new_side_has_others() -> None:
    on_host = replace(WEB, PublishMode="host")
    async with service_cluster() as cluster:
        service_id = await cluster.create(publishing("old", on_host))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 1})
        (lost,) = cluster.running(service_id)
        await cluster.change(service_id, publishing("new", replace(on_host, TargetPort=81)))
        await wait_for_state(cluster, service_id, R.PAUSED)

        await cluster.agents[lost.node_id].report(lost.id, TaskState.FAILED)
        await cluster.settle(
            lambda: (
                lost.id not in {task.id for task in cluster.running(service_id)}
                and images(cluster, service_id) == {"old": 1, "new": 1}
            )
        )

        assert {
            task.spec.ContainerSpec.Image: [port.TargetPort for port in task.endpoint.Ports]
            for task in cluster.running(service_id)
        } == {"old": [80], "new": [81]}


async def test_only_new_tasks_wait_for_their_ports() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED, interval="8s")
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert {
            (task.spec.ContainerSpec.Image, task.service_labels.get(PORT_TIMEOUT_LABEL))
            for task in cluster.running(service_id)
        } == {("old", None), ("new", "8000ms")}


async def test_rollout_without_replicas_waits_for_them() -> None:
    labels = {"strategy": "canary", "steps": "50:1s", "bake": "1s", "deadline": "5s"}
    async with service_cluster() as cluster:
        service_id = await cluster.create(rollout_spec("old", 0, **labels))
        warnings = await update(cluster, service_id, rollout_spec("new", 0, **labels))
        await pass_time(cluster, 10)
        assert "has no replicas" in warnings[0]
        assert rollout(cluster, service_id).reason == NO_REPLICAS

        await cluster.change(service_id, rollout_spec("new", 2, **labels))

        await wait_for_state(cluster, service_id, R.COMPLETED)


async def test_rollout_without_replicas_can_be_completed_by_hand() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(rollout_spec("old", 0, **GATED))
        await cluster.change(service_id, rollout_spec("new", 0, **GATED))
        await cluster.settle(lambda: rollout(cluster, service_id).reason == NO_REPLICAS)

        await send_command(cluster, service_id, RolloutCommand.COMPLETE)

        assert rollout(cluster, service_id).state is R.COMPLETED


async def test_new_task_that_died_with_its_node_is_replaced_without_an_abort() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        (lost,) = new_tasks(cluster, service_id)
        agent = cluster.agents[lost.node_id]
        agent.states[lost.id] = TaskState.FAILED
        status = TaskStatus(
            Timestamp=to_api_time(cluster.now_ns()),
            State=TaskState.FAILED,
            Err=f"task: non-zero exit (137): {NODE_RESTARTED}",
        )

        await cluster.dispatch.report(lost.node_id, agent.session_id, [(lost.id, status)])
        await cluster.settle(lambda: any(t.id != lost.id for t in new_tasks(cluster, service_id)))

        assert rollout(cluster, service_id).state is R.PAUSED


async def test_failure_of_a_task_that_was_already_replaced_does_not_count() -> None:
    """A node of an earlier release reports a plain failure when it is back."""
    async with service_cluster(workers=3) as cluster:
        service_id = await start_rollout(cluster, **GATED)
        await wait_for_state(cluster, service_id, R.PAUSED)
        (lost,) = new_tasks(cluster, service_id)
        agent = cluster.agents[lost.node_id]
        await agent.disconnect()
        await cluster.cluster.change_node(lost.node_id, down)
        await cluster.settle(lambda: any(t.id != lost.id for t in new_tasks(cluster, service_id)))

        agent.holds_stops = True
        await agent.connect()
        await agent.report(lost.id, TaskState.FAILED)
        await cluster.settle(lambda: cluster.store.view().tasks.require(lost.id).ended_ns > 0)
        await pass_time(cluster, 2)

        assert rollout(cluster, service_id).state is R.PAUSED


async def test_gate_shows_that_its_checks_have_no_data_until_they_have() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.is_down = True
        service_id = await start_rollout(cluster, **{**ANALYSED, "steps": "25:pause"})
        await cluster.settle(lambda: "connection refused" in rollout(cluster, service_id).reason)
        assert not inspect_rollout(cluster.cluster.env, service_id).IsHalted

        cluster.metrics_provider.values["errors"] = 0.0
        cluster.metrics_provider.is_down = False

        await cluster.settle(lambda: rollout(cluster, service_id).reason == "waits to be promoted")


async def test_comparison_with_old_tasks_is_skipped_once_they_have_no_traffic() -> None:
    check = {"check.errors": 'errors{task=~"$canary"} < baseline{task=~"$stable"}'}
    async with service_cluster() as cluster:
        cluster.metrics_provider.values |= {"errors": 1.0, "baseline": 2.0}
        service_id = await start_rollout(cluster, **(ANALYSED | check | {"bake": "20s"}))
        await wait_for_state(cluster, service_id, R.BAKING)

        cluster.metrics_provider.values["baseline"] = 0.0

        await wait_for_state(cluster, service_id, R.COMPLETED)


async def test_webhook_gets_the_name_and_image_and_its_status_is_shown() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.is_approving = False
        service_id = await start_rollout(cluster, **GATED, webhook="http://hook")
        await wait_for_state(cluster, service_id, R.ABORTED)

        payload = cluster.metrics_provider.payloads[0]
        assert (payload["Name"], payload["Image"]) == ("web", "new")
        assert rollout(cluster, service_id).reason == "the webhook refused: status 403"


async def test_control_characters_of_a_server_do_not_reach_the_status() -> None:
    async def refuse(*_: object) -> str:
        return "one\n\x1b[2Jtwo" + "x" * 10_000

    async with service_cluster() as cluster:
        cluster.metrics_provider.call_webhook = refuse
        service_id = await start_rollout(cluster, **GATED, webhook="http://hook")
        await wait_for_state(cluster, service_id, R.ABORTED)

        message = inspect_rollout(cluster.cluster.env, service_id).Message
        assert message.isprintable()
        assert len(message) < 600


async def test_error_in_an_analysis_pauses_its_rollout_with_a_reason() -> None:
    async with service_cluster() as cluster:
        # The fake raises ValueError for a query that it has no value for.
        service_id = await start_rollout(cluster, **{**ANALYSED, "steps": "25:1s"})
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert "internal error: ValueError" in rollout(cluster, service_id).reason


async def test_damaged_rollout_does_not_stop_the_others() -> None:
    labels = {**ANALYSED, "steps": "25:2s", "bake": "1s"}
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 0.0
        damaged_id = await start_rollout(cluster, **{**ANALYSED, "steps": "25:1h"})
        await wait_for_state(cluster, damaged_id, R.HOLDING)
        service_id = await cluster.create(replace(rollout_spec("old", **labels), Name="other"))

        def damage(tx: Transaction) -> None:
            tx.rollouts.update(replace(tx.rollouts.require(damaged_id), step=7))

        # The orchestrator plans a service again only when it changes.
        await cluster.store.update(damage)
        await cluster.change(service_id, replace(rollout_spec("new", **labels), Name="other"))

        await wait_for_state(cluster, service_id, R.COMPLETED)
