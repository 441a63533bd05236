"""The loops that read only changes reach the state that follows from all objects."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import TypeVar
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.dispatcher.core.network_members import build_overlay_service
from manager.orchestrator.core.actions import Action
from manager.orchestrator.core.dependencies import meets_condition
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.core.started_releases import has_started
from manager.orchestrator.core.update_state import count_ready_new_tasks, has_begun, is_changing
from manager.orchestrator.service_views import build_service_view
from manager.releases.policies import WATCH
from manager.rollouts.core.evidence import judge_service as judge_release
from manager.rollouts.core.machine import InvalidTransition, RolloutCommand
from manager.rollouts.core.traffic import side_ids
from manager.rollouts.core.waits import describe_wait
from manager.rollouts.loop import count_tasks
from manager.rollouts.operations import NoRollout, control_rollout
from manager.services.remove import remove_service
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.progress.task_progress import assess_tasks
from manager.state.core.query import View
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.targets import is_live_task, is_target_of
from skep.api.cluster_errors import StaleVersion
from skep.api.labels.table.services import Condition
from skep.api.types.deploys.stacks import ServiceState
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement, TaskState
from tests.stateful.agent import Agent
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.drains import (
    PORT,
    create,
    fail_starting_tasks,
    get_service,
    set_availability,
    update,
)
from tests.stateful.specs import KINDS, with_container
from tests.support.examples import scaled
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas, spec

T = TypeVar("T")
Step = Callable[[Cluster], object]

_UNCACHED_SIZE = "manager.state.queries.task_groups._SMALL_SERVICE_SIZE"

ROUTED_CANARY = replace(
    KINDS["canary"],
    Mode=replicas(12),
    Labels=KINDS["canary"].Labels | {"skep.http.port": "80", "skep.rollout.min-requests": "0"},
)
SPECS = [
    *(KINDS[kind] for kind in ("plain", "auto-rollback", "stateful", "budget", "global", "canary")),
    spec(GLOBAL, update=UpdateConfig(Parallelism=2, FailureAction="rollback", Order="start-first")),
    *(KINDS[kind] for kind in ("blue-green", "global-canary", "global-job")),
    spec(job(3, 12)),
    replace(spec(replicas(6)), Labels={"skep.rebalance": "auto"}),
    ROUTED_CANARY,
]


@contextmanager
def indexed_cluster() -> Iterator[Cluster]:
    """Yield a cluster in which every service counts as large, and a pass takes two slots."""
    with (
        mock.patch("manager.orchestrator.loop._SMALL_SERVICE_SIZE", 0),
        mock.patch("manager.orchestrator.core.draft.MAX_SLOTS_PER_PASS", 2),
        mock.patch("manager.orchestrator.core.slot_index.MAX_SLOTS_PER_PASS", 2),
        mock.patch(_UNCACHED_SIZE, 0),
        closing(Cluster()) as cluster,
    ):
        cluster.crashing_images.add("crashing")
        yield cluster


def change(edit: Callable[[ServiceSpec], ServiceSpec], cluster: Cluster) -> None:
    """Update the service, unless the orchestrator writes to it first."""
    with suppress(StaleVersion):
        update(cluster, edit(get_service(cluster).spec))


def scale(count: int) -> Step:
    return partial(
        change, lambda old: replace(old, Mode=replicas(count)) if old.Mode.Replicated else old
    )


def set_image(image: str) -> Step:
    return partial(change, partial(with_container, Image=image))


def avoid_node(node_id: str) -> Step:
    placement = Placement(Constraints=[f"node.id!={node_id}"])
    return partial(
        change,
        lambda old: replace(old, TaskTemplate=replace(old.TaskTemplate, Placement=placement)),
    )


def change_availability(node_id: str, availability: str, cluster: Cluster) -> None:
    with suppress(StaleVersion):
        set_availability(cluster, node_id, availability)


def steer(command: RolloutCommand, cluster: Cluster) -> None:
    with suppress(NoRollout, InvalidTransition):
        cluster.call(control_rollout(cluster.env, "web", command))


def fail_task(position: int, cluster: Cluster) -> None:
    running = [
        (agent, task_id)
        for agent in cluster.agents.values()
        for task_id, container in agent.containers.items()
        if container.state is TaskState.RUNNING
    ]
    if running:
        agent, task_id = running[position % len(running)]
        agent.fail(task_id)


nodes = st.sampled_from(NODES)
steps = st.one_of(
    st.builds(scale, st.integers(0, 7)),
    st.builds(set_image, st.sampled_from(["a", "b", "crashing"])),
    st.builds(avoid_node, nodes),
    st.builds(
        partial, st.just(change_availability), nodes, st.sampled_from(["active", "pause", "drain"])
    ),
    st.builds(partial, st.just(Cluster.cut_off), node_id=nodes, loses_power=st.booleans()),
    st.builds(partial, st.just(Cluster.reconnect), node_id=nodes),
    st.just(partial(Cluster.replace_leader, after_s=1, from_snapshot=False)),
    st.builds(partial, st.just(fail_task), st.integers(0, 20)),
    st.just(fail_starting_tasks),
    st.builds(partial, st.just(steer), st.sampled_from(RolloutCommand)),
)


def plan_from_all_tasks(cluster: Cluster) -> list[Action]:
    view = cluster.view
    all_nodes = {node.id: node for node in view.nodes}
    service_view = build_service_view(view, get_service(cluster).id, all_nodes)
    return reconcile(service_view, cluster.clock.now_ns(), lambda: "new").actions


def list_misinformed_nodes(cluster: Cluster) -> list[str]:
    """Return the connected nodes that lack a peer or a target on `ingress`, or have a stale one."""
    view, service_id = cluster.view, get_service(cluster).id
    (ingress,) = view.networks
    tasks = [task for task in view.tasks if task.networks and is_live_task(task)]
    task_ids = {task.id for task in tasks}
    target_ids = {task.id for task in tasks if is_target_of(view, task, service_id, ingress.id)}
    node_ids = {node.id for node in view.nodes}

    targets = [task for task in tasks if task.id in target_ids]
    endpoint_ids = service_id, *side_ids(service_id)
    endpoints = [build_overlay_service(view, ingress, id_, targets) for id_ in endpoint_ids]

    def is_informed(agent: Agent) -> bool:
        members, services = agent.overlays.networks.get(ingress.id, ({}, {}))
        has_task = any(task.node_id == agent.node_id for task in tasks)
        return (
            members.keys() - node_ids - {*map(gateway_id, node_ids)} == task_ids
            and members.keys() >= (node_ids if has_task else {agent.node_id})
            and agent.overlays.targets(ingress.id, service_id) == target_ids
            and [*map(services.get, endpoint_ids)] == endpoints
        )

    connected = (agent for agent in cluster.agents.values() if not agent.is_cut_off)
    return [agent.node_id for agent in connected if not is_informed(agent)]


def judge_service(cluster: Cluster) -> list[object]:
    """Return how a deploy, a rollout and dependent services would judge the service."""
    view, service, now_ns = cluster.view, get_service(cluster), cluster.clock.now_ns()
    progress = ServiceProgress(service.id, "web", ServiceState.READY)
    revision, rollout = (
        StackRevision(id="shop.1", stack="shop", number=1),
        active_rollout(view, service.id),
    )
    return [
        assess_tasks(view, revision, service, progress, now_ns),
        judge_release(view, revision, service, WATCH, now_ns),
        rollout and (count_tasks(view, rollout, now_ns), describe_wait(view, service, rollout)),
        has_started(view, service),
        *(query(view, service) for query in (count_ready_new_tasks, has_begun, is_changing)),
        *(meets_condition(view, service, condition) for condition in Condition),
    ]


def judge_from_all_tasks(cluster: Cluster) -> list[object]:
    def select_all(view: View, service_id: str, *_: object) -> list[Task]:
        return view.tasks.by(service=service_id)

    with (
        mock.patch(_UNCACHED_SIZE, math.inf),
        mock.patch(
            "manager.stacks.progress.task_progress.sample_job_slots", return_value=(None, 0)
        ),
        mock.patch("manager.rollouts.loop.get_side_key", lambda task, _: task.id),
        mock.patch("manager.rollouts.loop.select_slots", select_all),
        mock.patch("manager.rollouts.core.evidence.select_slots", select_all),
    ):
        return judge_service(cluster)


def check_against_all_tasks(cluster: Cluster) -> None:
    assert judge_service(cluster) == judge_from_all_tasks(cluster)
    assert list_lasting(plan_from_all_tasks, cluster) == []
    assert list_lasting(list_misinformed_nodes, cluster) == []


def list_lasting(find: Callable[[Cluster], list[T]], cluster: Cluster) -> list[T]:
    """Return the results of `find`, unless it has none once the commits in flight have ended."""
    for _ in range(10):
        if not find(cluster):
            return []
        cluster.wait(0.01)
    return find(cluster)


def remove(cluster: Cluster) -> None:
    for node_id in NODES:
        cluster.reconnect(node_id)
    cluster.call(remove_service(cluster.env, "web"))
    cluster.wait(60)


@pytest.mark.hypothesis
@settings(max_examples=scaled(20))
@example(KINDS["blue-green"], [(avoid_node("w1"), 0), (scale(4), 0)])
@given(
    st.sampled_from(SPECS),
    st.lists(st.tuples(steps, st.sampled_from([0, 0.2, 1, 4, 30])), max_size=10),
)
def test_slot_index_and_overlay_feeds_miss_no_change(
    service_spec: ServiceSpec, script: list[tuple[Step, float]]
) -> None:
    with indexed_cluster() as cluster:
        create(cluster, service_spec, Name="web", EndpointSpec=PORT)
        for step, pause_s in script:
            step(cluster)
            cluster.wait(pause_s)
            check_against_all_tasks(cluster)

        remove(cluster)

        assert (len(cluster.view.services), len(cluster.view.tasks)) == (0, 0)


def test_nodes_follow_the_canaries_of_a_route_as_they_start_and_fail() -> None:
    with indexed_cluster() as cluster:
        for number, agent in enumerate(cluster.agents.values()):
            agent.start_times_s["b"] = number + 0.5
        create(
            cluster,
            ROUTED_CANARY,
            Name="web",
            EndpointSpec=PORT,
            UpdateConfig=UpdateConfig(MaxFailureRatio=1),
        )
        cluster.wait(5)
        promote = partial(steer, RolloutCommand.PROMOTE_FULL)
        for step in (set_image("b"), promote, partial(fail_task, -1), partial(fail_task, 0)):
            step(cluster)
            for _ in range(3):
                cluster.wait(1)
                check_against_all_tasks(cluster)

        old, new = (cluster.agents[node_id].overlays.messages for node_id in ("w1", "w2"))
        assert any(part.canaries for message in new for part in message.targets)
        assert not any(part.canaries for message in old for part in message.targets)
