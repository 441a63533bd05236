"""Rollouts of global services, with all loops of the leader and simulated agents."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.traffic import compute_target_weights
from manager.rollouts.operations import inspect_rollout
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.revisions import retry_rollout
from manager.services.update import update_service
from manager.state.objects.rollout import RolloutState
from manager.state.queries import rollouts
from manager.tasks.queries import TaskFilters
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.nodes import NodeState
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster, SimulatedAgent, service_cluster
from tests.fakes.small_cluster import worker_node
from tests.stateful.specs import toggle_reference
from tests.unit.manager.orchestrator.core.world import GLOBAL, GLOBAL_JOB
from tests.unit.manager.rollouts.harness import (
    fail_new,
    rollout,
    rollout_spec,
    send_command,
    wait_for_state,
)
from tests.unit.manager.secrets.core.samples import add_secret

S = TaskState
R = RolloutState
GATED = {"strategy": "canary", "steps": "25:pause,50:pause,100"}
START_FIRST = UpdateConfig(Parallelism=1, Order="start-first")
HOST_PORT = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=80, PublishMode="host")])


def global_spec(image: str, labels: dict[str, str], *constraints: str, **fields) -> ServiceSpec:
    spec = replace(rollout_spec(image, **labels), Mode=GLOBAL, **fields)
    placement = Placement(Constraints=[*constraints]) if constraints else None
    return replace(spec, TaskTemplate=replace(spec.TaskTemplate, Placement=placement))


def layout(cluster: ServiceCluster, service_id: str) -> str:
    """Return the running images of each node, in the order of nodes; `-` for none."""
    running = cluster.running(service_id)
    return " ".join(
        "+".join(sorted(t.spec.ContainerSpec.Image for t in running if t.node_id == node_id)) or "-"
        for node_id in cluster.agents
    )


def traffic(cluster: ServiceCluster, service_id: str) -> int:
    """Return the percentage of the weights that the new image has."""
    tasks = cluster.running(service_id)
    weights = compute_target_weights(cluster.store.view(), cluster.service(service_id), tasks)
    new = sum(weights[task.id] for task in tasks if task.spec.ContainerSpec.Image == "new")
    return round(100 * new / sum(weights.values()))


async def wait_for_layout(cluster: ServiceCluster, service_id: str, expected: str) -> None:
    await cluster.settle(lambda: layout(cluster, service_id) == expected)


async def wait_seconds(cluster: ServiceCluster, seconds: float = 3) -> None:
    end_s = cluster.clock.now_s() + seconds
    await cluster.settle(lambda: cluster.clock.now_s() > end_s)


async def start_global_rollout(
    cluster: ServiceCluster, labels: dict[str, str] = GATED, **fields
) -> str:
    service_id = await cluster.create(global_spec("old", labels, **fields))
    await wait_for_layout(cluster, service_id, " ".join(["old"] * len(cluster.agents)))
    await cluster.change(service_id, global_spec("new", labels, **fields))
    return service_id


async def set_node(cluster: ServiceCluster, node_id: str, **spec) -> None:
    await cluster.cluster.change_node(node_id, lambda n: replace(n, spec=replace(n.spec, **spec)))


async def set_state(cluster: ServiceCluster, node_id: str, state: NodeState) -> None:
    await cluster.cluster.change_node(
        node_id, lambda node: replace(node, status=replace(node.status, State=state))
    )


async def let_run(cluster: ServiceCluster, node_id: str) -> None:
    cluster.agents[node_id].outcome = lambda _: S.RUNNING
    await cluster.agents[node_id].work()


@pytest.mark.usefixtures("leaders")
async def test_each_step_moves_its_share_of_nodes_and_traffic() -> None:
    async with service_cluster(workers=4) as cluster:
        labels = {**GATED, "steps": "10:pause,50:pause,100", "bake": "2s"}
        service_id = await start_global_rollout(cluster, labels, EndpointSpec=HOST_PORT)
        steps = []

        for _ in range(2):
            await wait_for_state(cluster, service_id, R.PAUSED)
            steps.append((layout(cluster, service_id), traffic(cluster, service_id)))
            await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        await wait_for_state(cluster, service_id, R.COMPLETED)

        assert steps == [("new old old old", 10), ("new new old old", 50)]
        assert layout(cluster, service_id) == "new new new new"
        assert cluster.service(service_id).update_status.State == "completed"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "- old old"),
        ({"UpdateConfig": UpdateConfig(Parallelism=2)}, "- - old"),
        ({"UpdateConfig": START_FIRST}, "old old old"),
        ({"UpdateConfig": START_FIRST, "EndpointSpec": HOST_PORT}, "- old old"),
    ],
)
async def test_nodes_are_replaced_by_the_update_policy(fields: dict, expected: str) -> None:
    async with service_cluster(workers=3) as cluster:
        fail_new(cluster, S.STARTING)
        service_id = await start_global_rollout(cluster, {"strategy": "blue-green"}, **fields)

        await wait_seconds(cluster)
        assert layout(cluster, service_id) == expected

        for node_id in cluster.agents:
            await let_run(cluster, node_id)
        await wait_for_layout(cluster, service_id, "new new new")


async def test_share_follows_the_nodes_and_a_pause_stops_both() -> None:
    async with service_cluster(workers=4) as cluster:
        fail_new(cluster, S.STARTING)
        service_id = await start_global_rollout(cluster, {"strategy": "blue-green"})
        await let_run(cluster, "w1")
        await wait_for_layout(cluster, service_id, "new - old old")
        await cluster.settle(lambda: rollout(cluster, service_id).share == 25)

        await send_command(cluster, service_id, RolloutCommand.PAUSE)
        await let_run(cluster, "w2")
        await wait_seconds(cluster)

        assert (layout(cluster, service_id), traffic(cluster, service_id)) == (
            "new new old old",
            25,
        )


@pytest.mark.usefixtures("leaders")
@pytest.mark.parametrize("condition", ["any", "none"])
async def test_failing_version_reaches_one_node_and_can_be_retried(condition: str) -> None:
    def spec_of(image: str) -> ServiceSpec:
        spec = global_spec(image, {"strategy": "blue-green"})
        policy = RestartPolicy(Condition=condition, Delay=0)
        return replace(spec, TaskTemplate=replace(spec.TaskTemplate, RestartPolicy=policy))

    async with service_cluster(workers=3) as cluster:
        fail_new(cluster)
        service_id = await cluster.create(spec_of("old"))
        await wait_for_layout(cluster, service_id, "old old old")
        untouched = {task.id for task in cluster.running(service_id) if task.node_id != "w1"}

        await cluster.change(service_id, spec_of("new"))
        await wait_for_state(cluster, service_id, R.ABORTED)
        await wait_for_layout(cluster, service_id, "old old old")

        assert untouched < {task.id for task in cluster.running(service_id)}
        assert cluster.service(service_id).update_status.State == "rollback_paused"

        fail_new(cluster, S.RUNNING)
        await retry_rollout(cluster.cluster.env, service_id, SYSTEM)
        await wait_for_layout(cluster, service_id, "new new new")


async def test_abort_at_half_stops_all_new_tasks_immediately() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster, {**GATED, "steps": "50:pause"})
        await wait_for_state(cluster, service_id, R.PAUSED)

        await send_command(cluster, service_id, RolloutCommand.ABORT)

        assert "new" not in layout(cluster, service_id)
        await wait_for_layout(cluster, service_id, "old old old")


@pytest.mark.usefixtures("leaders")
async def test_abort_during_bake_restores_one_node_at_a_time() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster, {"strategy": "blue-green"})
        await wait_for_state(cluster, service_id, R.BAKING)
        for agent in cluster.agents.values():
            agent.outcome = lambda t: (
                S.STARTING if t.Spec.ContainerSpec.Image == "old" else S.RUNNING
            )

        await send_command(cluster, service_id, RolloutCommand.ABORT)
        await wait_seconds(cluster)
        assert layout(cluster, service_id) == "- new new"

        for node_id in cluster.agents:
            await let_run(cluster, node_id)
        await wait_for_layout(cluster, service_id, "old old old")
        status = inspect_rollout(cluster.cluster.env, service_id)
        assert (status.State, status.IsOutdated, status.StableTasks) == ("aborted", False, 3)


async def test_joining_node_gets_the_side_that_the_step_needs() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster)
        await wait_for_state(cluster, service_id, R.PAUSED)

        for number, expected in ((4, "new old old old"), (5, "new new old old old")):
            node = worker_node(number)
            await cluster.store.update(lambda tx, node=node: tx.nodes.create(node))
            cluster.agents[node.id] = SimulatedAgent(cluster, node.id)
            await cluster.agents[node.id].connect()
            await wait_for_layout(cluster, service_id, expected)

        assert traffic(cluster, service_id) == 25


@pytest.mark.parametrize("change", [{"Availability": "drain"}, {"Labels": {"off": "yes"}}])
async def test_next_node_takes_over_from_one_that_leaves(change: dict) -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await cluster.create(global_spec("old", GATED, "node.labels.off!=yes"))
        await wait_for_layout(cluster, service_id, "old old old")
        await cluster.change(service_id, global_spec("new", GATED, "node.labels.off!=yes"))
        await wait_for_state(cluster, service_id, R.PAUSED)

        await set_node(cluster, "w1", **change)
        await wait_for_layout(cluster, service_id, "- new old")
        await set_node(cluster, "w1", Availability="active", Labels={})
        await wait_for_layout(cluster, service_id, "old new old")

        assert rollout(cluster, service_id).reason == rollouts.AWAITING_PROMOTION


async def test_surplus_node_reverts_when_a_dead_one_returns() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await set_state(cluster, "w1", NodeState.DOWN)
        await wait_for_layout(cluster, service_id, "new new old")
        await set_state(cluster, "w1", NodeState.READY)

        await wait_for_layout(cluster, service_id, "new old old")


async def test_node_that_reconnects_to_a_new_leader_keeps_its_side() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster)
        await wait_for_state(cluster, service_id, R.PAUSED)

        await set_state(cluster, "w1", NodeState.UNKNOWN)
        await wait_seconds(cluster)

        assert layout(cluster, service_id) == "new old old"


async def test_last_old_node_is_kept_below_the_last_step() -> None:
    async with service_cluster() as cluster:
        service_id = await start_global_rollout(cluster, {**GATED, "steps": "90:1h"})
        await wait_for_state(cluster, service_id, R.HOLDING)
        assert layout(cluster, service_id) == "new old"

        await set_node(cluster, "w1", Availability="drain")
        await cluster.settle(lambda: rollout(cluster, service_id).reason == rollouts.NO_NODES)
        assert layout(cluster, service_id) == "- old"

        await set_node(cluster, "w1", Availability="active")
        await wait_for_state(cluster, service_id, R.HOLDING)


async def test_single_node_gets_all_traffic_and_the_update_warns() -> None:
    labels = {"strategy": "blue-green", "steps": "0:pause,100"}
    async with service_cluster(workers=1) as cluster:
        service_id = await cluster.create(global_spec("old", labels))
        await wait_for_layout(cluster, service_id, "old")
        version = cluster.service(service_id).meta.version_index

        response = await update_service(
            cluster.cluster.env, service_id, version, global_spec("new", labels)
        )
        await wait_for_state(cluster, service_id, R.PAUSED)

        assert "no second node" in response.Warnings[0]
        assert (layout(cluster, service_id), traffic(cluster, service_id)) == ("new", 100)


async def test_paused_node_keeps_its_task_until_it_is_active_again() -> None:
    async with service_cluster(workers=3) as cluster:
        service_id = await start_global_rollout(cluster, {**GATED, "bake": "0"})
        await wait_for_state(cluster, service_id, R.PAUSED)
        await set_node(cluster, "w3", Availability="pause")

        await send_command(cluster, service_id, RolloutCommand.PROMOTE_FULL)
        await wait_for_state(cluster, service_id, R.COMPLETED)
        assert layout(cluster, service_id) == "new new old"

        await set_node(cluster, "w3", Availability="active")
        await wait_for_layout(cluster, service_id, "new new new")


@pytest.mark.parametrize(
    ("image", "command", "at_gate", "at_end"),
    [
        ("new", RolloutCommand.PROMOTE_FULL, "old old new", "- new new"),
        ("new", RolloutCommand.ABORT, "old old new", "old old -"),
        ("old", RolloutCommand.PROMOTE_FULL, "old old -", "- old old"),
        ("old", RolloutCommand.ABORT, "old old -", "old old -"),
    ],
)
async def test_each_side_follows_its_own_constraints(
    image: str, command: RolloutCommand, at_gate: str, at_end: str
) -> None:
    labels = {**GATED, "bake": "0"}
    async with service_cluster(workers=3) as cluster:
        service_id = await cluster.create(global_spec("old", labels, "node.id!=w3"))
        await wait_for_layout(cluster, service_id, "old old -")
        before = {task.id for task in cluster.running(service_id)}

        await cluster.change(service_id, global_spec(image, labels, "node.id!=w1"))
        await wait_for_state(cluster, service_id, R.PAUSED)
        await set_node(cluster, "w1", Labels={"any": "change"})
        await wait_seconds(cluster)
        assert layout(cluster, service_id) == at_gate
        assert before <= {task.id for task in cluster.running(service_id)}

        await send_command(cluster, service_id, command)
        await wait_for_layout(cluster, service_id, at_end)


@pytest.mark.parametrize(("state", "expected"), [(S.RUNNING, 4), (S.STARTING, 0)])
async def test_rotation_reaches_both_sides_one_node_at_a_time(state: S, expected: int) -> None:
    async with service_cluster(workers=4) as cluster:
        await add_secret(cluster.cluster, "password", b"1")
        old, new = (
            toggle_reference(cluster.store.view(), global_spec(image, GATED), "password")
            for image in ("old", "new")
        )
        service_id = await cluster.create(old)
        await wait_for_layout(cluster, service_id, "old old old old")
        await cluster.change(service_id, new)
        await wait_for_state(cluster, service_id, R.PAUSED)
        before = {task.id for task in cluster.running(service_id)}
        for agent in cluster.agents.values():
            agent.outcome = lambda task: S.RUNNING if task.ID in before else state

        await rotate_secret_or_config(cluster.cluster.env, SECRET, "password", b"2", SYSTEM)
        await wait_for_layout(cluster, service_id, f"{'new' if expected else '-'} old old old")
        await cluster.settle(
            lambda: len({task.id for task in cluster.running(service_id)} - before) == expected
        )
        await wait_seconds(cluster)

        assert layout(cluster, service_id) == f"{'new' if expected else '-'} old old old"
        assert rollout(cluster, service_id).reason == rollouts.AWAITING_PROMOTION


async def test_docker_command_sees_no_finished_set_during_the_rollout() -> None:
    async with service_cluster() as cluster:
        service_id = await start_global_rollout(cluster)
        await wait_for_state(cluster, service_id, R.PAUSED)

        filters = Filters({"service": [service_id], "_up-to-date": ["true"]})

        page = await TaskFilters(filters, cluster.store.view()).select(WHOLE_LIST, lambda _: True)
        assert [*page.items] == []


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (replace(global_spec("a", GATED), Mode=GLOBAL_JOB), "strategy: .* not a job"),
        (global_spec("a", {**GATED, "replicas": "full"}), "replicas: a global service has no room"),
    ],
)
async def test_jobs_and_full_second_sets_are_refused(spec: ServiceSpec, expected: str) -> None:
    async with service_cluster() as cluster:
        with pytest.raises(InvalidSpec, match=expected):
            await cluster.create(spec)
