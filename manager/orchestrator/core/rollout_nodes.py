"""The nodes that take part in the rollout of a global service."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.orchestrator.core.new_task import new_task
from manager.orchestrator.core.view import ServiceView
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import build_requirements
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.types.nodes import NodeAvailability, NodeState
from skep.api.types.tasks import TaskState


def list_rollout_nodes(service: Service, nodes: Iterable[Node]) -> list[Node]:
    """Return the active nodes that are eligible for a service's tasks, sorted by host name.

    A node counts until it is down, so that a leader change does not alter the number of canaries.
    """
    pipeline = FilterPipeline(build_requirements(build_sample_task(service)))
    suitable = [
        node
        for node in nodes
        if is_up(node)
        and node.spec.Availability == NodeAvailability.ACTIVE
        and pipeline.filter_static([NodeInfo(_as_ready(node), 0)])
    ]
    return sorted(suitable, key=lambda node: (node.description.Hostname, node.id))


def build_sample_task(service: Service) -> Task:
    """Return an unstored task of the service, for running the scheduler's node filters."""
    return new_task(ServiceView(service=service), "", 0, desired=TaskState.RUNNING)


def _as_ready(node: Node) -> Node:
    return replace(node, status=replace(node.status, State=NodeState.READY))
