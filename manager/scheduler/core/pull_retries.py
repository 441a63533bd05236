"""Choose the nodes for a task whose image is in no registry, or in one that does not answer.

A node is assumed to have a registry's image if it has run a task with it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from manager.scheduler.core.filters import Filter
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.images import get_image
from manager.state.queries.local_images import list_older_node_ids
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskState


class PullRetryFilter(Filter):
    """The node has not failed to pull the image, and is among `candidates`, if there are any."""

    is_static = False
    reason = "{nodes} may lack the image"

    def __init__(self, failed: Collection[str], candidates: Collection[str] = ()) -> None:
        super().__init__(
            lambda info: (
                info.node.id not in failed and (not candidates or info.node.id in candidates)
            ),
            is_enabled=True,
        )


def find_failed_pulls(task: Task, slot_tasks: Iterable[Task]) -> frozenset[str]:
    """Return the nodes on which a slot's latest attempts failed due to a registry outage."""
    node_ids = set()
    for other in sorted(slot_tasks, key=lambda other: -other.meta.created_ns):
        if other.id == task.id or other.spec_version != task.spec_version:
            continue
        if other.status.State is not TaskState.REJECTED:
            break
        if TaskReason.REGISTRY_OUTAGE in other.reasons:
            node_ids.add(other.node_id)
    return frozenset(node_ids)


def find_image_nodes(view: View, task: Task) -> set[str]:
    """Return the nodes that have created a container from the task's image, for any service."""
    image = get_image(task.spec)
    return {
        other.node_id
        for service in view.services.scan()
        if get_image(service.spec.TaskTemplate) == image
        for other in view.tasks.by(service=service.id)
        if get_image(other.spec) == image
        and other.status.ContainerStatus is not None
        and other.status.ContainerStatus.ContainerID
    }


def find_imageless_nodes(
    view: View, task: Task, is_local_digest: Callable[[str], bool]
) -> set[str]:
    """Return the nodes of older releases if the task's image is in no registry."""
    digest = get_image(task.spec).partition("@")[2]
    return set(list_older_node_ids(view)) if is_local_digest(digest) else set()
