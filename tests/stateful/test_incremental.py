"""The loops that read only changes reach the state that follows from all objects."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import TypeVar
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.orchestrator.core.actions import Action
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.service_views import build_service_view
from manager.rollouts.core.machine import InvalidTransition, RolloutCommand
from manager.rollouts.operations import NoRollout, control_rollout
from manager.services.remove import remove_service
from manager.state.queries.targets import is_live_task, is_target_of
from skep.api.cluster_errors import StaleVersion
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement
from tests.stateful.agent import Agent
from tests.stateful.cluster import NODES
from tests.stateful.specs import KINDS, with_container
from tests.stateful.test_drains import PORT, Operator
from tests.support.examples import scaled
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

T = TypeVar("T")
Step = Callable[[Operator], object]

SPECS = [
    *(KINDS[kind] for kind in ("plain", "auto-rollback", "stateful", "budget", "global", "canary")),
    spec(GLOBAL, update=UpdateConfig(Parallelism=2, FailureAction="rollback", Order="start-first")),
]


@contextmanager
def indexed_cluster() -> Iterator[Operator]:
    """Yield a cluster in which every service counts as large, and a pass takes two slots."""
    with (
        mock.patch("manager.orchestrator.loop._SMALL_SERVICE_SIZE", 0),
        mock.patch("manager.orchestrator.core.draft.MAX_SLOTS_PER_PASS", 2),
        mock.patch("manager.orchestrator.core.slot_index.MAX_SLOTS_PER_PASS", 2),
        closing(Operator()) as cluster,
    ):
        cluster.crashing_images.add("crashing")
        yield cluster


def change(edit: Callable[[ServiceSpec], ServiceSpec], cluster: Operator) -> None:
    """Update the service, unless the orchestrator writes to it first."""
    with suppress(StaleVersion):
        cluster.update(edit(cluster.service().spec))


def scale(count: int) -> Step:
    return partial(
        change, lambda old: old if old.Mode.Global else replace(old, Mode=replicas(count))
    )


def set_image(image: str) -> Step:
    return partial(change, partial(with_container, Image=image))


def avoid_node(node_id: str) -> Step:
    placement = Placement(Constraints=[f"node.id!={node_id}"])
    return partial(
        change,
        lambda old: replace(old, TaskTemplate=replace(old.TaskTemplate, Placement=placement)),
    )


def set_availability(node_id: str, availability: str, cluster: Operator) -> None:
    with suppress(StaleVersion):
        cluster.set_availability(node_id, availability)


def steer(command: RolloutCommand, cluster: Operator) -> None:
    with suppress(NoRollout, InvalidTransition):
        cluster.call(control_rollout(cluster.env, "web", command))


nodes = st.sampled_from(NODES)
steps = st.one_of(
    st.builds(scale, st.integers(0, 7)),
    st.builds(set_image, st.sampled_from(["a", "b", "crashing"])),
    st.builds(avoid_node, nodes),
    st.builds(
        partial, st.just(set_availability), nodes, st.sampled_from(["active", "pause", "drain"])
    ),
    st.builds(partial, st.just(Operator.cut_off), node_id=nodes, loses_power=st.booleans()),
    st.builds(partial, st.just(Operator.reconnect), node_id=nodes),
    st.just(partial(Operator.replace_leader, after_s=1, from_snapshot=False)),
    st.just(Operator.fail_starting_tasks),
    st.builds(partial, st.just(steer), st.sampled_from(RolloutCommand)),
)


def plan_from_all_tasks(cluster: Operator) -> list[Action]:
    view = cluster.view
    all_nodes = {node.id: node for node in view.nodes}
    service_view = build_service_view(view, cluster.service().id, all_nodes)
    return reconcile(service_view, cluster.clock.now_ns(), lambda: "new").actions


def list_misinformed_nodes(cluster: Operator) -> list[str]:
    """Return the connected nodes that lack a peer or a target on `ingress`, or have a stale one."""
    view, service_id = cluster.view, cluster.service().id
    (ingress,) = view.networks
    tasks = [task for task in view.tasks if task.networks and is_live_task(task)]
    task_ids = {task.id for task in tasks}
    target_ids = {task.id for task in tasks if is_target_of(view, task, service_id, ingress.id)}
    node_ids = {node.id for node in view.nodes}

    def is_informed(agent: Agent) -> bool:
        members, _ = agent.overlays.networks.get(ingress.id, ({}, {}))
        has_task = any(task.node_id == agent.node_id for task in tasks)
        return (
            members.keys() - node_ids == task_ids
            and members.keys() >= (node_ids if has_task else {agent.node_id})
            and agent.overlays.targets(ingress.id, service_id) == target_ids
        )

    connected = (agent for agent in cluster.agents.values() if not agent.is_cut_off)
    return [agent.node_id for agent in connected if not is_informed(agent)]


def list_lasting(find: Callable[[Operator], list[T]], cluster: Operator) -> list[T]:
    """Return the results of `find`, unless it has none once the commits in flight have ended."""
    for _ in range(10):
        if not find(cluster):
            return []
        cluster.wait(0.01)
    return find(cluster)


def remove(cluster: Operator) -> None:
    for node_id in NODES:
        cluster.reconnect(node_id)
    cluster.call(remove_service(cluster.env, "web"))
    cluster.wait(60)


@pytest.mark.hypothesis
@settings(max_examples=scaled(20))
@given(st.sampled_from(SPECS), st.lists(st.tuples(steps, st.sampled_from([0, 1, 30])), max_size=10))
def test_slot_index_and_overlay_feeds_miss_no_change(
    service_spec: ServiceSpec, script: list[tuple[Step, float]]
) -> None:
    with indexed_cluster() as cluster:
        cluster.create(service_spec, Name="web", EndpointSpec=PORT)
        for step, pause_s in script:
            step(cluster)
            cluster.wait(pause_s)
            assert list_lasting(plan_from_all_tasks, cluster) == []
            assert list_lasting(list_misinformed_nodes, cluster) == []

        remove(cluster)

        assert (len(cluster.view.services), len(cluster.view.tasks)) == (0, 0)
