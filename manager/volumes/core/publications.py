"""The state machine of a *publication*, a cluster volume's attachment to one node.

    reserve ──► pending-publish ── ControllerPublishVolume ──► published
                       │                                           │
                       └──── the node releases the last task ──────┤
                                                                   ▼
                                                        pending-node-unpublish
                                                                   │ the node has unmounted it
                                                                   ▼
    (deleted) ◄── ControllerUnpublishVolume ───────── pending-controller-unpublish

States only advance, and publication ids are never reused, so late or repeated reports do no harm.
`abandon` skips the node-side steps if the node will not return.
"""

from __future__ import annotations

from collections.abc import Container

from msgspec.structs import replace

from manager.state.core.query import Rows, View
from manager.state.objects.node import Node
from manager.state.objects.volume import Publication, Volume
from skep.api.types.cluster_volumes import (
    MAX_ERROR_LENGTH,
    AssignedVolume,
    PublishState,
    VolumeInfo,
    VolumeReport,
)
from skep.api.types.tasks import TaskState


def is_single_node(volume: Volume) -> bool:
    """Return whether a volume may be published to only one node at a time."""
    return volume.mode.Scope == "single" or volume.mode.Sharing == "none"


def find_conflicting_publication(
    volume: Volume, node_id: str, *, is_writer: bool
) -> Publication | None:
    """Return a publication that keeps a new task on this node from using the volume."""
    sharing = volume.mode.Sharing
    for publication in volume.publications.values():
        is_same_node = publication.node_id == node_id
        if (
            sharing == "none"
            or (sharing == "onewriter" and is_writer and _may_write(publication))
            or (not publication.tasks if is_same_node else is_single_node(volume))
        ):
            return publication
    return None


def reserve(
    volume: Volume, node_id: str, plugin_node_id: str, task_id: str, *, is_writer: bool
) -> Volume:
    """Add a task to the volume. Call `find_conflicting_publication` first."""
    publication = volume.publications.get(node_id) or Publication(
        id=f"{volume.id}-{task_id}", node_id=node_id, plugin_node_id=plugin_node_id
    )
    tasks = {**publication.tasks, task_id: is_writer or publication.tasks.get(task_id, False)}
    return put_publication(volume, replace(publication, tasks=tasks))


def apply_report(volume: Volume, node_id: str, report: VolumeReport) -> Volume:
    """Apply a node's report about its own publication, and return the updated volume."""
    publication = volume.publications.get(node_id)
    if publication is None or publication.id != report.ID:
        return volume
    tasks = {k: v for k, v in publication.tasks.items() if k not in report.ReleasedTaskIDs}
    state = publication.state
    if publication.tasks and not tasks:
        state = PublishState.PENDING_NODE_UNPUBLISH
    elif state is PublishState.PENDING_NODE_UNPUBLISH and report.IsUnmounted:
        state = PublishState.PENDING_CONTROLLER_UNPUBLISH
    error = report.Err[:MAX_ERROR_LENGTH]
    return put_publication(volume, replace(publication, tasks=tasks, state=state, node_error=error))


def abandon(volume: Volume, nodes: Rows[Node], *, is_confirmed: bool) -> Volume:
    """Abandon the publications on nodes that were removed from the swarm.

    Such a node may still be running its containers, so a publication with exclusive access is
    kept until an operator confirms that the node is powered off.
    """
    for publication in volume.publications.values():
        if publication.node_id not in nodes and (
            is_confirmed or not _is_exclusive(volume, publication)
        ):
            state = PublishState.PENDING_CONTROLLER_UNPUBLISH
            abandoned = replace(publication, tasks={}, state=state, node_error="")
            volume = put_publication(volume, abandoned)
    return volume


def put_publication(volume: Volume, publication: Publication) -> Volume:
    """Return the volume with a new or changed publication."""
    return replace(volume, publications={**volume.publications, publication.node_id: publication})


def _is_exclusive(volume: Volume, publication: Publication) -> bool:
    is_sole_writer = volume.mode.Sharing == "onewriter" and _may_write(publication)
    return is_single_node(volume) or is_sole_writer


def _may_write(publication: Publication) -> bool:
    """Return whether a node has a writer, or is unmounting and may still flush a writer's data."""
    return not publication.tasks or any(publication.tasks.values())


def list_assigned_volumes(view: View, node_id: str) -> list[AssignedVolume]:
    """Return all publications on a node."""
    volumes = view.volumes.by(node=node_id)
    tasks = (view.tasks.get(id_) for v in volumes for id_ in v.publications[node_id].tasks)
    active_ids = {task.id for task in tasks if task and task.status.State <= TaskState.RUNNING}
    return [to_assigned_volume(v, node_id, active_ids, read_secrets(view, v)) for v in volumes]


def to_assigned_volume(
    volume: Volume, node_id: str, active_task_ids: Container[str], secrets: dict[str, str]
) -> AssignedVolume:
    """Return a publication as its node receives it, with secrets only while it is published."""
    publication = volume.publications[node_id]
    return AssignedVolume(
        ID=publication.id,
        VolumeID=volume.id,
        Name=volume.name,
        Driver=volume.driver.Name,
        AccessMode=volume.mode,
        Info=volume.info or VolumeInfo(),
        State=publication.state,
        PublishContext=publication.context,
        Secrets=secrets if publication.state is PublishState.PUBLISHED else {},
        TaskIDs=[id_ for id_ in publication.tasks if id_ in active_task_ids],
        EndedTaskIDs=[id_ for id_ in publication.tasks if id_ not in active_task_ids],
        ControllerErr=publication.controller_error,
        NodeErr=publication.node_error,
    )


def read_secrets(view: View, volume: Volume) -> dict[str, str]:
    """Return the current values of a volume's secrets, keyed by CSI secret key."""
    return {
        reference.Key: secret.spec.Data.decode(errors="replace")
        for reference in volume.spec.Secrets
        if (secret := view.secrets.find(name=reference.Secret))
    }
