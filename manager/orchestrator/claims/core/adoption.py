"""Find the nodes that already have a volume or host directory, so that a claim can adopt it."""

from __future__ import annotations

from collections.abc import Iterable

from manager.inventory.core.locations import locate_volume
from manager.orchestrator.claims.core.binding import has_container
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer, get_task_consumer
from manager.orchestrator.claims.core.mounts import DataKind, DataMount
from manager.state.objects.task import Task
from manager.state.queries.scopes import may_use_volume
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskState


def list_mounting_tasks(state: State, consumer: VolumeConsumer, mount: DataMount) -> list[Task]:
    """Return all tasks, even terminated, whose containers have mounted the source of `mount`."""
    related_services = (
        state.services.by(label=f"{NAMESPACE_LABEL}={consumer.stack}")
        if mount.kind is DataKind.BIND
        else state.services.by(mount=mount.source)
    )
    service_ids = {
        service.id for service in (*state.services.by(name=consumer.name), *related_services)
    }
    return [
        task
        for service_id in sorted(service_ids)
        for task in state.tasks.by(service=service_id)
        if has_container(task)
        and (other := get_task_consumer(state, task)) is not None
        and may_use_volume(state, other.stack, mount.source, consumer.stack)
        and any(other_mount.source == mount.source for other_mount in other.mounts)
    ]


def list_running_node_ids(state: State, tasks: Iterable[Task]) -> list[str]:
    """Return the nodes on which any of these tasks is running, and should keep running."""
    node_ids = {
        task.node_id
        for task in tasks
        if task.status.State is TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
    }
    return sorted(node_id for node_id in node_ids if node_id in state.nodes)


def list_nodes_with_copy(
    state: State, consumer: VolumeConsumer, mount: DataMount, tasks: list[Task]
) -> list[str]:
    """Return the nodes with a local copy of the mount's data, most recently used first."""
    if mount.kind is DataKind.BIND:
        started = [task for task in tasks if task.running_ns and task.node_id in state.nodes]
        started.sort(key=lambda task: -task.running_ns)
        return [*dict.fromkeys(task.node_id for task in started)]
    foreign_ids = {
        volume.node_id
        for volume in state.unfiltered.node_volumes.by(volume=mount.source)
        if not may_use_volume(state, consumer.stack, mount.source, volume.owner)
    }
    copies = locate_volume(state, consumer.stack, mount.source, tasks)
    return [copy.node_id for copy in copies if copy.is_local and copy.node_id not in foreign_ids]


def predates_claim_release(state: State, stack: str, source: str, node_id: str) -> bool:
    """Return whether a node's copy of a volume was created before its claim was released."""
    tombstones = [
        claim
        for claim in state.claims.by(source_name=source)
        if not claim.node_id and may_use_volume(state, stack, source, claim.owner)
    ]
    released_ns = max((claim.meta.updated_ns for claim in tombstones), default=0)
    copies = state.unfiltered.node_volumes.by(volume=source, node=node_id)
    return bool(tombstones) and all(copy.meta.created_ns <= released_ns for copy in copies)


def format_node_names(state: State, node_ids: Iterable[str]) -> str:
    """Return the nodes' display names as a comma-separated string."""
    return ", ".join(state.nodes.require(node_id).display_name for node_id in node_ids)
